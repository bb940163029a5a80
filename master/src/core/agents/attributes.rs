//! Attributes, host names and domains that agents may not choose freely. [`AgentHosts`] has the rules.

use std::sync::Arc;

use libactor::Pid;
use protocol::messages::AgentEvent;
use protocol::{AgentInfo, Attributes};
use registry::{AgentHosts, AgentNode, HostKey, Operation};

use super::Agent;
use crate::core::turn::Turn;
use crate::core::{Change, Master};

impl Master {
    /// Replaces the attributes of a registering agent by those that count. Returns `false` if the agent is rejected:
    /// its process ends, but its tasks continue, so that it can return with other flags.
    pub(super) fn accept_description(
        &mut self,
        turn: &mut Turn<'_>,
        from: &Pid,
        node: Option<AgentNode>,
        info: &mut AgentInfo,
    ) -> bool {
        let Some(node) = node else { return true };
        let host = HostKey::from(node.key);
        if self.describes_itself(from, node) {
            info.attributes = self.hosts.with_assigned(&host, info.attributes.0.iter());
            return true;
        }
        if let Err(rejection) = self.hosts.review(node, info) {
            let message = rejection.to_string();
            tracing::warn!(%from, hostname = info.hostname, attributes = %info.attributes, message, "agent rejected");
            self.counters.count("invalid_agent_calls");
            turn.send_to_agent(from.clone(), AgentEvent::Rejected { message });
            return false;
        }
        let trusted = self.hosts.trusted_attributes(&host, &info.attributes);
        if info.attributes.0.iter().any(|one| !trusted.0.contains(one)) {
            let declared = &info.attributes;
            tracing::warn!(%from, %declared, %trusted, "agent attributes overridden; 'meseta host assign' changes them");
        }
        info.attributes = trusted;
        true
    }

    /// Reports whether an agent may change its description, as in Mesos and on the host of the master.
    fn describes_itself(&self, pid: &Pid, node: AgentNode) -> bool {
        let ip = if pid.is_libprocess() { Some(pid.address().ip()) } else { node.ip };
        !self.permissions.policy().separates_teams() || ip.is_some_and(|ip| ip.is_loopback())
    }

    /// Applies changed assignments to the registered agents.
    pub(in crate::core) fn update_hosts(&mut self, turn: &mut Turn<'_>, hosts: Arc<AgentHosts>) {
        let previous = std::mem::replace(&mut self.hosts, hosts);
        if previous.assigned == self.hosts.assigned {
            return;
        }
        let agents = self.agents.registered().values();
        let changed: Vec<_> = agents
            .filter_map(|agent| Some((agent.id.clone(), self.new_attributes(agent, &previous)?)))
            .collect();
        for (id, attributes) in changed {
            tracing::info!(agent_id = %id, %attributes, "agent attributes changed");
            self.rescind_offers_of_agent(turn, &id);
            let Some(agent) = self.agents.get_mut(&id) else { continue };
            Arc::make_mut(&mut agent.info).attributes = attributes;
            let info = agent.info.clone();
            // The registry must not admit an agent again that it is about to mark gone.
            if self.agents.departure(&id).is_none() {
                let resources = info.resources.filtered(|one| !one.revocable);
                turn.propose(Operation::UpdateAgent {
                    agent: Arc::new(AgentInfo { resources, ..(*info).clone() }),
                    node: None,
                });
            }
            self.allocator.describe_agent(&id, info.clone());
            // Frameworks that have declined the agent may want it now. This removes their filters.
            self.allocator.update_agent(&id, info.resources.clone());
            turn.changed(Change::AgentUpdated(id));
            self.pace.allocate_soon(&mut self.timers, turn.now);
        }
    }

    /// Returns the attributes that a registered agent must have now, if they differ from its current ones.
    fn new_attributes(&self, agent: &Agent, previous: &AgentHosts) -> Option<Attributes> {
        let node = *self.registry.node(&agent.id)?;
        let host = HostKey::from(node.key);
        let current = &agent.info.attributes;
        let attributes = if self.describes_itself(&agent.pid, node) {
            let own = current.0.iter().filter(|one| !previous.assigned_to(&host).contains(one));
            self.hosts.with_assigned(&host, own)
        } else {
            self.hosts.trusted_attributes(&host, current)
        };
        (attributes != *current).then_some(attributes)
    }
}
