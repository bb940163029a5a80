//! Kills and acknowledgements.

use protocol::limits::MAX_ID_BYTES;
use protocol::messages::{AgentEvent, ReconcileTask};
use protocol::{AgentId, FrameworkId, KillPolicy, TaskId, Uuid};

use crate::core::turn::Turn;
use crate::core::{Change, Master, RejectionKind, Response};

impl Master {
    /// Forwards a kill to the task's agent. If the task is unknown, the framework receives its state, as in a
    /// reconciliation.
    pub(in crate::core) fn kill(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        task_id: TaskId,
        agent_id: Option<AgentId>,
        kill_policy: Option<KillPolicy>,
    ) {
        self.counters.count("messages_kill_task");
        let Some(framework) = self.frameworks.get_mut(framework_id) else { return };
        let Some(record) = framework.tasks.get_mut(&task_id) else {
            return self.reconcile_tasks(turn, framework_id, vec![ReconcileTask { task_id, agent_id }]);
        };
        if agent_id.is_some_and(|agent_id| agent_id != record.task.agent_id) {
            tracing::warn!(%framework_id, %task_id, "ignoring a kill that names another agent than the task's");
            self.counters.count("dropped_messages");
            return;
        }
        if record.task.state.is_terminal() {
            return;
        }
        self.kill_task(turn, framework_id, task_id, kill_policy);
    }

    /// Kills a task for an operator. The framework receives the status updates, and may launch the task again.
    pub(in crate::core) fn kill_by_operator(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        task_id: TaskId,
        kill_policy: Option<KillPolicy>,
    ) -> Response {
        let task = self.frameworks.get(framework_id).and_then(|framework| {
            let record = framework.tasks.get(&task_id).or_else(|| framework.unreachable.get(&task_id));
            let task = record.map(|record| &record.task).or_else(|| framework.completed.get(&task_id))?;
            Some((task.state, framework.tasks.contains_key(&task_id)))
        });
        let (kind, reason) = match task {
            None => (RejectionKind::Unknown, format!("Framework {framework_id} has no task {task_id}")),
            Some((state, _)) if state.is_terminal() => {
                (RejectionKind::Conflict, format!("The task has ended with {state}"))
            }
            Some((_, false)) => (RejectionKind::Conflict, "The agent of the task is unreachable".to_owned()),
            Some((_, true)) => {
                tracing::info!(%framework_id, %task_id, "task killed by operator");
                self.kill_task(turn, framework_id, task_id, kill_policy);
                return Response::Accepted;
            }
        };
        Response::Rejected(kind, reason)
    }

    /// Sends a kill to the agent of a task, now or when it is connected again.
    pub(in crate::core) fn kill_task(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        task_id: TaskId,
        kill_policy: Option<KillPolicy>,
    ) {
        let Some(framework) = self.frameworks.get_mut(framework_id) else { return };
        let Some(record) = framework.tasks.get_mut(&task_id) else { return };
        record.kill = Some(kill_policy);
        if let Some(agent) = self.agents.connected(&record.task.agent_id) {
            let kill = AgentEvent::KillTask { framework_id: framework_id.clone(), task_id, kill_policy };
            turn.send_to_agent(agent.pid.clone(), kill);
        }
    }

    /// Forwards an acknowledgement: the agent may send the next update of the task.
    pub(in crate::core) fn acknowledge(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        agent_id: &AgentId,
        task_id: TaskId,
        uuid: Uuid,
    ) {
        self.counters.count("messages_status_update_acknowledgement");
        let record = self
            .frameworks
            .get(framework_id)
            .and_then(|framework| framework.tasks.get(&task_id))
            .filter(|record| record.task.agent_id == *agent_id);
        let outstanding = task_id.as_str().len() <= MAX_ID_BYTES
            && record.is_none_or(|record| record.task.status_update_uuid == Some(uuid));
        let Some(agent) = self.agents.connected(agent_id).filter(|_| outstanding) else {
            tracing::debug!(
                %framework_id, %task_id, %agent_id,
                "ignoring an acknowledgement: no matching update is outstanding"
            );
            self.counters.count("invalid_status_update_acknowledgements");
            return;
        };
        let terminal = record.is_some_and(|record| record.reported_state().is_terminal());
        turn.send_to_agent(
            agent.pid.clone(),
            AgentEvent::Acknowledge { framework_id: framework_id.clone(), task_id: task_id.clone(), uuid },
        );
        self.counters.count("valid_status_update_acknowledgements");
        if terminal {
            self.complete_task(turn, framework_id, &task_id);
        }
        if let Some(framework) = self.frameworks.get_mut(framework_id)
            && framework.acknowledge_completed(&task_id, agent_id, uuid)
            && !terminal
        {
            turn.changed(Change::TaskMoved(framework_id.clone(), task_id));
        }
    }
}
