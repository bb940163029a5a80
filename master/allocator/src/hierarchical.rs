//! The hierarchical allocator of Mesos: weighted dominant resource fairness over the tree of roles, then over the
//! frameworks of a role.
//!
//! The framework with the lowest share gets all free resources of an agent that its role can have. Reserved resources
//! go only to their role and its descendants. Source: Mesos, `HierarchicalDRF`.
//!
//! Ids are interned as slots. An agent with free resources is in one of three sets. *Candidates* are visited by the next
//! cycle. *Parked* agents have resources that no framework can have, and stay there until they change or until some
//! framework can have more than before. *Limited* agents are parked, too, but also wake when the use of quotas changes.
//! A cycle without candidates therefore does nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use libactor::{Random, Time};
use protocol::resources::Interner;
use protocol::{AgentId, AgentInfo, FrameworkId, Resources, Role};

use super::agent::Agent;
use super::bits::Bits;
use super::config::{AllocatorConfig, MAX_REFUSE};
use super::filters::{Expiries, Expiry};
use super::minimums::Minimums;
use super::quota::Quotas;
use super::role_tree::RoleTree;
use super::slots::{BySlot, Slots};
use super::sorter::Sorter;
use super::special::ClientsByKinds;
use super::vector::{Names, Totals};
use super::withheld::OfferCheck;
use super::{Allocator, FrameworkDemand, Grant, Withheld};
use crate::hashed_map::HashedMap;
use crate::remainder::Remainder;
use protocol::Quota;

/// Weighted fair sharing over roles and frameworks.
#[derive(Debug)]
pub struct Hierarchical {
    pub(super) config: AllocatorConfig,
    pub(super) random: Random,
    pub(super) names: Names,
    pub(super) totals: Totals,
    agent_totals: Interner,
    pub(super) remainder: Remainder,
    pub(super) agents: Slots<Agent>,
    pub(super) agent_slots: HashedMap<AgentId, u32>,
    pub(super) frameworks: Slots<Framework>,
    pub(super) framework_slots: HashedMap<FrameworkId, u32>,
    /// Indexed by the slots of [`Hierarchical::tree`].
    pub(super) roles: BySlot<RoleState>,
    pub(super) tree: RoleTree,
    pub(super) quotas: Quotas,
    pub(super) expiries: Expiries,
    /// Number of expiries at which those of removed filters are purged.
    pub(super) expiries_bound: usize,
    pub(super) candidates: Bits,
    pub(super) parked: Bits,
    pub(super) limited: Bits,
    /// Agents with claims that come first in the next cycle. They may have been removed since.
    pub(super) overdue: Bits,
    /// Whether some framework can have more than before, so that parked agents become candidates again.
    pub(super) wake_parked: bool,
    /// Whether quotas may allow more than before, so that limited agents become candidates again.
    pub(super) wake_limited: bool,
    /// Number of clients with own minimums, in all roles.
    pub(super) own_minimums: usize,
    /// Number of clients that wait for a gang, in all roles.
    pub(super) claimants: usize,
}

/// A framework that was added, or that an agent named.
#[derive(Debug)]
pub(super) struct Framework {
    pub(super) id: FrameworkId,
    /// `None` until the framework is added.
    pub(super) demand: Option<FrameworkDemand>,
    /// Slot of the framework in the sorter of each role in which it has a subscription or allocations.
    pub(super) clients: BTreeMap<u32, u32>,
}

/// A role in which some framework has a subscription or allocations.
#[derive(Debug)]
pub(super) struct RoleState {
    pub(super) sorter: Sorter<FrameworkId, RoleMember>,
    /// Clients that can have agents with GPUs.
    pub(super) gpus: Bits,
    /// Clients that wait for a gang.
    pub(super) claimants: Bits,
    pub(super) kinds: ClientsByKinds,
    /// Clients with offer constraints, and their frameworks.
    pub(super) constrained: BTreeMap<u32, u32>,
    pub(super) minimums: Minimums,
    /// The quota that applies to the role.
    pub(super) quota: Option<u32>,
}

/// A framework in a role.
#[derive(Debug, Default)]
pub(super) struct RoleMember {
    pub(super) framework: u32,
    /// Number of agents on which the framework has allocations.
    pub(super) agents: usize,
    /// Agents on which the framework has filters.
    pub(super) filtered: BTreeSet<u32>,
    /// Agents on which the framework has claims. They may have been removed since.
    pub(super) claimed: Vec<u32>,
}

impl Hierarchical {
    /// Creates an allocator without frameworks and agents. The same seed and the same calls give the same grants.
    pub fn new(config: AllocatorConfig, seed: u64) -> Self {
        Self {
            names: Names::new(config.fair_sharing_excluded_resource_names.clone()),
            tree: RoleTree::new(config.role_sorter, config.priorities.clone()),
            quotas: Quotas::default(),
            config,
            random: Random::new(seed),
            totals: Totals::default(),
            agent_totals: Interner::default(),
            remainder: Remainder::default(),
            agents: Slots::default(),
            agent_slots: HashedMap::default(),
            frameworks: Slots::default(),
            framework_slots: HashedMap::default(),
            roles: BySlot::default(),
            expiries: Expiries::default(),
            expiries_bound: 0,
            candidates: Bits::default(),
            parked: Bits::default(),
            limited: Bits::default(),
            overdue: Bits::default(),
            wake_limited: false,
            wake_parked: false,
            own_minimums: 0,
            claimants: 0,
        }
    }

    fn replace_total(&mut self, slot: u32, total: &Resources) {
        let agent = &mut self.agents[slot];
        let before = agent.total.clone();
        let before_vector = *agent.total_vector;
        agent.set_total(total.clone(), &self.names);
        self.totals.replace(&before_vector, &agent.total_vector);
        self.use_reservations(&before, total);
    }
}

impl Allocator for Hierarchical {
    fn add_framework(
        &mut self,
        framework_id: &FrameworkId,
        demand: FrameworkDemand,
        used: &BTreeMap<(AgentId, Role), Resources>,
    ) {
        let framework = self.framework(framework_id);
        for ((agent_id, role), resources) in used {
            if let Some(&agent) = self.agent_slots.get(agent_id) {
                self.names.register(resources);
                self.set_allocation(agent, framework, role, resources.clone());
            }
        }
        self.set_demand(framework, Some(demand));
    }

    fn update_framework(&mut self, framework_id: &FrameworkId, demand: FrameworkDemand) {
        if let Some(framework) = self.known_framework(framework_id) {
            self.set_demand(framework, Some(demand));
        }
    }

    fn remove_framework(&mut self, framework_id: &FrameworkId) {
        let Some(&framework) = self.framework_slots.get(framework_id) else { return };
        self.set_demand(framework, None);
        let clients = self.frameworks.find(framework).map(|framework| framework.clients.clone());
        for role in clients.unwrap_or_default().into_keys() {
            let name = self.tree.name(role).clone();
            let agents = self.agents.iter().filter(|(_, agent)| agent.allocation(framework, role).is_some());
            let agents: Vec<u32> = agents.map(|(slot, _)| slot).collect();
            for agent in agents {
                self.set_allocation(agent, framework, &name, Resources::new());
            }
        }
        self.forget_framework(framework);
    }

    fn add_agent(
        &mut self,
        agent_id: &AgentId,
        total: Resources,
        used: &BTreeMap<(FrameworkId, Role), Resources>,
    ) {
        self.remove_agent(agent_id);
        self.names.register(&total);
        let agent = Agent::new(agent_id.clone(), self.agent_totals.intern(total), &self.names);
        self.totals.replace(&Default::default(), &agent.total_vector);
        self.use_reservations(&Resources::new(), &agent.total);
        let agent = self.agents.insert(agent);
        self.agent_slots.insert(agent_id.clone(), agent);
        for ((framework_id, role), resources) in used {
            self.names.register(resources);
            let framework = self.framework(framework_id);
            self.set_allocation(agent, framework, role, resources.clone());
            self.forget_framework(framework);
        }
        self.wake(agent);
    }

    /// Any change of an agent removes its filters.
    fn update_agent(&mut self, agent_id: &AgentId, total: Resources) {
        let Some(&slot) = self.agent_slots.get(agent_id) else { return };
        self.names.register(&total);
        self.replace_total(slot, &total);
        self.drop_agent_filters(slot);
        self.wake(slot);
    }

    fn withhold_gpus(&mut self, agent_id: &AgentId, amount: protocol::Scalar) {
        let Some(&slot) = self.agent_slots.get(agent_id) else { return };
        let millis = u32::try_from(amount.millis()).unwrap_or(u32::MAX);
        if std::mem::replace(&mut self.agents[slot].withheld_gpu_millis, millis) != millis {
            self.wake(slot);
        }
    }

    fn describe_agent(&mut self, agent_id: &AgentId, info: Arc<AgentInfo>) {
        if let Some(&agent) = self.agent_slots.get(agent_id) {
            self.describe(agent, info);
        }
    }

    /// Keeps the agent's filters, because nobody can have more than before.
    fn convert(
        &mut self,
        agent_id: &AgentId,
        owner: Option<(&FrameworkId, &Role)>,
        from: &Resources,
        to: &Resources,
    ) {
        let Some(&agent) = self.agent_slots.get(agent_id) else { return };
        let converted = |resources: &Resources| resources.clone() - from.clone() + to.clone();
        let held = owner.and_then(|(framework_id, role)| {
            let framework = *self.framework_slots.get(framework_id)?;
            let held = self.agents[agent].allocation(framework, self.tree.slot(role)?)?;
            Some((framework, role, converted(held)))
        });
        self.names.register(to);
        self.replace_total(agent, &converted(&self.agents[agent].total));
        match held {
            Some((framework, role, held)) => self.set_allocation(agent, framework, role, held),
            None => self.wake(agent),
        }
    }

    fn add_copies(
        &mut self,
        framework_id: &FrameworkId,
        role: &Role,
        agent_id: &AgentId,
        volumes: &Resources,
    ) {
        let Some(&agent) = self.agent_slots.get(agent_id) else { return };
        let Some(&framework) = self.framework_slots.get(framework_id) else { return };
        if let Some(held) =
            self.tree.slot(role).and_then(|role| self.agents[agent].allocation(framework, role))
        {
            self.set_allocation(agent, framework, role, held.clone() + volumes.clone());
        }
    }

    fn set_agent_active(&mut self, agent_id: &AgentId, active: bool) {
        if let Some(&agent) = self.agent_slots.get(agent_id) {
            self.agents[agent].active = active;
            self.wake(agent);
        }
    }

    fn remove_agent(&mut self, agent_id: &AgentId) {
        let Some(slot) = self.agent_slots.swap_remove(agent_id) else { return };
        self.drop_agent_filters(slot);
        let allocations = std::mem::take(&mut self.agents[slot].allocations);
        for allocation in allocations {
            let vector = self.names.vector(&allocation.resources);
            self.use_quota(allocation.role, &allocation.resources, &Resources::new());
            self.subtract_released(allocation.framework, allocation.role, &vector, false);
            self.forget_framework(allocation.framework);
        }
        self.agents[slot].active = false;
        self.wake(slot);
        let agent = self.agents.remove(slot);
        self.totals.replace(&agent.total_vector, &Default::default());
        self.use_reservations(&agent.total, &Resources::new());
    }

    fn recover(
        &mut self,
        now: Time,
        framework_id: &FrameworkId,
        role: &Role,
        agent_id: &AgentId,
        resources: &Resources,
        refuse: Option<Duration>,
    ) {
        let Some(&agent) = self.agent_slots.get(agent_id) else { return };
        let Some(&framework) = self.framework_slots.get(framework_id) else { return };
        self.release(agent, framework, role, resources);
        if refuse.is_some() {
            self.count_decline(agent, resources);
        }
        if let Some(refuse) = refuse.filter(|refuse| !refuse.is_zero() && !resources.is_empty()) {
            let until = now + refuse.min(MAX_REFUSE);
            self.add_filter(agent, framework, role, resources, until);
        }
        self.forget_framework(framework);
    }

    fn suppress(&mut self, framework_id: &FrameworkId, roles: &BTreeSet<Role>) {
        let Some(framework) = self.known_framework(framework_id) else { return };
        let Some(mut demand) = self.frameworks[framework].demand.clone() else { return };
        let meant = demand.roles.iter().filter(|role| roles.is_empty() || roles.contains(role));
        demand.suppressed.extend(meant.cloned());
        self.set_demand(framework, Some(demand));
    }

    fn revive(&mut self, framework_id: &FrameworkId, roles: &BTreeSet<Role>) {
        let Some(framework) = self.known_framework(framework_id) else { return };
        let Some(mut demand) = self.frameworks[framework].demand.clone() else { return };
        let meant = |role: &Role| roles.is_empty() || roles.contains(role);
        demand.suppressed.retain(|role| !meant(role));
        let meant: Vec<u32> =
            demand.roles.iter().filter(|role| meant(role)).filter_map(|role| self.tree.slot(role)).collect();
        for role in meant {
            self.drop_client_filters(framework, role);
        }
        self.set_demand(framework, Some(demand));
    }

    fn set_weights(&mut self, weights: &BTreeMap<Role, u64>) {
        self.tree.set_weights(weights);
    }

    fn set_quotas(&mut self, quotas: &BTreeMap<Role, Quota>) {
        self.quotas = Quotas::new(quotas, &mut self.names);
        for (role, state) in self.roles.iter_mut() {
            state.quota = self.quotas.slot_of(self.tree.name(role));
        }
        for slot in self.agent_slots.values() {
            let agent = &mut self.agents[*slot];
            *agent.headroom = agent.current_headroom(&self.names);
            self.quotas.replace_free(&Default::default(), &agent.headroom);
        }
        for (slot, used) in self.quota_use() {
            self.quotas.add(Some(slot), &used);
        }
        self.wake_parked = true;
    }

    fn supports_quota_of(&self, resource: &str) -> bool {
        self.names.has_number(resource)
    }

    fn allocate(&mut self, now: Time, _: Time) -> Vec<Grant> {
        self.cycle(now)
    }

    fn withheld_on(
        &self,
        now: Time,
        framework_id: &FrameworkId,
        role: &Role,
        needed: &Resources,
        agent_ids: &[&AgentId],
    ) -> Vec<Withheld> {
        let check = OfferCheck { now, framework_id, role, needed, unmet: &self.quotas.unmet_guarantees() };
        agent_ids.iter().map(|agent_id| self.withheld_from(&check, agent_id)).collect()
    }

    fn set_claims(
        &mut self,
        framework_id: &FrameworkId,
        role: &Role,
        claims: Option<BTreeMap<AgentId, Resources>>,
    ) {
        self.claim(framework_id, role, claims);
    }

    fn assign(&mut self, grant: &Grant) {
        self.record_grant(grant);
    }

    fn admits(&self, framework_id: &FrameworkId, role: &Role, agent_id: &AgentId) -> bool {
        let Some((role, client)) = self.client_slots(framework_id, role) else { return false };
        let Some(agent) = self.agent_slots.get(agent_id).map(|slot| &self.agents[*slot]) else {
            return false;
        };
        let needs_capability = self.config.filter_gpu_resources && agent.gpus;
        agent.active
            && (!needs_capability || self.roles[role].gpus.contains(client))
            && !agent.exclusions.of(role).is_some_and(|clients| clients.contains(client))
    }

    fn denied_by_quotas(&self, role: &Role, more: &Resources, released: &Resources) -> Option<Withheld> {
        let quota = self.quotas.slot_of(role);
        let more = self.names.unreserved(more);
        let mut free = self.quotas.free();
        free.add(&self.names.unreserved(released));
        if let Some(limited) = self.quotas.exceeded_limit(quota, &more) {
            return Some(Withheld::RoleLimit(limited));
        }
        let is_denied = self.quotas.any_needs() && !self.quotas.allowance(quota, free).contains(&more);
        is_denied.then(|| Withheld::Guarantees(self.quotas.unmet_guarantees()))
    }

    fn is_contested(&self, grant: &Grant) -> bool {
        self.has_rival(grant)
    }

    fn gauges(&self) -> Vec<(String, u64)> {
        self.role_gauges()
    }

    fn allocated(&self, agent_id: &AgentId) -> BTreeMap<(FrameworkId, Role), Resources> {
        let Some(slot) = self.agent_slots.get(agent_id) else { return BTreeMap::new() };
        let allocations = self.agents[*slot].allocations.iter();
        allocations
            .map(|allocation| {
                let framework_id = self.frameworks[allocation.framework].id.clone();
                let role = self.tree.name(allocation.role).clone();
                ((framework_id, role), allocation.resources.clone())
            })
            .collect()
    }

    fn check(&self) {
        self.check_books();
        self.check_quotas();
        self.check_filters();
        self.check_exclusions();
        self.check_waiting();
    }
}

impl Hierarchical {
    /// Makes an agent a candidate of the next cycle if it has free resources.
    pub(super) fn wake(&mut self, slot: u32) {
        self.update_headroom(slot);
        let agent = &self.agents[slot];
        self.parked.remove(slot);
        self.limited.remove(slot);
        if agent.active && !agent.free.is_empty() {
            self.candidates.insert(slot);
        } else {
            self.candidates.remove(slot);
        }
    }

    fn add_filter(&mut self, agent: u32, framework: u32, role: &Role, rejected: &Resources, until: Time) {
        let subscribed = |demand: &FrameworkDemand| demand.active && demand.roles.contains(role);
        if !self.frameworks.find(framework).and_then(|one| one.demand.as_ref()).is_some_and(subscribed) {
            return;
        }
        let role = self.tree.slot(role).expect("a subscribed role must have a slot");
        let client = self.frameworks[framework].clients[&role];
        let clients = &mut self.roles[role].sorter;
        for forgotten in self.agents[agent].filters.add(role, client, rejected, until) {
            clients[forgotten].filtered.remove(&agent);
        }
        clients[client].filtered.insert(agent);
        self.expiries.add(until, Expiry { agent, role, client });
        self.wake(agent);
        if self.expiries.len() > self.expiries_bound.max(1024) {
            self.clear_expiries();
        }
    }

    /// Rebuilds the expiries from the existing filters.
    fn clear_expiries(&mut self) {
        let mut expiries = Expiries::default();
        for (agent, state) in self.agents.iter() {
            for (role, client, until) in state.filters.iter() {
                expiries.add(until, Expiry { agent, role, client });
            }
        }
        self.expiries_bound = expiries.len() * 2;
        self.expiries = expiries;
    }

    fn drop_agent_filters(&mut self, slot: u32) {
        let filters = std::mem::take(&mut self.agents[slot].filters);
        for (role, client, _) in filters.iter() {
            let role = &mut self.roles[role];
            role.sorter[client].filtered.remove(&slot);
        }
    }

    /// Removes all filters of a framework in a role.
    pub(super) fn drop_client_filters(&mut self, framework: u32, role: u32) {
        let Some(&client) = self.frameworks[framework].clients.get(&role) else { return };
        let state = &mut self.roles[role];
        let filtered = &mut state.sorter[client].filtered;
        for agent in std::mem::take(filtered) {
            self.agents[agent].filters.remove(role, client, None);
            self.wake(agent);
        }
    }
}
