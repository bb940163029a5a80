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
    /// A role of the framework. Absent: all of its roles.
    pub role: Option<String>,
    /// Resources that one offer must contain, such as `cpus:4;gpus:1`.
    pub resources: Option<String>,
}

/// The answer to a question about offers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OfferExplanations {
    /// One entry for each role of each framework that the question concerns.
    pub explanations: Vec<OfferExplanation>,
}

/// The reasons why one framework gets no offers for one role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OfferExplanation {
    /// The framework that waits.
    #[schema(value_type = String)]
    pub framework_id: FrameworkId,
    /// The name with which the framework has subscribed.
    pub framework_name: String,
    /// The role for which it waits.
    #[schema(value_type = String)]
    pub role: Role,
    /// Sorted by the number of agents, largest first.
    pub causes: Vec<OfferObstacle>,
}

/// Something that prevents offers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OfferObstacle {
    /// A name for programs, such as `FILTERED`. `docs/resources.md` lists all names.
    pub cause: String,
    /// A sentence for people, with what can be done.
    pub text: String,
    /// The longest time for which a filter still holds, or for which an offer has been held.
    pub seconds: Option<u64>,
    /// Number of agents. Zero if the cause is not about agents.
    pub agents: usize,
    /// Some of these agents.
    #[schema(value_type = Vec<String>)]
    pub examples: Vec<AgentId>,
}
