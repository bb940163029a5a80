//! An actor in memory. It runs one turn at a time, and need not wait for the commit of one turn to start the next.
//! Only the responses wait.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use api::actors::{ActorRow, ActorTask, HandlerReport};
use bytes::Bytes;
use libactor::Time;
use libactor::codec::named;
use protocol::actor_store::{KeyRange, RangePage};

use super::key_pages::{KeyPages, KeySettings, PageChange};
use super::problems::{MessageFailure, describe_fault};
use super::{ActivationId, ActorKind, Effect, HandlerTurn, Output, TurnOutput};
use crate::service::limits::{
    ACTIVATION_BYTES, ENTRY_OVERHEAD, HANDLER_TIMEOUT, KEYS_PER_SWEPT_PAGE, MAX_IN_MEMORY_REPLY_BYTES,
    MAX_KEY_BYTES, MAX_RECEIPTS, MAX_REDELIVERY_DELAY, MAX_REMEMBERED_REPLY_BYTES, MAX_REMINDERS,
    MAX_SWEEP_DELAY, MAX_TURN_BYTES, MAX_WAITING_MESSAGES, TRIAL_BYTES, UNSWEPT_RECEIPT_BYTES,
    redelivery_delay,
};
use crate::service::messages::{
    ActorImage, Call, CallContent, CallOutcome, Copies, OTHER_REMINDERS, OperatorChange, Refusal, RefusalKind,
};
use crate::service::records::{
    ActorAddress, ActorRecord, ClusterTime, EncodedMessage, HandlerFault, InboxSlot, MessageId, PageNumbers,
    RequestId, STAMPS_PER_MILLISECOND, ShardRecord, StoredContent, StoredMessage, encode_record,
};

pub(super) const KEY_ADVICE: &str = "deploy with a shorter `.key_lifetime(..)`, or with more memory";

/// A reason to run an actor.
#[derive(Debug)]
pub(super) enum Work<R> {
    Call(Call, R),
    Stored(StoredMessage),
}

impl<R> Work<R> {
    fn message(&self) -> Option<&EncodedMessage> {
        match self {
            Self::Call(Call { content: CallContent::Message(message), .. }, _) => Some(message),
            Self::Stored(stored) => stored.message(),
            Self::Call(..) => None,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        if let Self::Call(call, _) = self
            && let Some(OperatorChange::Import { image, .. }) = call.content.operator_change()
        {
            return ENTRY_OVERHEAD + image.bytes();
        }
        ENTRY_OVERHEAD + self.message().map_or(0, |message| message.body.len())
    }

    /// Returns the stored message that no scan delivers while this work lasts.
    pub(super) fn slot(&self) -> Option<InboxSlot> {
        match self {
            Self::Call(call, _) => call.content.discarded_slot(),
            Self::Stored(stored) => Some(stored.slot),
        }
    }

    fn is_call(&self, id: RequestId) -> bool {
        matches!(self, Self::Call(call, _) if call.id == id)
    }

    fn request_id(&self) -> String {
        match self {
            Self::Call(call, _) => call.id.to_string(),
            Self::Stored(stored) => stored.slot.id.to_string(),
        }
    }
}

/// The values that all activations of a task share.
#[derive(Debug)]
pub(super) struct TurnContext {
    pub(super) origin: u64,
    pub(super) last_stamp: u64,
    pub(super) time: ClusterTime,
    pub(super) now: Time,
    pub(super) generation: u64,
    pub(super) is_outdated: bool,
    /// The last loss of a task, as the layout shows it.
    pub(super) last_loss: ClusterTime,
    /// The store counts as full until this time.
    pub(super) full_until: Time,
    pub(super) keys: KeySettings,
    /// The memory for the keys of one durable actor, and for those of all actors in memory together, in bytes.
    pub(super) max_key_bytes: usize,
    /// The memory that the keys of all actors in memory had at the last sweep, in bytes.
    pub(super) in_memory_key_bytes: usize,
    /// Size of the pages that the task may still add to the store, in bytes. Each measurement of the store renews it.
    pub(super) page_room: u64,
    /// Size of all waiting messages, in bytes.
    pub(super) waiting_bytes: usize,
    /// The stored messages of the present actor that have just failed.
    pub(super) failures: Vec<MessageFailure>,
    /// The stored messages of the present actor that must wait for a newer version of the program.
    pub(super) held: Vec<InboxSlot>,
}

impl TurnContext {
    pub(super) fn is_store_full(&self) -> bool {
        self.now < self.full_until
    }

    fn count_pages(&mut self, changes: &[PageChange]) {
        let stored = |bytes: usize| (ENTRY_OVERHEAD + bytes) as u64;
        for change in changes {
            self.page_room = match change {
                PageChange::Add { value, .. } => self.page_room.saturating_sub(stored(value.len())),
                PageChange::Remove { stored_bytes, .. } => {
                    self.page_room.saturating_add(stored(*stored_bytes))
                }
            };
        }
    }
}

#[derive(Debug)]
struct RunningWork<R> {
    work: Work<R>,
    /// The start of the turn, plus the time for which other actors have blocked its thread.
    since: Time,
    lateness: Lateness,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lateness {
    InTime,
    /// The next check cancels the handler. One check is not enough, because it may follow a suspension or a step of a test's clock.
    Overdue,
    Cancelled,
}

/// A change of the stored messages.
#[derive(Debug)]
pub(super) enum InboxChange {
    Add {
        to: ActorAddress,
        slot: InboxSlot,
        value: Bytes,
    },
    /// Removes a message to this actor.
    Remove(InboxSlot),
}

impl InboxChange {
    fn add(message: &StoredMessage) -> Self {
        Self::Add { to: message.to.clone(), slot: message.slot, value: message.encode() }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Add { value, .. } => ENTRY_OVERHEAD + value.len(),
            Self::Remove(_) => ENTRY_OVERHEAD,
        }
    }
}

/// A turn whose results wait for a commit.
#[derive(Debug)]
pub(super) struct FinishedTurn<R> {
    pub(super) response: Option<(R, CallOutcome)>,
    /// The stored message that the turn has handled or postponed.
    pub(super) consumed: Option<InboxSlot>,
    pub(super) inbox: Vec<InboxChange>,
    pub(super) pages: Vec<PageChange>,
    pub(super) changes_record: bool,
    /// Whether the turn may have added something that must not use the store's reserve.
    pub(super) adds_data: bool,
    /// Size of the stored message that the turn removes, in bytes.
    pub(super) freed_bytes: usize,
    /// Whether a durable actor sets a message aside. No later turn may share its commit, which a full store could then refuse.
    sets_aside: bool,
}

impl<R> FinishedTurn<R> {
    fn of(work: Work<R>, outcome: CallOutcome) -> Self {
        let mut turn = Self {
            response: None,
            consumed: work.slot(),
            inbox: Vec::new(),
            pages: Vec::new(),
            changes_record: false,
            adds_data: false,
            freed_bytes: 0,
            sets_aside: false,
        };
        match work {
            Work::Call(_, caller) => turn.response = Some((caller, outcome)),
            Work::Stored(stored) => {
                turn.freed_bytes = ENTRY_OVERHEAD + stored.stored_bytes();
                turn.inbox.push(InboxChange::Remove(stored.slot));
            }
        }
        turn
    }

    fn bytes(&self) -> usize {
        let reply = match &self.response {
            Some((_, CallOutcome::Replied(reply))) => reply.len(),
            _ => 0,
        };
        let page_bytes = |change: &PageChange| match change {
            PageChange::Add { value, .. } => ENTRY_OVERHEAD + MAX_KEY_BYTES + value.len(),
            PageChange::Remove { .. } => ENTRY_OVERHEAD + MAX_KEY_BYTES,
        };
        let pages: usize = self.pages.iter().map(page_bytes).sum();
        ENTRY_OVERHEAD + reply + pages + self.inbox.iter().map(InboxChange::bytes).sum::<usize>()
    }
}

enum ReceiptOutcome {
    /// With the page that has made room for the receipt.
    Added(Option<PageChange>),
    Omitted,
    /// The turn must be undone.
    NoRoom,
}

/// The effects of a handler, before they are known to respect the limits.
struct PlannedEffects {
    inbox: Vec<InboxChange>,
    reminders: BTreeMap<String, InboxSlot>,
    deletes: bool,
}

#[derive(Debug)]
pub(super) struct Activation<R> {
    pub(super) id: ActivationId,
    address: ActorAddress,
    /// Absent if a stored message names a type that this program lacks.
    pub(super) kind: Option<ActorKind>,
    /// Includes the uncommitted turns. Absent until it is loaded.
    record: Option<ActorRecord>,
    pub(super) key_pages: KeyPages,
    /// The pages that must be read before the first turn.
    unread_pages: PageNumbers,
    /// Size of the record in the store, in bytes.
    pub(super) stored_bytes: usize,
    /// The reason why the stored record cannot be decoded. Only a deletion may replace it.
    damage: Option<String>,
    waiting: VecDeque<Work<R>>,
    waiting_bytes: usize,
    running: Option<RunningWork<R>>,
    uncommitted: VecDeque<FinishedTurn<R>>,
    uncommitted_bytes: usize,
    /// Whether the actor is in the queue for commits, or in the open commit.
    pub(super) awaits_commit: bool,
    pub(super) last_used: Time,
    failures: u64,
}

impl<R> Activation<R> {
    pub(super) fn new(id: ActivationId, address: ActorAddress, kind: Option<ActorKind>, now: Time) -> Self {
        Self {
            id,
            address,
            kind,
            record: (kind != Some(ActorKind::Durable)).then(ActorRecord::default),
            key_pages: KeyPages::default(),
            unread_pages: PageNumbers::default(),
            stored_bytes: 0,
            damage: None,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            running: None,
            uncommitted: VecDeque::new(),
            uncommitted_bytes: 0,
            awaits_commit: false,
            last_used: now,
            failures: 0,
        }
    }

    pub(super) fn is_durable(&self) -> bool {
        self.kind == Some(ActorKind::Durable)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.running.is_none() && self.uncommitted.is_empty()
    }

    /// Estimates the memory of the actor, in bytes. The state exists encoded, twice, and as a value.
    pub(super) fn weight(&self) -> usize {
        let of_record =
            |record: &ActorRecord| record.receipt_bytes() + 4 * record.state.as_ref().map_or(0, Bytes::len);
        ACTIVATION_BYTES + self.key_pages.weight() + self.record.as_ref().map_or(0, of_record)
    }

    /// Frees the expired receipts of an actor in memory, which gets no sweeps from the store, and packs its keys.
    pub(super) fn sweep_in_memory(&mut self, context: &TurnContext) {
        while !self.expire_receipts(context).is_empty() {}
        let (record, pages) = self.receipts();
        if record.has_full_page(&Bytes::new(), MAX_IN_MEMORY_REPLY_BYTES, KEYS_PER_SWEPT_PAGE) {
            pages.take_from(record);
        }
    }

    /// Returns the pages that the store must remove.
    fn expire_receipts(&mut self, context: &TurnContext) -> Vec<PageChange> {
        let (record, pages) = self.receipts();
        record.forget_old_sessions(context.keys.lifetime, context.time);
        let removals = pages.expire(record, context.keys.lifetime, context.time);
        if !self.is_durable() {
            self.drop_pages(&removals);
        }
        removals
    }

    fn drop_pages(&mut self, changes: &[PageChange]) {
        for change in changes {
            if let PageChange::Remove { number, .. } = change {
                self.key_pages.remove(*number);
            }
        }
    }

    pub(super) fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    pub(super) fn has_room(&self, max_bytes: usize) -> bool {
        self.waiting.len() < MAX_WAITING_MESSAGES && self.waiting_bytes < max_bytes
    }

    pub(super) fn uncommitted(&self) -> &VecDeque<FinishedTurn<R>> {
        &self.uncommitted
    }

    /// Leaves the failed messages of an actor in memory at their places, because later ones would need more room.
    pub(super) fn cancel_postponements(&mut self) {
        let adds = |change: &InboxChange| matches!(change, InboxChange::Add { .. });
        for turn in self.uncommitted.iter_mut().filter(|turn| turn.inbox.iter().any(adds)) {
            turn.inbox.clear();
            turn.freed_bytes = 0;
        }
        self.uncommitted_bytes = self.uncommitted.iter().map(FinishedTurn::bytes).sum();
    }

    /// Returns the value of the actor's key after all finished turns.
    pub(super) fn stored_value(&self) -> Option<Bytes> {
        self.record.as_ref().filter(|record| !record.is_empty()).map(encode_record)
    }

    /// Returns the record if the finished turns remove it from the store.
    pub(super) fn removed_record(&self) -> Option<&ActorRecord> {
        let has_changed = self.uncommitted.iter().any(|turn| turn.changes_record);
        self.record.as_ref().filter(|record| has_changed && record.is_empty())
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.record.is_some() && self.unread_pages.is_empty()
    }

    /// Selects the record, or else the unread pages.
    pub(super) fn unread_range(&self) -> KeyRange {
        if self.record.is_none() {
            return KeyRange::only(self.address.store_key());
        }
        let PageNumbers { first, next } = self.unread_pages;
        let last = self.address.page_key(next.saturating_sub(1));
        KeyRange { last, ..KeyRange::with_prefix(&self.address.page_key(first)) }
    }

    /// Takes the first entries of [`Self::unread_range`].
    pub(super) fn load(&mut self, read: &RangePage, shard: ShardRecord) {
        if self.record.is_none() {
            return self.load_record(read.entries.first().map(|entry| &entry.value), shard);
        }
        for entry in &read.entries {
            let digits = entry.key.rsplit('/').next().unwrap_or_default();
            let Ok(number) = u64::from_str_radix(digits, 16) else { continue };
            if let Err(error) = self.key_pages.load(number, &entry.value) {
                self.damage = Some(format!("a page of its idempotency keys cannot be read: {error}"));
            }
            self.unread_pages.first = number.saturating_add(1);
        }
        if !read.may_continue {
            self.unread_pages = PageNumbers::default();
        }
    }

    fn load_record(&mut self, value: Option<&Bytes>, shard: ShardRecord) {
        let decoded = value.map_or_else(|| Ok(shard.new_actor()), |value| named::decode(value));
        self.damage = decoded.as_ref().err().map(ToString::to_string);
        let record = decoded.unwrap_or_else(|_| shard.new_actor());
        self.unread_pages = self.key_pages.align_with(record.key_pages);
        self.record = Some(record);
        self.stored_bytes = value.map_or(0, Bytes::len);
    }

    pub(super) fn enqueue(&mut self, work: Work<R>, context: &mut TurnContext) {
        self.waiting_bytes += work.bytes();
        context.waiting_bytes += work.bytes();
        self.last_used = context.now;
        self.waiting.push_back(work);
    }

    pub(super) fn dequeue(&mut self, context: &mut TurnContext) -> Option<Work<R>> {
        let work = self.waiting.pop_front()?;
        self.waiting_bytes -= work.bytes();
        context.waiting_bytes -= work.bytes();
        Some(work)
    }

    /// Returns the ID of the running request, if a call is that request or waits behind it.
    pub(super) fn request_ahead_of(&self, call: RequestId) -> Option<String> {
        let running = &self.running.as_ref()?.work;
        let is_held_up = running.is_call(call) || self.waiting.iter().any(|work| work.is_call(call));
        is_held_up.then(|| running.request_id())
    }

    /// Refuses a call, unless its handler has started.
    pub(super) fn withdraw(
        &mut self,
        call: RequestId,
        refusal: &Refusal,
        context: &mut TurnContext,
        out: &mut Vec<Output<R>>,
    ) {
        for _ in 0..self.waiting.len() {
            match self.dequeue(context) {
                Some(Work::Call(waiting, caller))
                    if waiting.id == call && waiting.content.discarded_slot().is_none() =>
                {
                    out.push(Output::Respond(caller, CallOutcome::Refused(refusal.clone())));
                }
                Some(other) => self.enqueue(other, context),
                None => {}
            }
        }
    }

    pub(super) fn take_running(&mut self) -> Option<Work<R>> {
        self.running.take().map(|running| running.work)
    }

    pub(super) fn take_finished(&mut self) -> Option<FinishedTurn<R>> {
        let turn = self.uncommitted.pop_front()?;
        self.uncommitted_bytes -= turn.bytes();
        self.drop_pages(&turn.pages);
        Some(turn)
    }

    /// Starts the next turn, and settles the messages before it that need no handler.
    pub(super) fn advance(&mut self, context: &mut TurnContext, out: &mut Vec<Output<R>>) {
        while self.running.is_none()
            && self.is_loaded()
            && self.uncommitted_bytes < MAX_TURN_BYTES
            && self.uncommitted.back().is_none_or(|turn| !turn.sets_aside)
            && let Some(work) = self.dequeue(context)
        {
            self.start(work, context, out);
        }
    }

    fn record(&mut self) -> &mut ActorRecord {
        self.record.as_mut().expect("an actor must be loaded before its first turn")
    }

    fn receipts(&mut self) -> (&mut ActorRecord, &mut KeyPages) {
        (self.record.as_mut().expect("an actor must be loaded before its first turn"), &mut self.key_pages)
    }

    fn start(&mut self, work: Work<R>, context: &mut TurnContext, out: &mut Vec<Output<R>>) {
        if let Work::Call(call, _) = &work {
            if let Some(slot) = call.content.discarded_slot() {
                return self.discard_stored(work, slot, out);
            }
            let (record, pages) = self.receipts();
            if let Some(outcome) = record.earlier_outcome(call, pages, context.keys.lifetime, context.time) {
                return self.finish(FinishedTurn::of(work, outcome), out);
            }
            if let Some(OperatorChange::Import { image, replaces }) = call.content.operator_change() {
                return match self.plan_import(image, *replaces, context) {
                    Ok(output) => {
                        self.restart(out);
                        self.apply(work, output, context, out);
                    }
                    Err(refusal) => self.refuse(work, refusal, context, out),
                };
            }
        }
        if self.kind.is_none() {
            return self.refuse(work, unknown_type(&self.address), context, out);
        }
        if let Work::Call(Call { content: CallContent::Delete, .. }, _) = &work {
            let output = TurnOutput { effects: vec![Effect::Delete], ..TurnOutput::default() };
            return self.apply(work, output, context, out);
        }
        if let Some(damage) = &self.damage {
            let reason = format!("the record of {} is damaged, because {damage}", self.address);
            return self.refuse(work, Refusal::new(RefusalKind::UnreadableState, reason), context, out);
        }
        match &work {
            Work::Call(call, _) if call.id.is_keyed() => {
                if let Some(refusal) = self.lack_of_room_for_keys(context) {
                    return self.refuse_key(work, refusal, context, out);
                }
            }
            Work::Call(call, _) => {
                if call.copies != Copies::None
                    && self.record().count_receipts(call, context.keys.lifetime, context.time) >= MAX_RECEIPTS
                {
                    return self.postpone_for_receipts(work, out);
                }
            }
            Work::Stored(stored) if !self.needs_handler(stored) => {
                return self.apply(work, TurnOutput::default(), context, out);
            }
            Work::Stored(stored) => {
                if let Some(fault) = stored.fault() {
                    return self.refuse_for_fault(work, fault, context, out);
                }
            }
        }
        self.execute(work, context, out);
    }

    fn execute(&mut self, work: Work<R>, context: &TurnContext, out: &mut Vec<Output<R>>) {
        let running = work.slot().map(|slot| slot.id);
        let pending = self.record().reminders.iter().filter(|(_, slot)| Some(slot.id) != running);
        let reminders = pending.map(|(name, slot)| (name.clone(), slot.due)).collect();
        out.push(Output::Execute(HandlerTurn {
            actor: self.address.clone(),
            activation: self.id,
            state: self.record().state.clone(),
            message: work.message().expect("a handler must have a message").clone(),
            is_stored: matches!(work, Work::Stored(_)),
            request_id: work.request_id(),
            reminders,
            time: context.time,
        }));
        self.running = Some(RunningWork { work, since: context.now, lateness: Lateness::InTime });
    }

    fn lack_of_room_for_keys(&mut self, context: &TurnContext) -> Option<Refusal> {
        let bytes = if self.is_durable() { self.key_pages.weight() } else { context.in_memory_key_bytes };
        let reason = if bytes >= context.max_key_bytes {
            format!("{} has no memory for another idempotency key; {KEY_ADVICE}", self.address)
        } else if context.page_room == 0 && self.is_durable() && self.needs_pages(context) {
            format!(
                "the team's store has no room for another idempotency key of {}; deploy with a shorter \
                 `.key_lifetime(..)` or with `.postgres(..)`, or let an administrator raise 'store_quota'",
                self.address
            )
        } else {
            return None;
        };
        Some(Refusal::new(RefusalKind::StoreFull, reason))
    }

    /// Reports whether the keys have outgrown the record. A large reply, which is not known yet, can start a page at any key.
    fn needs_pages(&mut self, context: &TurnContext) -> bool {
        let record = self.record();
        !record.key_pages.is_empty()
            || record.has_full_page(&Bytes::new(), MAX_REMEMBERED_REPLY_BYTES, context.keys.per_page)
    }

    /// Ends a call whose key has no room. If pages have expired, the turn removes them, and the caller repeats the call.
    fn refuse_key(
        &mut self,
        work: Work<R>,
        refusal: Refusal,
        context: &mut TurnContext,
        out: &mut Vec<Output<R>>,
    ) {
        let removals = if self.is_durable() { self.expire_receipts(context) } else { Vec::new() };
        if removals.is_empty() {
            return self.refuse(work, refusal, context, out);
        }
        context.count_pages(&removals);
        let mut turn = FinishedTurn::of(work, CallOutcome::Postponed(refusal.message));
        turn.changes_record = true;
        turn.pages = removals;
        turn.inbox.extend(self.plan_sweep(context));
        self.finish(turn, out);
    }

    /// Removes a stored message for an operator. A repetition has no further effect, so this needs no receipt.
    fn discard_stored(&mut self, work: Work<R>, slot: InboxSlot, out: &mut Vec<Output<R>>) {
        let mut turn = FinishedTurn::of(work, CallOutcome::Replied(Bytes::new()));
        turn.inbox.push(InboxChange::Remove(slot));
        turn.changes_record = self.record().reminders.extract_if(.., |_, known| *known == slot).count() > 0;
        self.finish(turn, out);
    }

    /// Returns the result of a handler that would replace the state and the reminders with those of an export.
    fn plan_import(
        &mut self,
        image: &ActorImage,
        replaces: bool,
        context: &TurnContext,
    ) -> Result<TurnOutput, Refusal> {
        let has_other_state =
            self.record().state.as_ref().is_some_and(|state| Some(state) != image.state.as_ref());
        let is_retained = |(name, slot): (&String, &InboxSlot)| {
            // An earlier import has given an overdue reminder the time of that import.
            let is_same_time = |due: ClusterTime| due == slot.due || due.max(slot.due) <= context.time;
            image.reminders.iter().any(|reminder| reminder.name == *name && is_same_time(reminder.due))
        };
        let has_other_reminders = !self.record().reminders.iter().all(is_retained);
        let problem = if !self.is_durable() {
            Some("is not durable")
        } else if self.damage.is_some() {
            Some("has a damaged record; delete the actor first")
        } else if has_other_state && !replaces {
            Some("has another state already; to replace it, add --replace")
        } else {
            (has_other_reminders && !replaces).then_some(OTHER_REMINDERS)
        };
        if let Some(problem) = problem {
            return Err(Refusal::new(RefusalKind::Invalid, format!("{} {problem}", self.address)));
        }
        let mut effects = Vec::from_iter(self.record().reminders.keys().cloned().map(Effect::CancelReminder));
        if image.state.is_none() {
            effects.push(Effect::Delete);
        }
        effects.extend(image.reminders.iter().map(|reminder| Effect::Remind {
            name: reminder.name.clone(),
            after: reminder.due.since(context.time),
            message: reminder.message.clone(),
        }));
        Ok(TurnOutput { reply: Bytes::new(), state: image.state.clone(), effects })
    }

    fn postpone_for_receipts(&mut self, work: Work<R>, out: &mut Vec<Output<R>>) {
        let reason =
            format!("{} remembers the recent requests of {MAX_RECEIPTS} clients already", self.address);
        self.finish(FinishedTurn::of(work, CallOutcome::Postponed(reason)), out);
    }

    fn needs_handler(&mut self, stored: &StoredMessage) -> bool {
        match &stored.content {
            StoredContent::Post(_) => true,
            StoredContent::Reminder { name, .. } => {
                self.record().reminders.get(name).is_some_and(|slot| slot.id == stored.slot.id)
            }
            StoredContent::Sweep => false,
        }
    }

    pub(super) fn executed(
        &mut self,
        result: Result<TurnOutput, Refusal>,
        context: &mut TurnContext,
        out: &mut Vec<Output<R>>,
    ) {
        if self.is_cancelled() {
            return self.abandon(context, out);
        }
        // An abandoned handler may still return.
        let Some(work) = self.take_running() else { return };
        self.last_used = context.now;
        match result {
            Ok(output) => self.apply(work, output, context, out),
            Err(refusal) => self.refuse(work, refusal, context, out),
        }
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.lateness == Lateness::Cancelled)
    }

    /// Stops a handler that has exceeded its time. Its turn ends with its result, so that no later turn gets that result.
    pub(super) fn cancel_if_overdue(&mut self, now: Time, out: &mut Vec<Output<R>>) {
        let overdue = self.running.as_mut().filter(|running| now.since(running.since) >= HANDLER_TIMEOUT);
        let Some(running) = overdue else { return };
        match running.lateness {
            Lateness::InTime => running.lateness = Lateness::Overdue,
            Lateness::Overdue => {
                running.lateness = Lateness::Cancelled;
                self.restart(out);
            }
            Lateness::Cancelled => {}
        }
    }

    /// Does not count a time for the running turn.
    pub(super) fn excuse(&mut self, delay: Duration, now: Time) {
        if let Some(running) = self.running.as_mut().filter(|running| running.lateness != Lateness::Cancelled)
        {
            running.since = now.min(running.since + delay);
            running.lateness = Lateness::InTime;
        }
    }

    /// Ends the turn of a handler that has not returned in time.
    pub(super) fn abandon(&mut self, context: &mut TurnContext, out: &mut Vec<Output<R>>) {
        let Some(mut work) = self.take_running() else { return };
        self.failures += 1;
        self.last_used = context.now;
        if let Work::Stored(stored) = &mut work {
            stored.set_aside(HandlerFault::NeverReturns, context);
        }
        self.refuse_for_fault(work, HandlerFault::NeverReturns, context, out);
    }

    fn refuse_for_fault(
        &mut self,
        work: Work<R>,
        fault: HandlerFault,
        context: &mut TurnContext,
        out: &mut Vec<Output<R>>,
    ) {
        let turn = match work {
            Work::Stored(stored) => {
                context.failures.push(MessageFailure::set_aside(&stored, fault));
                FinishedTurn { sets_aside: self.is_durable(), ..self.postpone(stored, context) }
            }
            Work::Call(..) => {
                let reason = describe_fault(fault, work.message(), &self.address);
                FinishedTurn::of(work, CallOutcome::Refused(Refusal::new(RefusalKind::Failed, reason)))
            }
        };
        self.finish(turn, out);
    }

    /// Gives a stored message a later due time.
    fn postpone(&mut self, stored: StoredMessage, context: &TurnContext) -> FinishedTurn<R> {
        let due = context.time.max(stored.slot.due).after(redelivery_delay(stored.failures));
        let slot = InboxSlot { due, ..stored.slot };
        let postponed = StoredMessage {
            slot,
            failures: stored.failures.saturating_add(1),
            // A handler that has returned has passed its trial.
            trial: stored.trial.filter(|_| stored.fault().is_some()),
            ..stored.clone()
        };
        let mut turn = FinishedTurn::of(Work::Stored(stored), CallOutcome::Replied(Bytes::new()));
        turn.inbox.push(InboxChange::add(&postponed));
        // The cancellation of a reminder must find it at its new place.
        if let Some(reminder) = self.record().reminders.values_mut().find(|known| known.id == slot.id) {
            *reminder = slot;
            turn.changes_record = true;
        }
        turn
    }

    /// Answers a call with an error. A stored message stays in the store, and is due again later.
    fn refuse(
        &mut self,
        work: Work<R>,
        refusal: Refusal,
        context: &mut TurnContext,
        out: &mut Vec<Output<R>>,
    ) {
        self.failures += u64::from(refusal.kind == RefusalKind::Failed);
        let awaits_upgrade = context.is_outdated && refusal.depends_on_version();
        let turn = match work {
            Work::Stored(stored) if awaits_upgrade => return self.hold_stored(stored.slot, context),
            Work::Stored(stored) => {
                let attempt = stored.failures.saturating_add(1);
                context.failures.push(MessageFailure::in_attempt(&stored, attempt, refusal));
                self.postpone(stored, context)
            }
            Work::Call(..) if awaits_upgrade => {
                FinishedTurn::of(work, CallOutcome::Postponed(refusal.message))
            }
            Work::Call(..) => FinishedTurn::of(work, CallOutcome::Refused(refusal)),
        };
        self.finish(turn, out);
    }

    /// Leaves a stored message and all later ones in the store, so that the next version gets them in their order.
    fn hold_stored(&mut self, first: InboxSlot, context: &mut TurnContext) {
        context.held.push(first);
        for _ in 0..self.waiting.len() {
            match self.dequeue(context) {
                Some(Work::Stored(stored)) => context.held.push(stored.slot),
                Some(call) => self.enqueue(call, context),
                None => {}
            }
        }
    }

    fn apply(
        &mut self,
        work: Work<R>,
        output: TurnOutput,
        context: &mut TurnContext,
        out: &mut Vec<Output<R>>,
    ) {
        let TurnOutput { reply, state, effects } = output;
        let has_changes = state.is_some() || !effects.is_empty();
        let planned = match self.plan(&work, effects, context) {
            Ok(planned) => planned,
            Err(refusal) => {
                self.restart(out);
                return self.refuse(work, refusal, context, out);
            }
        };
        let mut changes_record = has_changes || planned.reminders != self.record().reminders;
        let mut adds_data = has_changes && !planned.deletes;
        let mut pages = Vec::new();
        match &work {
            Work::Call(call, _) => match self.remember(call, &reply, has_changes, context) {
                ReceiptOutcome::Added(page) => {
                    pages.extend(page);
                    changes_record = true;
                    adds_data |= call.copies == Copies::Keyed && !planned.deletes;
                }
                ReceiptOutcome::Omitted => {}
                ReceiptOutcome::NoRoom => {
                    self.restart(out);
                    return self.postpone_for_receipts(work, out);
                }
            },
            Work::Stored(StoredMessage { content: StoredContent::Sweep, .. }) => {
                self.record().awaits_sweep = false;
                changes_record = true;
            }
            Work::Stored(_) => {}
        }
        let mut turn = FinishedTurn { adds_data, ..FinishedTurn::of(work, CallOutcome::Replied(reply)) };
        turn.inbox.extend(planned.inbox);
        self.record().reminders = planned.reminders;
        if planned.deletes {
            self.delete(context, out);
        } else if state.is_some() {
            self.record().state = state;
        }
        turn.changes_record = changes_record && self.is_durable();
        if turn.changes_record {
            turn.pages = pages;
            turn.pages.extend(self.expire_receipts(context));
            context.count_pages(&turn.pages);
            turn.inbox.extend(self.plan_sweep(context));
        }
        self.finish(turn, out);
    }

    fn delete(&mut self, context: &TurnContext, out: &mut Vec<Output<R>>) {
        self.record().state = None;
        self.damage = None;
        // The receipts and their sweep can take more room than the state. Without them, a repeated call is refused.
        if context.is_store_full() && self.is_durable() {
            self.record().forget_clients();
        }
        self.restart(out);
    }

    fn remember(
        &mut self,
        call: &Call,
        reply: &Bytes,
        has_changes: bool,
        context: &TurnContext,
    ) -> ReceiptOutcome {
        let is_durable = self.is_durable();
        let is_keyed = call.id.is_keyed();
        if is_durable && !has_changes && call.copies == Copies::None {
            return ReceiptOutcome::Omitted;
        }
        let (record, pages) = self.receipts();
        if !is_keyed && record.count_receipts(call, context.keys.lifetime, context.time) >= MAX_RECEIPTS {
            // The change of an actor in memory cannot be undone.
            return if is_durable { ReceiptOutcome::NoRoom } else { ReceiptOutcome::Omitted };
        }
        let max_bytes =
            if is_durable || is_keyed { MAX_REMEMBERED_REPLY_BYTES } else { MAX_IN_MEMORY_REPLY_BYTES };
        let page =
            record.has_full_page(reply, max_bytes, context.keys.per_page).then(|| pages.take_from(record));
        record.add_receipt(call, reply, max_bytes, context.time);
        ReceiptOutcome::Added(page)
    }

    /// Lets the next turn start with the state of the record.
    fn restart(&self, out: &mut Vec<Output<R>>) {
        out.push(Output::Deactivate { actor: self.address.clone(), activation: self.id, is_moving: false });
    }

    fn store(
        &mut self,
        to: ActorAddress,
        due: ClusterTime,
        content: StoredContent,
        context: &mut TurnContext,
    ) -> StoredMessage {
        // The record continues the order of an actor's messages in a task whose clock is behind.
        let earlier = context.last_stamp.max(self.record().stamp);
        context.last_stamp =
            earlier.saturating_add(1).max(context.time.0.saturating_mul(STAMPS_PER_MILLISECOND));
        self.record().stamp = context.last_stamp;
        let id = MessageId { stamp: context.last_stamp, origin: context.origin };
        StoredMessage {
            slot: InboxSlot { due, id },
            to,
            content,
            sent_at: context.time,
            failures: 0,
            trial: None,
        }
    }

    fn plan(
        &mut self,
        work: &Work<R>,
        effects: Vec<Effect>,
        context: &mut TurnContext,
    ) -> Result<PlannedEffects, Refusal> {
        let mut planned =
            PlannedEffects { inbox: Vec::new(), reminders: self.record().reminders.clone(), deletes: false };
        if let Work::Stored(stored) = work {
            planned.reminders.retain(|_, slot| slot.id != stored.slot.id);
        }
        for effect in effects {
            match effect {
                Effect::Post { to, message } => {
                    let stored = self.store(to, ClusterTime(0), StoredContent::Post(message), context);
                    planned.inbox.push(InboxChange::add(&stored));
                }
                Effect::Remind { name, after, message } => {
                    let content = StoredContent::Reminder { name: name.clone(), message };
                    let stored =
                        self.store(self.address.clone(), context.time.after(after), content, context);
                    planned
                        .inbox
                        .extend(planned.reminders.insert(name, stored.slot).map(InboxChange::Remove));
                    planned.inbox.push(InboxChange::add(&stored));
                }
                Effect::CancelReminder(name) => {
                    planned.inbox.extend(planned.reminders.remove(&name).map(InboxChange::Remove));
                }
                Effect::Delete => {
                    planned.inbox.extend(
                        std::mem::take(&mut planned.reminders).into_values().map(InboxChange::Remove),
                    );
                    planned.deletes = true;
                }
            }
        }
        let added = planned.inbox.iter().filter(|change| matches!(change, InboxChange::Add { .. })).count();
        // The padding does not count against the handler's limit.
        let bytes = planned.inbox.iter().map(InboxChange::bytes).sum::<usize>() - added * TRIAL_BYTES;
        let problem = if bytes > MAX_TURN_BYTES {
            format!(
                "a handler of {} stores {bytes} bytes of messages, and the limit is {MAX_TURN_BYTES}; let it post a message to itself for the rest",
                self.address
            )
        } else if planned.reminders.len() > MAX_REMINDERS {
            format!(
                "{} would have more than {MAX_REMINDERS} reminders; set only the earliest one",
                self.address
            )
        } else {
            return Ok(planned);
        };
        Err(Refusal::new(RefusalKind::TooLarge, problem))
    }

    /// Ensures that receipts do not stay in the store.
    fn plan_sweep(&mut self, context: &mut TurnContext) -> Option<InboxChange> {
        let (record, pages) = self.receipts();
        let is_small = record.key_pages.is_empty() && record.receipt_bytes() <= UNSWEPT_RECEIPT_BYTES;
        if record.awaits_sweep || (is_small && record.state.is_some()) {
            return None;
        }
        let expiry = record.next_expiry(pages, context.keys.lifetime)?;
        let due = expiry.after(MAX_REDELIVERY_DELAY).min(context.time.after(MAX_SWEEP_DELAY));
        record.awaits_sweep = true;
        Some(InboxChange::add(&self.store(self.address.clone(), due, StoredContent::Sweep, context)))
    }

    fn finish(&mut self, mut turn: FinishedTurn<R>, out: &mut Vec<Output<R>>) {
        let needs_commit = self.is_durable() || turn.consumed.is_some();
        if let Some((caller, outcome)) = turn.response.take_if(|_| !needs_commit) {
            return out.push(Output::Respond(caller, outcome));
        }
        self.uncommitted_bytes += turn.bytes();
        self.uncommitted.push_back(turn);
    }

    pub(super) fn row(&self, task: &ActorTask, now: Time) -> ActorRow {
        let handler = self.running.as_ref().map(|RunningWork { work, since, .. }| HandlerReport {
            name: work.message().map(|message| message.name.clone()).unwrap_or_default(),
            running_ms: now.since(*since).as_millis() as u64,
            waits_for: None,
        });
        ActorRow {
            type_name: self.address.type_name.to_string(),
            name: self.address.key.to_string(),
            task: task.clone(),
            restarts: self.failures,
            waiting: self.waiting.len() as u64,
            handler,
        }
    }
}

pub(super) fn unknown_type(address: &ActorAddress) -> Refusal {
    let name = &address.type_name;
    let reason = format!(
        "the service has no actors of the type {name}; add `.durable::<{name}>()` or `.in_memory::<{name}>()` to its \
         `ActorTypes`, and deploy it again"
    );
    Refusal::new(RefusalKind::UnknownType, reason)
}
