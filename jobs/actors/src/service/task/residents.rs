//! Runs the turns of actors on the worker threads. Each active actor is an ordinary actor of libactor.

use std::any::Any;
use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use libactor::codec::named::NamedError;
use libactor::placement::{EncodedCallError, EncodedReply};
use libactor::sync::lock;
use libactor::{Me, Node, Pid, StopReason, panics};

use super::shell::{TaskHandle, TaskParts};
use crate::ActorService;
use crate::service::core::{ActivationId, ActivationRef, ActorKind, Effect, HandlerTurn, Input, TurnOutput};
use crate::service::cycles::CallingHandler;
use crate::service::dependencies::Dependencies;
use crate::service::messages::{Refusal, RefusalKind};
use crate::service::records::{ActorAddress, ClusterTime, ShardId};
use crate::service::types::{KeyedType, SpawnPlace, StartError, StoredMessageError, ValueCheck};

thread_local! {
    /// The actors of this worker thread, by their names in their node.
    static RESIDENTS: RefCell<HashMap<String, Arc<Resident>>> = RefCell::default();
}

/// The actors of a worker thread. The node's thread searches them while that thread is blocked.
#[derive(Default)]
struct WorkerThread {
    residents: Mutex<HashMap<ActivationId, Weak<Resident>>>,
    /// The actor whose turn is being started. Its `Default` and the decoding of its values run outside of that actor.
    starting: Mutex<Option<ActivationRef>>,
}

struct HostedType {
    keyed: KeyedType,
    /// The encoding of the `Default` at the start of the task. An actor that still has this state is not stored, whereas a
    /// `Default` that contains a time or a random number is.
    default: Option<Bytes>,
}

/// The worker threads of a task.
pub(super) struct Workers {
    node: Node,
    machine: TaskHandle,
    types: BTreeMap<&'static str, HostedType>,
    service: ActorService,
    dependencies: Dependencies,
    threads: Vec<WorkerThread>,
    /// Number of actors so far. An actor may start again while its predecessor runs `stopped`.
    started: AtomicU64,
}

/// An actor that runs on a worker thread.
pub(in crate::service) struct Resident {
    pub(in crate::service) address: ActorAddress,
    activation: ActivationId,
    keyed: KeyedType,
    me: Me,
    workers: Arc<Workers>,
    turn: Mutex<TurnState>,
}

#[derive(Default)]
struct TurnState {
    /// The encoding of the state after the last turn.
    encoded: Option<Bytes>,
    effects: Vec<Effect>,
    /// Whether a commit will follow the code that runs now.
    accepts_effects: bool,
    /// Whether `started` has yet to return.
    is_starting: bool,
    is_running: bool,
    /// The due times of the reminders, with the effects so far.
    reminders: BTreeMap<String, ClusterTime>,
    request_id: String,
    time: ClusterTime,
}

impl TurnState {
    fn add_effect(&mut self, effect: Effect) {
        match &effect {
            Effect::Remind { name, after, .. } => {
                let due = self.time.after(*after);
                // Otherwise, the reminder of an actor that often comes into memory would never be due.
                if self.is_starting && self.reminders.get(name).is_some_and(|existing| *existing <= due) {
                    return;
                }
                self.reminders.insert(name.clone(), due);
            }
            Effect::CancelReminder(name) => drop(self.reminders.remove(name)),
            Effect::Delete => self.reminders.clear(),
            Effect::Post { .. } => {}
        }
        self.effects.push(effect);
    }

    /// Called between `started` or the messages of timers, and the message of a turn.
    fn open(&mut self) {
        self.accepts_effects = true;
        self.is_starting = false;
    }
}

impl Workers {
    pub(super) fn new(node: Node, machine: TaskHandle, parts: &TaskParts) -> Arc<Self> {
        let hosted = |keyed: &KeyedType| HostedType {
            keyed: *keyed,
            default: keyed.codec.and_then(|codec| (codec.encode_default)()),
        };
        Arc::new(Self {
            node,
            machine,
            types: parts.types.keyed.iter().map(|keyed| (keyed.name, hosted(keyed))).collect(),
            service: parts.service.clone(),
            dependencies: parts.dependencies.clone(),
            threads: std::iter::repeat_with(WorkerThread::default).take(parts.threads).collect(),
            started: AtomicU64::new(0),
        })
    }

    pub(super) fn machine(&self) -> &TaskHandle {
        &self.machine
    }

    pub(super) fn node(&self) -> &Node {
        &self.node
    }

    pub(super) fn thread_count(&self) -> usize {
        self.threads.len()
    }

    pub(super) fn thread_of(&self, shard: ShardId) -> usize {
        usize::from(shard.0) % self.threads.len()
    }

    /// Returns the actor whose code a thread is running.
    pub(super) fn occupant_of(&self, thread: usize) -> Option<ActivationRef> {
        if let Some(starting) = lock(&self.threads[thread].starting).clone() {
            return Some(starting);
        }
        let residents = lock(&self.threads[thread].residents);
        let occupant =
            residents.values().filter_map(Weak::upgrade).find(|resident| resident.me.occupies_thread())?;
        Some(ActivationRef { actor: occupant.address.clone(), id: occupant.activation })
    }

    fn neighbors_of(&self, actor: &ActorAddress) -> &Mutex<HashMap<ActivationId, Weak<Resident>>> {
        &self.threads[self.thread_of(actor.shard())].residents
    }

    fn resident(&self, actor: &ActorAddress, activation: ActivationId) -> Option<Arc<Resident>> {
        lock(self.neighbors_of(actor)).get(&activation)?.upgrade()
    }

    fn run_on(&self, actor: &ActorAddress, work: impl FnOnce() + Send + 'static) {
        self.node.run_on_worker(self.thread_of(actor.shard()), work).expect("a task must have workers");
    }

    pub(super) fn execute(self: &Arc<Self>, turn: HandlerTurn) {
        let workers = self.clone();
        self.run_on(&turn.actor.clone(), move || {
            let starting = &workers.threads[workers.thread_of(turn.actor.shard())].starting;
            *lock(starting) = Some(ActivationRef { actor: turn.actor.clone(), id: turn.activation });
            let started = workers.start_turn(&turn);
            *lock(starting) = None;
            if let Err(refusal) = started {
                workers.machine.feed(Input::Executed {
                    actor: turn.actor,
                    activation: turn.activation,
                    result: Err(refusal),
                });
            }
        });
    }

    pub(super) fn deactivate(
        self: &Arc<Self>,
        actor: ActorAddress,
        activation: ActivationId,
        is_moving: bool,
    ) {
        let workers = self.clone();
        self.run_on(&actor.clone(), move || {
            if let Some(resident) = workers.resident(&actor, activation) {
                resident.retire(if is_moving { &StopReason::Moving } else { &StopReason::Stopped });
            }
        });
    }

    /// Checks a stored message again, because an older version may have stored it after the check at this task's start.
    fn verify_stored(&self, HandlerTurn { actor, message, .. }: &HandlerTurn) -> Result<(), Refusal> {
        let verify = self.types[&*actor.type_name].keyed.verify_message;
        verify(message, ValueCheck::Fields).map_err(|error| {
            let kind = match error {
                StoredMessageError::Unknown => RefusalKind::UnknownMessage,
                StoredMessageError::Unreadable(_) => RefusalKind::Invalid,
            };
            Refusal::new(kind, format!("{actor} cannot handle '{}': {error}", message.name))
        })
    }

    fn start_turn(self: &Arc<Self>, turn: &HandlerTurn) -> Result<(), Refusal> {
        if turn.is_stored {
            self.verify_stored(turn)?;
        }
        let mut known = self.resident(&turn.actor, turn.activation);
        if let Some(ended) = known.take_if(|resident| resident.me.is_ending()) {
            ended.retire(&StopReason::Stopped);
        }
        let resident = match known {
            Some(resident) => resident,
            None => self.activate(turn)?,
        };
        let mut state = lock(&resident.turn);
        state.request_id.clone_from(&turn.request_id);
        state.time = turn.time;
        state.reminders.clone_from(&turn.reminders);
        drop(state);
        // The messages of timers that are in the mailbox already are no part of this turn.
        let opened = resident.clone();
        resident.me.visit_state(move |_| lock(&opened.turn).open());
        let message = turn.message.name.clone();
        let reply = resident.me.deliver_encoded(&message, &turn.message.body);
        lock(&resident.turn).is_running = true;
        let mut running = RunningTurn { resident: resident.clone(), message, reply, result: None };
        resident.me.visit_state(move |state| running.collect(state));
        Ok(())
    }

    fn activate(self: &Arc<Self>, turn: &HandlerTurn) -> Result<Arc<Resident>, Refusal> {
        let actor = &turn.actor;
        let hosted = &self.types[&*actor.type_name];
        let name = format!("actor-{}", self.started.fetch_add(1, Ordering::Relaxed));
        let place = SpawnPlace { node: &self.node, name: &name, worker: self.thread_of(actor.shard()) };
        let spawned = (hosted.keyed.spawn)(place, turn.state.as_deref()).map_err(|error| match error {
            StartError::Unreadable(reason) => Refusal::new(
                RefusalKind::UnreadableState,
                format!("the state of {actor} cannot be read, and stays as it is: {reason}"),
            ),
            StartError::NoDefault(_) | StartError::Spawn(_) => {
                Refusal::new(RefusalKind::Failed, format!("{actor} {error}"))
            }
        })?;
        let encoded = if turn.state.is_some() { spawned.encoded } else { hosted.default.clone() };
        let resident = Arc::new(Resident {
            address: actor.clone(),
            activation: turn.activation,
            keyed: hosted.keyed,
            me: spawned.me,
            workers: self.clone(),
            // The effects of `started` belong to the first turn.
            turn: Mutex::new(TurnState {
                encoded,
                accepts_effects: true,
                is_starting: true,
                ..TurnState::default()
            }),
        });
        lock(self.neighbors_of(actor)).insert(turn.activation, Arc::downgrade(&resident));
        RESIDENTS.with_borrow_mut(|table| table.insert(name, resident.clone()));
        Ok(resident)
    }
}

fn refusal_of(actor: &ActorAddress, message: &str, error: &EncodedCallError) -> Refusal {
    let kind = match error {
        EncodedCallError::UnknownMessage => RefusalKind::UnknownMessage,
        EncodedCallError::Undecodable(_) => RefusalKind::Invalid,
        EncodedCallError::Stopped | EncodedCallError::NoReply | EncodedCallError::Unencodable(_) => {
            RefusalKind::Failed
        }
    };
    Refusal::new(kind, format!("{actor} cannot handle '{message}': {error}"))
}

impl Resident {
    /// Returns the actor with this address, which must run on the calling thread.
    #[track_caller]
    pub(in crate::service) fn of(pid: &Pid) -> Arc<Self> {
        let found = RESIDENTS.with_borrow(|table| table.get(pid.name()).cloned());
        found.expect(
            "the methods of `ServiceContext` work only in the actors of a service, and not in `stopped`",
        )
    }

    pub(in crate::service) fn kind(&self) -> ActorKind {
        self.keyed.kind()
    }

    pub(in crate::service) fn service(&self) -> &ActorService {
        &self.workers.service
    }

    pub(in crate::service) fn dependencies(&self) -> &Dependencies {
        &self.workers.dependencies
    }

    /// Returns the name under which the service stores a type, if it has that type.
    pub(in crate::service) fn stored_name(&self, name: &str) -> Option<&'static str> {
        let mut types = self.workers.types.values().map(|hosted| &hosted.keyed);
        types.find(|known| known.short_name == name || known.name == name).map(|known| known.name)
    }

    /// Reports whether an address names this actor.
    pub(in crate::service) fn has_address(&self, address: &ActorAddress) -> bool {
        address.key == self.address.key
            && [self.keyed.name, self.keyed.short_name].contains(&&*address.type_name)
    }

    /// Returns the handler to which the calling code belongs. The actor does not wait for a spawned task, or for a future of `ctx.run`.
    pub(in crate::service) fn running_handler(&self) -> Option<CallingHandler> {
        let turn = lock(&self.turn);
        let handler = || CallingHandler { actor: self.address.clone(), request_id: turn.request_id.clone() };
        (turn.is_running && self.me.is_in_async_handler()).then(handler)
    }

    pub(in crate::service) fn reminder(&self, name: &str) -> Option<ClusterTime> {
        lock(&self.turn).reminders.get(name).copied()
    }

    pub(in crate::service) fn request_id(&self) -> String {
        lock(&self.turn).request_id.clone()
    }

    pub(in crate::service) fn time(&self) -> ClusterTime {
        lock(&self.turn).time
    }

    #[track_caller]
    pub(in crate::service) fn add_effect(&self, effect: Effect) {
        let accepts_effects = lock(&self.turn).accepts_effects;
        assert!(
            accepts_effects,
            "a timer or a future cannot post, remind or delete; use a reminder or an `async` handler, or `ctx.stop()` in an actor in memory"
        );
        lock(&self.turn).add_effect(effect);
    }

    /// Stops the actor. If the machine runs another turn of this activation, that turn starts a new actor.
    fn retire(self: &Arc<Self>, reason: &StopReason) {
        let name = self.me.pid().name();
        // The table is gone if the thread is ending.
        if RESIDENTS.try_with(|table| table.borrow_mut().remove(name).is_some()) == Ok(true) {
            lock(self.workers.neighbors_of(&self.address)).remove(&self.activation);
        }
        let node = &self.workers.node;
        node.stop_for(name, reason);
        if lock(&self.turn).is_running {
            node.cancel_overdue(name);
        }
    }
}

/// A turn whose message is in the actor's mailbox. Dropping it reports its result, or else the actor's failure.
struct RunningTurn {
    resident: Arc<Resident>,
    message: String,
    reply: Result<EncodedReply, EncodedCallError>,
    result: Option<Result<TurnOutput, Refusal>>,
}

impl RunningTurn {
    fn collect(&mut self, state: &dyn Any) {
        self.result = Some(self.output(state));
    }

    fn output(&self, state: &dyn Any) -> Result<TurnOutput, Refusal> {
        let actor = &self.resident.address;
        let reply = self.reply.as_ref().map_err(Clone::clone).and_then(EncodedReply::read);
        let reply = reply.map_err(|error| refusal_of(actor, &self.message, &error))?;
        let encoded = self.resident.keyed.codec.map(|codec| match panics::contain(|| (codec.encode)(state)) {
            Ok(Ok(encoded)) => Ok(encoded),
            Ok(Err(NamedError::TooLarge { size, limit })) => Err(Refusal::new(
                RefusalKind::TooLarge,
                format!("the state of {actor} would have {size} bytes, and the limit is {limit}; divide it among several actors"),
            )),
            Ok(Err(error)) => Err(Refusal::new(RefusalKind::Failed, format!("the state of {actor} cannot be stored, because {error}"))),
            Err(panic) => Err(Refusal::new(RefusalKind::Failed, format!("the serialization of {actor} has panicked: {panic}"))),
        });
        let encoded = encoded.transpose()?;
        let mut turn = lock(&self.resident.turn);
        let changed = encoded.filter(|encoded| turn.encoded.as_ref() != Some(encoded));
        if let Some((changed, codec)) = changed.as_ref().zip(self.resident.keyed.codec) {
            let unreadable = |reason| format!("the state of {actor} could not be read again: {reason}");
            (codec.verify)(changed, ValueCheck::Fields)
                .map_err(|reason| Refusal::new(RefusalKind::Failed, unreadable(reason)))?;
            turn.encoded = Some(changed.clone());
        }
        Ok(TurnOutput { reply, state: changed, effects: std::mem::take(&mut turn.effects) })
    }
}

impl Drop for RunningTurn {
    fn drop(&mut self) {
        let Resident { address, activation, me, workers, turn, .. } = &*self.resident;
        lock(turn).is_running = false;
        lock(turn).accepts_effects = false;
        let result = self.result.take().unwrap_or_else(|| {
            let reason = match me.ending() {
                StopReason::Failed(reason) => format!("{address} has failed: {reason}"),
                _ => format!("{address} has stopped before its change could be stored"),
            };
            Err(Refusal::new(RefusalKind::Failed, reason))
        });
        // An actor in memory keeps its state if its handler has not run.
        if result.is_err() && (self.reply.is_ok() || self.resident.kind() == ActorKind::Durable) {
            self.resident.retire(&StopReason::Stopped);
        }
        workers.machine.feed(Input::Executed { actor: address.clone(), activation: *activation, result });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::service::records::EncodedMessage;

    #[test]
    fn started_never_postpones_a_reminder_but_a_handler_does() {
        let mut turn = TurnState { is_starting: true, ..TurnState::default() };
        let remind = |turn: &mut TurnState, millis| {
            let message = EncodedMessage { name: "Ring".to_owned(), body: Bytes::new() };
            turn.add_effect(Effect::Remind {
                name: "r".to_owned(),
                after: Duration::from_millis(millis),
                message,
            });
            turn.reminders["r"].0
        };
        assert_eq!([5, 9, 3].map(|millis| remind(&mut turn, millis)), [5, 5, 3]);
        assert_eq!(turn.effects.len(), 2);
        turn.open();
        assert_eq!(remind(&mut turn, 9), 9);
    }
}
