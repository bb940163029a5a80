//! Writes the results of many actors in one transaction, and releases their responses afterwards.
//! One commit is open at a time, so its size adapts to the speed of the store.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use libactor::Time;
use protocol::actor_store::StorePriority;

use super::activation::{Activation, FinishedTurn, InboxChange, Work};
use super::key_pages::PageChange;
use super::problems::ProblemSubject;
use super::shards::ShardHost;
use super::{ActivationRef, ActorKind, Commit, CommitOutcome, Output, StoreFailure, StoreRequest};
use crate::service::limits::{ENTRY_OVERHEAD, FULL_STORE_PERIOD, MAX_COMMIT_BYTES};
use crate::service::messages::{CallOutcome, Refusal, RefusalKind};
use crate::service::records::{ActorAddress, Epoch, InboxSlot, ShardId, ShardRecord, encode_record};

#[derive(Debug, Default)]
pub(super) struct CommitQueue {
    waiting: VecDeque<ActivationRef>,
    open: Option<OpenCommit>,
}

#[derive(Debug)]
struct OpenCommit {
    epochs: BTreeMap<ShardId, Epoch>,
    content: CommitContent,
}

#[derive(Debug)]
enum CommitContent {
    Turns(Vec<CommitPart>),
    /// The marks that start trials.
    Marks,
}

/// The first uncommitted turns of one actor.
#[derive(Debug)]
struct CommitPart {
    actor: ActivationRef,
    turns: usize,
    /// The new size of the actor's record, in bytes.
    record_bytes: usize,
    /// The priority with which a full store refuses this part. Absent if the part takes no room.
    growth: Option<StorePriority>,
}

impl CommitPart {
    fn new<R>(actor: ActivationRef, activation: &Activation<R>, writes: &[(String, Option<Bytes>)]) -> Self {
        let turns = activation.uncommitted();
        let with_overhead = |bytes: usize| if bytes == 0 { 0 } else { ENTRY_OVERHEAD + bytes };
        let length = |(_, value): &(String, Option<Bytes>)| value.as_ref().map_or(0, Bytes::len);
        let new_record = writes.last().filter(|_| turns.iter().any(|turn| turn.changes_record)).map(length);
        let added: usize = writes.iter().map(length).map(with_overhead).sum();
        let replaced = new_record.map_or(0, |_| with_overhead(activation.stored_bytes));
        let expired = turns.iter().flat_map(|turn| &turn.pages).map(|change| match change {
            PageChange::Add { .. } => 0,
            PageChange::Remove { stored_bytes, .. } => with_overhead(*stored_bytes),
        });
        let freed =
            replaced + expired.sum::<usize>() + turns.iter().map(|turn| turn.freed_bytes).sum::<usize>();
        let priority = if turns.iter().any(|turn| turn.adds_data) {
            StorePriority::Ordinary
        } else {
            StorePriority::Cleanup
        };
        let record_bytes = new_record.unwrap_or(activation.stored_bytes);
        Self { actor, turns: turns.len(), record_bytes, growth: (added > freed).then_some(priority) }
    }
}

impl CommitQueue {
    pub(super) fn push(&mut self, actor: ActivationRef) {
        self.waiting.push_back(actor);
    }
}

/// Returns the changes of the stored messages, of the pages of keys and of the shard's record, followed by that of the actor's record.
fn writes_of<R>(
    address: &ActorAddress,
    activation: &Activation<R>,
    shard: Option<ShardRecord>,
) -> Vec<(String, Option<Bytes>)> {
    let turns = activation.uncommitted();
    let changes = turns.iter().flat_map(|turn| &turn.inbox).map(|change| match change {
        InboxChange::Add { to, slot, value } => (slot.store_key(to.shard()), Some(value.clone())),
        InboxChange::Remove(slot) => (slot.store_key(address.shard()), None),
    });
    let mut writes: Vec<_> = changes.collect();
    writes.extend(turns.iter().flat_map(|turn| &turn.pages).map(|change| match change {
        PageChange::Add { number, value } => (address.page_key(*number), Some(value.clone())),
        PageChange::Remove { number, .. } => (address.page_key(*number), None),
    }));
    writes.extend(shard.map(|record| (address.shard().store_key(), Some(encode_record(&record)))));
    if turns.iter().any(|turn| turn.changes_record) {
        writes.push((address.store_key(), activation.stored_value()));
    }
    writes
}

/// Returns the messages that a turn removes for good.
fn removed_by<R>(turn: &FinishedTurn<R>) -> impl Iterator<Item = InboxSlot> {
    // A postponement adds its message again as its last change.
    let last_added = match turn.inbox.last() {
        Some(InboxChange::Add { slot, .. }) => Some(slot.id),
        Some(InboxChange::Remove(_)) | None => None,
    };
    turn.inbox.iter().filter_map(move |change| match change {
        InboxChange::Remove(slot) => Some(*slot).filter(|slot| Some(slot.id) != last_added),
        InboxChange::Add { .. } => None,
    })
}

impl<R> ShardHost<R> {
    pub(super) fn start_commit(&mut self, out: &mut Vec<Output<R>>) {
        if self.commits.open.is_some() {
            return;
        }
        let mut commit =
            Commit { epochs: BTreeMap::new(), writes: BTreeMap::new(), priority: StorePriority::Cleanup };
        for mark in self.inboxes.trials.start_marks() {
            let epoch = self.epoch(mark.shard).expect("a queued message must belong to the present epoch");
            commit.epochs.insert(mark.shard, epoch);
            commit.writes.insert(mark.key, Some(mark.value));
        }
        let content = if commit.epochs.is_empty() {
            CommitContent::Turns(self.add_turns(&mut commit))
        } else {
            CommitContent::Marks
        };
        if !commit.epochs.is_empty() {
            self.commits.open = Some(OpenCommit { epochs: commit.epochs.clone(), content });
            out.push(Output::Store(StoreRequest::Commit(commit)));
        }
    }

    fn add_turns(&mut self, commit: &mut Commit) -> Vec<CommitPart> {
        let mut parts = Vec::new();
        let mut bytes = 0;
        for _ in 0..self.commits.waiting.len() {
            let Some(actor) = self.commits.waiting.pop_front() else { break };
            let Some(activation) = self.activation(&actor) else { continue };
            let shard = actor.actor.shard();
            let Some(epoch) = self.epoch(shard) else {
                // An actor in memory has outlived the last epoch of its shard.
                self.commits.waiting.push_back(actor);
                continue;
            };
            let shard_record = activation.removed_record().map(|removed| {
                let mut record =
                    self.shard_record(shard).expect("the shard of a loaded actor must have its record");
                record.absorb(removed);
                record
            });
            let writes = writes_of(&actor.actor, activation, shard_record);
            let sizes = writes
                .iter()
                .map(|(key, value)| ENTRY_OVERHEAD + key.len() + value.as_ref().map_or(0, Bytes::len));
            bytes += sizes.sum::<usize>();
            if bytes > MAX_COMMIT_BYTES && !parts.is_empty() {
                self.commits.waiting.push_front(actor);
                break;
            }
            let part = CommitPart::new(actor, activation, &writes);
            commit.priority = commit.priority.min(part.growth.unwrap_or(StorePriority::Cleanup));
            parts.push(part);
            commit.epochs.insert(shard, epoch);
            commit.writes.extend(writes);
            // Higher values are safe even if the commit fails.
            if let Some(record) = shard_record {
                self.set_shard_record(shard, record);
            }
        }
        parts
    }

    pub(super) fn committed(
        &mut self,
        result: Result<CommitOutcome, StoreFailure>,
        now: Time,
        out: &mut Vec<Output<R>>,
    ) {
        let OpenCommit { mut epochs, content } =
            self.commits.open.take().expect("a response must have a request");
        // The other shards were released and claimed again meanwhile.
        epochs.retain(|shard, epoch| self.epoch(*shard) == Some(*epoch));
        let parts = match content {
            CommitContent::Turns(parts) => parts,
            // A full disk can refuse even the marks. The messages then run without them, because they may free room.
            CommitContent::Marks if matches!(result, Ok(CommitOutcome::Stored | CommitOutcome::Full(_))) => {
                for stored in self.inboxes.trials.finish_marks() {
                    self.deliver(stored.to.clone(), Work::Stored(stored), out);
                }
                return;
            }
            CommitContent::Marks => {
                self.inboxes.trials.cancel_marks();
                Vec::new()
            }
        };
        match result {
            Ok(CommitOutcome::Stored) => {
                for part in &parts {
                    self.release_turns(part, now, out);
                }
                return;
            }
            Ok(CommitOutcome::Fenced(shards)) => {
                for shard in shards.into_iter().filter(|shard| epochs.contains_key(shard)) {
                    self.drop_shard(shard, out);
                }
            }
            Ok(CommitOutcome::Full(reason)) => self.refuse_for_room(&parts, &reason, now, out),
            Err(failure) => {
                for shard in epochs.into_keys() {
                    self.reclaim(shard, &failure, out);
                }
            }
        }
        for part in parts.into_iter().rev() {
            self.commits.waiting.push_front(part.actor);
        }
    }

    fn release_turns(&mut self, part: &CommitPart, now: Time, out: &mut Vec<Output<R>>) {
        let Some(activation) = self.activation_mut(&part.actor) else { return };
        activation.awaits_commit = false;
        activation.stored_bytes = part.record_bytes;
        let turns: Vec<_> = std::iter::from_fn(|| activation.take_finished()).take(part.turns).collect();
        for turn in turns {
            for slot in removed_by(&turn) {
                self.problems.resolve(slot.id);
                self.inboxes.end_pause(&part.actor.actor);
            }
            if let Some((caller, outcome)) = turn.response {
                out.push(Output::Respond(caller, outcome));
            }
            if let Some(slot) = turn.consumed {
                self.inboxes.confirm(part.actor.actor.shard(), slot, now);
            }
            for change in turn.inbox {
                match change {
                    InboxChange::Add { to, slot, .. } => self.announce(to.shard(), slot.due, now),
                    InboxChange::Remove(_) => {}
                }
            }
        }
        self.settle_actor(&part.actor, out);
    }

    /// Undoes the parts that take room, with the lowest priority first. The others are committed again.
    fn refuse_for_room(&mut self, parts: &[CommitPart], reason: &str, now: Time, out: &mut Vec<Output<R>>) {
        let lowest = parts.iter().filter_map(|part| part.growth).min();
        // A deletion needs less room once the store is known to be full.
        let may_shrink = lowest == Some(StorePriority::Cleanup) && !self.context.is_store_full();
        self.context.full_until = now + FULL_STORE_PERIOD;
        let outcome = |has_changed: bool| {
            if has_changed && !may_shrink {
                CallOutcome::Refused(Refusal::new(RefusalKind::StoreFull, reason))
            } else {
                CallOutcome::Postponed(reason.to_owned())
            }
        };
        for part in parts.iter().filter(|part| part.growth == lowest) {
            let mut turns = self.activation(&part.actor).into_iter().flat_map(Activation::uncommitted);
            if turns.any(|turn| turn.consumed.is_some()) {
                self.inboxes.pause(&part.actor.actor, now);
            }
            let activation = self.activation_mut(&part.actor);
            if let Some(in_memory) = activation.filter(|actor| actor.kind == Some(ActorKind::InMemory)) {
                in_memory.cancel_postponements();
                self.pause_requests(now);
            } else {
                // Reading the keys of a busy actor again after each refusal would exhaust the store's rate.
                let pages =
                    self.activation_mut(&part.actor).map(|actor| std::mem::take(&mut actor.key_pages));
                self.discard(&part.actor, false, outcome, out);
                if let Some(pages) = pages.filter(|pages| !pages.is_empty()) {
                    self.reactivate(&part.actor.actor, pages);
                }
            }
        }
        self.problems.report(ProblemSubject::FullStore, reason.to_owned(), now, out);
    }
}
