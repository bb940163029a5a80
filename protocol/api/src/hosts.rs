//! The attributes that the hosts of agents may have. Only administrators may use these endpoints.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// `POST` of an [`AssignAttributes`] replaces the assigned attributes of a host.
pub const ASSIGN: &str = "/meseta/v1/agents/assign";
/// `POST` of an [`UnpinHost`] lets a host register once with another description.
pub const UNPIN: &str = "/meseta/v1/agents/unpin";

/// Assigns attributes to the host of an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AssignAttributes {
    /// The ID of the agent, its host name, or the key that a message has named.
    pub agent: String,
    /// The attributes, such as `zone:finance;rack:r1`. Empty: none.
    pub attributes: String,
}

/// Accepts the next host name, domain and attributes that the host of an agent declares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UnpinHost {
    /// The ID of the agent, its host name, or the key that a message has named.
    pub agent: String,
}
