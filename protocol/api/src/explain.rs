//! Explanations of why a framework, a role or a task gets no resources.

use protocol::{AgentId, FrameworkId, Role};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// `GET` with an [`ExplainQuery`] returns [`OfferExplanations`], or the code `not_found` for an unknown name.
pub const EXPLAIN: &str = "/meseta/v1/explain";

/// The subject of an explanation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ExplainQuery {
    /// The ID or name of a framework, the name of a role, or the ID of a task.
    pub about: String,
    /// A role of the framework. Default: all of its roles.
    pub role: Option<String>,
    /// Resources that one offer must contain, such as `cpus:4;gpus:1`.
    pub resources: Option<String>,
}

/// Explains why resources are not being offered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OfferExplanations {
    /// An entry for each framework and role that matches the query.
    pub explanations: Vec<OfferExplanation>,
}

/// Explains why a framework is not being offered resources for a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OfferExplanation {
    /// The ID of the waiting framework.
    #[schema(value_type = String)]
    pub framework_id: FrameworkId,
    /// The name that the framework registered with.
    pub framework_name: String,
    /// The role that the framework needs resources for.
    #[schema(value_type = String)]
    pub role: Role,
    /// Sorted by the number of agents, largest first.
    pub causes: Vec<OfferObstacle>,
}

/// A reason why the master is not offering resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OfferObstacle {
    /// A machine-readable code, such as `FILTERED`. See `meseta help operations/resources` for the full list.
    pub cause: String,
    /// A human-readable explanation with a suggested fix.
    pub text: String,
    /// The longest time remaining on an offer filter, or the longest that an offer has been held.
    pub seconds: Option<u64>,
    /// Number of agents affected. Zero if the cause is unrelated to agents.
    pub agents: usize,
    /// A sample of the affected agents.
    #[schema(value_type = Vec<String>)]
    pub examples: Vec<AgentId>,
}
