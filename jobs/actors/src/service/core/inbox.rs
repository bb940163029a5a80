//! Reads the due messages of each shard from the store, and passes each to its actor once.
//!
//! A scan always starts with the first message of a shard, so it cannot miss an earlier message of a sender and find a later one.
//!
//! A post or a reminder is a key that the sender's commit adds, and that the receiver's commit removes. It thus takes
//! effect once without any list of IDs, however late it arrives. An outbox in the sender would need such a list at
//! the receiver, and that list could never expire.
//!
//! The key starts with the shard and the due time. Each task scans its shards every second, and at once when a sender
//! wakes it. A message whose handler fails gets a later due time. A scan reads the first 256 due messages of a shard,
//! or 1 MB of them, so an actor that hangs with that many delays the other posts to its shard.
//!
//! If a full store refuses the result of a stored message, the task pauses that actor's messages in its memory,
//! because a later due time would change their order.
//!
//! Each task counts the failing messages of its shards, and the reporting task adds these numbers up. The first scan
//! of a shard reads one minute ahead, so a new owner reports such messages before they are due again.

use std::collections::{BTreeMap, BTreeSet};

use libactor::codec::named;
use libactor::{Time, Timers};
use protocol::actor_store::RangePage;

use super::activation::Work;
use super::problems::{MessageFailure, ProblemSubject};
use super::shards::ShardHost;
use super::trials::Trials;
use super::{Output, StoreRequest};
use crate::service::limits::{HANDLER_TIMEOUT, MAX_REDELIVERY_DELAY, POLL_INTERVAL, redelivery_delay};
use crate::service::records::{ActorAddress, ClusterTime, Epoch, InboxSlot, ShardId, StoredMessage};

#[derive(Debug, Default)]
struct ShardInbox {
    /// Set by the first scan since the task has got the shard.
    is_scanned: bool,
    /// The messages that actors have received, and that are still in the store.
    delivered: BTreeSet<InboxSlot>,
    /// The number of messages that the last scan has returned, if it has ended at a limit.
    full_page: Option<usize>,
    /// The actors whose messages wait for a newer version of the program.
    held: BTreeSet<ActorAddress>,
    /// The actors whose messages wait for room in the store. A later due time would change their order, and need room too.
    pauses: BTreeMap<ActorAddress, DeliveryPause>,
}

#[derive(Debug, Default)]
struct DeliveryPause {
    refusals: u32,
    until: Time,
}

impl ShardInbox {
    fn delivers_to(&self, actor: &ActorAddress, now: Time) -> bool {
        !self.held.contains(actor) && self.pauses.get(actor).is_none_or(|pause| pause.until <= now)
    }

    /// Reports whether a scan would mostly return the messages that actors have already.
    fn is_backlogged(&self) -> bool {
        self.full_page.is_some_and(|messages| self.delivered.len() > messages / 2)
    }
}

#[derive(Debug)]
struct OpenScan {
    shards: Vec<(ShardId, Epoch)>,
    /// The messages that were removed since the start of the scan, which may still return them.
    stale: BTreeSet<InboxSlot>,
    /// The shards of which an actor has given back a message. That message must not be overtaken.
    disturbed: BTreeSet<ShardId>,
}

#[derive(Debug, Default)]
pub(super) struct Inboxes {
    inboxes: BTreeMap<ShardId, ShardInbox>,
    scans: Timers<ShardId>,
    open: Option<OpenScan>,
    /// The shards of other tasks that have got messages.
    foreign_wakes: BTreeSet<ShardId>,
    pub(super) trials: Trials,
}

impl Inboxes {
    pub(super) fn schedule(&mut self, shard: ShardId, at: Time) {
        self.scans.set_at_latest(shard, at);
    }

    pub(super) fn next_scan(&self) -> Option<Time> {
        self.scans.next().filter(|_| self.open.is_none())
    }

    pub(super) fn forget(&mut self, shard: ShardId) {
        self.inboxes.remove(&shard);
        self.scans.cancel(&shard);
        self.trials.forget(shard);
    }

    /// Keeps scans from delivering a message. Returns `false` if an actor has it already.
    pub(super) fn reserve(&mut self, shard: ShardId, slot: InboxSlot) -> bool {
        self.inboxes.entry(shard).or_default().delivered.insert(slot)
    }

    /// Lets a later scan deliver a message again.
    pub(super) fn give_back(&mut self, shard: ShardId, slot: InboxSlot) {
        if let Some(inbox) = self.inboxes.get_mut(&shard) {
            inbox.delivered.remove(&slot);
        }
        if let Some(open) = &mut self.open {
            open.disturbed.insert(shard);
        }
        self.trials.end(shard, slot);
        self.give_back_queued(shard);
    }

    /// Does the same for the messages that wait for a trial. They must neither overtake others, nor be marked in another epoch.
    pub(super) fn give_back_queued(&mut self, shard: ShardId) {
        for slot in self.trials.withdraw(shard) {
            self.inboxes.entry(shard).or_default().delivered.remove(&slot);
        }
    }

    /// Delivers no message to an actor for a time, which grows with each refusal of a full store.
    pub(super) fn pause(&mut self, actor: &ActorAddress, now: Time) {
        let pause = self.inboxes.entry(actor.shard()).or_default().pauses.entry(actor.clone()).or_default();
        pause.until = now + redelivery_delay(pause.refusals);
        pause.refusals = pause.refusals.saturating_add(1);
    }

    pub(super) fn end_pause(&mut self, actor: &ActorAddress) {
        if let Some(inbox) = self.inboxes.get_mut(&actor.shard()) {
            inbox.pauses.remove(actor);
        }
    }

    /// Delivers no further message to an actor, until its shard moves or the upgrade is abandoned.
    pub(super) fn hold(&mut self, actor: &ActorAddress, slot: InboxSlot) {
        self.give_back(actor.shard(), slot);
        self.inboxes.entry(actor.shard()).or_default().held.insert(actor.clone());
    }

    pub(super) fn release_held(&mut self) {
        for inbox in self.inboxes.values_mut() {
            inbox.held.clear();
        }
    }

    /// Requests a scan for new messages, unless those wait behind a backlog anyway.
    fn expect_messages(&mut self, shard: ShardId, at: Time) {
        if !self.inboxes.get(&shard).is_some_and(ShardInbox::is_backlogged) {
            self.schedule(shard, at);
        }
    }

    /// Records that a commit has removed a message.
    pub(super) fn confirm(&mut self, shard: ShardId, slot: InboxSlot, now: Time) {
        if let Some(open) = &mut self.open {
            open.stale.insert(slot);
        }
        self.trials.end(shard, slot);
        let inbox = self.inboxes.entry(shard).or_default();
        inbox.delivered.remove(&slot);
        if inbox.full_page.is_some() && !inbox.is_backlogged() {
            self.schedule(shard, now);
        }
    }
}

impl<R> ShardHost<R> {
    pub(super) fn wake(&mut self, shards: &[ShardId], now: Time) {
        for shard in shards {
            self.inboxes.expect_messages(*shard, now);
        }
    }

    /// Ensures that a message which was just stored is found when it is due.
    pub(super) fn announce(&mut self, shard: ShardId, due: ClusterTime, now: Time) {
        if self.serves(shard) {
            self.inboxes.expect_messages(shard, now + due.since(self.context.time).min(POLL_INTERVAL));
        } else {
            self.inboxes.foreign_wakes.insert(shard);
        }
    }

    pub(super) fn take_foreign_wakes(&mut self) -> BTreeSet<ShardId> {
        std::mem::take(&mut self.inboxes.foreign_wakes)
    }

    pub(super) fn start_scan(&mut self, now: Time, out: &mut Vec<Output<R>>) {
        if self.inboxes.open.is_some() || !self.has_room_for_messages() {
            return;
        }
        let mut shards = Vec::new();
        while let Some(shard) = self.inboxes.scans.pop(now) {
            shards.extend(self.epoch(shard).filter(|_| self.serves(shard)).map(|epoch| (shard, epoch)));
        }
        if shards.is_empty() {
            return;
        }
        // The messages that are due before the next regular scan determine its time.
        let horizon = self.context.time.after(POLL_INTERVAL);
        let range_of = |shard: ShardId| {
            if self.inboxes.inboxes.get(&shard).is_some_and(|inbox| inbox.is_scanned) {
                InboxSlot::due_by(shard, horizon)
            } else {
                // The first scan also finds the messages that the previous owner has postponed.
                InboxSlot::due_by(shard, horizon.after(MAX_REDELIVERY_DELAY))
            }
        };
        let ranges = shards.iter().map(|(shard, _)| range_of(*shard)).collect();
        out.push(Output::Store(StoreRequest::Scan(ranges)));
        self.inboxes.open = Some(OpenScan { shards, stale: BTreeSet::new(), disturbed: BTreeSet::new() });
    }

    /// `pages` lacks the last shards if the response was too large, and all if the store has failed.
    pub(super) fn scanned(&mut self, pages: Vec<RangePage>, now: Time, out: &mut Vec<Output<R>>) {
        let scan = self.inboxes.open.take().expect("a response must have a request");
        // With one time for all shards, their regular scans share a request.
        let interval = POLL_INTERVAL.as_nanos() as u64;
        let regular = now + std::time::Duration::from_nanos(interval - now.as_nanos() % interval);
        let mut pages = pages.into_iter();
        for (shard, epoch) in scan.shards {
            let is_current =
                self.epoch(shard) == Some(epoch) && self.serves(shard) && !scan.disturbed.contains(&shard);
            let Some(page) = pages.next().filter(|_| is_current) else {
                self.inboxes.schedule(shard, now);
                continue;
            };
            self.inboxes.schedule(shard, regular);
            if !std::mem::replace(&mut self.inboxes.inboxes.entry(shard).or_default().is_scanned, true) {
                self.report_earlier_failures(&page, now, out);
            }
            self.deliver_page(shard, page, &scan.stale, now, out);
        }
    }

    fn report_earlier_failures(&mut self, page: &RangePage, now: Time, out: &mut Vec<Output<R>>) {
        let messages = page.entries.iter().filter_map(|entry| named::decode(&entry.value).ok());
        for failure in messages.filter_map(|stored| MessageFailure::recorded_in(&stored)) {
            self.problems.report_failure(failure, now, out);
        }
    }

    fn deliver_page(
        &mut self,
        shard: ShardId,
        page: RangePage,
        stale: &BTreeSet<InboxSlot>,
        now: Time,
        out: &mut Vec<Output<R>>,
    ) {
        let inbox = self.inboxes.inboxes.entry(shard).or_default();
        inbox.full_page = page.may_continue.then_some(page.entries.len());
        // The count of refusals must outlast a handler that hangs.
        inbox.pauses.retain(|_, pause| now < pause.until + 2 * HANDLER_TIMEOUT);
        for entry in page.entries {
            let decoded = named::decode::<StoredMessage>(&entry.value).ok();
            let Some(mut stored) = decoded.filter(|stored| stored.store_key() == entry.key) else {
                let problem = format!("the stored message {} is damaged, and stays in the store", entry.key);
                self.problems.report(ProblemSubject::DamagedMessage(entry.key), problem, now, out);
                continue;
            };
            self.problems.renew_failure(stored.slot.id, now);
            if stored.slot.due > self.context.time {
                return self.announce(shard, stored.slot.due, now);
            }
            if !self.has_room_for(&stored.to) {
                return;
            }
            let inbox = self.inboxes.inboxes.entry(shard).or_default();
            if stale.contains(&stored.slot) {
                if page.may_continue {
                    self.inboxes.expect_messages(shard, now);
                }
            } else if inbox.delivers_to(&stored.to, now) && inbox.delivered.insert(stored.slot) {
                stored.judge(&self.context);
                if let Some(stored) = self.inboxes.trials.pass(shard, stored) {
                    self.deliver(stored.to.clone(), Work::Stored(stored), out);
                }
            }
        }
    }
}
