//! Status updates, on their way from agents to frameworks.

use std::sync::Arc;

use protocol::messages::{AgentEvent, Event};
use protocol::{
    AgentId, ExecutorId, FrameworkId, FrameworkInfo, Reason, Source, StatusUpdate, Task, TaskId, TaskState,
    TaskStatus, Uuid,
};

use super::{add_status, visible_state};
use crate::core::agents::validate;
use crate::core::frameworks::Framework;
use crate::core::turn::Turn;
use crate::core::{Change, Master};

/// Replaces an end that contradicts the one that the framework was sent. A restarted agent reports such an end if it has
/// forgotten the task. The update keeps its UUID, for whose acknowledgement the agent now waits.
fn repeat_forwarded_end(framework: &FrameworkInfo, task: &Task, status: &mut TaskStatus) {
    let Some(end) = task.statuses.last().filter(|last| last.state.is_terminal()) else { return };
    let was_forwarded = end.state == task.state && task.status_update_state == Some(end.state);
    let state = visible_state(framework, end.state);
    if was_forwarded && status.state.is_terminal() && status.state != state {
        *status = TaskStatus { state, uuid: status.uuid, agent_id: status.agent_id.take(), ..end.clone() };
    }
}

impl Master {
    /// Forwards a status update to its framework. If the framework is disconnected, the agent repeats the
    /// update later.
    pub(in crate::core) fn status_update(
        &mut self,
        turn: &mut Turn<'_>,
        agent_id: &AgentId,
        update: StatusUpdate,
    ) {
        self.counters.count("messages_status_update");
        let StatusUpdate { framework_id, mut status, latest_state } = update;
        if status.agent_id.as_ref().is_some_and(|named| named != agent_id) {
            tracing::warn!(%agent_id, %framework_id, "ignoring an update that names another agent");
            self.counters.count("invalid_status_updates");
            return;
        }
        if let Err(reason) = validate::reported_state(status.state, latest_state) {
            tracing::warn!(%agent_id, %framework_id, task_id = %status.task_id, %reason, "ignoring an update");
            self.counters.count("invalid_status_updates");
            return;
        }
        status.agent_id = Some(agent_id.clone());
        if self.is_removed_framework(&framework_id) {
            self.counters.count("invalid_status_updates");
            self.shut_down_framework(turn, agent_id, &framework_id);
            return;
        }
        let Some(framework) = self.frameworks.get_mut(&framework_id) else {
            tracing::warn!(%agent_id, %framework_id, "ignoring an update for an unknown framework");
            self.counters.count("invalid_status_updates");
            return;
        };
        let key = (framework_id, status.task_id.clone());
        if self.agents.get(agent_id).is_some_and(|agent| agent.orphans.contains_key(&key)) {
            return self.update_orphan(turn, agent_id, key, &status, latest_state);
        }
        let (framework_id, task_id) = key;
        let known = framework.tasks.get(&task_id).is_some_and(|record| record.task.agent_id == *agent_id);
        if known {
            self.counters.count("valid_status_updates");
            let uuid = status.uuid;
            let is_last = status.state.is_terminal();
            self.update_task(turn, &framework_id, status, latest_state);
            if let Some(framework) = self.frameworks.get(&framework_id)
                && let Some(record) = framework.tasks.get(&task_id)
            {
                self.permissions.charge_record(&framework.info, &record.task);
                // Without an acknowledgement, the task would hold up every drain of its agent. The ledger retains the end.
                if latest_state.is_terminal() && self.is_replaced_scheduler(framework) {
                    if is_last {
                        self.complete_task(turn, &framework_id, &task_id);
                    }
                    self.acknowledge_for_framework(turn, agent_id, framework_id, task_id, uuid);
                }
            }
            return;
        }
        self.counters.count("invalid_status_updates");
        let unacknowledged = framework.is_unacknowledged(&task_id, agent_id, status.uuid);
        if framework.is_terminated(&task_id, agent_id) && !unacknowledged {
            // A terminal state is final: the agent must stop repeating its update. If the task was declared
            // lost while its launch was on the way, the agent must stop the task, too.
            self.stop_terminated_task(turn, agent_id, &framework_id, &status, latest_state);
            self.acknowledge_for_framework(turn, agent_id, framework_id, task_id, status.uuid);
        } else {
            // The master has completed the task after it sent the terminal update. Only the framework knows
            // whether that arrived.
            status.state = visible_state(&framework.info, status.state);
            if unacknowledged && let Some(task) = framework.completed.get(&task_id) {
                repeat_forwarded_end(&framework.info, task, &mut status);
            }
            framework.send(turn, Event::Update(status));
        }
    }

    /// Reports whether the built-in scheduler has left a framework in a recovery, and continues as another one.
    fn is_replaced_scheduler(&self, framework: &Framework) -> bool {
        framework.pid.is_none()
            && framework.info.is_built_in()
            && !self.is_on_hold()
            && self.frameworks.all().values().any(|other| other.info.is_built_in() && other.pid.is_some())
    }

    /// Stops a task that was declared lost while its launch was on the way, or its custom executor if the
    /// launch started one that this master does not have.
    fn stop_terminated_task(
        &self,
        turn: &mut Turn<'_>,
        agent_id: &AgentId,
        framework_id: &FrameworkId,
        status: &TaskStatus,
        latest_state: TaskState,
    ) {
        let framework_id = framework_id.clone();
        let task_id = status.task_id.clone();
        let Some(framework) = self.frameworks.get(&framework_id) else { return };
        let completed = framework.completed.get(&task_id).filter(|task| task.agent_id == *agent_id);
        let executor_id =
            completed.filter(|task| !task.command_executor).map(|task| task.executor_id.clone());
        let known = |executor_id: &ExecutorId| {
            let key = (framework_id.clone(), executor_id.clone());
            self.agents.get(agent_id).is_some_and(|agent| agent.executors.contains_key(&key))
        };
        if let Some(executor_id) = executor_id.filter(|executor_id| !known(executor_id)) {
            self.send_to_agent(turn, agent_id, AgentEvent::ShutdownExecutor { framework_id, executor_id });
        } else if !latest_state.is_terminal() {
            let kill = AgentEvent::KillTask { framework_id, task_id, kill_policy: None };
            self.send_to_agent(turn, agent_id, kill);
        }
    }

    fn update_task(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        mut status: TaskStatus,
        latest_state: TaskState,
    ) {
        let Some(framework) = self.frameworks.get_mut(framework_id) else { return };
        let task_id = status.task_id.clone();
        let Some(record) = framework.tasks.get_mut(&task_id) else { return };
        let latest = visible_state(&framework.info, latest_state);
        status.state = visible_state(&framework.info, status.state);
        let is_from_executor = status.source == Source::Executor;
        repeat_forwarded_end(&framework.info, &record.task, &mut status);
        if record.preemption.is_some() && status.state == TaskState::Killed {
            status = status
                .because(Reason::ContainerPreempted, "Preempted for a framework with a higher priority");
        }
        let cause = (status.source, status.reason);
        let legal = record.task.state.may_become(latest);
        let needs_acknowledgement = status.uuid.is_some();
        let is_custom = !record.task.command_executor;
        let executor = is_custom.then(|| (record.task.agent_id.clone(), record.task.executor_id.clone()));
        let mut stored = status.clone();
        stored.data = Default::default();
        // An agent repeats its update until it is acknowledged.
        let repeated = status.uuid.is_some() && record.task.status_update_uuid == status.uuid;
        let changes_state = legal && record.task.state != latest;
        if !repeated {
            let task = Arc::make_mut(&mut record.task);
            add_status(task, stored.clone());
            if framework.pid.is_some() {
                task.status_update_state = Some(status.state);
                task.status_update_uuid = status.uuid;
            }
        }
        let mut changed = (!repeated && !changes_state).then(|| record.task.clone());
        framework.send(turn, Event::Update(status));
        if let Some((agent_id, executor_id)) = executor.as_ref().filter(|_| is_from_executor) {
            self.confirm_executor(agent_id, framework_id, executor_id, &task_id);
        }
        if changes_state {
            changed = self.change_state(turn, framework_id, &task_id, latest, cause);
        }
        if let Some(task) = changed {
            turn.changed(Change::TaskUpdated { task, status: stored });
        }
        if let Some((agent_id, executor_id)) = executor.as_ref().filter(|_| latest.is_terminal()) {
            self.remove_doubtful_executor(turn, agent_id, framework_id, executor_id);
        }
        if !needs_acknowledgement && latest.is_terminal() {
            self.complete_task(turn, framework_id, &task_id);
        }
    }

    /// Records that an executor runs, because it has sent an update for a task that its agent did not name
    /// when it returned.
    fn confirm_executor(
        &mut self,
        agent_id: &AgentId,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        task_id: &TaskId,
    ) {
        if let Some(agent) = self.agents.get_mut(agent_id)
            && let Some(executor) = agent.executors.get_mut(&(framework_id.clone(), executor_id.clone()))
            && executor.doubtful.as_ref().is_some_and(|named| !named.contains(task_id))
        {
            executor.doubtful = None;
        }
    }

    /// Handles an update of a task that is being killed because its framework was told that it is lost. The
    /// framework receives nothing more.
    fn update_orphan(
        &mut self,
        turn: &mut Turn<'_>,
        agent_id: &AgentId,
        key: (FrameworkId, TaskId),
        status: &TaskStatus,
        latest_state: TaskState,
    ) {
        let Some(agent) = self.agents.get_mut(agent_id) else { return };
        let Some(orphan) = agent.orphans.get_mut(&key) else { return };
        if latest_state.is_terminal() {
            let role = orphan.role.clone();
            let resources = std::mem::take(&mut orphan.resources);
            if status.state.is_terminal() {
                agent.orphans.remove(&key);
            }
            self.check_drain_later(agent_id);
            self.release(turn, &key.0, &role, agent_id, &resources);
            turn.changed(Change::AgentUpdated(agent_id.clone()));
        }
        self.acknowledge_for_framework(turn, agent_id, key.0, key.1, status.uuid);
    }

    /// Acknowledges an update that is not forwarded to its framework.
    fn acknowledge_for_framework(
        &self,
        turn: &mut Turn<'_>,
        agent_id: &AgentId,
        framework_id: FrameworkId,
        task_id: TaskId,
        uuid: Option<Uuid>,
    ) {
        if let Some(uuid) = uuid {
            self.send_to_agent(turn, agent_id, AgentEvent::Acknowledge { framework_id, task_id, uuid });
        }
    }
}
