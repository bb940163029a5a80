//! Tasks that the master declares lost or killed, without an update from their agent.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::messages::Event;
use protocol::{
    AgentId, FrameworkId, FrameworkInfo, Reason, Source, Task, TaskId, TaskState, TaskStatus, UnixTime,
};

use super::{add_status, visible_state};
use crate::core::frameworks::{Framework, NamedOwner};
use crate::core::turn::Turn;
use crate::core::{Change, Master};

/// Why tasks are lost.
#[derive(Debug)]
pub(in crate::core) struct Loss<'a> {
    /// State for partition-aware frameworks. Others receive TASK_LOST.
    pub(in crate::core) state: TaskState,
    pub(in crate::core) reason: Reason,
    pub(in crate::core) message: &'a str,
    /// Set if the agent may return with its tasks.
    pub(in crate::core) unreachable_since: Option<UnixTime>,
}

impl Loss<'_> {
    /// Returns the status that reports the loss of a task to its framework.
    fn status(&self, framework: &FrameworkInfo, task: &Task, turn: &Turn<'_>) -> TaskStatus {
        let state = visible_state(framework, self.state);
        // Frameworks that see only TASK_LOST do not know the reason for operators either. Source: Mesos.
        let reason = match (self.reason, state) {
            (Reason::AgentRemovedByOperator, TaskState::Lost) => Reason::AgentRemoved,
            (reason, _) => reason,
        };
        let mut status =
            TaskStatus::new(task.task_id.clone(), state, Source::Master).because(reason, self.message);
        status.agent_id = Some(task.agent_id.clone());
        status.executor_id = Some(task.executor_id.clone());
        status.timestamp = Some(turn.unix_time());
        status.unreachable_time = self.unreachable_since;
        status
    }
}

/// Stores in a task the loss that is reported to its framework.
fn record_loss(task: &mut Arc<Task>, status: &TaskStatus) {
    let task = Arc::make_mut(task);
    task.state = status.state;
    add_status(task, status.clone());
    task.status_update_state = Some(status.state);
    task.status_update_uuid = None;
}

impl Master {
    /// Declares a task lost and reports it to its framework. If the framework was sent a terminal update
    /// already, the task is only completed: if that update did not arrive, the agent repeats it. Unreachable
    /// tasks are stored separately, because they may return.
    pub(in crate::core) fn lose_task(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        loss: &Loss<'_>,
    ) {
        let Some(framework) = self.frameworks.get(framework_id) else { return };
        let Some(record) = framework.tasks.get(task_id) else { return };
        if record.task.status_update_state.is_some_and(TaskState::is_terminal) {
            self.complete_task(turn, framework_id, task_id);
            return;
        }
        let status = loss.status(&framework.info, &record.task, turn);
        self.change_state(turn, framework_id, task_id, status.state, (Source::Master, status.reason));
        let Some(mut record) = self.remove_task(framework_id, task_id) else { return };
        let Some(framework) = self.frameworks.get_mut(framework_id) else { return };
        record_loss(&mut record.task, &status);
        turn.changed(Change::TaskUpdated { task: record.task.clone(), status: status.clone() });
        if loss.state == TaskState::Unreachable {
            record.unreachable_since = loss.unreachable_since;
            let owner = NamedOwner::of(&record.task.labels);
            if let Some(dropped) = framework.unreachable.insert_in(owner, task_id.clone(), record) {
                turn.changed(Change::TaskMoved(framework_id.clone(), dropped));
            }
        } else {
            framework.complete(turn, record.task);
        }
        framework.send(turn, Event::Update(status));
    }

    /// Declares the tasks lost that would have returned with an unreachable agent.
    pub(in crate::core) fn lose_unreachable_tasks(
        &mut self,
        turn: &mut Turn<'_>,
        id: &AgentId,
        loss: &Loss<'_>,
    ) {
        for framework in self.frameworks.all_mut() {
            let own = framework.unreachable.iter().filter(|(_, record)| record.task.agent_id == *id);
            let task_ids: Vec<_> = own.map(|(task_id, _)| task_id.clone()).collect();
            for task_id in task_ids {
                let Some(mut record) = framework.unreachable.remove(&task_id) else { continue };
                let status = loss.status(&framework.info, &record.task, turn);
                self.counters.terminated(status.state, Source::Master, status.reason);
                framework.counters.terminated(status.state);
                record_loss(&mut record.task, &status);
                turn.changed(Change::TaskUpdated { task: record.task.clone(), status: status.clone() });
                framework.complete(turn, record.task);
                framework.send(turn, Event::Update(status));
            }
        }
    }

    /// Moves all tasks of a removed framework to the completed ones. Returns the agents that they were on.
    pub(in crate::core) fn kill_all_tasks(
        &mut self,
        turn: &mut Turn<'_>,
        framework: &mut Framework,
    ) -> BTreeSet<AgentId> {
        let mut agents = BTreeSet::new();
        for (task_id, record) in framework.take_all_tasks() {
            self.counters.leave(record.task.state);
            if let Some(agent) = self.agents.get_mut(&record.task.agent_id) {
                agent.remove_task(&record);
                agents.insert(record.task.agent_id.clone());
            }
            let mut task = record.task;
            let mut killed = TaskStatus::new(task_id.clone(), TaskState::Killed, Source::Master)
                .because(Reason::FrameworkRemoved, format!("Framework {} removed", framework.id));
            killed.agent_id = Some(task.agent_id.clone());
            killed.timestamp = Some(turn.unix_time());
            if !task.state.is_terminal() {
                self.counters.terminated(TaskState::Killed, Source::Master, Some(Reason::FrameworkRemoved));
                framework.counters.terminated(TaskState::Killed);
                let task = Arc::make_mut(&mut task);
                task.state = TaskState::Killed;
                add_status(task, killed.clone());
            }
            turn.changed(Change::TaskUpdated { task: task.clone(), status: killed });
            framework.completed.insert_in(NamedOwner::of(&task.labels), task_id, task);
        }
        agents
    }
}
