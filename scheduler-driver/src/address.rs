//! The address of an executor.

use protocol::{AgentId, ExecutorId, TaskStatus};

/// Identifies one of the framework's executors, for [`SchedulerDriver::tell`](crate::SchedulerDriver::tell).
#[libactor::message]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ExecutorAddress {
    /// The agent that runs the executor.
    pub agent_id: AgentId,
    /// The ID that the framework has chosen for the executor.
    pub executor_id: ExecutorId,
}

impl ExecutorAddress {
    /// Returns the executor of a task. Updates that the master has created may name none.
    pub fn of(status: &TaskStatus) -> Option<Self> {
        Some(Self { agent_id: status.agent_id.clone()?, executor_id: status.executor_id.clone()? })
    }
}
