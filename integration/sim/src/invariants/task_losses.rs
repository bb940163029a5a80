//! A task ends only for a cause: it completes, a framework or an operator ends it, or a fault hits it. Short faults are no
//! cause if the framework checkpoints.
//!
//! A running task is checked at the moment at which its process stops, so no report of an agent can excuse that. Until then,
//! nobody may report its end, except for a master that has lost its agent. `loss_causes.rs` has the causes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use libactor::sim::SimEvent;
use libactor::{Pid, Time};
use protocol::messages::{AgentCall, AgentEvent, Call, Event, ExecutorCall};
use protocol::{AgentId, Source, TaskId, TaskState, TaskStatus};
use registry::{Operation, State};

use super::Invariant;
use super::loss_causes::{LAUNCH_TIME, LaunchedTask, LossCauses, TaskPhase};
use crate::Message;
use crate::history::{Excuse, ExecutorKey, SharedHistory};
use crate::message::{GroupMessage, reported_statuses};

/// Checks that every terminated task has a cause.
#[derive(Debug, Default)]
pub struct TaskLosses {
    history: SharedHistory,
    tasks: BTreeMap<TaskId, LaunchedTask>,
    causes: LossCauses,
    /// The number of task groups so far.
    groups: u64,
    /// Executors that use HTTP, by their processes.
    http_executors: BTreeMap<Pid, ExecutorKey>,
    /// When a master last received a framework's call to shut an executor down.
    shutdown_calls: BTreeMap<ExecutorKey, Time>,
    /// The executors whose exit their agent has reported, until it receives their next launch.
    exited_executors: BTreeSet<ExecutorKey>,
    /// The master with which each agent has registered last. It ignores all others.
    followed: BTreeMap<Pid, Pid>,
    /// The agents that each master knows to be unreachable. `AgentLosses` checks the causes.
    unreachable: BTreeMap<Pid, BTreeSet<AgentId>>,
    /// The agents that each master must drain.
    drained: BTreeMap<Pid, BTreeSet<AgentId>>,
    /// The tasks that were reported during the current absence of their agent, so that each counts once.
    unreachable_tasks: BTreeSet<TaskId>,
}

impl TaskLosses {
    pub fn new(history: SharedHistory) -> Self {
        Self { history, ..Self::default() }
    }

    fn launch_sent(&mut self, now: Time, master: &Pid, agent: &Pid, event: &AgentEvent) {
        let AgentEvent::RunTask { framework, task, launch_executor, .. } = event else { return };
        let framework_id = framework.id.as_ref().expect("a framework with tasks must have an ID");
        let is_group = task.is_group();
        self.groups += u64::from(is_group);
        let follows_unsent = self.history.borrow().last_unsent.get(agent) == Some(&now);
        for task in task.containers() {
            let executor_id = task.executor_id();
            let launched = LaunchedTask {
                phase: TaskPhase::Sent,
                master: master.clone(),
                executor: (agent.clone(), framework_id.clone(), executor_id),
                agent_id: task.agent_id.clone(),
                checkpoint: framework.checkpoint,
                group: is_group.then_some(self.groups),
                launched: now,
                received: None,
                ignored: false,
                lacks_executor: follows_unsent && !*launch_executor,
                group_killed: false,
                requested_end: None,
                ordered_to_end: None,
            };
            self.tasks.insert(task.task_id.clone(), launched);
        }
    }

    fn agent_event_sent(&mut self, now: Time, master: &Pid, agent: &Pid, event: &AgentEvent) {
        match event {
            AgentEvent::Reregistered { agent_id, .. } => {
                self.unreachable.entry(master.clone()).or_default().remove(agent_id);
                self.unreachable_tasks.retain(|id| self.tasks[id].agent_id != *agent_id);
            }
            AgentEvent::ShutdownExecutor { framework_id, executor_id } => {
                let key = (agent.clone(), framework_id.clone(), executor_id.clone());
                let history = self.history.borrow();
                // A master also ends the executor of a task that it has declared lost.
                let mut tasks = self.tasks.values().filter(|task| task.executor == key);
                let has_cause = self.shutdown_calls.get(&key) == Some(&now)
                    || tasks.any(|task| self.causes.final_cause(&history, task).is_some());
                // A repeated update can make a master shut down an executor that has exited. That excuses no loss.
                let has_exited = self.exited_executors.contains(&key);
                assert!(has_cause || has_exited, "{key:?} is shut down without a cause");
            }
            AgentEvent::Drain { .. } => {
                let drained = self.drained.entry(master.clone()).or_default();
                for task in self.tasks.values_mut().filter(|task| task.agent() == agent) {
                    if drained.contains(&task.agent_id) {
                        task.requested_end = Some(Excuse::AgentDrained);
                    }
                }
            }
            _ => self.launch_sent(now, master, agent, event),
        }
    }

    fn agent_event_delivered(&mut self, now: Time, master: &Pid, agent: &Pid, event: &AgentEvent) {
        match event {
            AgentEvent::ShutdownExecutor { framework_id, executor_id } => {
                let key = (agent.clone(), framework_id.clone(), executor_id.clone());
                if !self.exited_executors.contains(&key) {
                    self.causes.executor_shutdowns.insert(key, now);
                }
            }
            AgentEvent::KillTask { task_id, .. } => {
                if let Some(task) = self.tasks.get_mut(task_id).filter(|task| task.requested_end.is_some()) {
                    task.ordered_to_end = Some(now);
                    if matches!(task.phase, TaskPhase::Sent | TaskPhase::Stored) {
                        self.causes.early_kills.insert(task.executor.clone(), now);
                    }
                }
            }
            AgentEvent::Drain { .. } => {
                for task in self.tasks.values_mut().filter(|task| task.agent() == agent) {
                    if task.requested_end == Some(Excuse::AgentDrained) {
                        task.ordered_to_end = Some(now);
                    }
                }
            }
            _ => {}
        }
        let AgentEvent::RunTask { task, launch_executor, .. } = event else { return };
        let ignored = self.followed.get(agent) != Some(master) || !self.history.borrow().leads(master);
        for info in task.containers() {
            let task = self.tasks.get_mut(&info.task_id).expect("a delivered task must have been sent");
            task.received = Some(now);
            task.ignored = ignored;
            if *launch_executor {
                self.exited_executors.remove(&task.executor);
                self.causes.executor_launches.insert(task.executor.clone(), now);
            }
        }
    }

    fn agent_called(&mut self, now: Time, agent: &Pid, master: &Pid, call: &AgentCall) {
        match call {
            AgentCall::Register { .. } => self.registration_sent(now, agent, master),
            AgentCall::Reregister { tasks, .. } => {
                self.registration_sent(now, agent, master);
                for task in tasks {
                    self.stored(&task.task_id);
                    if let Some(status) = task.statuses.last() {
                        self.reported(agent, status);
                    }
                }
            }
            AgentCall::OperationStatus { result, .. }
                if result.message.starts_with("the resources are in use") =>
            {
                self.causes.conflicts.insert(agent.clone(), now);
            }
            AgentCall::ExecutorExited { framework_id, executor_id, .. } => {
                self.exited_executors.insert((agent.clone(), framework_id.clone(), executor_id.clone()));
            }
            AgentCall::Update(update) => self.reported(agent, &update.status),
            _ => {}
        }
    }

    /// An agent registers. If it turns to another master, it may have ignored the last tasks of the previous one.
    fn registration_sent(&mut self, now: Time, agent: &Pid, master: &Pid) {
        let previous = self.followed.insert(agent.clone(), master.clone());
        if previous.is_some_and(|previous| previous != *master) {
            for task in self.tasks.values_mut().filter(|task| task.agent() == agent) {
                task.ignored |= task.received.is_some_and(|at| at + LAUNCH_TIME >= now);
            }
        }
    }

    fn stored(&mut self, task_id: &TaskId) {
        if let Some(task) = self.tasks.get_mut(task_id).filter(|task| task.phase == TaskPhase::Sent) {
            task.phase = TaskPhase::Stored;
        }
    }

    fn executor_called(&mut self, executor: &Pid, call: &ExecutorCall) {
        for status in reported_statuses(call) {
            self.executor_reported(executor, status);
        }
    }

    /// Handles a report of an executor. An executor kills a task only when it is told to, which needs a cause.
    fn executor_reported(&mut self, executor: &Pid, status: &TaskStatus) {
        let id = &status.task_id;
        let Some(task) = self.tasks.get_mut(id).filter(|task| task.phase != TaskPhase::Ended) else { return };
        task.phase = TaskPhase::Running(executor.address());
        self.exited_executors.remove(&task.executor);
        match status.state {
            TaskState::Finished | TaskState::Failed => self.end(id, Excuse::TaskCompleted),
            state if state.is_terminal() => self.stopped(id),
            _ => {}
        }
    }

    fn stream_broken(&mut self, now: Time, process: &Pid) {
        // Only executors of checkpointing frameworks subscribe again.
        if let Some(executor) = self.http_executors.get(process)
            && self.tasks.values().any(|task| task.executor == *executor && !task.checkpoint)
        {
            self.causes.executor_shutdowns.insert(executor.clone(), now);
        }
    }

    fn process_ended(&mut self, process: SocketAddr) {
        let running = self.tasks.iter().filter(|(_, task)| task.phase == TaskPhase::Running(process));
        for id in running.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.stopped(&id);
        }
    }

    /// Checks a running task whose process stops.
    fn stopped(&mut self, id: &TaskId) {
        let task = &self.tasks[id];
        let cause = self.causes.cause_of_stop(&self.history.borrow(), task);
        let Some(cause) = cause else { panic!("{id} is stopped without a cause: {task:?}") };
        self.end(id, cause);
    }

    fn end(&mut self, id: &TaskId, cause: Excuse) {
        self.tasks.get_mut(id).expect("a task that ends must have been launched").phase = TaskPhase::Ended;
        self.history.borrow().excuse(cause);
    }

    /// Checks a status that an agent or a master sends.
    fn reported(&mut self, sender: &Pid, status: &TaskStatus) {
        let id = &status.task_id;
        let Some(task) = self.tasks.get(id).filter(|task| task.phase != TaskPhase::Ended) else { return };
        let is_loss = status.state.is_terminal() || status.state == TaskState::Unreachable;
        // A framework that names a wrong agent is told about that agent.
        if !is_loss || status.agent_id.as_ref().is_some_and(|named| *named != task.agent_id) {
            return;
        }
        let history = self.history.borrow();
        // The task may return with its agent, so it stays under observation.
        if status.source == Source::Master
            && self.unreachable.get(sender).is_some_and(|agents| agents.contains(&task.agent_id))
        {
            if self.unreachable_tasks.insert(id.clone()) {
                history.excuse(Excuse::AgentUnreachable);
            }
            return;
        }
        let cause = match task.phase {
            TaskPhase::Sent | TaskPhase::Stored => self.causes.cause_before_start(&history, task, status),
            TaskPhase::Running(_) | TaskPhase::Ended => self.causes.final_cause(&history, task),
        };
        let Some(cause) = cause else {
            panic!("{id} is reported as ended without a cause: {status:?}, {task:?}")
        };
        drop(history);
        self.end(id, cause);
    }

    fn framework_called(&mut self, now: Time, from: &Pid, to: &Pid, message: &Message) {
        let history = self.history.borrow();
        let Some(session) = history.session(to, from) else { return };
        match history.valid_call(from, to, message) {
            Some(Call::Kill { task_id, agent_id, .. }) => {
                let Some(task) = self.tasks.get_mut(task_id) else { return };
                if task.executor.1 != session.framework_id
                    || agent_id.as_ref().is_some_and(|id| *id != task.agent_id)
                {
                    return;
                }
                task.requested_end.get_or_insert(Excuse::TaskKilled);
                let Some(group) = task.group else { return };
                for member in self.tasks.values_mut().filter(|task| task.group == Some(group)) {
                    member.group_killed = true;
                }
            }
            Some(Call::Shutdown { executor_id, agent_id }) => {
                if let Some((agent, _)) = history.registered(to, agent_id) {
                    let key = (agent.clone(), session.framework_id.clone(), executor_id.clone());
                    self.shutdown_calls.insert(key, now);
                }
            }
            _ => {}
        }
    }

    /// Only committed operations count: a proposal may be lost with its master.
    fn committed(&mut self, master: &Pid, operation: &Operation) {
        match operation {
            Operation::MarkAgentUnreachable { agent_id, .. } => {
                self.unreachable.entry(master.clone()).or_default().insert(agent_id.clone());
            }
            Operation::MarkAgentGone { agent_id, .. } | Operation::RemoveAgent { agent_id } => {
                self.causes.removed_agents.insert(agent_id.clone());
            }
            Operation::RemoveFramework { framework_id, .. } => {
                self.causes.removed_frameworks.insert(framework_id.clone());
            }
            Operation::DrainAgent { agent_id, .. } => {
                self.drained.entry(master.clone()).or_default().insert(agent_id.clone());
            }
            Operation::ReactivateAgent { agent_id } => {
                self.drained.entry(master.clone()).or_default().remove(agent_id);
            }
            _ => {}
        }
    }

    /// A new leader also has the operations whose commit the previous one has not seen.
    fn term_started(&mut self, master: &Pid, state: &State) {
        self.unreachable.insert(master.clone(), state.unreachable.keys().cloned().collect());
        self.causes.removed_frameworks.extend(state.removed_frameworks.keys().cloned());
        for id in self.tasks.values().map(|task| &task.agent_id) {
            if state.settings(id).is_none() {
                self.causes.removed_agents.insert(id.clone());
            }
        }
        let agents = state.admitted.keys().chain(state.unreachable.keys());
        self.drained.insert(master.clone(), agents.filter(|id| state.drain(id).is_some()).cloned().collect());
    }

    fn message_sent(&mut self, now: Time, from: &Pid, to: &Pid, message: &Message) {
        match message {
            Message::AgentEvent(event) => self.agent_event_sent(now, from, to, event),
            Message::Agent(call) => self.agent_called(now, from, to, call),
            Message::Executor(call) => self.executor_called(from, call),
            Message::ExecutorHttpCall { call, .. } => {
                let key = (to.clone(), call.framework_id.clone(), call.executor_id.clone());
                self.http_executors.insert(from.clone(), key);
                self.executor_called(from, call);
            }
            Message::ExecutorStreamBroken(_) => self.stream_broken(now, from),
            Message::Group(GroupMessage::Lead { state, .. }) => self.term_started(to, state),
            Message::Group(GroupMessage::Committed { operations, .. }) => {
                for operation in operations {
                    self.committed(to, operation);
                }
            }
            message => {
                if let Some(Event::Update(status)) = message.event() {
                    self.reported(from, status);
                }
            }
        }
    }
}

impl Invariant for TaskLosses {
    fn observe(&mut self, now: Time, event: &SimEvent<'_, Message>) {
        match event {
            SimEvent::Sent { from, to, message } => self.message_sent(now, from, to, message),
            SimEvent::Delivered { from, to, message: Message::AgentEvent(event) } => {
                self.agent_event_delivered(now, from, to, event);
            }
            SimEvent::Delivered { from, to, message } => self.framework_called(now, from, to, message),
            SimEvent::Ended { process } => self.process_ended(*process),
            SimEvent::Started { .. } => {}
        }
    }
}
