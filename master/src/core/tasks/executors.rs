//! Messages between frameworks and executors, and the exit of executors. Messages are delivered at most once.

use access::Subject;
use bytes::Bytes;
use protocol::directory::DIRECTORY_EXECUTOR;
use protocol::limits::MAX_ID_BYTES;
use protocol::messages::{AgentEvent, Event};
use protocol::task_files::{FILES_EXECUTOR, FilesOrder};
use protocol::{AgentId, ExecutorId, FrameworkId, Owner, TaskId};

use crate::core::turn::Turn;
use crate::core::{Change, Master};

impl Master {
    /// Reports whether a framework may send a message of this size now. Messages share the links of launches.
    pub(in crate::core) fn admit_message(&mut self, turn: &Turn<'_>, id: &FrameworkId, bytes: usize) -> bool {
        let uptime = turn.now.since(self.started_at);
        let framework = self.frameworks.get(id);
        framework.is_some_and(|one| self.permissions.admit_message(&turn.subject, &one.info, bytes, uptime))
    }

    /// Returns the event that carries a framework's message to an agent. Two reserved executor IDs stand for orders that
    /// only administrators may give, and only to agents that understand them.
    pub(in crate::core) fn event_for_message(
        &self,
        subject: &Subject,
        framework_id: FrameworkId,
        agent_id: &AgentId,
        executor_id: ExecutorId,
        data: Bytes,
    ) -> Option<AgentEvent> {
        let version = || self.agents.get(agent_id).map(|agent| &agent.version).filter(|_| subject.is_admin());
        match executor_id.as_str() {
            DIRECTORY_EXECUTOR => {
                version()?.network.is_some().then_some(AgentEvent::Directory { framework_id, update: data })
            }
            FILES_EXECUTOR => {
                version().filter(|version| version.writes_task_files())?;
                let order: Box<FilesOrder> = serde_json::from_slice(&data).ok()?;
                let framework = self.frameworks.get(&framework_id)?;
                let record =
                    framework.tasks.get(&order.task_id).filter(|record| record.task.agent_id == *agent_id)?;
                let owner = Owner::of(&record.task.labels, &framework.info);
                Some(AgentEvent::Files { framework_id, owner, order })
            }
            _ => Some(AgentEvent::Message { framework_id, executor_id, data }),
        }
    }

    /// Forwards a message to an executor. `event` is what its agent receives.
    pub(in crate::core) fn framework_message(
        &mut self,
        turn: &mut Turn<'_>,
        agent_id: &AgentId,
        event: AgentEvent,
    ) {
        self.counters.count("messages_framework_to_executor");
        if self.agents.connected(agent_id).is_some() {
            self.counters.count("valid_framework_to_executor_messages");
            self.send_to_agent(turn, agent_id, event);
        } else {
            tracing::debug!(%agent_id, "dropping a message to an executor: its agent is not connected");
            self.counters.count("invalid_framework_to_executor_messages");
        }
    }

    /// Forwards a message from an executor. `event` is what its framework receives.
    pub(in crate::core) fn executor_message(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        event: Event,
    ) {
        self.counters.count("messages_executor_to_framework");
        if self.frameworks.get_mut(framework_id).is_some_and(|framework| framework.send(turn, event)) {
            self.counters.count("valid_executor_to_framework_messages");
        } else {
            tracing::debug!(%framework_id, "dropping a message to a framework: it is not connected");
            self.counters.count("invalid_executor_to_framework_messages");
        }
    }

    /// Releases the resources of an executor that has exited, and informs its framework. The agent reports
    /// its tasks.
    pub(in crate::core) fn executor_exited(
        &mut self,
        turn: &mut Turn<'_>,
        agent_id: &AgentId,
        framework_id: &FrameworkId,
        executor_id: ExecutorId,
        status: i32,
    ) {
        self.counters.count("messages_exited_executor");
        // The master does not know command executors.
        if !self.remove_executor(turn, agent_id, framework_id, &executor_id) {
            return;
        }
        if let Some(framework) = self.frameworks.get_mut(framework_id) {
            let agent_id = agent_id.clone();
            let executor_id = Some(executor_id);
            framework.send(turn, Event::Failure { agent_id, executor_id, status: Some(status) });
        }
    }

    /// Forwards a framework's request to shut an executor down. The agent alone knows all of them: a command
    /// task has an executor, too.
    pub(in crate::core) fn shutdown_executor(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: FrameworkId,
        agent_id: &AgentId,
        executor_id: ExecutorId,
    ) {
        self.counters.count("messages_shutdown_executor");
        if executor_id.as_str().len() > MAX_ID_BYTES {
            tracing::warn!(%framework_id, "ignoring a shutdown of an executor: its ID is too long");
            self.counters.count("dropped_messages");
        } else if self.agents.connected(agent_id).is_some() {
            self.send_to_agent(turn, agent_id, AgentEvent::ShutdownExecutor { framework_id, executor_id });
        } else {
            tracing::warn!(
                %framework_id, %executor_id, %agent_id,
                "ignoring a shutdown of an executor: its agent is not connected"
            );
            self.counters.count("dropped_messages");
        }
    }

    /// Removes an executor and releases its resources. Returns whether it was known.
    pub(in crate::core) fn remove_executor(
        &mut self,
        turn: &mut Turn<'_>,
        agent_id: &AgentId,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
    ) -> bool {
        let Some(agent) = self.agents.get_mut(agent_id) else { return false };
        let Some(executor) = agent.executors.remove(&(framework_id.clone(), executor_id.clone())) else {
            return false;
        };
        self.release(turn, framework_id, &executor.role, agent_id, &executor.info.resources);
        turn.changed(Change::Executor(framework_id.clone(), agent_id.clone()));
        true
    }

    /// Removes a task that was being killed, and releases its resources.
    pub(in crate::core) fn remove_orphan(
        &mut self,
        turn: &Turn<'_>,
        agent_id: &AgentId,
        key: &(FrameworkId, TaskId),
    ) {
        let Some(agent) = self.agents.get_mut(agent_id) else { return };
        if let Some(orphan) = agent.orphans.remove(key) {
            self.release(turn, &key.0, &orphan.role, agent_id, &orphan.resources);
        }
    }
}
