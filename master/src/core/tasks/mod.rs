//! Tasks. Their states, the resources that they use, and the counters change together, and only here.
//!
//! | file | content |
//! |---|---|
//! | `loss` | tasks that the master declares lost or killed |
//! | `status_updates` | updates from agents, on their way to frameworks |
//! | `calls` | kills and acknowledgements from frameworks |
//! | `reconcile` | frameworks that ask for the state of their tasks |
//! | `executors` | messages between frameworks and executors, and the exit of executors |

mod calls;
mod executors;
mod loss;
mod reconcile;
mod status_updates;

use std::sync::Arc;

use protocol::{
    AgentId, ExecutorId, FrameworkId, FrameworkInfo, KillPolicy, OfferId, Reason, Resources, Role, Source,
    Task, TaskId, TaskState, TaskStatus, UnixTime,
};

use super::Master;
use super::agents::Agent;
use super::frameworks::Framework;
use super::limits::MAX_STATUSES_PER_TASK;
use super::turn::Turn;

pub(super) use loss::Loss;

/// A task, and what only the master knows about it.
#[derive(Clone, Debug)]
pub struct TaskRecord {
    /// Shared with snapshots: copied before a change if one still holds it.
    pub task: Arc<Task>,
    /// Role that its resources were offered to.
    pub role: Role,
    /// Set if the framework has requested a kill, with its policy if it named one. Repeated when the agent
    /// registers again.
    pub kill: Option<Option<KillPolicy>>,
    /// The inverse offer that has announced the task's preemption.
    pub preemption: Option<OfferId>,
    /// Set while the agent is unreachable.
    pub unreachable_since: Option<UnixTime>,
}

impl TaskRecord {
    /// Creates the record of a task. Each decoded message has its own copies of IDs and roles, which would take a
    /// fifth of the task's memory, so the record shares those of its framework and its agent.
    pub(super) fn new(mut task: Task, role: &Role, framework: &Framework, agent: &Agent) -> Self {
        let role = framework.info.roles.get(role).unwrap_or(role).clone();
        task.framework_id = framework.id.clone();
        task.agent_id = agent.id.clone();
        share(&mut task.allocated_to, &role);
        if task.executor_id.as_str() == task.task_id.as_str() {
            let text: Arc<str> = task.task_id.as_str().into();
            task.task_id = TaskId::new(text.clone());
            task.executor_id = ExecutorId::new(text);
        }
        task.labels.shrink_to_fit();
        let mut statuses = std::mem::take(&mut task.statuses);
        for status in &mut statuses {
            share_ids(status, &task);
        }
        statuses.shrink_to_fit();
        task.statuses = statuses;
        Self { task: Arc::new(task), role, kill: None, preemption: None, unreachable_since: None }
    }

    /// Reports whether the task's resources count as used.
    pub fn uses_resources(&self) -> bool {
        uses_resources(self.task.state)
    }

    /// Reports whether the task is being killed, or has a notice of its preemption.
    pub(super) fn is_leaving(&self) -> bool {
        self.kill.is_some() || self.preemption.is_some()
    }

    /// Returns the state that the framework was told last, by the newest forwarded update. Before the first
    /// update that is STAGING, whatever state the agent has reported: otherwise updates with earlier states
    /// would follow a later one.
    pub fn reported_state(&self) -> TaskState {
        match (self.task.status_update_state, self.task.state) {
            (Some(reported), _) => reported,
            (None, TaskState::Unreachable) => TaskState::Unreachable,
            (None, _) => TaskState::Staging,
        }
    }
}

fn uses_resources(state: TaskState) -> bool {
    !state.is_terminal() && state != TaskState::Unreachable
}

/// Returns a state as a framework sees it: for frameworks that are not partition-aware, every kind of loss is
/// TASK_LOST.
pub(super) fn visible_state(framework: &FrameworkInfo, state: TaskState) -> TaskState {
    if framework.can(protocol::Capability::PartitionAware) {
        return state;
    }
    match state {
        TaskState::Dropped
        | TaskState::Unreachable
        | TaskState::Gone
        | TaskState::GoneByOperator
        | TaskState::Unknown => TaskState::Lost,
        TaskState::Staging
        | TaskState::Starting
        | TaskState::Running
        | TaskState::Finished
        | TaskState::Failed
        | TaskState::Killed
        | TaskState::Lost
        | TaskState::Error
        | TaskState::Killing => state,
    }
}

/// Frees a copy of a shared text in favor of the original, if they are equal.
fn share<T: Clone + PartialEq>(copy: &mut Option<T>, original: &T) {
    if copy.as_ref() == Some(original) {
        *copy = Some(original.clone());
    }
}

fn share_ids(status: &mut TaskStatus, task: &Task) {
    if status.task_id == task.task_id {
        status.task_id = task.task_id.clone();
    }
    share(&mut status.agent_id, &task.agent_id);
    share(&mut status.executor_id, &task.executor_id);
}

/// Adds a status to the history of a task. The history has one entry for consecutive statuses with the same
/// state, and a limited length.
fn add_status(task: &mut Task, mut status: TaskStatus) {
    share_ids(&mut status, task);
    match task.statuses.last_mut() {
        Some(last) if last.state == status.state => *last = status,
        _ => {
            if task.statuses.len() >= MAX_STATUSES_PER_TASK {
                task.statuses.remove(0);
            }
            // Statuses are large, and a vector would start with room for four.
            task.statuses.reserve_exact(1);
            task.statuses.push(status);
        }
    }
}

impl Master {
    /// Adds a task whose resources are already allocated to its framework.
    pub(super) fn add_task(&mut self, record: TaskRecord) {
        self.counters.enter(record.task.state);
        if let Some(agent) = self.agents.get_mut(&record.task.agent_id) {
            agent.add_task(&record);
        }
        if let Some(framework) = self.frameworks.get_mut(&record.task.framework_id) {
            framework.add_task(record);
        }
    }

    /// Moves a task to another state. A terminal state releases its resources. The caller reports the change
    /// to observers, because it has the status. Returns the task if it has changed.
    fn change_state(
        &mut self,
        turn: &Turn<'_>,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        next: TaskState,
        (source, reason): (Source, Option<Reason>),
    ) -> Option<Arc<Task>> {
        let (previous, record) = self.frameworks.get_mut(framework_id)?.change_state(task_id, next)?;
        let task = record.task.clone();
        let role = record.role.clone();
        self.counters.leave(previous);
        self.counters.enter(next);
        if next.is_terminal() {
            self.counters.terminated(next, source, reason);
            if next != TaskState::Finished {
                let reason = reason.map_or("none", Reason::as_str);
                let agent_id = &task.agent_id;
                tracing::info!(%framework_id, %task_id, %agent_id, state = %next, reason, "task terminated");
            }
        }
        if uses_resources(previous) && !uses_resources(next) {
            self.release(turn, framework_id, &role, &task.agent_id, &task.resources);
        }
        Some(task)
    }

    /// Releases used resources of an agent.
    pub(super) fn release(
        &mut self,
        turn: &Turn<'_>,
        framework_id: &FrameworkId,
        role: &Role,
        agent_id: &AgentId,
        resources: &Resources,
    ) {
        if let Some(agent) = self.agents.get_mut(agent_id) {
            agent.release(resources);
            self.allocator.recover(turn.now, framework_id, role, agent_id, resources, None);
            if protocol::gpus::is_part(resources.gpus()) {
                self.review_gpus_on(agent_id);
            }
            self.allocate_released(turn.now);
        }
    }

    /// Removes a task that uses no resources.
    fn remove_task(&mut self, framework_id: &FrameworkId, task_id: &TaskId) -> Option<TaskRecord> {
        let record = self.frameworks.get_mut(framework_id)?.take_task(task_id)?;
        debug_assert!(!record.uses_resources(), "a removed task uses no resources");
        self.counters.leave(record.task.state);
        let agent_id = &record.task.agent_id;
        if let Some(agent) = self.agents.get_mut(agent_id) {
            agent.remove_task(&record);
            if agent.draining_since.is_some() {
                self.check_drain_later(agent_id);
            }
        }
        Some(record)
    }

    /// Moves a task to the completed ones, because its framework knows that it has terminated.
    fn complete_task(&mut self, turn: &mut Turn<'_>, framework_id: &FrameworkId, task_id: &TaskId) {
        if let Some(record) = self.remove_task(framework_id, task_id)
            && let Some(framework) = self.frameworks.get_mut(framework_id)
        {
            framework.complete(turn, record.task);
        }
    }
}
