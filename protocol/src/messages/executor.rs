//! Messages between executors and their agent.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    AgentId, AgentInfo, ContainerId, ExecutorId, ExecutorInfo, FrameworkId, FrameworkInfo, KillPolicy,
    StatusUpdate, TaskId, TaskInfo, TaskSpec, TaskStatus, Uuid,
};

/// A call of an executor to its agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "meseta.executor.Call", remote = "Self")]
pub struct ExecutorCall {
    /// The framework of the executor.
    pub framework_id: FrameworkId,
    /// The executor that makes the call.
    pub executor_id: ExecutorId,
    /// The executor's run, from `MESOS_CONTAINER_ID`. The agent rejects calls of earlier runs.
    pub container_id: ContainerId,
    /// The kind of the call, with its data.
    pub call: ExecutorCallKind,
}

/// The calls that an executor can make. Source: Mesos `executor::Call`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExecutorCallKind {
    /// Subscribes the executor, also after a restart of the agent.
    Subscribe {
        /// Tasks without an acknowledged update.
        tasks: Vec<TaskInfo>,
        /// Updates that are not acknowledged yet.
        updates: Vec<StatusUpdate>,
    },
    /// Reports the state of a task. The executor sets `status.uuid`; the agent acknowledges the update when it has
    /// stored it.
    Update(TaskStatus),
    /// Sends a message to the scheduler.
    Message(Bytes),
    /// Shows that the executor is still running.
    Heartbeat,
}

/// An event that the agent sends to an executor. Source: Mesos `executor::Event`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "meseta.executor.Event", remote = "Self")]
pub enum ExecutorEvent {
    /// The agent has accepted the subscription.
    Subscribed {
        /// The executor, as its framework described it. The agent itself describes command executors.
        executor: ExecutorInfo,
        /// The framework of the executor.
        framework: FrameworkInfo,
        /// The ID of the agent.
        agent_id: AgentId,
        /// The agent that runs the executor.
        agent: AgentInfo,
    },
    /// Launches a task.
    Launch(TaskSpec),
    /// Kills a task.
    Kill {
        /// The task to kill.
        task_id: TaskId,
        /// Overrides the task's own policy.
        kill_policy: Option<KillPolicy>,
    },
    /// Acknowledges an update, which the agent has stored.
    Acknowledged {
        /// The task of the update.
        task_id: TaskId,
        /// The UUID of the update.
        uuid: Uuid,
    },
    /// Forwards a message from the scheduler.
    Message(Bytes),
    /// Requests that the executor kills its tasks, reports them and exits.
    Shutdown,
    /// Shows that the agent is still running. Only sent on HTTP streams: other connections have their own heartbeats.
    Heartbeat,
    /// Rejects the executor, which must exit.
    Error(String),
}
