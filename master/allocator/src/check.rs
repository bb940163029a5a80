//! Invariants of [`Hierarchical`].

use std::collections::BTreeMap;

use protocol::Resources;

use super::filters::Expiry;
use super::hierarchical::Hierarchical;
use super::vector::Vector;

impl Hierarchical {
    /// Checks that free and allocated resources add up to each agent's total, and that the sorters have the right sums.
    pub(super) fn check_books(&self) {
        let mut totals = Vector::default();
        let mut sums = BTreeMap::<(u32, u32), Vector>::new();
        let mut role_sums = BTreeMap::<u32, Vector>::new();
        for (slot, agent) in self.agents.iter() {
            assert_eq!(self.agent_slots.get(&agent.id), Some(&slot), "the agent must be indexed by its id");
            assert!(agent.total.contains(&agent.free), "free exceeds total: {}", agent.id);
            let mut free = agent.total.clone();
            let mut sum = Resources::new();
            for allocation in &agent.allocations {
                assert!(!allocation.resources.is_empty(), "empty allocation: {}", agent.id);
                free -= &allocation.resources;
                sum += &allocation.resources;
                let client = self.frameworks[allocation.framework].clients[&allocation.role];
                let vector = self.names.vector(&allocation.resources);
                sums.entry((allocation.role, client)).or_default().add(&vector);
                role_sums.entry(allocation.role).or_default().add(&vector);
            }
            assert_eq!(
                agent.without_fragments(&free),
                agent.free,
                "free is not total minus allocated: {}",
                agent.id
            );
            if agent.exact {
                assert_eq!(sum + free, agent.total, "allocated exceeds total: {}", agent.id);
            }
            assert_eq!(agent.free_vector, self.names.vector(&agent.free));
            totals.add(&agent.total_vector);
        }
        assert_eq!(totals, self.totals.sum, "the cluster's total must be the sum of its agents");
        let claimants = self.roles.iter().map(|(_, state)| state.claimants.to_vec().len());
        assert_eq!(self.claimants, claimants.sum::<usize>());
        self.tree.check(&self.totals);
        for (role, state) in self.roles.iter() {
            state.sorter.check(&self.totals);
            let sum = role_sums.get(&role).copied().unwrap_or_default();
            assert_eq!(self.tree.allocated(role), sum, "a role's sum must equal that of its frameworks");
            assert_eq!(self.tree.is_active(role), state.sorter.any_active());
            assert!(!state.sorter.is_empty(), "a role without frameworks must be removed");
            for (client, holder) in state.sorter.iter() {
                let sum = sums.get(&(role, client)).copied().unwrap_or_default();
                assert_eq!(
                    *state.sorter.allocated(client),
                    sum,
                    "a framework's sum must equal its allocations"
                );
                let agents =
                    self.agents.iter().filter_map(|(_, agent)| agent.allocation(holder.framework, role));
                assert_eq!(
                    holder.agents,
                    agents.count(),
                    "a client must count the agents of its allocations"
                );
            }
        }
    }

    /// Checks that each filter is known to its framework and expires.
    pub(super) fn check_filters(&self) {
        let mut filters = 0;
        for (agent, state) in self.agents.iter() {
            for (role, client, until) in state.filters.iter() {
                assert!(self.roles[role].sorter[client].filtered.contains(&agent));
                assert!(
                    self.expiries.has(until, &Expiry { agent, role, client }),
                    "a filter must have an expiry"
                );
                filters += 1;
            }
        }
        assert!(filters <= self.expiries.len());
        for (role, state) in self.roles.iter() {
            for (client, holder) in state.sorter.iter() {
                let mut filtered = holder.filtered.iter().map(|agent| &self.agents[*agent].filters);
                assert!(filtered.all(|filters| filters.iter().any(|one| (one.0, one.1) == (role, client))));
            }
        }
    }

    /// Checks that each active agent with free resources is either a candidate, or parked because no framework can have
    /// them.
    pub(super) fn check_waiting(&self) {
        for (slot, agent) in self.agents.iter() {
            let [candidate, parked, limited] =
                [&self.candidates, &self.parked, &self.limited].map(|set| set.contains(slot));
            let waits = agent.active && !agent.free.is_empty();
            assert_eq!(
                u8::from(candidate) + u8::from(parked) + u8::from(limited),
                u8::from(waits),
                "{} must be either a candidate or parked",
                agent.id
            );
            if !waits || candidate || self.wake_parked || (limited && self.wake_limited) {
                continue;
            }
            for (role, state) in self.roles.iter() {
                let name = self.tree.name(role);
                let part = self.part_for(agent, role);
                let offer = part.as_ref().unwrap_or(&agent.free);
                let is_enough = self.config.is_whole_allocatable(offer);
                let filter_gpus = self.config.filter_gpu_resources;
                let wanted = if agent.special.any() {
                    state.pick_special((role, name), agent, offer, &self.config, None).is_some()
                } else {
                    state.pick(role, agent, offer, is_enough, filter_gpus, &[]).is_some()
                };
                assert!(!wanted, "{} is parked although {name} can have it", agent.id);
            }
        }
    }
}
