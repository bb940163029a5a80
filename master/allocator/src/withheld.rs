//! Explains why resources are not offered.

use libactor::Time;
use protocol::{AgentId, FrameworkId, Resources, Role};

use super::agent::Agent;
use super::bits::Bits;
use super::hierarchical::Hierarchical;
use super::{FrameworkDemand, Grant, Withheld};

/// A question about offers to a framework.
#[derive(Clone, Copy, Debug)]
pub(super) struct OfferCheck<'a> {
    pub(super) now: Time,
    pub(super) framework_id: &'a FrameworkId,
    pub(super) role: &'a Role,
    /// Resources that an offer must contain.
    pub(super) needed: &'a Resources,
    /// Roles whose guarantees are not met.
    pub(super) unmet: &'a [Role],
}

impl Hierarchical {
    /// Implements [`Allocator::withheld_on`](super::Allocator::withheld_on) for one agent.
    pub(super) fn withheld_from(&self, check: &OfferCheck<'_>, agent_id: &AgentId) -> Withheld {
        let framework = self.framework_slots.get(check.framework_id).map(|slot| &self.frameworks[*slot]);
        let Some(framework) = framework else { return Withheld::Inactive };
        let Some(demand) = framework.demand.as_ref().filter(|demand| demand.active) else {
            return Withheld::Inactive;
        };
        if !demand.roles.contains(check.role) || demand.suppressed.contains(check.role) {
            return Withheld::Suppressed;
        }
        let agent = self.agent_slots.get(agent_id).map(|slot| &self.agents[*slot]);
        let Some(agent) = agent.filter(|agent| agent.active) else { return Withheld::AgentInactive };
        if self.config.filter_gpu_resources && agent.gpus && !demand.gpus {
            return Withheld::NeedsGpuCapability;
        }
        let home = self.config.region.as_deref();
        if agent.info.as_ref().is_some_and(|info| demand.excludes_region(info, home)) {
            return Withheld::OtherRegion;
        }
        let slot = self.tree.slot(check.role).expect("a subscribed role must have a slot");
        if agent.exclusions.of(slot).is_some_and(|clients| clients.contains(framework.clients[&slot])) {
            return Withheld::Excluded;
        }
        let part = self.part_for(agent, slot);
        let offer = &demand.special.offer(agent, check.role, part.as_ref().unwrap_or(&agent.free));
        if !self.is_enough(check, demand, offer) {
            return self.too_little(check, demand, agent);
        }
        match agent.filters.blocked_until(check.now, slot, framework.clients[&slot], offer) {
            Some(until) => Withheld::Filtered { until },
            None => Withheld::NotItsTurn,
        }
    }

    fn is_enough(&self, check: &OfferCheck<'_>, demand: &FrameworkDemand, offer: &Resources) -> bool {
        let contains_needed = check.needed.is_empty() || offer.find(check.needed, check.role).is_some();
        contains_needed && demand.is_enough(&self.config, check.role, offer)
    }

    /// Explains why an agent has too little for a role.
    fn too_little(&self, check: &OfferCheck<'_>, demand: &FrameworkDemand, agent: &Agent) -> Withheld {
        let free = demand.special.offer(agent, check.role, &agent.free.allocatable_to(check.role));
        if !self.is_enough(check, demand, &free) {
            return Withheld::TooLittle;
        }
        let found = free.find(check.needed, check.role).filter(|found| self.is_enough(check, demand, found));
        let wanted = self.names.unreserved(&found.unwrap_or(free));
        let limited = self.quotas.exceeded_limit(self.quotas.slot_of(check.role), &wanted);
        limited.map_or_else(|| Withheld::Guarantees(check.unmet.to_vec()), Withheld::RoleLimit)
    }

    /// Whether any other framework could use the resources of a grant. Quotas are not considered.
    pub(super) fn has_rival(&self, grant: &Grant) -> bool {
        let Some(agent) = self.agent_slots.get(&grant.agent_id).map(|slot| &self.agents[*slot]) else {
            return false;
        };
        let Some(holder) = self.known_framework(&grant.framework_id) else { return false };
        let mut active = self.roles.iter().filter(|(_, state)| state.sorter.any_active());
        active.any(|(role, state)| {
            let mut except = Bits::default();
            if let Some(client) = self.frameworks[holder].clients.get(&role) {
                except.insert(*client);
            }
            let offer = (grant.resources.clone() + agent.free.clone()).allocatable_to(self.tree.name(role));
            state
                .pick_special((role, self.tree.name(role)), agent, &offer, &self.config, Some(&except))
                .is_some()
                || state.pick_claim(role, agent, &offer, None).is_some()
        })
    }
}
