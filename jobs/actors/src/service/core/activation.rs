//! An actor in memory. It runs one turn at a time, and need not wait for the commit of one turn to start the next.
//! Only the responses wait.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use api::actors::{ActorRow, ActorTask, HandlerReport};
use bytes::Bytes;
use libactor::Time;
use libactor::codec::named;

use super::problems::{MessageFailure, describe_fault};
use super::{ActivationId, ActorKind, Effect, HandlerTurn, Output, TurnOutput};
use crate::service::limits::{
    ACTIVATION_BYTES, ENTRY_OVERHEAD, HANDLER_TIMEOUT, MAX_IN_MEMORY_REPLY_BYTES, MAX_RECEIPTS,
    MAX_REDELIVERY_DELAY, MAX_REMEMBERED_REPLY_BYTES, MAX_REMINDERS, MAX_TURN_BYTES, MAX_WAITING_MESSAGES,
    RECEIPT_LIFETIME, TRIAL_BYTES, UNSWEPT_RECEIPT_BYTES, redelivery_delay,
};
use crate::service::messages::{Call, CallContent, CallOutcome, Copies, Refusal, RefusalKind};
use crate::service::records::{
    ActorAddress, ActorRecord, ClusterTime, EncodedMessage, HandlerFault, InboxSlot, MessageId,
    STAMPS_PER_MILLISECOND, ShardRecord, StoredContent, StoredMessage, encode_record,
};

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
        ENTRY_OVERHEAD + self.message().map_or(0, |message| message.body.len())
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
            consumed: None,
            inbox: Vec::new(),
            changes_record: false,
            adds_data: false,
            freed_bytes: 0,
            sets_aside: false,
        };
        match work {
            Work::Call(_, caller) => turn.response = Some((caller, outcome)),
            Work::Stored(stored) => {
                turn.consumed = Some(stored.slot);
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
        ENTRY_OVERHEAD + reply + self.inbox.iter().map(InboxChange::bytes).sum::<usize>()
    }
}

enum ReceiptOutcome {
    Added,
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
        let Some(record) = &self.record else { return ACTIVATION_BYTES };
        ACTIVATION_BYTES + record.receipt_bytes() + 4 * record.state.as_ref().map_or(0, Bytes::len)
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

    pub(super) fn load(&mut self, value: Option<&Bytes>, shard: ShardRecord) {
        let decoded = value.map_or_else(|| Ok(shard.new_actor()), |value| named::decode(value));
        self.damage = decoded.as_ref().err().map(ToString::to_string);
        self.record = Some(decoded.unwrap_or_else(|_| shard.new_actor()));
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

    pub(super) fn take_running(&mut self) -> Option<Work<R>> {
        self.running.take().map(|running| running.work)
    }

    pub(super) fn take_finished(&mut self) -> Option<FinishedTurn<R>> {
        let turn = self.uncommitted.pop_front()?;
        self.uncommitted_bytes -= turn.bytes();
        Some(turn)
    }

    /// Starts the next turn, and settles the messages before it that need no handler.
    pub(super) fn advance(&mut self, context: &mut TurnContext, out: &mut Vec<Output<R>>) {
        while self.running.is_none()
            && self.record.is_some()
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

    fn start(&mut self, work: Work<R>, context: &mut TurnContext, out: &mut Vec<Output<R>>) {
        if let Work::Call(call, _) = &work
            && let Some(outcome) = self.record().earlier_outcome(call, context.time)
        {
            return self.finish(FinishedTurn::of(work, outcome), out);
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
        if let Work::Call(call, _) = &work
            && call.copies != Copies::None
            && self.record().count_receipts(call, context.time) >= MAX_RECEIPTS
        {
            return self.postpone_for_receipts(work, out);
        }
        let request_id = match &work {
            Work::Call(call, _) => call.id.to_string(),
            Work::Stored(stored) if !self.needs_handler(stored) => {
                return self.apply(work, TurnOutput::default(), context, out);
            }
            Work::Stored(stored) => match stored.fault() {
                Some(fault) => return self.refuse_for_fault(work, fault, context, out),
                None => stored.slot.id.to_string(),
            },
        };
        out.push(Output::Execute(HandlerTurn {
            actor: self.address.clone(),
            activation: self.id,
            state: self.record().state.clone(),
            message: work.message().expect("a handler must have a message").clone(),
            is_stored: matches!(work, Work::Stored(_)),
            request_id,
            time: context.time,
        }));
        self.running = Some(RunningWork { work, since: context.now, lateness: Lateness::InTime });
    }

    fn postpone_for_receipts(&mut self, work: Work<R>, out: &mut Vec<Output<R>>) {
        let reason = format!("{} remembers {MAX_RECEIPTS} recent requests already", self.address);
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
        match &work {
            Work::Call(call, _) => match self.remember(call, &reply, has_changes, context.time) {
                ReceiptOutcome::Added => {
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
            self.record().forget_old_sessions(context.time);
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
        now: ClusterTime,
    ) -> ReceiptOutcome {
        let is_durable = self.is_durable();
        if is_durable && !has_changes && call.copies == Copies::None {
            return ReceiptOutcome::Omitted;
        }
        let count = self.record().count_receipts(call, now);
        // Reads with keys must leave room for changes.
        let is_keyed_read = is_durable && !has_changes && call.copies == Copies::Keyed;
        // The change of an actor in memory cannot be undone.
        if (is_keyed_read && count >= MAX_RECEIPTS / 2) || (!is_durable && count >= MAX_RECEIPTS) {
            return ReceiptOutcome::Omitted;
        }
        if count >= MAX_RECEIPTS {
            return ReceiptOutcome::NoRoom;
        }
        let max_bytes = if is_durable { MAX_REMEMBERED_REPLY_BYTES } else { MAX_IN_MEMORY_REPLY_BYTES };
        self.record().add_receipt(call, reply, max_bytes, now);
        ReceiptOutcome::Added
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
        let record = self.record();
        let is_needed = match record.state {
            Some(_) => record.receipt_bytes() > UNSWEPT_RECEIPT_BYTES,
            None => !record.sessions.is_empty(),
        };
        if !is_needed || record.awaits_sweep {
            return None;
        }
        record.awaits_sweep = true;
        let due = context.time.after(RECEIPT_LIFETIME + MAX_REDELIVERY_DELAY);
        Some(InboxChange::add(&self.store(self.address.clone(), due, StoredContent::Sweep, context)))
    }

    fn finish(&mut self, mut turn: FinishedTurn<R>, out: &mut Vec<Output<R>>) {
        if let Some((caller, outcome)) = turn.response.take_if(|_| !self.is_durable()) {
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
