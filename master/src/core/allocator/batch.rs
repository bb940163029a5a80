//! The usual case of a cycle: the first framework of the first role gets all free resources of an agent.
//!
//! Consecutive agents to which this applies form a batch. Their roles are chosen first, then their frameworks, and then the
//! grants are built. Each step touches little memory, and prefetches that of the next one. The result equals that of visiting
//! the agents one by one.

use super::Grant;
use super::config::SorterKind;
use super::cycle::{Cycle, Pass};
use super::hierarchical::{Hierarchical, RoleState};
use super::prefetch::{prefetch, prefetch_counter};
use super::vector::Vector;

/// Maximum number of agents in a batch. Their state must fit into the CPU's smallest cache.
const MAX_AGENTS: usize = 24;
/// Number of roles by which loads into the CPU's cache are ahead of their choice.
const ROLE_LOOKAHEAD: usize = 4;
/// Number of frameworks whose state stays in the CPU's cache during a cycle, with that of their roles.
const CACHED_FRAMEWORKS: usize = 1024;

/// An agent of a batch, with the role and the framework that get it.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchEntry {
    agent: u32,
    role: u32,
    client: u32,
}

impl Hierarchical {
    /// Grants the first agents as a whole, at most up to the first one that needs a visit. Returns their number.
    pub(super) fn offer_batch(&mut self, agents: &[u32], pass: Pass, cycle: &mut Cycle) -> usize {
        // Other sorters change their order with each visit.
        if self.config.role_sorter != SorterKind::Drf {
            return 0;
        }
        let is_large = self.framework_slots.len() >= CACHED_FRAMEWORKS;
        let mut batch = std::mem::take(&mut cycle.batch);
        match self.quotas.is_empty() {
            true => self.choose_roles::<false>(agents, pass, cycle, &mut batch),
            false => self.choose_roles::<true>(agents, pass, cycle, &mut batch),
        }
        cycle.grants.reserve(batch.len());
        for (BatchEntry { agent, role, client }, room) in
            batch.iter_mut().zip(cycle.grants.spare_capacity_mut())
        {
            prefetch(room);
            let (agent, state) = (&self.agents[*agent], &mut self.roles[*role]);
            prefetch_counter(agent.id.as_str());
            state.sorter.shuffle();
            state.sorter.sort(&self.totals, &mut self.random);
            *client = state.sorter.at(0).expect("an active role must have an active framework");
            state.sorter.grant(*client, &agent.free_vector, &self.totals);
            if is_large {
                state.clients.prefetch(*client);
                prefetch_counter(state.sorter.name(*client).as_str());
            }
        }
        let count = batch.len();
        cycle.grants.extend(batch.drain(..).map(|BatchEntry { agent, role, client }| {
            let (agent, state) = (&mut self.agents[agent], &mut self.roles[role]);
            let resources = agent.take_all();
            let holder = &mut state.clients[client];
            holder.agents += usize::from(agent.allocate(holder.framework, role, &resources));
            Grant {
                framework_id: state.sorter.name(client).clone(),
                role: self.tree.name(role).clone(),
                agent_id: agent.id.clone(),
                resources,
            }
        }));
        cycle.batch = batch;
        count
    }

    /// Adds agents to the share and the quota of the first role, as long as each of its frameworks may have all of the agent.
    #[inline(never)]
    fn choose_roles<const HAS_QUOTAS: bool>(
        &mut self,
        agents: &[u32],
        pass: Pass,
        cycle: &Cycle,
        batch: &mut Vec<BatchEntry>,
    ) {
        let is_large = self.framework_slots.len() >= CACHED_FRAMEWORKS;
        for (index, &slot) in agents.iter().enumerate().take(MAX_AGENTS) {
            self.prefetch_agent(&agents[index..]);
            let agent = &mut self.agents[slot];
            if agent.reserved
                || !agent.claims.is_empty()
                || agent.special.any()
                || !cycle.is_enough(&agent.free_vector)
                || (HAS_QUOTAS && (!agent.is_subject_to_quotas() || cycle.partial.contains_key(&slot)))
            {
                return;
            }
            let (amounts, quotas) = (&agent.free_vector, &self.quotas);
            let is_eligible = |role| {
                let state: &RoleState = &self.roles[role];
                state.admits_all(role, agent, self.config.filter_gpu_resources)
                    && (!HAS_QUOTAS || quotas.allows(state.quota, amounts, pass == Pass::Guarantees))
            };
            let Some(role) = self.tree.grant_to_first(amounts, &self.totals, &mut self.random, is_eligible)
            else {
                return;
            };
            if HAS_QUOTAS {
                self.quotas.grant(self.roles[role].quota, amounts);
                *agent.headroom = Vector::default();
            }
            if is_large {
                self.roles[role].sorter.prefetch_first();
                self.tree
                    .prefetch_upcoming(ROLE_LOOKAHEAD)
                    .inspect(|upcoming| self.roles.prefetch(*upcoming));
            }
            batch.push(BatchEntry { agent: slot, role, client: 0 });
        }
    }
}
