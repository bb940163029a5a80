//! The main figures of the last hour.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use libactor::Time;
use libactor::sync::lock;
use serde_json::Value;

use super::READERS;
use super::query::to_result;
use super::views::amounts::Capacity;
use crate::edge::Api;

pub(super) const PERIOD: Duration = Duration::from_secs(3600);
pub(super) const INTERVAL: Duration = Duration::from_secs(10);
/// Time for the agents to register with a new leader.
const FIRST_SAMPLE: Duration = Duration::from_secs(2);
/// Work for an agent, as the size of a request body that takes as long. Small clusters are summed without a thread.
const BYTES_PER_AGENT: usize = 256;

/// Samples of [`PERIOD`], and the last one before it. Each is valid until the next one.
#[derive(Debug, Default)]
pub(super) struct CapacityHistory(VecDeque<(Time, Capacity)>);

impl CapacityHistory {
    pub(super) fn push(&mut self, now: Time, capacity: Capacity) {
        if self.0.back().is_none_or(|(_, last)| *last != capacity) {
            self.0.push_back((now, capacity));
        }
        while self.0.get(1).is_some_and(|(at, _)| now.since(*at) >= PERIOD) {
            self.0.pop_front();
        }
    }

    /// Returns total, used and reserved amounts by second. In an object, a new sample is a small change.
    pub(super) fn json(&self) -> Value {
        let sample = |(at, capacity): &(Time, Capacity)| {
            let second = Duration::from_nanos(at.as_nanos()).as_secs();
            (second.to_string(), to_result([capacity.total, capacity.used, capacity.reserved]))
        };
        self.0.iter().map(sample).collect()
    }
}

/// Takes samples until the end of the term.
pub(crate) async fn sample(api: Arc<Api>) {
    let mut sampled = None;
    while api.live.pause(&api, if sampled.is_some() { INTERVAL } else { FIRST_SAMPLE }).await {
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
