//! A fake master that exercises agents and executors, without the real master.
//!
//! It acts as master and framework in one: it registers agents, launches and kills tasks at random, and
//! acknowledges updates. It checks that updates arrive in order, that task states change legally, and that
//! every task terminates.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use libactor::sim::{Context, Host, Incarnation};
use libactor::{Pid, Random, Time, Timers};
use protocol::messages::{AgentCall, AgentEvent};
use protocol::{
    AgentId, AgentInfo, CommandInfo, ExecutorId, ExecutorInfo, FrameworkId, FrameworkInfo, Resources,
    StatusUpdate, Task, TaskId, TaskInfo, TaskState, Uuid,
};

use crate::Message;

const PING: Duration = Duration::from_secs(15);
const PING_TIMEOUT: Duration = Duration::from_secs(75);
/// Maximum number of active tasks on all agents.
const MAX_ACTIVE_TASKS: usize = 30;
/// Number of executor IDs that custom executors share.
const EXECUTORS: u64 = 4;

/// The fake master. It never crashes, since it performs the checks.
#[derive(Debug)]
pub struct AgentDrill {
    random: Random,
    timers: Timers<Timer>,
    framework: FrameworkInfo,
    /// After this time it launches nothing and kills all tasks.
    quiet_at: Time,
    agents: BTreeMap<Pid, RegisteredAgent>,
    next_agent: u64,
    tasks: BTreeMap<TaskId, DrillTask>,
    acknowledge: BTreeMap<Uuid, (Pid, TaskId)>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Ping,
    Act,
    Acknowledge(Uuid),
}

#[derive(Debug)]
struct RegisteredAgent {
    id: AgentId,
    connected: bool,
}

#[derive(Debug)]
struct DrillTask {
    agent_id: AgentId,
    state: TaskState,
    updates: BTreeSet<Uuid>,
    /// Whether the task was lost because its agent has lost its checkpoint.
    lost: bool,
}

impl AgentDrill {
    /// Creates a master that launches tasks until `quiet_at`, for a framework with or without checkpointing.
    pub fn new(incarnation: Incarnation, quiet_at: Time, checkpoint: bool) -> Self {
        let framework = FrameworkInfo {
            checkpoint,
            id: Some(FrameworkId::from("F")),
            capabilities: BTreeSet::from([
                protocol::Capability::PartitionAware,
                protocol::Capability::TaskKillingState,
            ]),
            ..FrameworkInfo::new("drill")
        };
        Self {
            random: Random::new(incarnation.seed),
            timers: Timers::default(),
            framework,
            quiet_at,
            agents: BTreeMap::new(),
            next_agent: 0,
            tasks: BTreeMap::new(),
            acknowledge: BTreeMap::new(),
        }
    }

    /// Returns the number of launched tasks.
    pub fn launched(&self) -> usize {
        self.tasks.len()
    }

    /// Returns the number of tasks whose newest state is this one.
    pub fn count_in_state(&self, state: TaskState) -> usize {
        self.tasks.values().filter(|task| task.state == state).count()
    }

    /// Returns the tasks that must still be reported as terminated.
    pub fn unfinished(&self) -> Vec<(&TaskId, TaskState)> {
        let unfinished = self.tasks.iter().filter(|(_, task)| !task.lost && !task.state.is_terminal());
        unfinished.map(|(id, task)| (id, task.state)).collect()
    }

    /// Returns the number of agents that are connected.
    pub fn connected_agents(&self) -> usize {
        self.agents.values().filter(|agent| agent.connected).count()
    }

    fn framework_id(&self) -> FrameworkId {
        self.framework.id.clone().expect("the framework must have an ID")
    }

    fn register(&mut self, from: &Pid, cx: &mut Context<Message>) {
        cx.link(from);
        // Assign the same ID again if nothing was launched under it: the response may still be in flight.
        let is_new =
            |registered: &RegisteredAgent| !self.tasks.values().any(|task| task.agent_id == registered.id);
        let registered =
            self.agents.get(from).filter(|registered| registered.connected || is_new(registered));
        let agent_id = match registered {
            Some(registered) => registered.id.clone(),
            None => {
                self.next_agent += 1;
                AgentId::from(format!("S{}", self.next_agent))
            }
        };
        if let Some(old) =
            self.agents.insert(from.clone(), RegisteredAgent { id: agent_id.clone(), connected: true })
        {
            for task in self.tasks.values_mut().filter(|task| task.agent_id == old.id && old.id != agent_id) {
                task.lost = true;
            }
        }
        let event = AgentEvent::Registered { agent_id, ping_timeout: PING_TIMEOUT };
        cx.send(from, Message::AgentEvent(event));
    }

    fn reregister(&mut self, from: &Pid, agent: &AgentInfo, tasks: &[Task], cx: &mut Context<Message>) {
        cx.link(from);
        let agent_id = agent.id.clone().expect("a reregistering agent must have an ID");
        self.agents.insert(from.clone(), RegisteredAgent { id: agent_id.clone(), connected: true });
        for task in tasks {
            let Some(launched) = self.tasks.get(&task.task_id) else {
                panic!("{agent_id} reports the unknown task {}", task.task_id)
            };
            assert_eq!(launched.agent_id, agent_id, "{} is reported by another agent", task.task_id);
        }
        let named: BTreeSet<&TaskId> = tasks.iter().map(|task| &task.task_id).collect();
        let missing = |(id, task): &(&TaskId, &DrillTask)| {
            task.agent_id == agent_id && !task.state.is_terminal() && !named.contains(id)
        };
        let framework_id = self.framework_id();
        let reconcile =
            self.tasks.iter().filter(missing).map(|(id, _)| (framework_id.clone(), id.clone())).collect();
        let event = AgentEvent::Reregistered { agent_id, ping_timeout: PING_TIMEOUT, reconcile };
        cx.send(from, Message::AgentEvent(event));
    }

    fn handle_update(&mut self, now: Time, from: Pid, update: StatusUpdate) {
        let status = update.status;
        let id = &status.task_id;
        let uuid = status.uuid.expect("an agent's update must have a UUID");
        let Some(task) = self.tasks.get_mut(id) else { panic!("update of the unknown task {id}") };
        assert_eq!(status.agent_id.as_ref(), Some(&task.agent_id), "{id} is reported by another agent");
        if task.updates.insert(uuid) {
            assert!(!task.lost, "{id} was lost with its agent");
            // An agent answers a late or repeated kill of a task that it has forgotten with TASK_DROPPED.
            let forgotten = task.state.is_terminal() && status.state == TaskState::Dropped;
            let legal = forgotten || task.state.may_become(status.state);
            assert!(legal, "{id} changes from {} to {}", task.state, status.state);
            task.state = status.state;
        }
        if self.random.chance(950) {
            self.acknowledge.insert(uuid, (from, id.clone()));
            let at = now + self.random.delay(500);
            self.timers.set(Timer::Acknowledge(uuid), at);
        }
    }

    fn act(&mut self, now: Time, cx: &mut Context<Message>) {
        let again =
            now + if now < self.quiet_at { self.random.delay(3_000) } else { Duration::from_secs(10) };
        self.timers.set(Timer::Act, again);
        let framework_id = self.framework_id();
        let active: Vec<(TaskId, Pid)> = self
            .tasks
            .iter()
            .filter(|(_, task)| !task.lost && !task.state.is_terminal())
            .filter_map(|(id, task)| {
                let agent = self.agents.iter().find(|(_, agent)| agent.id == task.agent_id)?;
                Some((id.clone(), agent.0.clone()))
            })
            .collect();
        let kill = |task_id| {
            Message::AgentEvent(AgentEvent::KillTask {
                framework_id: framework_id.clone(),
                task_id,
                kill_policy: None,
            })
        };
        if now >= self.quiet_at {
            for (task_id, agent) in active {
                cx.send(&agent, kill(task_id));
            }
            self.shut_down_executors(cx);
            return;
        }
        match self.random.below(100) {
            0..70 if active.len() < MAX_ACTIVE_TASKS => self.launch(cx),
            70..90 if !active.is_empty() => {
                let (task_id, agent) = self.random.pick(&active).expect("a task must be active");
                cx.send(&agent, kill(task_id));
            }
            90..95 => {
                if let Some((agent, _)) = self.pick() {
                    let executor_id = self.executor_id();
                    let event = AgentEvent::ShutdownExecutor { framework_id, executor_id };
                    cx.send(&agent, Message::AgentEvent(event));
                }
            }
            _ => {}
        }
    }

    /// Shuts down all custom executors, which do not exit on their own.
    fn shut_down_executors(&self, cx: &mut Context<Message>) {
        for agent in self.agents.keys() {
            for number in 0..EXECUTORS {
                let framework_id = self.framework_id();
                let executor_id = executor_id(number);
                let event = AgentEvent::ShutdownExecutor { framework_id, executor_id };
                cx.send(agent, Message::AgentEvent(event));
            }
        }
    }

    fn executor_id(&mut self) -> ExecutorId {
        executor_id(self.random.below(EXECUTORS))
    }

    fn pick(&mut self) -> Option<(Pid, AgentId)> {
        let connected: Vec<_> = self.agents.iter().filter(|(_, agent)| agent.connected).collect();
        let (pid, agent) = self.random.pick(&connected)?;
        Some((pid.clone(), agent.id.clone()))
    }

    fn launch(&mut self, cx: &mut Context<Message>) {
        let Some((pid, agent_id)) = self.pick() else { return };
        let framework = self.framework.clone();
        let task = if self.random.chance(500) {
            let task_id = self.new_task(&agent_id);
            TaskInfo::command(task_id, agent_id, some_resources(), CommandInfo::shell("true")).into()
        } else {
            let executor_id = self.executor_id();
            let executor = ExecutorInfo {
                framework_id: framework.id.clone(),
                ..ExecutorInfo::new(executor_id, CommandInfo::shell("./executor"))
            };
            let count = if self.random.chance(300) { 2 + self.random.below(3) } else { 1 };
            let mut tasks = Vec::new();
            for _ in 0..count {
                let task_id = self.new_task(&agent_id);
                let agent_id = agent_id.clone();
                let executor = executor.clone();
                tasks.push(TaskInfo::with_executor(task_id, agent_id, some_resources(), executor));
            }
            if count == 1 { tasks.remove(0).into() } else { protocol::TaskSpec::group(tasks) }
        };
        cx.send(&pid, Message::AgentEvent(AgentEvent::RunTask { framework, task, launch_executor: true }));
    }

    fn new_task(&mut self, agent_id: &AgentId) -> TaskId {
        let task_id = TaskId::from(format!("t{}", self.tasks.len()));
        let task = DrillTask {
            agent_id: agent_id.clone(),
            state: TaskState::Staging,
            updates: BTreeSet::new(),
            lost: false,
        };
        self.tasks.insert(task_id.clone(), task);
        task_id
    }

    fn send_acknowledgement(&mut self, uuid: Uuid, cx: &mut Context<Message>) {
        let Some((agent, task_id)) = self.acknowledge.remove(&uuid) else { return };
        let framework_id = self.framework_id();
        cx.send(&agent, Message::AgentEvent(AgentEvent::Acknowledge { framework_id, task_id, uuid }));
    }
}

fn some_resources() -> Resources {
    "cpus:0.1;mem:32".parse().expect("resources must be valid")
}

fn executor_id(number: u64) -> ExecutorId {
    ExecutorId::from(format!("x{number}"))
}

impl Host for AgentDrill {
    type Message = Message;

    fn start(&mut self, now: Time, _me: &Pid, _cx: &mut Context<Message>) {
        self.timers.set(Timer::Ping, now + PING);
        self.timers.set(Timer::Act, now + PING);
    }

    fn message(&mut self, now: Time, from: Pid, message: Message, cx: &mut Context<Message>) {
        let Message::Agent(call) = message else { panic!("the agent drill does not accept {message:?}") };
        match call {
            AgentCall::Register { .. } => self.register(&from, cx),
            AgentCall::Reregister { agent, tasks, .. } => self.reregister(&from, &agent, &tasks, cx),
            AgentCall::Update(update) => self.handle_update(now, from, update),
            AgentCall::Pong
            | AgentCall::Message { .. }
            | AgentCall::ExecutorExited { .. }
            | AgentCall::OperationStatus { .. }
            | AgentCall::Ledger(_)
            | AgentCall::Conditions(_)
            | AgentCall::History { .. } => {}
            AgentCall::Unregister => panic!("no agent was asked to unregister"),
            AgentCall::UpdateResources { .. } => panic!("no device fails in this drill"),
        }
    }

    fn exited(&mut self, _now: Time, pid: Pid, _cx: &mut Context<Message>) {
        if let Some(agent) = self.agents.get_mut(&pid) {
            agent.connected = false;
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.timers.next()
    }

    fn tick(&mut self, now: Time, cx: &mut Context<Message>) {
        while let Some(timer) = self.timers.pop(now) {
            match timer {
                Timer::Ping => {
                    self.timers.set(Timer::Ping, now + PING);
                    for (pid, agent) in &self.agents {
                        cx.send(pid, Message::AgentEvent(AgentEvent::Ping { connected: agent.connected }));
                    }
                }
                Timer::Act => self.act(now, cx),
                Timer::Acknowledge(uuid) => self.send_acknowledgement(uuid, cx),
            }
        }
    }
}
