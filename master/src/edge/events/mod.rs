//! The event stream of the operator API.
//!
//! ```text
//!   SUBSCRIBE ──► joining ── end of a turn: a snapshot ──► catching up ── the snapshot is written ──► live
//! ```
//! A subscriber joins at the end of a turn, with a snapshot of that moment. Changes in the snapshot are not sent as
//! events, and every later change is. While the snapshot is being encoded on another thread, later events are queued.
//!
//! Each event is encoded once per format, however many subscribers there are.

mod records;
mod subscriber;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use access::AccessPolicy;
use access::shares::position_to_evict;
use libactor::http::{self, HttpBody, StreamLimits};
use libactor::sync::lock;
use libactor::{Clock, Gauge, Node};
use protocol::wire::Format;

use super::snapshot::Snapshot;
use super::view::Feeder;
use super::view_rights::ViewRights;
use crate::core::{Change, Input, Master};
#[cfg(test)]
pub(crate) use records::heartbeat;
use records::{EventRecords, SkippedEvents};
pub(crate) use subscriber::HEARTBEAT;
use subscriber::Subscriber;

/// Default maximum number of subscribers; `--max_operator_event_stream_subscribers` changes it. Source: Mesos.
pub(crate) const MAX_SUBSCRIBERS: usize = 1000;

#[derive(Debug)]
pub(crate) struct EventHub {
    feeder: Arc<Feeder>,
    clock: Clock,
    /// Buffer limits of each stream.
    limits: StreamLimits,
    /// Maximum number of subscribers; a further one replaces the oldest.
    max_subscribers: usize,
    gauge: Gauge,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Sorted by age, the oldest first.
    subscribers: VecDeque<Arc<Subscriber>>,
    /// Subscribers that wait for the end of a turn.
    joining: Vec<Arc<Subscriber>>,
    closed: bool,
}

impl State {
    /// Removes the oldest subscriber of the reader with the most. Those who see everything count as one reader.
    fn evict(&mut self) -> Option<Arc<Subscriber>> {
        let readers = self.subscribers.iter().map(|subscriber| subscriber.rights().map(ViewRights::subject));
        self.subscribers.remove(position_to_evict(readers)?)
    }
}

impl EventHub {
    pub(crate) fn new(feeder: Arc<Feeder>, node: &Node, most: usize, gauge: Gauge) -> Arc<Self> {
        let clock = node.clock().clone();
        let limits = node.http_limits().stream();
        Arc::new(Self { feeder, clock, limits, max_subscribers: most, gauge, state: Mutex::default() })
    }

    /// Ends all streams: the actor has stopped.
    pub(crate) fn close(&self) {
        let mut state = lock(&self.state);
        state.closed = true;
        let State { subscribers, joining, .. } = &mut *state;
        subscribers.drain(..).chain(joining.drain(..)).for_each(|subscriber| subscriber.finish());
    }

    /// Adds a subscriber at the end of the current turn. `rights` limit what it sees. Returns `None` if the master is stopping, or too many
    /// subscribers join at once.
    pub(crate) fn join(&self, format: Format, rights: Option<ViewRights>) -> Option<HttpBody> {
        let (sender, body) = http::stream(self.limits.clone());
        {
            let mut state = lock(&self.state);
            if state.closed || state.joining.len() >= self.max_subscribers {
                return None;
            }
            state.joining.push(Arc::new(Subscriber::new(sender, format, rights)));
        }
        // A full mailbox means that a turn is in progress; the subscriber joins at its end.
        let _ = self.feeder.try_feed(Input::Inspect);
        Some(body)
    }

    /// Ends the streams of those who have joined or left a team. Their next subscription starts with the right state.
    pub(crate) fn review(&self, policy: &AccessPolicy) {
        let is_current = |subscriber: &Arc<Subscriber>| {
            let is_outdated = subscriber.rights().is_some_and(|rights| rights.is_outdated(policy));
            if is_outdated {
                subscriber.finish();
            }
            !is_outdated
        };
        let mut state = lock(&self.state);
        state.subscribers.retain(is_current);
        state.joining.retain(is_current);
        self.gauge.set(state.subscribers.len() as f64);
    }

    /// Sends changes to the subscribers.
    pub(crate) fn publish(&self, master: &Master, changes: &[Change]) {
        let mut state = lock(&self.state);
        let before = state.subscribers.len();
        state.subscribers.retain(|subscriber| !subscriber.is_disconnected());
        if state.subscribers.len() != before {
            self.gauge.set(state.subscribers.len() as f64);
        }
        if state.subscribers.is_empty() {
            return;
        }
        let mut untold = SkippedEvents::default();
        for change in changes {
            let mut records = EventRecords::of(master, change);
            if untold.skips(change, records.is_empty()) {
                continue;
            }
            for subscriber in &state.subscribers {
                let format = subscriber.format();
                let record = match subscriber.rights() {
                    None => records.in_format(format),
                    Some(rights) if rights.event(master, change) => {
                        records::restricted_agent(master, change, rights, format)
                            .unwrap_or_else(|| records.in_format(format))
                    }
                    Some(_) => continue,
                };
                subscriber.send_or_queue(record);
            }
        }
    }

    /// Admits the waiting subscribers with a snapshot of the current state.
    pub(crate) fn admit(self: &Arc<Self>, snapshot: impl FnOnce() -> Snapshot) {
        let mut state = lock(&self.state);
        if state.joining.is_empty() {
            return;
        }
        let snapshot = snapshot();
        for subscriber in std::mem::take(&mut state.joining) {
            if state.subscribers.len() >= self.max_subscribers
                && let Some(oldest) = state.evict()
            {
                tracing::info!("disconnecting the oldest event subscriber: the maximum is reached");
                oldest.finish();
            }
            state.subscribers.push_back(subscriber.clone());
            libactor::task::spawn(subscriber::serve(subscriber, snapshot.clone(), self.clock.clone()));
        }
        self.gauge.set(state.subscribers.len() as f64);
    }
}

/// Returns the record for a change.
#[cfg(test)]
pub(crate) fn record_of(master: &Master, change: &Change, format: Format) -> bytes::Bytes {
    EventRecords::of(master, change).in_format(format)
}

#[cfg(test)]
mod tests {
    use access::Subject;

    use super::*;

    #[tokio::test]
    async fn streams_of_a_member_do_not_evict_that_of_an_administrator() {
        let member = Subject::new("viewer", Some("mallory"));
        let subscribers = [&Subject::ADMIN, &member, &member].map(|subject| {
            let rights = ViewRights::of(&AccessPolicy::default(), subject);
            Arc::new(Subscriber::new(http::stream(StreamLimits::default()).0, Format::Json, rights))
        });
        let mut state = State { subscribers: subscribers.clone().into(), ..State::default() };
        assert!(Arc::ptr_eq(&state.evict().unwrap(), &subscribers[1]));
    }
}
