//! The shards of one task, with their active actors.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::actors::{ActorRow, ActorTask, SLOW_HANDLER};
use libactor::Time;

use super::activation::{Activation, KEY_ADVICE, TurnContext, Work, unknown_type};
use super::commits::CommitQueue;
use super::inbox::Inboxes;
use super::key_pages::KeyPages;
use super::loads::LoadQueue;
use super::membership::{Assignment, ClockReading};
use super::problems::{ProblemSubject, TaskProblems};
use super::{
    ActivationId, ActivationRef, ActorKind, BlockedThread, Output, StoreFailure, StoreRequest, StoreResponse,
    TaskConfig, TurnOutput,
};
use crate::service::limits::{
    ACTIVATION_BYTES, MAX_IN_MEMORY_REPLY_BYTES, PAGE_CEILING_PERCENT, POLL_INTERVAL, RELEASE_TIMEOUT,
    STORE_PAUSE,
};
use crate::service::messages::{AwaitedCall, BreakCycle, Call, CallOutcome, Refusal, RefusalKind};
use crate::service::records::{ActorAddress, ClusterTime, Epoch, ShardId, ShardRecord};

/// Maximum interval at which idle actors are removed, and overdue handlers are cancelled.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);
const MOVING: &str = "its shard is moving to another task";

#[derive(Debug)]
struct Shard<R> {
    /// Absent until the store has confirmed a claim.
    epoch: Option<Epoch>,
    /// Absent until it is loaded in this epoch.
    record: Option<ShardRecord>,
    actors: BTreeMap<ActorAddress, Activation<R>>,
}

#[derive(Debug)]
pub(super) struct ShardHost<R> {
    config: TaskConfig,
    clock: ClockReading,
    pub(super) context: TurnContext,
    shards: BTreeMap<ShardId, Shard<R>>,
    unclaimed: BTreeSet<ShardId>,
    is_claiming: bool,
    /// The shards that only finish their running turns, with the time at which those are cancelled.
    releasing: BTreeMap<ShardId, Time>,
    pub(super) loads: LoadQueue,
    pub(super) commits: CommitQueue,
    pub(super) inboxes: Inboxes,
    last_activation: u64,
    active: usize,
    /// An estimate of the memory that actors have taken since the last sweep, in bytes.
    growth: usize,
    next_sweep: Time,
    /// No request to the store starts before this time.
    paused_until: Option<Time>,
    store_failure: Option<StoreFailure>,
    pub(super) problems: TaskProblems,
}

impl<R> ShardHost<R> {
    pub(super) fn new(config: TaskConfig, now: Time) -> Self {
        let context = TurnContext {
            origin: config.id.0,
            last_stamp: 0,
            time: ClusterTime::default(),
            now,
            generation: config.member.generation,
            is_outdated: false,
            last_loss: ClusterTime::default(),
            full_until: now,
            keys: config.keys,
            // An actor that exceeded the budget alone would leave memory whenever it is idle.
            max_key_bytes: config.memory_bytes / 16 * 3,
            in_memory_key_bytes: 0,
            page_room: u64::MAX,
            waiting_bytes: 0,
            failures: Vec::new(),
            held: Vec::new(),
        };
        Self {
            config,
            clock: ClockReading::default(),
            context,
            shards: BTreeMap::new(),
            unclaimed: BTreeSet::new(),
            is_claiming: false,
            releasing: BTreeMap::new(),
            loads: LoadQueue::default(),
            commits: CommitQueue::default(),
            inboxes: Inboxes::default(),
            last_activation: 0,
            active: 0,
            growth: 0,
            next_sweep: now,
            paused_until: None,
            store_failure: None,
            problems: TaskProblems::default(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.shards.is_empty()
    }

    pub(super) fn held(&self) -> Vec<ShardId> {
        self.shards.keys().copied().collect()
    }

    pub(super) fn epoch(&self, shard: ShardId) -> Option<Epoch> {
        self.shards.get(&shard)?.epoch
    }

    pub(super) fn shard_record(&self, shard: ShardId) -> Option<ShardRecord> {
        self.shards.get(&shard)?.record
    }

    pub(super) fn set_shard_record(&mut self, shard: ShardId, record: ShardRecord) {
        self.shards.get_mut(&shard).expect("the task must hold the shard").record = Some(record);
    }

    pub(super) fn count_growth(&mut self, bytes: usize) {
        self.growth += bytes;
    }

    pub(super) fn store_measured(&mut self, used_bytes: u64, quota_bytes: u64) {
        self.context.page_room = (quota_bytes / 100 * PAGE_CEILING_PERCENT).saturating_sub(used_bytes);
    }

    /// Reports whether the actors of a shard take further messages.
    pub(super) fn serves(&self, shard: ShardId) -> bool {
        self.shards.contains_key(&shard) && !self.releasing.contains_key(&shard)
    }

    /// Returns the memory for idle durable actors, in bytes. Waiting messages get half as much.
    fn memory_budget(&self) -> usize {
        self.config.memory_bytes / 4
    }

    /// Reports whether an actor is active, or may become so.
    pub(super) fn has_room_for(&self, actor: &ActorAddress) -> bool {
        self.active * (ACTIVATION_BYTES + MAX_IN_MEMORY_REPLY_BYTES) <= 3 * self.memory_budget()
            || self.shards.get(&actor.shard()).is_some_and(|shard| shard.actors.contains_key(actor))
    }

    pub(super) fn has_room_for_messages(&self) -> bool {
        self.context.waiting_bytes + self.inboxes.trials.queued_bytes() < self.memory_budget() / 2
    }

    pub(super) fn activation(&self, which: &ActivationRef) -> Option<&Activation<R>> {
        self.shards.get(&which.actor.shard())?.actors.get(&which.actor).filter(|actor| actor.id == which.id)
    }

    pub(super) fn activation_mut(&mut self, which: &ActivationRef) -> Option<&mut Activation<R>> {
        self.shards
            .get_mut(&which.actor.shard())?
            .actors
            .get_mut(&which.actor)
            .filter(|actor| actor.id == which.id)
    }

    fn set_time(&mut self, now: Time) {
        self.context.now = now;
        self.context.time = self.clock.at(now);
    }

    pub(super) fn assign(&mut self, assignment: Assignment, now: Time, out: &mut Vec<Output<R>>) {
        self.clock = assignment.clock;
        self.context.is_outdated = assignment.is_outdated;
        self.context.last_loss = assignment.last_loss;
        if !assignment.is_outdated {
            self.inboxes.release_held();
        }
        self.set_time(now);
        for id in &assignment.shards {
            if self.releasing.remove(id).is_some() {
                self.inboxes.schedule(*id, now);
            }
            self.shards.entry(*id).or_insert_with(|| {
                self.unclaimed.insert(*id);
                Shard { epoch: None, record: None, actors: BTreeMap::new() }
            });
        }
        for id in self.held() {
            if assignment.shards.contains(&id) || self.releasing.contains_key(&id) {
                continue;
            }
            self.releasing.insert(id, now + RELEASE_TIMEOUT);
            self.inboxes.give_back_queued(id);
            for which in self.actors_of(id) {
                self.reject_waiting(&which, MOVING, out);
                self.settle_actor(&which, out);
            }
        }
    }

    fn actors_of(&self, shard: ShardId) -> Vec<ActivationRef> {
        let actors = self.shards.get(&shard).into_iter().flat_map(|shard| &shard.actors);
        actors.map(|(actor, activation)| ActivationRef { actor: actor.clone(), id: activation.id }).collect()
    }

    pub(super) fn call(&mut self, call: Call, caller: R, now: Time, out: &mut Vec<Output<R>>) {
        self.set_time(now);
        if let Some(outcome) = self.obstacle(&call.to) {
            return out.push(Output::Respond(caller, outcome));
        }
        if let Some(slot) = call.content.discarded_slot()
            && !self.inboxes.reserve(call.to.shard(), slot)
        {
            let reason = "the handler of the stored message is running".to_owned();
            return out.push(Output::Respond(caller, CallOutcome::Postponed(reason)));
        }
        self.deliver(call.to.clone(), Work::Call(call, caller), out);
    }

    /// Returns the ID of the request that an actor is running, if a call waits for the end of that request.
    pub(super) fn request_ahead_of(&self, call: &AwaitedCall) -> Option<String> {
        self.shards.get(&call.to.shard())?.actors.get(&call.to)?.request_ahead_of(call.id)
    }

    pub(super) fn break_cycle(&mut self, cycle: &BreakCycle, now: Time, out: &mut Vec<Output<R>>) {
        self.set_time(now);
        let AwaitedCall { to, id } = &cycle.call;
        let Some(activation) = self.shards.get_mut(&to.shard()).and_then(|shard| shard.actors.get_mut(to))
        else {
            return;
        };
        activation.withdraw(*id, &cycle.refusal(), &mut self.context, out);
    }

    /// Returns the response to a call that cannot wait for its actor.
    fn obstacle(&self, actor: &ActorAddress) -> Option<CallOutcome> {
        let postponed = |reason: &str| Some(CallOutcome::Postponed(reason.to_owned()));
        if let Err(invalid) = actor.validate() {
            return Some(CallOutcome::Refused(Refusal::new(RefusalKind::Invalid, invalid)));
        }
        if let Some(stored_name) = self.config.stored_names.get(&actor.type_name) {
            return Some(CallOutcome::Renamed(stored_name.clone()));
        }
        let id = actor.shard();
        let Some(shard) = self.shards.get(&id).filter(|_| self.serves(id)) else { return postponed(MOVING) };
        match self.config.kinds.get(&actor.type_name) {
            None if self.context.is_outdated => return postponed(&unknown_type(actor).message),
            None => return Some(CallOutcome::Refused(unknown_type(actor))),
            Some(ActorKind::Durable) if shard.epoch.is_none() => {
                return postponed(self.store_failure.as_ref().map_or(MOVING, |failure| &failure.0));
            }
            Some(ActorKind::Durable | ActorKind::InMemory) => {}
        }
        match shard.actors.get(actor) {
            Some(known) if !known.has_room(self.memory_budget() / 8) => {
                postponed("too many messages wait for it")
            }
            None if !self.has_room_for(actor) => {
                postponed("its task has no memory for another actor; deploy more or larger tasks")
            }
            _ if !self.has_room_for_messages() => postponed("too many messages wait in its task"),
            _ => None,
        }
    }

    /// Activates an actor of a shard that this task serves, if necessary.
    fn activate(&mut self, actor: &ActorAddress) -> (&mut Activation<R>, &mut TurnContext) {
        let shard = self.shards.get_mut(&actor.shard()).expect("the task must serve the shard");
        let activation = shard.actors.entry(actor.clone()).or_insert_with(|| {
            self.last_activation += 1;
            self.active += 1;
            let id = ActivationId(self.last_activation);
            let kind = self.config.kinds.get(&actor.type_name).copied();
            if kind == Some(ActorKind::Durable) {
                self.loads.push(ActivationRef { actor: actor.clone(), id });
            }
            Activation::new(id, actor.clone(), kind, self.context.now)
        });
        (activation, &mut self.context)
    }

    /// Activates an actor that was just discarded, with the pages of keys that it had.
    pub(super) fn reactivate(&mut self, actor: &ActorAddress, pages: KeyPages) {
        if self.serves(actor.shard()) {
            self.activate(actor).0.key_pages = pages;
        }
    }

    /// Passes work to an actor of a shard that this task serves.
    pub(super) fn deliver(&mut self, actor: ActorAddress, work: Work<R>, out: &mut Vec<Output<R>>) {
        let (activation, context) = self.activate(&actor);
        activation.enqueue(work, context);
        let id = activation.id;
        self.settle_actor(&ActivationRef { actor, id }, out);
    }

    pub(super) fn executed(
        &mut self,
        actor: &ActorAddress,
        id: ActivationId,
        result: Result<TurnOutput, Refusal>,
        now: Time,
        out: &mut Vec<Output<R>>,
    ) {
        self.set_time(now);
        let which = ActivationRef { actor: actor.clone(), id };
        if self.activation(&which).is_some_and(Activation::is_cancelled) {
            // Most of their callers have given up, and each call could block the actor again.
            self.reject_waiting(&which, "an earlier handler has not returned", out);
        }
        let actors = self.shards.get_mut(&actor.shard()).map(|shard| &mut shard.actors);
        let Some(activation) = actors.and_then(|all| all.get_mut(actor)).filter(|known| known.id == id)
        else {
            return;
        };
        let before = activation.weight();
        activation.executed(result, &mut self.context, out);
        self.growth += activation.weight().saturating_sub(before);
        self.settle_actor(&which, out);
    }

    /// Charges the time to the culprit instead of the actors that wait for its thread.
    pub(super) fn thread_blocked(&mut self, blocked: &BlockedThread, now: Time, out: &mut Vec<Output<R>>) {
        self.set_time(now);
        let culprit = blocked.culprit.as_ref();
        for id in &blocked.shards {
            let actors = self.shards.get_mut(id).into_iter().flat_map(|shard| shard.actors.values_mut());
            for waiting in actors.filter(|actor| culprit.is_none_or(|culprit| culprit.id != actor.id)) {
                waiting.excuse(blocked.delay, now);
            }
        }
        if blocked.blocked_for >= SLOW_HANDLER {
            let code = culprit
                .map_or("code outside of the handlers".to_owned(), |culprit| culprit.actor.to_string());
            let text = format!(
                "{code} blocks a thread of {}, so other actors wait; move that work into `tokio::task::spawn_blocking`",
                self.own_task()
            );
            self.problems.report(ProblemSubject::Thread(blocked.index), text, now, out);
        }
        if let Some(which) = culprit.filter(|_| blocked.is_overdue())
            && let Some(shard) = self.shards.get_mut(&which.actor.shard())
            && let Some(activation) = shard.actors.get_mut(&which.actor).filter(|known| known.id == which.id)
        {
            activation.abandon(&mut self.context, out);
            self.settle_actor(which, out);
        }
    }

    /// Starts the next turn of an actor after any change, and queues its results for a commit.
    pub(super) fn settle_actor(&mut self, which: &ActivationRef, out: &mut Vec<Output<R>>) {
        let shard = which.actor.shard();
        let actors = self.shards.get_mut(&shard).map(|shard| &mut shard.actors);
        let Some(activation) = actors.and_then(|all| all.get_mut(&which.actor)) else { return };
        activation.advance(&mut self.context, out);
        if !activation.uncommitted().is_empty() && !std::mem::replace(&mut activation.awaits_commit, true) {
            self.commits.push(which.clone());
        }
        if activation.is_idle() && self.releasing.contains_key(&shard) {
            self.discard(which, true, |_| CallOutcome::Postponed(MOVING.to_owned()), out);
        }
        for failure in std::mem::take(&mut self.context.failures) {
            self.problems.report_failure(failure, self.context.now, out);
        }
        for slot in std::mem::take(&mut self.context.held) {
            self.inboxes.hold(&which.actor, slot);
        }
    }

    /// Answers the calls that wait for an actor. Its stored messages are read again later.
    pub(super) fn reject_waiting(&mut self, which: &ActivationRef, reason: &str, out: &mut Vec<Output<R>>) {
        let shard = which.actor.shard();
        let actors = self.shards.get_mut(&shard).map(|shard| &mut shard.actors);
        let Some(activation) =
            actors.and_then(|all| all.get_mut(&which.actor)).filter(|known| known.id == which.id)
        else {
            return;
        };

        while let Some(work) = activation.dequeue(&mut self.context) {
            if let Some(slot) = work.slot() {
                self.inboxes.give_back(shard, slot);
            }
            if let Work::Call(_, caller) = work {
                out.push(Output::Respond(caller, CallOutcome::Postponed(reason.to_owned())));
            }
        }
    }

    /// Removes an actor from memory with all its uncommitted turns. `outcome` learns whether a turn has changed the record.
    pub(super) fn discard(
        &mut self,
        which: &ActivationRef,
        is_moving: bool,
        outcome: impl Fn(bool) -> CallOutcome,
        out: &mut Vec<Output<R>>,
    ) {
        if self.activation(which).is_none() {
            return;
        }
        self.reject_waiting(which, "it is restarting", out);
        let shard = which.actor.shard();
        let removed = self.shards.get_mut(&shard).and_then(|shard| shard.actors.remove(&which.actor));
        let mut activation = removed.expect("the activation must exist");
        self.active -= 1;

        while let Some(turn) = activation.take_finished() {
            if let Some((caller, _)) = turn.response {
                out.push(Output::Respond(caller, outcome(turn.changes_record)));
            }
            if let Some(slot) = turn.consumed {
                self.inboxes.give_back(shard, slot);
            }
        }
        match activation.take_running() {
            Some(Work::Call(_, caller)) => out.push(Output::Respond(caller, outcome(false))),
            Some(Work::Stored(stored)) => self.inboxes.give_back(shard, stored.slot),
            None => {}
        }
        out.push(Output::Deactivate { actor: which.actor.clone(), activation: which.id, is_moving });
    }

    /// Forgets a shard. The task takes it again only if a later reading of the layout assigns it.
    pub(super) fn drop_shard(&mut self, shard: ShardId, out: &mut Vec<Output<R>>) {
        for which in self.actors_of(shard) {
            self.discard(&which, true, |_| CallOutcome::Interrupted(MOVING.to_owned()), out);
        }
        self.shards.remove(&shard);
        self.unclaimed.remove(&shard);
        self.releasing.remove(&shard);
        self.inboxes.forget(shard);
        self.problems.forget(shard);
    }

    /// Continues with a new epoch after a commit whose result is unknown. That commit can then no longer take effect.
    pub(super) fn reclaim(&mut self, shard: ShardId, failure: &StoreFailure, out: &mut Vec<Output<R>>) {
        for which in self.actors_of(shard) {
            // An actor in memory only has to remove the messages that it has handled, which its next commit does again.
            if self.activation(&which).is_some_and(|actor| actor.kind != Some(ActorKind::InMemory)) {
                self.reject_waiting(&which, &failure.0, out);
                self.discard(&which, false, |_| CallOutcome::Interrupted(failure.0.clone()), out);
            }
        }
        self.inboxes.give_back_queued(shard);
        if let Some(held) = self.shards.get_mut(&shard) {
            held.epoch = None;
            held.record = None;
            self.unclaimed.insert(shard);
        }
    }

    pub(super) fn start_requests(&mut self, now: Time, out: &mut Vec<Output<R>>) {
        self.set_time(now);
        let is_over =
            |(id, deadline): &(&ShardId, &Time)| **deadline <= now || self.shards[id].actors.is_empty();
        let released: Vec<ShardId> = self.releasing.iter().filter(is_over).map(|(id, _)| *id).collect();
        for shard in released {
            self.drop_shard(shard, out);
        }
        if self.growth > self.memory_budget() / 8 {
            self.sweep(now, out);
        }
        self.paused_until.take_if(|until| *until <= now);
        if self.paused_until.is_some() {
            return;
        }
        // A claim would fence the next owner.
        let wanted =
            self.unclaimed.iter().filter(|shard| !self.is_claiming && !self.releasing.contains_key(shard));
        let wanted: Vec<ShardId> = wanted.copied().collect();
        if !wanted.is_empty() {
            self.is_claiming = true;
            out.push(Output::Store(StoreRequest::Claim(wanted)));
        }
        self.start_load(out);
        self.start_commit(out);
        self.start_scan(now, out);
    }

    pub(super) fn store_responded(&mut self, response: StoreResponse, now: Time, out: &mut Vec<Output<R>>) {
        self.set_time(now);
        let failure = match &response {
            StoreResponse::Claimed(result) => result.as_ref().err(),
            StoreResponse::Loaded(result) | StoreResponse::Scanned(result) => result.as_ref().err(),
            StoreResponse::Committed(result) => result.as_ref().err(),
        };
        if let Some(failure) = failure {
            self.pause_requests(now);
            if self.store_failure.is_none() {
                out.push(Output::Note(failure.0.clone()));
            }
        }
        self.store_failure = failure.cloned();
        match response {
            StoreResponse::Claimed(result) => self.claimed(result.unwrap_or_default(), now),
            StoreResponse::Loaded(result) => self.loaded(result, out),
            StoreResponse::Scanned(result) => self.scanned(result.unwrap_or_default(), now, out),
            StoreResponse::Committed(result) => self.committed(result, now, out),
        }
    }

    pub(super) fn pause_requests(&mut self, now: Time) {
        self.paused_until = Some(now + STORE_PAUSE);
    }

    fn claimed(&mut self, epochs: BTreeMap<ShardId, Epoch>, now: Time) {
        self.is_claiming = false;
        for (id, epoch) in epochs {
            if let Some(shard) = self.shards.get_mut(&id).filter(|_| self.unclaimed.remove(&id)) {
                shard.epoch = Some(epoch);
                self.inboxes.schedule(id, now);
            }
        }
    }

    pub(super) fn deadline(&self) -> Time {
        let next_request =
            self.paused_until.or_else(|| self.inboxes.next_scan().filter(|_| self.has_room_for_messages()));
        self.releasing.values().copied().chain(next_request).fold(self.next_sweep, Time::min)
    }

    pub(super) fn tick(&mut self, now: Time, out: &mut Vec<Output<R>>) {
        self.set_time(now);
        if self.next_sweep <= now {
            self.sweep(now, out);
        }
    }

    /// Removes the actors that have been idle for long, and the least recently used durable ones that exceed the budget.
    fn sweep(&mut self, now: Time, out: &mut Vec<Output<R>>) {
        self.growth = 0;
        self.next_sweep = now + (self.config.idle_after / 2).clamp(POLL_INTERVAL / 10, SWEEP_INTERVAL);
        self.sweep_keys(now, out);
        self.problems.expire(now);
        for actor in self.shards.values_mut().flat_map(|shard| shard.actors.values_mut()) {
            actor.cancel_if_overdue(now, out);
        }
        let all = || self.shards.values().flat_map(|shard| &shard.actors);
        let mut weight: usize =
            all().filter(|(_, actor)| actor.is_durable()).map(|(_, actor)| actor.weight()).sum();
        let is_crowded = weight > self.memory_budget();
        let is_old = |actor: &Activation<R>| now.since(actor.last_used) >= self.config.idle_after;
        let may_leave =
            |actor: &Activation<R>| actor.is_idle() && (is_old(actor) || (is_crowded && actor.is_durable()));
        let mut candidates: Vec<_> = all().filter(|(_, actor)| may_leave(actor)).collect();
        candidates.sort_by_key(|(_, actor)| actor.last_used);
        let mut leaving = Vec::new();
        for (address, actor) in candidates {
            if !is_old(actor) && weight <= self.memory_budget() / 8 * 7 {
                break;
            }
            weight -= if actor.is_durable() { actor.weight() } else { 0 };
            leaving.push(ActivationRef { actor: address.clone(), id: actor.id });
        }
        for which in leaving {
            self.discard(&which, false, |_| CallOutcome::Postponed(MOVING.to_owned()), out);
        }
    }

    /// Frees the expired keys of the actors in memory, and warns of keys that have half of their memory.
    fn sweep_keys(&mut self, now: Time, out: &mut Vec<Output<R>>) {
        let threshold = self.context.max_key_bytes / 2;
        let mut in_memory = 0;
        let mut crowded = None;
        for (address, actor) in self.shards.values_mut().flat_map(|shard| &mut shard.actors) {
            if !actor.is_durable() {
                actor.sweep_in_memory(&self.context);
                in_memory += actor.key_pages.weight();
            } else if actor.key_pages.weight() > threshold {
                crowded = Some(address.to_string());
            }
        }
        self.context.in_memory_key_bytes = in_memory;
        if in_memory > threshold {
            crowded = Some(format!("the actors in memory of {}", self.own_task()));
        }
        if let Some(owner) = crowded {
            let text = format!(
                "the idempotency keys of {owner} have used more than half of their memory; {KEY_ADVICE}"
            );
            self.problems.report(ProblemSubject::Keys, text, now, out);
        }
    }

    pub(super) fn problems(&self) -> Vec<String> {
        let of_store = self.store_failure.iter().map(ToString::to_string);
        of_store.chain(self.problems.texts()).collect()
    }

    fn own_task(&self) -> ActorTask {
        ActorTask { index: self.config.member.index, host: self.config.member.host.clone() }
    }

    pub(super) fn rows(&self, now: Time) -> impl Iterator<Item = ActorRow> {
        let task = self.own_task();
        self.shards.values().flat_map(|shard| shard.actors.values()).map(move |actor| actor.row(&task, now))
    }

    pub(super) fn check(&self) {
        let all = || self.shards.values().flat_map(|shard| shard.actors.values());
        assert_eq!(all().count(), self.active);
        assert_eq!(all().map(Activation::waiting_bytes).sum::<usize>(), self.context.waiting_bytes);
        assert!(all().all(|actor| actor.awaits_commit != actor.uncommitted().is_empty()));
        for id in &self.unclaimed {
            let shard = &self.shards[id];
            assert!(shard.epoch.is_none() && !shard.actors.values().any(Activation::is_durable));
        }
    }
}
