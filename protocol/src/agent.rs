//! Agents: the hosts that offer resources.

use serde::{Deserialize, Serialize};

use crate::{AgentId, Attributes, FaultDomain, Resources};

/// An agent, as it describes itself to the master. Source: Mesos `SlaveInfo`.
#[doc(alias = "SlaveInfo")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentInfo {
    /// The host name at which other hosts reach the agent.
    pub hostname: String,
    /// The port that the agent listens on.
    pub port: u16,
    /// The total resources of the agent, including those in use.
    pub resources: Resources,
    /// Properties of the host for use by frameworks, such as its rack.
    pub attributes: Attributes,
    /// The region and zone of the host, if they are known.
    #[serde(default)]
    pub domain: Option<FaultDomain>,
    /// The ID that the master assigned; absent until the first registration.
    pub id: Option<AgentId>,
}

impl AgentInfo {
    /// Describes an agent without attributes, a domain and an ID.
    pub fn new(hostname: String, port: u16, resources: Resources) -> Self {
        Self { hostname, port, resources, attributes: Attributes::default(), domain: None, id: None }
    }
}
