//! The scheduler's findings about agents.

use protocol::AgentId;
use protocol::conditions::ConditionKind;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Agents that need attention. Messages mention only jobs that the client may see.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AgentNotices {
    /// Agents that jobs avoid because tasks keep failing to launch there.
    pub quarantines: Vec<QuarantineNotice>,
    /// Services that are holding up a drain.
    pub moves: Vec<MoveNotice>,
    /// The conditions of all hosts. The most serious condition of a host is its first one.
    #[serde(default)]
    pub conditions: Vec<ConditionNotice>,
    /// The outages for whose end jobs are waiting.
    #[serde(default)]
    pub outages: Vec<OutageNotice>,
}

/// Something that is wrong with a host.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ConditionNotice {
    /// The ID of the agent.
    #[schema(value_type = String)]
    pub agent_id: AgentId,
    /// The name of the agent's host. Absent if the only condition is a quarantine.
    #[serde(default)]
    pub hostname: Option<String>,
    /// The port of the agent. Absent together with `hostname`.
    #[serde(default)]
    pub port: Option<u16>,
    /// One of `other_release`, `unreachable`, `disconnected`, `maintenance`, `draining`, `deactivated`, `unhealthy`, `quarantined`, `overdue` and `degraded`.
    #[schema(value_type = String)]
    pub kind: ConditionKind,
    /// A human-readable explanation.
    pub reason: String,
    /// The time at which the condition began.
    pub since: f64,
}

/// Launches that fail in the same way on all hosts, although their jobs are probably not at fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OutageNotice {
    /// A human-readable explanation, with the last error of one job.
    pub reason: String,
    /// Number of waiting jobs.
    pub jobs: usize,
    /// The time since which the first of them has been waiting.
    pub since: f64,
}

/// An agent in quarantine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct QuarantineNotice {
    /// The ID of the agent.
    #[schema(value_type = String)]
    pub agent_id: AgentId,
    /// A human-readable reason for the quarantine.
    pub reason: String,
    /// The time at which the agent is tried again.
    pub until: f64,
}

/// A service that still has instances on a draining agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MoveNotice {
    /// The ID of the agent.
    #[schema(value_type = String)]
    pub agent_id: AgentId,
    /// A human-readable message that names the service and the status of its replacement instances.
    pub message: String,
}

/// Releases an agent from quarantine. Has no effect on agents that are not quarantined.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LiftRequest {
    /// The ID of the agent.
    #[schema(value_type = String)]
    pub agent_id: AgentId,
}
