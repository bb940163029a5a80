//! Agents. Mesos's older endpoints call them slaves.

use protocol::wire::common::AGENT_CAPABILITIES;
use protocol::wire::convert;
use protocol::wire::v0::{
    V0Attributes, V0Full, V0List, V0Message, V0Reserved, V0ReservedFull, V0Resources, unreserved,
};
use serde::ser::{Serialize, SerializeMap, Serializer};

use super::list::List;
use super::seconds;
use crate::edge::filter::Filter;
use crate::edge::messages;
use crate::edge::snapshot::{AgentView, Snapshot};
use registry::drain_info;

/// Content of `/slaves`: agents, with their complete resources.
pub(crate) struct AgentsPage<'a>(pub(crate) &'a Snapshot, pub(crate) &'a Filter);

impl Serialize for AgentsPage<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(snapshot, filter) = self;
        let agents = || snapshot.agents.values().filter(|agent| filter.agent(&agent.id));
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("slaves", &List(|| agents().map(|agent| AgentWithResources(snapshot, agent))))?;
        map.serialize_entry("recovered_slaves", &recovered(snapshot, filter))?;
        map.end()
    }
}

/// Writes the recovered agents.
pub(crate) fn recovered<'a>(snapshot: &'a Snapshot, filter: &'a Filter) -> impl Serialize + 'a {
    let agents = snapshot.recovered_agents.iter().map(|agent| &**agent);
    let named = agents.filter(|agent| agent.id.as_ref().is_none_or(|id| filter.agent(id)));
    V0List(named.map(messages::agent_info).collect())
}

/// An agent as in `/state`.
pub(crate) struct Slave<'a>(pub(crate) &'a AgentView);

impl Serialize for Slave<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        self.write(&mut map)?;
        map.end()
    }
}

impl Slave<'_> {
    pub(crate) fn write<M: SerializeMap>(&self, map: &mut M) -> Result<(), M::Error> {
        let agent = self.0;
        let info = &agent.info;
        map.serialize_entry("id", &agent.id)?;
        map.serialize_entry("hostname", &info.hostname)?;
        map.serialize_entry("port", &info.port)?;
        map.serialize_entry("attributes", &V0Attributes(&info.attributes))?;
        if let Some(domain) = &info.domain {
            map.serialize_entry("domain", &V0Message(&convert::fault_domain_to_wire(domain)))?;
        }
        map.serialize_entry("pid", &agent.pid)?;
        map.serialize_entry("registered_time", &seconds(Some(agent.registered_at)))?;
        if agent.reregistered_at.is_some() {
            map.serialize_entry("reregistered_time", &seconds(agent.reregistered_at))?;
        }
        map.serialize_entry("resources", &V0Resources(&info.resources))?;
        map.serialize_entry("used_resources", &V0Resources(&agent.used))?;
        map.serialize_entry("offered_resources", &V0Resources(&agent.offered))?;
        map.serialize_entry("reserved_resources", &V0Reserved(&info.resources))?;
        map.serialize_entry("unreserved_resources", &V0Resources(unreserved(&info.resources)))?;
        map.serialize_entry("active", &agent.active)?;
        map.serialize_entry("deactivated", &agent.deactivated)?;
        map.serialize_entry("version", &agent.version.mesos)?;
        if let Some(release) = &agent.version.release {
            map.serialize_entry("meseta_version", release)?;
        }
        map.serialize_entry("capabilities", &AGENT_CAPABILITIES)?;
        if let Some(problem) = &agent.health_problem {
            map.serialize_entry("health_problem", problem)?;
        }
        if let Some(draining) = &agent.draining {
            map.serialize_entry("drain_info", &V0Message(&drain_info(&draining.drain)))?;
            map.serialize_entry("estimated_drain_start_time_seconds", &seconds(Some(draining.since)))?;
        }
        Ok(())
    }
}

/// An agent with its complete resources.
struct AgentWithResources<'a>(&'a Snapshot, &'a AgentView);

impl Serialize for AgentWithResources<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(snapshot, agent) = self;
        let mut map = serializer.serialize_map(None)?;
        Slave(agent).write(&mut map)?;
        map.serialize_entry("reserved_resources_full", &V0ReservedFull(&agent.info.resources))?;
        map.serialize_entry("unreserved_resources_full", &V0Full::of(unreserved(&agent.info.resources)))?;
        let usage = snapshot.usage(&agent.id);
        map.serialize_entry("used_resources_full", &V0List(messages::by_role(&usage.used)))?;
        map.serialize_entry("offered_resources_full", &V0List(messages::by_role(&usage.offered)))?;
        map.end()
    }
}
