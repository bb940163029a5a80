//! Offers, and the operations that frameworks apply to them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{
    AgentId, Attributes, ExecutorId, ExecutorInfo, FaultDomain, FrameworkId, OfferId, OperationId,
    OperationKind, ResourceChange, Resources, Role, TaskInfo, UnixTime,
};

/// Resources of one agent that are offered to one framework for one role. They are reserved for it until it accepts
/// or declines the offer, or the master rescinds it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The ID of the offer, which can be used once.
    pub id: OfferId,
    /// The framework that gets the offer.
    pub framework_id: FrameworkId,
    /// The agent that has the resources.
    pub agent_id: AgentId,
    /// The host name of the agent.
    pub hostname: String,
    /// The address of the agent as `ip:port`.
    pub address: String,
    /// The role for which the resources are offered.
    pub role: Role,
    /// The offered resources.
    pub resources: Resources,
    /// The attributes of the agent.
    pub attributes: Attributes,
    /// The region and zone of the agent.
    pub domain: Option<FaultDomain>,
    /// The next maintenance of the agent's host.
    pub unavailability: Option<Unavailability>,
    /// The framework's executors that are running on the agent.
    pub executor_ids: Vec<ExecutorId>,
}

/// A period in which an agent is unavailable because of maintenance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unavailability {
    /// The start of the period.
    pub start: UnixTime,
    /// Absent: until further notice.
    pub duration: Option<Duration>,
}

/// A request to release resources of an agent. Before a maintenance, the framework decides whether it does. Before a
/// preemption, the master kills tasks at the deadline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InverseOffer {
    /// The ID, which no other offer has.
    pub id: OfferId,
    /// The framework that uses resources of the agent.
    pub framework_id: FrameworkId,
    /// The agent that has the resources.
    pub agent_id: AgentId,
    /// The maintenance. For a preemption, its start is the deadline.
    pub unavailability: Unavailability,
    /// The resources of the preempted tasks. Empty for a maintenance, which affects the whole agent.
    pub resources: Resources,
}

/// Controls when declined resources are offered to the framework again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filters {
    /// Time for which the same resources of that agent, or parts of them, are not offered. Zero disables the filter.
    pub refuse: Duration,
}

impl Filters {
    /// The filter for an absent or negative `refuse_seconds`. Source: Mesos.
    pub const DEFAULT_REFUSE: Duration = Duration::from_secs(5);
    /// The maximum filter. Source: Mesos.
    pub const MAX_REFUSE: Duration = Duration::from_secs(365 * 24 * 3600);

    /// Converts Mesos's `refuse_seconds`. Negative numbers and NaN mean the default; large numbers are capped.
    pub fn from_seconds(seconds: f64) -> Self {
        let refuse = match Duration::try_from_secs_f64(seconds) {
            Ok(refuse) => refuse.min(Self::MAX_REFUSE),
            Err(_) if seconds > 0.0 => Self::MAX_REFUSE,
            Err(_) => Self::DEFAULT_REFUSE,
        };
        Self { refuse }
    }
}

impl Default for Filters {
    fn default() -> Self {
        Self { refuse: Self::DEFAULT_REFUSE }
    }
}

/// An operation that a framework applies to the resources of its offers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Launches tasks. Each task is validated by itself.
    Launch {
        /// The tasks to launch, in this order.
        tasks: Vec<TaskInfo>,
    },
    /// Launches tasks together with one executor: either all tasks or none. If one task is killed, all are.
    LaunchGroup {
        /// The executor of the group. The tasks themselves have none.
        executor: ExecutorInfo,
        /// The tasks to launch, in this order; at least one.
        tasks: Vec<TaskInfo>,
    },
    /// Changes the resources of the offers. The following operations can use the result.
    Change {
        /// The change of reservations or volumes.
        change: ResourceChange,
        /// The role that the resources name. Absent if they name none; otherwise it must be that of the offers.
        allocated_to: Option<Role>,
        /// The ID with which the framework requests the operation's status.
        operation_id: Option<OperationId>,
    },
    /// An operation that cannot be read or is not supported. It has no effect on the other operations of the call.
    Rejected {
        /// The kind of the operation.
        kind: OperationKind,
        /// The ID with which the framework requests the operation's status.
        operation_id: Option<OperationId>,
        /// The reason, for the framework.
        reason: String,
    },
}

impl Operation {
    /// Returns the tasks that the operation launches.
    pub fn tasks(&self) -> &[TaskInfo] {
        match self {
            Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. } => tasks,
            Operation::Change { .. } | Operation::Rejected { .. } => &[],
        }
    }
}
