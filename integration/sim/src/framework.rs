//! Simulated framework process: the scheduler session, and a scheduler that acts at random.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use driver::{DriverEvent, Outcome};
use libactor::sim::{Context, Host, Incarnation};
use libactor::{Machine, Pid, Random, Time, Timers};
use protocol::messages::{Call, Event, SchedulerCall};
use protocol::{
    AgentId, FrameworkId, FrameworkInfo, Offer, OfferId, OperationId, Role, TaskId, TaskState, TaskStatus,
    Uuid,
};
use scheduler_driver::core::{Callback, Input, Output, Session, SessionConfig};

use super::agent::TerminatedProcesses;
use super::leader_finder::{LeaderChange, LeaderFinder, MasterAddresses};
use super::scheduler_http::SubscriptionStream;
use super::{Message, RunPhase};

/// The persistent state of a framework, which survives its processes.
#[derive(Debug, Default)]
pub struct FrameworkStore {
    /// The assigned framework ID. Cleared when a master rejects it, or when the framework is torn down.
    pub id: Option<FrameworkId>,
    /// Every task that the framework has ever launched.
    pub tasks: BTreeMap<TaskId, LaunchedTask>,
    pub(super) next_task: u64,
    pub behavior: Behavior,
    /// Whether the framework uses reservations and volumes.
    pub(super) stateful: bool,
    /// Tasks that a trusting framework has killed.
    pub(super) killed: BTreeSet<TaskId>,
    /// Whether the framework has killed all its tasks at the end of a run.
    pub(super) has_killed_all: bool,
    /// Calls that a scripted framework has to make.
    pub orders: Vec<Call>,
    /// Recent offers to any framework, from which a hostile one steals.
    pub(super) seen_offers: SeenOffers,
}

/// Recent offers to any framework of a cluster.
pub type SeenOffers = Rc<RefCell<VecDeque<Offer>>>;

/// How a simulated framework behaves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Behavior {
    /// Repeats kills and reconciles regularly, as the documentation of Mesos recommends.
    #[default]
    Diligent,
    /// Kills each task once, and never reconciles.
    Trusting,
    /// As `Diligent`, and makes calls that must have no effect.
    Hostile,
    /// Uses every offer completely, for tasks that take 10 s.
    Greedy,
    /// Launches one task that never ends, and then makes only the calls in [`FrameworkStore::orders`].
    Scripted,
}

/// A task as its framework knows it.
#[derive(Clone, Debug)]
pub struct LaunchedTask {
    pub agent_id: AgentId,
    /// The framework ID under which the task was launched.
    pub framework_id: FrameworkId,
    /// The newest state, `Staging` before the first update.
    pub state: TaskState,
    /// All states that were reported to the framework.
    pub reported_states: BTreeSet<TaskState>,
}

/// Settings of a simulated framework.
#[derive(Clone, Debug)]
pub struct FrameworkSetup {
    /// The ID is taken from the store.
    pub info: FrameworkInfo,
    pub masters: MasterAddresses,
    /// Whether the framework uses the HTTP API.
    pub http: bool,
    /// Whether the driver acknowledges updates on its own.
    pub implicit_acknowledgements: bool,
    pub phase: Rc<Cell<RunPhase>>,
    /// Receives the framework's address when its driver terminates.
    pub terminated: TerminatedProcesses,
    /// Survives the framework's process.
    pub store: Rc<RefCell<FrameworkStore>>,
    /// Receives the master that the scheduler follows.
    pub followed_masters: FollowedMasters,
}

/// The master that each scheduler follows. A scheduler ignores the events of all others.
pub type FollowedMasters = Rc<RefCell<BTreeMap<Pid, Pid>>>;

/// A simulated framework.
#[derive(Debug)]
pub struct FrameworkHost {
    pub(super) setup: FrameworkSetup,
    pub(super) session: Session,
    /// Whether the scheduler has no regular reconciliation, and asks only once about the tasks of its predecessor.
    driver_reconciles: bool,
    finder: LeaderFinder,
    pub(super) stream: SubscriptionStream,
    pub(super) random: Random,
    pub(super) timers: Timers<Timer>,
    pub(super) offers: BTreeMap<OfferId, Offer>,
    /// The newest update that was acknowledged explicitly.
    pub(super) last_acknowledged: Option<(AgentId, TaskId, Uuid)>,
    /// Roles that this process has suppressed. Every subscription must name them.
    suppressed: BTreeSet<Role>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    CallbackReturns,
    Act,
    UseOffers,
    Reconcile,
    Revive,
    Acknowledge(Uuid, AgentId, TaskId),
    AcknowledgeOperation(AgentId, OperationId, Uuid),
}

impl FrameworkHost {
    /// Starts a framework process with the stored framework ID.
    pub fn new(setup: FrameworkSetup, incarnation: Incarnation) -> Self {
        let mut random = Random::new(incarnation.seed);
        let mut framework = setup.info.clone();
        framework.id = setup.store.borrow().id.clone();
        let is_diligent = setup.store.borrow().behavior == Behavior::Diligent;
        let driver_reconciles = is_diligent && !setup.http && incarnation.seed.is_multiple_of(2);
        let session = Session::new(SessionConfig {
            framework,
            implicit_acknowledgements: setup.implicit_acknowledgements,
            reconciles: driver_reconciles,
            is_elected: false,
            suppressed_roles: BTreeSet::new(),
            offer_constraints: Default::default(),
            seed: random.next_u64(),
        });
        let finder = LeaderFinder::new(&setup.masters, setup.http, random.next_u64(), incarnation.started_at);
        Self {
            setup,
            session,
            driver_reconciles,
            finder,
            stream: SubscriptionStream::default(),
            random,
            timers: Timers::default(),
            offers: BTreeMap::new(),
            last_acknowledged: None,
            suppressed: BTreeSet::new(),
        }
    }

    pub fn session(&self) -> &Session {
        &self.session
    }

    pub(super) fn is_quiet(&self) -> bool {
        self.setup.phase.get() >= RunPhase::Quiet
    }

    fn leader_changed(&mut self, now: Time, change: LeaderChange, cx: &mut Context<Message>) {
        if let Some(master) = change {
            self.feed(now, Input::MasterDetected { master }, cx);
        }
    }

    /// Handles an event from a master. A deposed master may not know yet that it no longer leads, so the
    /// scheduler must ignore every master but the one it follows.
    fn handle_master_event(&mut self, now: Time, from: Pid, event: Event, cx: &mut Context<Message>) {
        let ignored = (self.session.leader().map(|leader| &leader.pid) != Some(&from))
            .then(|| format!("{event:?} from {from}"));
        let mut out = Vec::new();
        self.session.handle(now, Input::Master { from, event }, &mut out);
        if let Some(ignored) = ignored {
            assert!(out.is_empty(), "the scheduler reacts to {ignored}, which does not lead: {out:?}");
        }
        self.execute(now, out, cx);
    }

    pub(super) fn call(&mut self, now: Time, call: Call, cx: &mut Context<Message>) {
        let all = |roles: &BTreeSet<Role>| {
            if roles.is_empty() { self.setup.info.roles.clone() } else { roles.clone() }
        };
        match &call {
            Call::Suppress { roles } => self.suppressed.extend(all(roles)),
            Call::Revive { roles } => {
                let revived = all(roles);
                self.suppressed.retain(|role| !revived.contains(role));
            }
            _ => {}
        }
        self.feed(now, Input::Call(call), cx);
    }

    pub(super) fn feed(&mut self, now: Time, input: Input, cx: &mut Context<Message>) {
        let mut out = Vec::new();
        self.session.handle(now, input, &mut out);
        self.execute(now, out, cx);
    }

    fn execute(&mut self, now: Time, out: Vec<Output>, cx: &mut Context<Message>) {
        self.session.check();
        let leader = self.session.leader().map(|leader| leader.pid.clone());
        let mut followed_masters = self.setup.followed_masters.borrow_mut();
        match leader {
            Some(leader) => followed_masters.insert(cx.me().clone(), leader),
            None => followed_masters.remove(cx.me()),
        };
        drop(followed_masters);
        for output in out {
            if let Output::Send {
                call: SchedulerCall { call: Call::Subscribe { suppressed_roles, .. }, .. },
                ..
            } = &output
            {
                assert_eq!(
                    *suppressed_roles, self.suppressed,
                    "a subscription must name the suppressed roles"
                );
            }
            match output {
                Output::Link { pid } => cx.link(&pid),
                Output::Unlink { pid } => cx.unlink(&pid),
                Output::Send { to, call } if self.setup.http => {
                    let message = self.stream.send(call, self.random.next_u64());
                    cx.send(&to, message);
                }
                Output::Send { to, call } => cx.send(&to, Message::Scheduler(call)),
                Output::Callback(callback) => {
                    let delay = self.random.delay(20);
                    self.timers.set(Timer::CallbackReturns, now + delay);
                    self.handle_callback(now, callback);
                }
                Output::SaveId(_) | Output::Failed(_) => {}
                Output::Terminate(Outcome { status, error }) => {
                    cx.note(format!("driver terminates: {status} {error:?}"));
                    if error.is_some() {
                        self.setup.store.borrow_mut().id = None;
                    }
                    self.setup.terminated.borrow_mut().insert(cx.me().address());
                    cx.exit(0);
                }
            }
        }
    }

    fn handle_callback(&mut self, now: Time, callback: Callback) {
        match callback {
            Callback::Registered { framework_id, .. } => {
                self.setup.store.borrow_mut().id = Some(framework_id);
                self.subscribed(now);
            }
            Callback::Reregistered { .. } => self.subscribed(now),
            Callback::Disconnected => self.offers.clear(),
            Callback::Offers(offers) => {
                for offer in offers {
                    self.remember_offer(&offer);
                    self.offers.insert(offer.id.clone(), offer);
                }
                let max_delay = if self.random.chance(100) { 20_000 } else { 200 };
                if !self.timers.is_set(&Timer::UseOffers) {
                    let at = now + self.random.delay(max_delay);
                    self.timers.set(Timer::UseOffers, at);
                }
            }
            Callback::Rescinded(offer_id) => {
                self.offers.remove(&offer_id);
            }
            Callback::Update(status) => self.handle_update(now, status),
            Callback::OperationUpdate(status) => {
                if let (Some(uuid), Some(agent_id), false) =
                    (status.uuid, status.agent_id, self.setup.implicit_acknowledgements)
                {
                    let at = now + self.random.delay(300);
                    self.timers.set(Timer::AcknowledgeOperation(agent_id, status.operation_id, uuid), at);
                }
            }
            Callback::Message { .. }
            | Callback::AgentLost(_)
            | Callback::ExecutorLost { .. }
            | Callback::InverseOffers(_)
            | Callback::InverseOfferRescinded(_)
            | Callback::Error(_) => {}
        }
    }

    fn subscribed(&mut self, now: Time) {
        let is_left_to_driver = self.driver_reconciles && self.timers.is_set(&Timer::Act);
        if self.behavior() != Behavior::Trusting && !is_left_to_driver {
            let soon = now + self.random.delay(2_000);
            self.timers.set(Timer::Reconcile, soon);
        }
        if !self.timers.is_set(&Timer::Act) {
            let at = now + self.random.delay(10_000);
            self.timers.set(Timer::Act, at);
        }
    }

    fn handle_update(&mut self, now: Time, status: TaskStatus) {
        if let (Some(uuid), Some(agent_id), false) =
            (status.uuid, status.agent_id.clone(), self.setup.implicit_acknowledgements)
        {
            let at = now + self.random.delay(300);
            self.timers.set(Timer::Acknowledge(uuid, agent_id, status.task_id.clone()), at);
        }
        let mut store = self.setup.store.borrow_mut();
        let Some(task) = store.tasks.get_mut(&status.task_id) else { return };
        task.reported_states.insert(status.state);
        // The first terminal state is final. Later ones come from a master that has forgotten the task.
        if !task.state.is_terminal() || !status.state.is_terminal() {
            task.state = status.state;
        }
    }

    fn handle_timer(&mut self, now: Time, timer: Timer, cx: &mut Context<Message>) {
        match timer {
            Timer::CallbackReturns => self.feed(now, DriverEvent::CallbackReturned.into(), cx),
            Timer::Act => self.act(now, cx),
            Timer::UseOffers => self.use_offers(now, cx),
            Timer::Reconcile => {
                if !self.driver_reconciles {
                    self.timers.set(Timer::Reconcile, now + Duration::from_secs(60));
                }
                self.reconcile(now, cx);
            }
            Timer::Revive => {
                if !self.is_quiet() {
                    self.call(now, Call::Revive { roles: BTreeSet::new() }, cx);
                }
            }
            Timer::AcknowledgeOperation(agent_id, operation_id, uuid) => {
                self.call(now, Call::AcknowledgeOperation { agent_id, operation_id, uuid }, cx);
            }
            Timer::Acknowledge(uuid, agent_id, task_id) => {
                self.last_acknowledged = Some((agent_id.clone(), task_id.clone(), uuid));
                self.call(now, Call::Acknowledge { agent_id, task_id, uuid }, cx);
            }
        }
    }
}

impl Host for FrameworkHost {
    type Message = Message;

    fn start(&mut self, now: Time, _me: &Pid, cx: &mut Context<Message>) {
        self.feed(now, Input::Start, cx);
    }

    fn message(&mut self, now: Time, from: Pid, message: Message, cx: &mut Context<Message>) {
        if let Some(change) = self.finder.message(now, &from, &message, cx) {
            return self.leader_changed(now, change, cx);
        }
        match message {
            Message::Event(event) => self.handle_master_event(now, from, event, cx),
            Message::StreamOpened { id, request } => self.stream.open(id, request),
            Message::StreamEvent { stream_id, event } => {
                if self.stream.has_id(&stream_id) {
                    self.handle_master_event(now, from, event, cx);
                }
            }
            Message::StreamClosed(id) => {
                if self.stream.close(&id) {
                    self.feed(now, Input::Exited { pid: from }, cx);
                    let change = self.finder.stream_ended(now);
                    self.leader_changed(now, change, cx);
                }
            }
            // The session retries calls that were rejected.
            Message::HttpResponse(_) => {}
            other => panic!("schedulers do not accept {other:?}"),
        }
    }

    fn exited(&mut self, now: Time, pid: Pid, cx: &mut Context<Message>) {
        let change = self.finder.exited(now, &pid, cx);
        self.leader_changed(now, change, cx);
        self.feed(now, Input::Exited { pid }, cx);
    }

    fn deadline(&self) -> Option<Time> {
        [self.timers.next(), self.session.deadline(), self.finder.deadline()].into_iter().flatten().min()
    }

    fn tick(&mut self, now: Time, cx: &mut Context<Message>) {
        let change = self.finder.tick(now, cx);
        self.leader_changed(now, change, cx);
        let mut out = Vec::new();
        self.session.tick(now, &mut out);
        self.execute(now, out, cx);
        while let Some(timer) = self.timers.pop(now) {
            self.handle_timer(now, timer, cx);
        }
    }
}
