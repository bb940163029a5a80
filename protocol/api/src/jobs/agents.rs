//! The scheduler's findings about agents.

use protocol::AgentId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The agents that need attention. The texts name only jobs that the client may see.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AgentNotices {
    /// The agents that get no tasks of jobs, because launches keep failing there.
    pub quarantines: Vec<QuarantineNotice>,
    /// The services that drains wait for.
    pub moves: Vec<MoveNotice>,
}

/// An agent in quarantine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct QuarantineNotice {
    /// The ID of the agent.
    #[schema(value_type = String)]
    pub agent_id: AgentId,
    /// The cause, for people.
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
    /// The service and the state of its replacements, for people.
    pub message: String,
}

/// Ends the quarantine of an agent. This has no effect on other agents.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LiftRequest {
    /// The ID of the agent.
    #[schema(value_type = String)]
    pub agent_id: AgentId,
}
