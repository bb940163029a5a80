//! The delivery of notices. Each receiver gets one message at a time, so its events stay in order.
//!
//! ```text
//!   idle ── a notice ──► ready ── the turn of its team ──► sending ── a result ──► paused ──► ready, or idle
//!                          └── its mailbox is busy ──► waiting ── the release of the mailbox ──► ready
//! ```

use std::collections::{BTreeMap, VecDeque};

use api::notifications::Recipient;
use libactor::Time;
use protocol::{Owner, TeamName};

use super::mailboxes::BusyMailboxes;
use super::{EventLog, EventWriter};
use crate::alarms::Alarm;
use crate::limits::{
    EVENTS_PER_MESSAGE, GUARANTEED_NOTICES, MAIL_PAUSE, MAX_DELIVERIES, MAX_DELIVERY_PAUSE,
    MAX_MESSAGE_CHARS, MAX_TEAM_NOTICES, MIN_DELIVERY_PAUSE, NOTICE_LIFETIME, REPEATED_FAILURES,
    TEAM_DELIVERIES,
};
use crate::store::{EventId, LoggedEvent, NoticeKey, ReceiverKey, Tables, TeamMailbox};

/// A message for a receiver.
#[derive(Clone, Debug)]
pub struct Notification {
    /// The key with which the result must be reported.
    pub receiver: ReceiverKey,
    /// The address or URL.
    pub to: Recipient,
    /// The owner whose secrets and networks the delivery can use.
    pub owner: Owner,
    /// At least one event, the oldest first.
    pub events: Vec<LoggedEvent>,
    /// Number of events that were given up since the last message.
    pub dropped: u64,
}

/// The reason why a [`Notification`] has not arrived.
#[derive(Clone, Debug)]
pub struct DeliveryFailure {
    /// A description for the team, without the secret parts of a URL.
    pub reason: String,
    /// Whether the receiver has rejected the content, so that this message would block the later ones forever.
    pub rejects_content: bool,
}

#[derive(Debug, PartialEq)]
enum DeliveryStage {
    Ready,
    Waiting,
    Sending { last: EventId, dropped: u64 },
    Paused { since: Time },
}

/// The receivers that are not idle.
#[derive(Debug, Default)]
pub(crate) struct DeliveryQueue {
    stages: BTreeMap<ReceiverKey, DeliveryStage>,
    ready: BTreeMap<TeamName, VecDeque<ReceiverKey>>,
    /// The teams in `ready`, in the order of their turns.
    turns: VecDeque<TeamName>,
    /// The deliveries under way, with the mailboxes that they have reserved.
    sending: BTreeMap<ReceiverKey, Option<TeamMailbox>>,
    mailboxes: BusyMailboxes,
    /// Whether a receiver has become ready, or a delivery has ended.
    has_changed: bool,
}

impl DeliveryQueue {
    pub(super) fn is_idle(&self, key: &ReceiverKey) -> bool {
        !self.stages.contains_key(key)
    }

    fn push(&mut self, key: &ReceiverKey) {
        self.stages.insert(key.clone(), DeliveryStage::Ready);
        let own = self.ready.entry(key.team.clone()).or_default();
        if own.is_empty() {
            self.turns.push_back(key.team.clone());
        }
        own.push_back(key.clone());
        self.has_changed = true;
    }

    /// Returns the next receiver to serve. Half of the room is reserved for the first delivery of each team.
    fn pop(&mut self) -> Option<ReceiverKey> {
        if self.sending.len() >= MAX_DELIVERIES {
            return None;
        }
        let limit = if self.sending.len() < MAX_DELIVERIES / 2 { TEAM_DELIVERIES } else { 1 };
        let has_room = |team: &TeamName| self.sending.keys().filter(|key| key.team == *team).count() < limit;
        let team = self.turns.remove(self.turns.iter().position(has_room)?)?;
        let mut own = self.ready.remove(&team)?;
        let key = own.pop_front()?;
        if !own.is_empty() {
            self.ready.insert(team.clone(), own);
            self.turns.push_back(team);
        }
        self.stages.remove(&key);
        Some(key)
    }
}

impl EventLog {
    pub(crate) fn release_mailbox(&mut self, mailbox: &TeamMailbox) {
        for key in self.deliveries.mailboxes.release(mailbox) {
            self.deliveries.push(&key);
        }
    }

    pub(crate) fn check_events(&self, tables: &Tables) {
        let indexed: usize = self.activity.values().map(|own| own.events.len()).sum();
        assert_eq!(indexed, tables.events.len(), "each event must be indexed");
        assert!(self.deliveries.sending.len() <= MAX_DELIVERIES, "too many deliveries are under way");
        for key in tables.receivers.keys().filter(|key| self.deliveries.is_idle(key)) {
            assert!(
                tables.notices.waiting_for(key).next().is_none(),
                "the notices of {key} would never be sent"
            );
        }
    }
}

impl EventWriter<'_> {
    pub(super) fn enqueue_notice(&mut self, key: &ReceiverKey, event: &LoggedEvent) {
        // A receiver that is down must leave some room for the other receivers of its team.
        let is_full = self.notices.count_in(&key.team) >= MAX_TEAM_NOTICES || self.conditions.is_store_full;
        if is_full && self.notices.waiting_for(key).nth(GUARANTEED_NOTICES - 1).is_some() {
            self.receivers.edit(key).dropped += 1;
            self.report_trouble(key, "too many events wait, so that new ones are dropped");
            return;
        }
        self.receivers.edit(key).used_at = self.conditions.now;
        self.notices.insert(NoticeKey { receiver: key.clone(), event: event.id }, event.clone());
        if self.log.deliveries.is_idle(key) {
            self.log.deliveries.push(key);
        }
    }

    /// Removes the notices of a receiver up to an event. Returns their number.
    pub(super) fn remove_notices(&mut self, key: &ReceiverKey, last: EventId) -> u64 {
        let ids: Vec<EventId> =
            self.notices.waiting_for(key).map(|event| event.id).take_while(|id| *id <= last).collect();
        for id in &ids {
            self.notices.remove(&NoticeKey { receiver: key.clone(), event: *id });
        }
        ids.len() as u64
    }

    fn report_trouble(&mut self, key: &ReceiverKey, reason: &str) {
        if !self.receivers[key].is_reported {
            let receiver = self.receivers.edit(key);
            receiver.is_reported = true;
            let message = format!("cannot notify {}: {reason}", receiver.rule.to);
            self.publish_undelivered(&key.team, &message);
        }
    }

    /// Discards the last error of a receiver, and ends its backoff.
    pub(super) fn retry_soon(&mut self, key: &ReceiverKey) {
        let has_failed = self.receivers.edit(key).error.take().is_some();
        if has_failed && let Some(DeliveryStage::Paused { since }) = self.log.deliveries.stages.get(key) {
            self.timers.set(Alarm::Delivery(key.clone()), *since + MIN_DELIVERY_PAUSE);
        }
    }

    /// Ends the wait of a changed or removed receiver for its previous mailbox.
    pub(super) fn leave_mailbox(&mut self, key: &ReceiverKey) {
        if self.log.deliveries.stages.get(key) == Some(&DeliveryStage::Waiting) {
            self.log.deliveries.mailboxes.remove_waiting(key);
            self.end_delivery_pause(key);
        }
    }

    pub(crate) fn end_delivery_pause(&mut self, key: &ReceiverKey) {
        self.log.deliveries.stages.remove(key);
        if self.notices.waiting_for(key).next().is_some() {
            self.log.deliveries.push(key);
        }
    }

    /// Starts as many deliveries as the limits permit. They leave the machine when their events are durable.
    pub(crate) fn start_deliveries(&mut self) -> Vec<Notification> {
        let mut started = Vec::new();
        if !std::mem::take(&mut self.log.deliveries.has_changed) {
            return started;
        }
        while let Some(key) = self.log.deliveries.pop() {
            let Some(receiver) = self.receivers.get(&key) else { continue };
            let Some(last) =
                self.notices.waiting_for(&key).take(EVENTS_PER_MESSAGE).last().map(|event| event.id)
            else {
                continue;
            };
            let mailbox = TeamMailbox::of(&key.team, &receiver.rule.to);
            if let Some(mailbox) = &mailbox
                && !self.log.deliveries.mailboxes.reserve(mailbox, &key)
            {
                self.log.deliveries.stages.insert(key, DeliveryStage::Waiting);
                continue;
            }
            let events = self.notices.waiting_for(&key).take(EVENTS_PER_MESSAGE).cloned().collect();
            self.log
                .deliveries
                .stages
                .insert(key.clone(), DeliveryStage::Sending { last, dropped: receiver.dropped });
            self.log.deliveries.sending.insert(key.clone(), mailbox);
            started.push(Notification {
                receiver: key,
                to: receiver.rule.to.clone(),
                owner: receiver.owner.clone(),
                events,
                dropped: receiver.dropped.saturating_sub(receiver.announced_drops),
            });
        }
        started
    }

    pub(crate) fn finish_delivery(&mut self, key: &ReceiverKey, result: Result<(), DeliveryFailure>) {
        let Some(&DeliveryStage::Sending { last, dropped }) = self.log.deliveries.stages.get(key) else {
            return;
        };
        if let Some(mailbox) = self.log.deliveries.sending.remove(key).flatten() {
            if result.is_ok() {
                self.timers.set(Alarm::Mailbox(mailbox), self.conditions.now + MAIL_PAUSE);
            } else {
                self.log.release_mailbox(&mailbox);
            }
        }
        self.log.deliveries.has_changed = true;
        self.log.deliveries.stages.insert(key.clone(), DeliveryStage::Paused { since: self.conditions.now });
        let mut pause = MIN_DELIVERY_PAUSE;
        if self.receivers.contains_key(key) {
            match result {
                Ok(()) => self.count_delivery(key, last, dropped),
                Err(failure) => self.count_failed_delivery(key, last, &failure),
            }
            let receiver = &self.receivers[key];
            if receiver.failures > 0 {
                pause =
                    pause.saturating_mul(2_u32.saturating_pow(receiver.failures - 1)).min(MAX_DELIVERY_PAUSE);
            }
        }
        self.timers.set(Alarm::Delivery(key.clone()), self.conditions.now + pause);
    }

    fn count_delivery(&mut self, key: &ReceiverKey, last: EventId, announced_drops: u64) {
        let count = self.remove_notices(key, last);
        let is_behind = self.notices.waiting_for(key).next().is_some();
        let receiver = self.receivers.edit(key);
        receiver.delivered += count;
        receiver.announced_drops = announced_drops.min(receiver.dropped);
        receiver.failures = 0;
        receiver.error = None;
        receiver.is_reported &= is_behind;
    }

    fn count_failed_delivery(&mut self, key: &ReceiverKey, last: EventId, failure: &DeliveryFailure) {
        let reason: String = failure.reason.chars().take(MAX_MESSAGE_CHARS).collect();
        let receiver = self.receivers.edit_in_memory(key);
        receiver.failures = receiver.failures.saturating_add(1);
        let is_repeated = receiver.failures >= REPEATED_FAILURES;
        if receiver.error.replace(reason.clone()).is_none() {
            self.receivers.persist(key);
        }
        if !is_repeated {
            return;
        }
        self.report_trouble(key, &reason);
        let expired = self.notices.waiting_for(key).take_while(|event| {
            self.conditions.trusts_clock && event.at + NOTICE_LIFETIME <= self.conditions.now
        });
        let hopeless = expired.last().map(|event| event.id).max(failure.rejects_content.then_some(last));
        if let Some(last) = hopeless {
            let count = self.remove_notices(key, last);
            self.receivers.edit(key).dropped += count;
        }
    }
}
