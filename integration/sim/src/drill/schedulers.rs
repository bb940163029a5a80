//! A fake master with imaginary agents that exercises schedulers.
//!
//! It makes and rescinds offers, simulates tasks, and resends updates until they are acknowledged. It checks
//! that schedulers call under their own framework ID and acknowledge every update.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use libactor::sim::{Context, Host, Incarnation};
use libactor::{Pid, Random, Time, Timers};
use protocol::messages::{Call, Event, MasterInfo, SchedulerCall};
use protocol::{
    AgentId, FrameworkId, FrameworkInfo, MasterId, Offer, OfferId, Operation, Reason, Resources, Source,
    TaskId, TaskState, TaskStatus, Uuid,
};

use crate::Message;

/// Interval at which an unacknowledged update is sent again.
const RESEND_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of outstanding offers of a framework.
const MAX_OFFERS: usize = 3;

/// The fake master. It never crashes, since it performs the checks.
#[derive(Debug)]
pub struct SchedulerDrill {
    me: Option<Pid>,
    random: Random,
    timers: Timers<Timer>,
    frameworks: BTreeMap<FrameworkId, DrillFramework>,
    offers: BTreeMap<OfferId, FrameworkId>,
    next_offer: u64,
    tasks: BTreeMap<TaskId, SimulatedTask>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Offers,
    Task(TaskId),
    ResendUpdate(TaskId),
}

#[derive(Debug)]
struct DrillFramework {
    pid: Option<Pid>,
    suppressed: bool,
    torn_down: bool,
}

#[derive(Debug)]
struct SimulatedTask {
    framework_id: FrameworkId,
    agent_id: AgentId,
    state: TaskState,
    pending: VecDeque<TaskStatus>,
}

impl SchedulerDrill {
    /// Creates a master without frameworks.
    pub fn new(incarnation: Incarnation) -> Self {
        Self {
            me: None,
            random: Random::new(incarnation.seed),
            timers: Timers::default(),
            frameworks: BTreeMap::new(),
            offers: BTreeMap::new(),
            next_offer: 0,
            tasks: BTreeMap::new(),
        }
    }

    /// Returns the number of launched tasks.
    pub fn launched(&self) -> usize {
        self.tasks.len()
    }

    /// Returns the state of a task, or `None` if the task was never launched.
    pub fn state(&self, task_id: &TaskId) -> Option<TaskState> {
        self.tasks.get(task_id).map(|task| task.state)
    }

    /// Returns the number of updates that a framework has not acknowledged.
    pub fn unacknowledged(&self, id: &FrameworkId) -> usize {
        self.tasks.values().filter(|task| task.framework_id == *id).map(|task| task.pending.len()).sum()
    }

    fn subscribe(
        &mut self,
        from: &Pid,
        framework: &FrameworkInfo,
        suppressed: bool,
        cx: &mut Context<Message>,
    ) {
        let number = self.frameworks.len();
        // A scheduler that subscribes again may not have received its ID yet.
        let existing = self.frameworks.iter().find(|(_, framework)| framework.pid.as_ref() == Some(from));
        let id = framework.id.clone().or(existing.map(|(id, _)| id.clone()));
        let id = id.unwrap_or_else(|| FrameworkId::from(format!("F{number}")));
        if self.frameworks.get(&id).is_some_and(|framework| framework.torn_down) {
            return cx.send(from, Message::Event(Event::Error("Framework has been removed".to_owned())));
        }
        cx.link(from);
        let previous = self
            .frameworks
            .insert(id.clone(), DrillFramework { pid: Some(from.clone()), suppressed, torn_down: false });
        self.remove_offers(&id);
        let me = self.me.as_ref().expect("the master must have started");
        let master = MasterInfo {
            domain: None,
            id: MasterId::from("M"),
            pid: me.to_string(),
            hostname: "drill".to_owned(),
            version: "drill".to_owned(),
        };
        let event = Event::Subscribed { framework_id: id.clone(), master, resubscribed: previous.is_some() };
        cx.send(from, Message::Event(event));
        let mine = self.tasks.iter().filter(|(_, task)| task.framework_id == id);
        for status in mine.filter_map(|(_, task)| task.pending.front()) {
            cx.send(from, Message::Event(Event::Update(status.clone())));
        }
    }

    fn remove_offers(&mut self, id: &FrameworkId) {
        self.offers.retain(|_, owner| owner != id);
    }

    fn call(&mut self, now: Time, from: &Pid, call: SchedulerCall, cx: &mut Context<Message>) {
        if let Call::Subscribe { framework, suppressed_roles, .. } = &call.call {
            assert_eq!(framework.id, call.framework_id, "both framework IDs of a subscription must be equal");
            return self.subscribe(from, framework, !suppressed_roles.is_empty(), cx);
        }
        let id = call.framework_id.expect("a subscribed framework must send its ID");
        let framework = self.frameworks.get_mut(&id).expect("the framework ID must have been assigned");
        if framework.pid.as_ref() != Some(from) {
            return;
        }
        match call.call {
            Call::Teardown => {
                framework.torn_down = true;
                framework.pid = None;
                self.remove_offers(&id);
            }
            Call::Accept { offer_ids, operations, .. } => {
                self.accept(now, from, &id, &offer_ids, operations, cx)
            }
            Call::Decline { offer_ids, .. } => {
                offer_ids.iter().for_each(|offer| drop(self.offers.remove(offer)));
            }
            Call::Revive { .. } => framework.suppressed = false,
            Call::Suppress { .. } => framework.suppressed = true,
            Call::Kill { task_id, .. } => {
                if self.tasks.get(&task_id).is_some_and(|task| !task.state.is_terminal()) {
                    self.set_state(now, &task_id, TaskState::Killed, cx);
                }
            }
            Call::Acknowledge { task_id, uuid, .. } => {
                self.handle_acknowledgement(now, from, &task_id, uuid, cx)
            }
            Call::Reconcile { tasks } => {
                for task in tasks {
                    let state = self.state(&task.task_id).unwrap_or(TaskState::Lost);
                    let status = TaskStatus::new(task.task_id, state, Source::Master)
                        .because(Reason::Reconciliation, "reconciliation");
                    cx.send(from, Message::Event(Event::Update(status)));
                }
            }
            Call::Shutdown { .. }
            | Call::Message { .. }
            | Call::Request { .. }
            | Call::UpdateFramework { .. }
            | Call::AcceptInverseOffers { .. }
            | Call::DeclineInverseOffers { .. }
            | Call::ReconcileOperations { .. }
            | Call::AcknowledgeOperation { .. } => {}
            Call::Subscribe { .. } => unreachable!("handled above"),
        }
    }

    fn accept(
        &mut self,
        now: Time,
        from: &Pid,
        id: &FrameworkId,
        offer_ids: &[OfferId],
        operations: Vec<Operation>,
        cx: &mut Context<Message>,
    ) {
        let valid = offer_ids.iter().all(|offer| self.offers.get(offer) == Some(id));
        offer_ids.iter().for_each(|offer| drop(self.offers.remove(offer)));
        for operation in operations {
            for task in operation.tasks().to_vec() {
                assert!(!self.tasks.contains_key(&task.task_id), "{} is launched twice", task.task_id);
                if !valid {
                    let status = TaskStatus::new(task.task_id, TaskState::Lost, Source::Master)
                        .because(Reason::InvalidOffers, "the offers are no longer valid");
                    cx.send(from, Message::Event(Event::Update(status)));
                    continue;
                }
                let simulated = SimulatedTask {
                    framework_id: id.clone(),
                    agent_id: task.agent_id,
                    state: TaskState::Staging,
                    pending: VecDeque::new(),
                };
                self.tasks.insert(task.task_id.clone(), simulated);
                let at = now + self.random.delay(2_000);
                self.timers.set(Timer::Task(task.task_id), at);
            }
        }
    }

    /// Moves a task to its next state.
    fn advance_task(&mut self, now: Time, task_id: &TaskId, cx: &mut Context<Message>) {
        let next = match self.tasks[task_id].state {
            TaskState::Staging => TaskState::Starting,
            TaskState::Starting => TaskState::Running,
            TaskState::Running if self.random.chance(800) => TaskState::Finished,
            TaskState::Running => TaskState::Failed,
            _ => return,
        };
        self.set_state(now, task_id, next, cx);
        let at = now + self.random.delay(40_000);
        self.timers.set(Timer::Task(task_id.clone()), at);
    }

    fn set_state(&mut self, now: Time, task_id: &TaskId, state: TaskState, cx: &mut Context<Message>) {
        let uuid = Uuid::from_random(self.random.next_u128());
        let task = self.tasks.get_mut(task_id).expect("the task must have been launched");
        task.state = state;
        let mut status = TaskStatus::new(task_id.clone(), state, Source::Executor);
        status.agent_id = Some(task.agent_id.clone());
        status.uuid = Some(uuid);
        task.pending.push_back(status);
        if task.pending.len() == 1 {
            self.forward(now, task_id, cx);
        }
    }

    fn forward(&mut self, now: Time, task_id: &TaskId, cx: &mut Context<Message>) {
        let task = &self.tasks[task_id];
        let Some(status) = task.pending.front() else { return };
        if let Some(pid) = &self.frameworks[&task.framework_id].pid {
            cx.send(pid, Message::Event(Event::Update(status.clone())));
        }
        self.timers.set(Timer::ResendUpdate(task_id.clone()), now + RESEND_INTERVAL);
    }

    fn handle_acknowledgement(
        &mut self,
        now: Time,
        from: &Pid,
        task_id: &TaskId,
        uuid: Uuid,
        cx: &mut Context<Message>,
    ) {
        let task = self
            .tasks
            .get_mut(task_id)
            .unwrap_or_else(|| panic!("{from} acknowledges the unknown task {task_id}"));
        if task.pending.front().is_some_and(|status| status.uuid == Some(uuid)) {
            task.pending.pop_front();
            self.timers.cancel(&Timer::ResendUpdate(task_id.clone()));
            self.forward(now, task_id, cx);
        }
    }

    /// Sends new offers, and sometimes rescinds one.
    fn make_offers(&mut self, cx: &mut Context<Message>) {
        let resources: Resources = "cpus:4;mem:4096".parse().expect("resources must be valid");
        if self.random.chance(200)
            && let Some((offer, id)) = self.offers.pop_first()
            && let Some(pid) = &self.frameworks[&id].pid
        {
            cx.send(pid, Message::Event(Event::Rescind(offer)));
        }
        for (id, framework) in &self.frameworks {
            let Some(pid) = framework.pid.as_ref().filter(|_| !framework.suppressed) else { continue };
            if self.offers.values().filter(|owner| *owner == id).count() >= MAX_OFFERS {
                continue;
            }
            let offer = Offer {
                domain: None,
                unavailability: None,
                id: OfferId::from(format!("O{}", self.next_offer)),
                framework_id: id.clone(),
                agent_id: AgentId::from(format!("S{}", self.random.below(2))),
                hostname: "nowhere".to_owned(),
                address: "10.9.9.9:5051".to_owned(),
                role: Default::default(),
                resources: resources.clone(),
                attributes: Default::default(),
                executor_ids: Vec::new(),
            };
            self.next_offer += 1;
            self.offers.insert(offer.id.clone(), id.clone());
            cx.send(pid, Message::Event(Event::Offers(vec![offer])));
        }
    }

    /// Returns the subscribed frameworks that have not suppressed offers.
    pub fn with_offers_enabled(&self) -> BTreeSet<&FrameworkId> {
        let enabled = self.frameworks.iter().filter(|(_, it)| it.pid.is_some() && !it.suppressed);
        enabled.map(|(id, _)| id).collect()
    }
}

impl Host for SchedulerDrill {
    type Message = Message;

    fn start(&mut self, now: Time, me: &Pid, _cx: &mut Context<Message>) {
        self.me = Some(me.clone());
        self.timers.set(Timer::Offers, now);
    }

    fn message(&mut self, now: Time, from: Pid, message: Message, cx: &mut Context<Message>) {
        match message {
            Message::Scheduler(call) => self.call(now, &from, call, cx),
            other => panic!("the scheduler drill does not accept {other:?}"),
        }
    }

    fn exited(&mut self, _now: Time, pid: Pid, _cx: &mut Context<Message>) {
        let disconnected =
            self.frameworks.iter_mut().find(|(_, framework)| framework.pid.as_ref() == Some(&pid));
        if let Some((id, framework)) = disconnected {
            framework.pid = None;
            let id = id.clone();
            self.remove_offers(&id);
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.timers.next()
    }

    fn tick(&mut self, now: Time, cx: &mut Context<Message>) {
        while let Some(timer) = self.timers.pop(now) {
            match timer {
                Timer::Offers => {
                    self.timers.set(Timer::Offers, now + Duration::from_secs(1));
                    self.make_offers(cx);
                }
                Timer::Task(task_id) => self.advance_task(now, &task_id, cx),
                Timer::ResendUpdate(task_id) => self.forward(now, &task_id, cx),
            }
        }
    }
}
