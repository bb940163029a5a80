//! A running task ends only for a reason: its executor reports it, a framework or an operator ends it, or a fault hits
//! it. Short faults are no reason if the framework checkpoints.

use std::collections::BTreeMap;
use std::time::Duration;

use libactor::sim::SimEvent;
use libactor::{Pid, Time};
use master::registry::Operation;
use protocol::messages::{AgentCall, AgentEvent, Call, Event, ExecutorCall, ExecutorCallKind};
use protocol::{
    AgentId, ExecutorId, FrameworkId, FrameworkInfo, Reason, Source, TaskId, TaskInfo, TaskState, TaskStatus,
};

use super::Invariant;
use crate::sim::Message;
use crate::sim::agent_disk::STALL;
use crate::sim::history::SharedHistory;
use crate::sim::message::GroupMessage;

/// How long an executor may take to terminate. Tasks that arrive meanwhile are dropped.
const TERMINATION_TIME: Duration = Duration::from_secs(20);
/// Messages to a silent peer are lost after this time.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long executors of checkpointing frameworks wait for their agent: a bit less than the recovery timeout of the
/// simulated agents.
const RECOVERY_TIME: Duration = Duration::from_secs(50);
/// How long it may take to store a task, or to launch its executor.
const LAUNCH_TIME: Duration = Duration::from_secs(5);

type ExecutorKey = (Pid, FrameworkId, ExecutorId);

/// Checks that every terminated task has a cause.
#[derive(Debug)]
pub struct TaskLosses {
    history: SharedHistory,
    tasks: BTreeMap<TaskId, LaunchedTask>,
    /// The number of task groups so far.
    groups: u64,
    /// Executors that use HTTP, by their processes.
    http_executors: BTreeMap<Pid, ExecutorKey>,
    /// When a framework has shut an executor down, or the executor has lost its stream for good.
    executor_ends: BTreeMap<ExecutorKey, Time>,
    /// When an agent was last drained, removed or declared unreachable. `AgentLosses` checks the latter.
    agent_ends: BTreeMap<AgentId, Time>,
    /// Executors without another task when a framework has killed one before its delivery. They terminate.
    killed_executors: BTreeMap<ExecutorKey, Time>,
    /// The master with which each agent has registered last. It ignores all others.
    followed: BTreeMap<Pid, Pid>,
    /// When an agent last dropped an operation on used resources. The master releases those of a removed framework at once.
    conflicts: BTreeMap<Pid, Time>,
}

#[derive(Debug)]
struct LaunchedTask {
    executor: ExecutorKey,
    agent_id: AgentId,
    checkpoint: bool,
    /// Number of the task's group.
    group: Option<u64>,
    launched: Time,
    received: Option<Time>,
    /// Whether its agent followed another master already.
    ignored: bool,
    /// Whether the launch of its executor was never sent, because the queue to the agent was full.
    lacks_executor: bool,
    /// Why the task may end.
    cause: Option<&'static str>,
}

impl TaskLosses {
    pub fn new(history: SharedHistory) -> Self {
        Self {
            history,
            tasks: BTreeMap::new(),
            groups: 0,
            http_executors: BTreeMap::new(),
            executor_ends: BTreeMap::new(),
            agent_ends: BTreeMap::new(),
            killed_executors: BTreeMap::new(),
            followed: BTreeMap::new(),
            conflicts: BTreeMap::new(),
        }
    }

    fn launched(
        &mut self,
        now: Time,
        agent: &Pid,
        framework: &FrameworkInfo,
        task: &TaskInfo,
        group: Option<u64>,
    ) {
        let Some(framework_id) = framework.id.clone() else { return };
        let launched = LaunchedTask {
            executor: (agent.clone(), framework_id, task.executor_id()),
            agent_id: task.agent_id.clone(),
            checkpoint: framework.checkpoint,
            group,
            launched: now,
            received: None,
            ignored: false,
            lacks_executor: false,
            cause: None,
        };
        self.tasks.insert(task.task_id.clone(), launched);
    }

    /// An agent registers. If it turns to another master, it may have ignored the last tasks of the previous one.
    fn registration_sent(&mut self, now: Time, agent: &Pid, master: &Pid) {
        let previous = self.followed.insert(agent.clone(), master.clone());
        if previous.is_some_and(|previous| previous != *master) {
            let recent = |task: &&mut LaunchedTask| {
                task.executor.0 == *agent && task.received.is_some_and(|at| at + LAUNCH_TIME >= now)
            };
            self.tasks.values_mut().filter(recent).for_each(|task| task.ignored = true);
        }
    }

    fn agent_event_sent(&mut self, now: Time, to: &Pid, event: &AgentEvent) {
        match event {
            AgentEvent::RunTask { framework, task, .. } => self.launched(now, to, framework, task, None),
            AgentEvent::RunTaskGroup { framework, executor, tasks, .. } => {
                self.groups += 1;
                for task in tasks {
                    let task = TaskInfo { executor: Some((**executor).clone()), ..task.clone() };
                    self.launched(now, to, framework, &task, Some(self.groups));
                }
            }
            _ => {}
        }
        let tasks = match event {
            AgentEvent::RunTask { task, launch_executor: false, .. } => std::slice::from_ref(&**task),
            AgentEvent::RunTaskGroup { tasks, launch_executor: false, .. } => tasks,
            _ => return,
        };
        if self.history.borrow().last_unsent.get(to) == Some(&now) {
            for task in tasks {
                self.tasks.entry(task.task_id.clone()).and_modify(|task| task.lacks_executor = true);
            }
        }
    }

    fn executor_called(&mut self, from: &Pid, to: &Pid, call: &ExecutorCall, http: bool) {
        if http {
            let key = (to.clone(), call.framework_id.clone(), call.executor_id.clone());
            self.http_executors.insert(from.clone(), key);
        }
        match &call.call {
            ExecutorCallKind::Update(status) => self.reported(status),
            ExecutorCallKind::Subscribe { updates, .. } => {
                updates.iter().for_each(|update| self.reported(&update.status));
            }
            ExecutorCallKind::Message(_) | ExecutorCallKind::Heartbeat => {}
        }
    }

    /// Handles a report of an executor. An executor kills a task only when it is told to, which needs a cause.
    fn reported(&mut self, status: &TaskStatus) {
        if let Some(task) = self.tasks.get_mut(&status.task_id)
            && matches!(status.state, TaskState::Finished | TaskState::Failed)
        {
            task.cause = Some("its executor has reported it");
        }
    }

    fn framework_called(&mut self, now: Time, from: &Pid, to: &Pid, message: &Message) {
        let history = self.history.borrow();
        let Some(session) = history.session(to, from) else { return };
        match history.valid_call(from, to, message) {
            Some(Call::Kill { task_id, agent_id, .. }) => {
                let Some(task) = self.tasks.get(task_id) else { return };
                let valid = task.executor.1 == session.framework_id
                    && agent_id.as_ref().is_none_or(|id| *id == task.agent_id);
                let group = task.group;
                let killed = |id: &TaskId, task: &LaunchedTask| {
                    id == task_id || (group.is_some() && task.group == group)
                };
                for (_, task) in self.tasks.iter_mut().filter(|(id, task)| valid && killed(id, task)) {
                    task.cause = Some("its framework has killed it");
                    self.killed_executors.insert(task.executor.clone(), now);
                }
            }
            Some(Call::Shutdown { executor_id, agent_id }) => {
                if let Some((agent, _)) = history.registered(to, agent_id) {
                    let key = (agent.clone(), session.framework_id.clone(), executor_id.clone());
                    self.executor_ends.insert(key, now);
                }
            }
            _ => {}
        }
    }

    fn proposed(&mut self, now: Time, operation: &Operation) {
        if let Operation::DrainAgent { agent_id, .. }
        | Operation::MarkAgentGone { agent_id, .. }
        | Operation::RemoveAgent { agent_id }
        | Operation::MarkAgentUnreachable { agent_id, .. } = operation
        {
            self.agent_ends.insert(agent_id.clone(), now);
        }
    }

    /// Checks an update that a master sends to a framework.
    fn framework_informed(&mut self, now: Time, status: &TaskStatus) {
        let ended = status.state.is_terminal() || status.state == TaskState::Unreachable;
        let concerned = |task: &&LaunchedTask| {
            // A framework that names a wrong agent is told about that agent.
            ended && task.cause.is_none() && status.agent_id.as_ref().is_none_or(|id| *id == task.agent_id)
        };
        let Some(task) = self.tasks.get(&status.task_id).filter(concerned) else {
            return;
        };
        let cause = self.cause(now, task, status);
        assert!(cause.is_some(), "{} ends without a cause: {status:?}, {task:?}", status.task_id);
        self.tasks.get_mut(&status.task_id).expect("the task was found above").cause = cause;
    }

    fn cause(&self, now: Time, task: &LaunchedTask, status: &TaskStatus) -> Option<&'static str> {
        let history = self.history.borrow();
        let agent = task.executor.0.address();
        let recently = |at: Option<Time>| at.is_some_and(|at| at + TERMINATION_TIME >= task.launched);
        let ends = history.faults.ends_since(agent, task.launched - LAUNCH_TIME);
        // The executor may have given up during an earlier outage, while the agent still waits for it.
        let since = match status.reason {
            Some(Reason::ExecutorReregistrationTimeout) => task.launched - RECOVERY_TIME,
            _ => task.launched,
        };
        let outage = history.faults.longest_outage(agent, agent, since, now);
        let early_ends = match task.received {
            Some(at) => ends - history.faults.ends_since(agent, at + LAUNCH_TIME + STALL),
            None => ends,
        };
        let terminating = status.reason == Some(Reason::ExecutorTerminated)
            && recently(self.killed_executors.get(&task.executor).copied());
        // An agent that has lost its leader ignores it until it has registered again.
        let unknown = status.reason == Some(Reason::Reconciliation) && status.source == Source::Agent;
        let conflict = status.reason == Some(Reason::InvalidOffers)
            && recently(self.conflicts.get(&task.executor.0).copied());
        let causes = [
            (conflict, "the operation before it was dropped"),
            (unknown && self.was_cut_off(task.launched, task), "its agent had lost the leader"),
            (task.ignored, "its master no longer led"),
            (task.lacks_executor, "the launch of its executor was not sent"),
            (terminating, "its executor had nothing left to do"),
            (status.reason == Some(Reason::ContainerLaunchFailed), "its executor was not launched"),
            (recently(history.executor_fault(&task.executor)), "its executor has crashed"),
            (recently(self.executor_ends.get(&task.executor).copied()), "its executor was shut down"),
            (recently(self.agent_ends.get(&task.agent_id).copied()), "its agent was removed or drained"),
            (history.faults.has_rebooted(agent.ip(), task.launched), "its machine has rebooted"),
            (!task.checkpoint && ends > 0, "its agent has exited"),
            (outage >= RECOVERY_TIME, "its agent did not return"),
            (ends > 1, "its agent has exited twice during the launch"),
            (early_ends > 0, "its agent has exited before it had stored it"),
            (task.received.is_none() && self.was_cut_off(now, task), "it did not reach its agent"),
        ];
        causes.into_iter().find(|(applies, _)| *applies).map(|(_, cause)| cause)
    }

    /// Whether the task's agent could not communicate with some master since shortly before the launch.
    fn was_cut_off(&self, now: Time, task: &LaunchedTask) -> bool {
        let history = self.history.borrow();
        let agent = task.executor.0.address();
        let mut masters = (1..=7).map(|host| ([10, 0, 0, host], 5050).into());
        let since = task.launched - SILENCE_TIMEOUT;
        masters.any(|master| history.faults.longest_outage(agent, master, since, now) > Duration::ZERO)
    }
}

impl Invariant for TaskLosses {
    fn observe(&mut self, now: Time, event: &SimEvent<'_, Message>) {
        match event {
            SimEvent::Sent { from, to, message } => match message {
                Message::AgentEvent(event) => self.agent_event_sent(now, to, event),
                Message::Agent(AgentCall::Register { .. } | AgentCall::Reregister { .. }) => {
                    self.registration_sent(now, from, to);
                }
                Message::Agent(AgentCall::OperationStatus { result, .. })
                    if result.message.starts_with("the resources are in use") =>
                {
                    self.conflicts.insert((*from).clone(), now);
                }
                // A later master may answer a reconciliation before the framework has this update.
                Message::Agent(AgentCall::Update(update))
                    if update.status.reason == Some(Reason::Reconciliation) =>
                {
                    self.framework_informed(now, &update.status);
                }
                Message::Executor(call) => self.executor_called(from, to, call, false),
                Message::ExecutorHttpCall { call, .. } => self.executor_called(from, to, call, true),
                Message::ExecutorStreamBroken(_) => {
                    // Only executors of checkpointing frameworks subscribe again.
                    if let Some(executor) = self.http_executors.get(*from) {
                        let mut tasks = self.tasks.values();
                        if tasks.any(|task| task.executor == *executor && !task.checkpoint) {
                            self.executor_ends.insert(executor.clone(), now);
                        }
                    }
                }
                Message::Group(GroupMessage::Propose { operations, .. }) => {
                    operations.iter().for_each(|operation| self.proposed(now, operation));
                }
                message => {
                    if let Some(Event::Update(status)) = message.event() {
                        self.framework_informed(now, status);
                    }
                }
            },
            SimEvent::Delivered { from, to, message: Message::AgentEvent(event) } => {
                let tasks = match event {
                    AgentEvent::RunTask { task, .. } => std::slice::from_ref(&**task),
                    AgentEvent::RunTaskGroup { tasks, .. } => tasks.as_slice(),
                    _ => return,
                };
                for task in tasks {
                    if let Some(launched) = self.tasks.get_mut(&task.task_id) {
                        launched.received = Some(now);
                        launched.ignored =
                            self.followed.get(*to) != Some(*from) || !self.history.borrow().leads(from);
                    }
                }
            }
            SimEvent::Delivered { from, to, message } => self.framework_called(now, from, to, message),
            SimEvent::Started { .. } | SimEvent::Ended { .. } => {}
        }
    }
}
