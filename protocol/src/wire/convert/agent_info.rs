//! Conversion of agents.

use super::{
    attributes, attributes_to_wire, fault_domain, fault_domain_to_wire, ids, resources, resources_to_wire,
};
use crate::AgentInfo;
use crate::validate::Invalid;
use crate::wire::v1;

/// Converts an agent from Mesos's message.
///
/// # Errors
/// The reason why a field is invalid.
pub fn agent_info(info: v1::AgentInfo) -> Result<AgentInfo, Invalid> {
    let port = u16::try_from(info.port()).map_err(|_| format!("{} is not a port", info.port()))?;
    Ok(AgentInfo {
        port,
        resources: resources(&info.resources)?,
        attributes: attributes(info.attributes)?,
        domain: info.domain.and_then(fault_domain),
        id: ids::present(info.id.map(|id| id.value)),
        hostname: info.hostname,
    })
}

/// Converts an agent to Mesos's message.
pub fn agent_info_to_wire(info: &AgentInfo, refined: bool) -> v1::AgentInfo {
    v1::AgentInfo {
        hostname: info.hostname.clone(),
        port: Some(info.port.into()),
        resources: resources_to_wire(&info.resources, None, refined),
        attributes: attributes_to_wire(&info.attributes),
        id: info.id.as_ref().map(Into::into),
        domain: info.domain.as_ref().map(fault_domain_to_wire),
        // Meseta's agents do not use this field.
        checkpoint: None,
    }
}
