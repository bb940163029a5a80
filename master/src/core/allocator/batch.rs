//! The usual case of a cycle: the first framework of the first role gets all free resources of an agent.
//!
//! Consecutive agents to which this applies form a batch. Their roles are chosen first, then their frameworks, and then the
//! grants are built. Each step touches little memory, and prefetches that of the next one. The result equals that of visiting
//! the agents one by one.

use super::Grant;
use super::config::SorterKind;
use super::cycle::{Cycle, LOOKAHEAD, Pass};
use super::hierarchical::Hierarchical;
use super::prefetch::{prefetch, prefetch_counter};
use super::vector::Vector;

/// Maximum number of agents in a batch. Their state must fit into the CPU's smallest cache.
const MAX_AGENTS: usize = 16;
/// Number of frameworks whose state stays in the CPU's cache during a cycle, with that of their roles.
const CACHED_FRAMEWORKS: usize = 256;

/// An agent of a batch, with the role and the framework that get it.
#[derive(Clone, Copy, Debug, Default)]
struct BatchEntry {
    agent: u32,
    role: u32,
    client: u32,
}

impl Hierarchical {
    /// Grants the first agents as a whole, at most up to the first one that needs a visit. Returns their number.
    pub(super) fn offer_batch(&mut self, agents: &[u32], pass: Pass, cycle: &mut Cycle) -> usize {
        // Other sorters change their order with each visit.
        if [self.config.role_sorter, self.config.framework_sorter] != [SorterKind::Drf; 2] {
            return 0;
        }
        let mut room = [BatchEntry::default(); MAX_AGENTS];
        let count = match self.quotas.is_empty() {
            true => self.choose_roles::<false>(agents, pass, cycle, &mut room),
            false => self.choose_roles::<true>(agents, pass, cycle, &mut room),
        };
        let batch = &mut room[..count];
        if self.framework_slots.len() >= CACHED_FRAMEWORKS {
            batch.iter().for_each(|entry| self.roles[entry.role].sorter.prefetch_first());
        }
        self.choose_frameworks(batch);
        self.build_grants(batch, agents.get(LOOKAHEAD..).unwrap_or_default(), &mut cycle.grants);
        count
    }

    /// Adds agents to the share and the quota of the first role, as long as each of its frameworks may have all of the agent.
    #[inline(never)]
    fn choose_roles<const HAS_QUOTAS: bool>(
        &mut self,
        agents: &[u32],
        pass: Pass,
        cycle: &Cycle,
        batch: &mut [BatchEntry; MAX_AGENTS],
    ) -> usize {
        let mut count = 0;
        let filter_gpus = self.config.filter_gpu_resources;
        let has_selective_roles = self.own_minimums > 0 || self.claimants > 0;
        self.tree.grant_in_turn(
            &self.totals,
            &mut self.random,
            #[inline(always)]
            |role| {
                let (entry, &slot) = (batch.get_mut(count)?, agents.get(count)?);
                let agent = &self.agents[slot];
                let amounts = &agent.free_vector;
                if agent.reserved
                    || !agent.claims.is_empty()
                    || agent.special.any()
                    || !cycle.minimums.is_enough(amounts)
                    || !agent.admits_all(role, filter_gpus)
                    || (has_selective_roles && self.roles[role].is_selective())
                {
                    return None;
                }
                if HAS_QUOTAS {
                    let quota = self.roles[role].quota;
                    if !agent.is_subject_to_quotas()
                        || cycle.partial.contains_key(&slot)
                        || !self.quotas.allows(quota, amounts, pass == Pass::Guarantees)
                    {
                        return None;
                    }
                    self.quotas.grant(quota, amounts);
                }
                (entry.agent, entry.role, count) = (slot, role, count + 1);
                Some(amounts)
            },
        );
        if HAS_QUOTAS {
            batch[..count].iter().for_each(|entry| *self.agents[entry.agent].headroom = Vector::default());
        }
        count
    }

    /// Adds each agent to the share of the first framework of its role.
    #[inline(never)]
    fn choose_frameworks(&mut self, batch: &mut [BatchEntry]) {
        for entry in batch {
            let agent = &self.agents[entry.agent];
            prefetch_counter(agent.id.as_str());
            let is_granted = self.roles[entry.role].sorter.grant_to_first(&self.totals, |client, id, _| {
                prefetch_counter(id.as_str());
                entry.client = client;
                Some(&agent.free_vector)
            });
            assert!(is_granted, "an active role must have an active framework");
        }
    }

    /// Allocates the agents. The CPU waits for the counters of references here, and loads the `upcoming` agents meanwhile.
    #[inline(never)]
    fn build_grants(&mut self, batch: &[BatchEntry], upcoming: &[u32], grants: &mut Vec<Grant>) {
        grants.reserve(batch.len());
        grants.spare_capacity_mut().iter().skip(LOOKAHEAD).take(batch.len()).for_each(|room| prefetch(room));
        for (index, &BatchEntry { agent, role, client }) in batch.iter().enumerate() {
            upcoming.get(index).inspect(|agent| self.agents.prefetch(**agent));
            let (agent, (id, holder)) = (&mut self.agents[agent], self.roles[role].sorter.entry(client));
            let grant = Grant {
                framework_id: id.clone(),
                role: self.tree.name(role).clone(),
                agent_id: agent.id.clone(),
                resources: agent.free.clone(),
            };
            grants.push(grant);
            let resources = agent.take_all();
            holder.agents += usize::from(agent.allocate(holder.framework, role, resources));
        }
    }
}
