//! Samples the main figures of the cluster for their history.

use super::READERS;
use super::history::INTERVAL;
use super::views::amounts::Capacity;
use crate::edge::Api;
use libactor::sync::lock;
use std::sync::Arc;
use std::time::Duration;

/// Time for the agents to register with a new leader.
const FIRST_SAMPLE: Duration = Duration::from_secs(2);

/// Work for an agent, as the size of a request body that takes as long. Small clusters are summed without a thread.
const BYTES_PER_AGENT: usize = 256;

/// Takes samples until the end of the term.
pub(crate) async fn sample(api: Arc<Api>) {
    let mut sampled = None;
    while api.live.pause(api.node.clock(), if sampled.is_some() { INTERVAL } else { FIRST_SAMPLE }).await {
        let version = Some(lock(&api.live.timeline).version);
        if version == sampled {
            continue;
        }
        let Some(snapshot) = api.view.snapshot().await else { continue };
        let now = snapshot.taken_at;
        let work = snapshot.agents.len() * BYTES_PER_AGENT;
        if let Some(capacity) = READERS.read(work, move || Capacity::of_cluster(&snapshot)).await {
            lock(&api.live.history).push(now, capacity);
            sampled = version;
        }
    }
}
