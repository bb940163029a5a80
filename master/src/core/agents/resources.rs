//! Agents whose resources change while they are registered. Those that return with another description are in
//! [`reregister`](super::reregister).
//!
//! An agent may have less than what runs on it: a device has failed, or a task was on its way when the agent
//! sent its message. The agent terminates what it cannot run; until then that counts as used. The free
//! resources are the total minus the used ones, and never negative. Offers that no longer fit are rescinded,
//! and filters on the agent are removed.

use std::sync::Arc;

use protocol::{AgentId, AgentInfo, Resources};

use super::validate;
use crate::core::turn::Turn;
use crate::core::{Change, Master};
use registry::Operation;

impl Master {
    pub(super) fn update_resources(&mut self, turn: &mut Turn<'_>, id: &AgentId, total: Resources) {
        self.counters.count("messages_update_slave");
        self.set_total(turn, id, total);
    }

    /// Updates the total resources of an agent to those that it has reported. Nothing waits for the registry: if the next
    /// master starts with the old total, the agent sends it the new one.
    pub(in crate::core) fn set_total(&mut self, turn: &mut Turn<'_>, id: &AgentId, reported: Resources) {
        let total = self.with_pending_changes(id, reported);
        let Some(agent) = self.agents.get_mut(id) else { return };
        if agent.info.resources == total {
            return;
        }
        let info = AgentInfo { resources: total, ..(*agent.info).clone() };
        if let Err(reason) = validate::agent(&info) {
            tracing::warn!(agent_id = %id, %reason, "ignoring invalid resources of an agent");
            return self.counters.count("invalid_agent_calls");
        }
        let info = Arc::new(info);
        tracing::info!(agent_id = %id, resources = %info.resources, "agent resources changed");
        // Estimates of revocable resources change often, and are not stored.
        let [before, resources] =
            [&agent.info, &info].map(|info| info.resources.filtered(|one| !one.revocable));
        agent.info = info.clone();
        self.allocator.update_agent(id, info.resources.clone());
        // The registry must not admit an agent again that it is about to mark gone.
        if resources != before && self.agents.departure(id).is_none() {
            let agent = Arc::new(AgentInfo { resources, ..(*info).clone() });
            turn.propose(Operation::UpdateAgent { agent, node: None });
        }
        turn.changed(Change::AgentUpdated(id.clone()));
        self.rescind_excess_offers(turn, id);
        self.pace.allocate_soon(&mut self.timers, turn.now);
    }

    /// Rescinds the offers that exceed the free resources of an agent.
    fn rescind_excess_offers(&mut self, turn: &mut Turn<'_>, id: &AgentId) {
        let Some(agent) = self.agents.get(id) else { return };
        let mut free = agent.info.resources.available_besides(&agent.used);
        for offer_id in agent.offers.clone() {
            let Some(offer) = self.offers.get(&offer_id) else { continue };
            if free.contains(&offer.resources) {
                free = free.available_besides(&offer.resources);
            } else {
                self.rescind(turn, &offer_id);
            }
        }
    }
}
