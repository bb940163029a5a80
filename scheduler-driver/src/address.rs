//! The address of an executor.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use libactor::Pid;
use protocol::{AgentId, ExecutorId, TaskStatus};

/// The address in the sender of an executor's message. No node can listen on it.
const RELAYED: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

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

    /// Returns the executor that has sent a typed message, given `ctx.sender()` in its handler. `None` for other senders.
    pub fn from_sender(sender: &Pid) -> Option<Self> {
        let (agent_id, executor_id) = sender.name().split_once('/')?;
        (sender.address() == RELAYED)
            .then(|| Self { agent_id: agent_id.into(), executor_id: executor_id.into() })
    }

    /// Neither the name of an actor nor the ID of an agent can contain a slash.
    pub(crate) fn to_sender(&self) -> Pid {
        Pid::new(format!("{}/{}", self.agent_id.as_str(), self.executor_id.as_str()), RELAYED)
    }
}
