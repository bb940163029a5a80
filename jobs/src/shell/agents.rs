//! The list of agents for a scheduler that runs apart from the masters.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::wire::convert;
use protocol::wire::v1::master::response::GetAgents;
use protocol::{AgentId, AgentInfo};

use crate::core::Capacity;

/// The master has described an agent in a way that cannot be converted.
#[derive(Debug, thiserror::Error)]
#[error("the master's description of an agent is invalid: {0}")]
pub struct InvalidAgent(String);

fn invalid(problem: impl ToString) -> InvalidAgent {
    InvalidAgent(problem.to_string())
}

impl Capacity {
    /// Converts the response to the operator call GET_AGENTS.
    ///
    /// # Errors
    /// An agent has invalid resources or attributes.
    pub fn of_agents(response: GetAgents) -> Result<BTreeMap<AgentId, Self>, InvalidAgent> {
        let mut agents = BTreeMap::new();
        for agent in response.agents {
            let total = convert::resources(&agent.total_resources).map_err(invalid)?;
            let free = total.clone() - convert::resources(&agent.allocated_resources).map_err(invalid)?;
            let deactivated = agent.deactivated();
            let info =
                AgentInfo { resources: total, ..convert::agent_info(agent.agent_info).map_err(invalid)? };
            let id = info.id.clone().ok_or_else(|| invalid("it has no ID"))?;
            // Mesos calls an agent inactive both if it is disconnected and if it is deactivated.
            let connected = agent.active || deactivated;
            agents.insert(id, Self { info: Arc::new(info), free, connected, deactivated });
        }
        Ok(agents)
    }
}
