//! The state of the live pages: which readers wait for which results.

use super::history::CapacityHistory;
use super::patch;
use super::timeline::Timeline;
use access::{RequestSlots, Subject};
use bytes::Bytes;
use libactor::Clock;
use libactor::http::StreamSender;
use libactor::sync::lock;
use libactor::turns::Turns;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;

pub(super) const MAX_STREAMS: usize = 2048;
/// Number of first results that are computed at once for one member of a team, and for all of them.
const FIRST_RESULTS_OF_MEMBER: usize = 4;
const FIRST_RESULTS: usize = 16;

/// State of the web interface during a term.
#[derive(Debug)]
pub(crate) struct LivePages {
    pub(crate) timeline: Mutex<Timeline>,
    pub(super) history: Mutex<CapacityHistory>,
    pub(super) topics: Mutex<BTreeMap<TopicKey, Topic>>,
    pub(super) streams: RequestSlots,
    /// Held during an update and the pause after it. Quick updates have their own queue, and do not wait for slow ones.
    pub(super) turns: [tokio::sync::Mutex<()>; 2],
    /// Held during the first result of a member's topic, by principal.
    pub(super) first_results: Turns<Option<String>>,
    closed: watch::Sender<bool>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TopicKey {
    /// The query as JSON.
    pub(super) query: String,
    pub(super) audience: Option<Subject>,
}

#[derive(Debug)]
pub(super) struct Topic {
    pub(super) readers: Vec<Arc<StreamSender>>,
    /// Line with the last result, for new readers.
    pub(super) current: Option<Bytes>,
}

impl LivePages {
    pub(crate) fn new() -> Self {
        Self {
            timeline: Mutex::default(),
            history: Mutex::default(),
            topics: Mutex::default(),
            streams: RequestSlots::new(MAX_STREAMS),
            turns: Default::default(),
            first_results: Turns::new(FIRST_RESULTS_OF_MEMBER, FIRST_RESULTS),
            closed: watch::Sender::new(false),
        }
    }

    /// Ends all streams and tasks at the end of the term.
    pub(crate) fn close(&self) {
        self.closed.send_replace(true);
    }

    /// Waits for some time. Returns false as soon as the term has ended.
    pub(super) async fn pause(&self, clock: &Clock, duration: Duration) -> bool {
        let mut closed = self.closed.subscribe();
        tokio::select! {
            biased;
            _ = closed.wait_for(|closed| *closed) => false,
            () = clock.sleep(duration) => true,
        }
    }

    /// Reports whether a topic has readers, and removes it otherwise.
    pub(super) fn retain(&self, key: &TopicKey) -> bool {
        let mut topics = lock(&self.topics);
        let Some(topic) = topics.get_mut(key) else { return false };
        topic.readers.retain(|reader| !reader.is_closed());
        let is_read = !topic.readers.is_empty();
        if !is_read {
            topics.remove(key);
        }
        is_read
    }

    /// Returns the size of the results that the other topics of the same audience retain, in bytes.
    pub(super) fn bytes_of_other_topics(&self, key: &TopicKey) -> usize {
        let topics = lock(&self.topics);
        let others = topics.iter().filter(|(other, _)| other.audience == key.audience && *other != key);
        others.filter_map(|(_, topic)| topic.current.as_ref()).map(Bytes::len).sum()
    }

    /// Sends a result, or its difference from the previous one if that is shorter.
    pub(super) fn publish(&self, key: &TopicKey, previous: Option<&Value>, result: &Value) {
        let whole = line(&key.query, "value", result);
        let patch =
            previous.map(|previous| line(&key.query, "patch", &patch::between(previous, result).into()));
        let sent = patch.filter(|patch| patch.len() < whole.len()).unwrap_or_else(|| whole.clone());
        if let Some(topic) = lock(&self.topics).get_mut(key) {
            topic.readers.retain(|reader| reader.send(sent.clone()).is_ok());
            topic.current = Some(whole);
        }
    }
}

pub(super) fn line(query: &str, field: &str, value: &Value) -> Bytes {
    format!("{{\"query\":{query},\"{field}\":{value}}}\n").into()
}
