//! Frameworks, clients and allocations of [`Hierarchical`].

use protocol::{DEFAULT_WEIGHT, FrameworkId, Resources, Role};

use super::FrameworkDemand;
use super::bits::Bits;
use super::hierarchical::{Framework, Hierarchical, RoleMember, RoleState};
use super::sorter::Sorter;
use super::vector::Vector;

impl Hierarchical {
    /// Returns the slot of a framework; a new one has no demand yet.
    pub(super) fn framework(&mut self, id: &FrameworkId) -> u32 {
        let new = || Framework { id: id.clone(), demand: None, clients: Default::default() };
        *self.framework_slots.entry(id.clone()).or_insert_with(|| self.frameworks.insert(new()))
    }

    /// Returns the slot of a framework that has been added.
    pub(super) fn known_framework(&self, id: &FrameworkId) -> Option<u32> {
        let slot = *self.framework_slots.get(id)?;
        self.frameworks[slot].demand.is_some().then_some(slot)
    }

    /// Returns the slots of a role and of a framework as its client.
    pub(super) fn client_slots(&self, id: &FrameworkId, role: &Role) -> Option<(u32, u32)> {
        let role = self.tree.slot(role)?;
        Some((role, *self.frameworks[self.known_framework(id)?].clients.get(&role)?))
    }

    /// Removes a framework that has neither demand nor allocations.
    pub(super) fn forget_framework(&mut self, slot: u32) {
        let gone = |framework: &Framework| framework.demand.is_none() && framework.clients.is_empty();
        if self.frameworks.find(slot).is_some_and(gone) {
            let framework = self.frameworks.remove(slot);
            self.framework_slots.swap_remove(&framework.id);
        }
    }

    /// Returns the slots of a role and of the framework as a client of it, creating them if needed.
    fn client(&mut self, framework: u32, name: &Role) -> (u32, u32) {
        let role = self.tree.insert(name);
        let sorter = self.config.framework_sorter;
        let state = self.roles.entry(role).get_or_insert_with(|| RoleState {
            sorter: Sorter::new(sorter),
            gpus: Bits::default(),
            claimants: Bits::default(),
            kinds: Default::default(),
            constrained: Default::default(),
            minimums: Default::default(),
            quota: self.quotas.slot_of(name),
        });
        let Framework { id, clients, .. } = &mut self.frameworks[framework];
        let client = *clients.entry(role).or_insert_with(|| {
            state.sorter.insert(id.clone(), DEFAULT_WEIGHT, RoleMember { framework, ..RoleMember::default() })
        });
        (role, client)
    }

    /// Removes a framework from a role in which it has neither a subscription nor allocations, and the role with its
    /// last client.
    fn forget_client(&mut self, framework: u32, role: u32) {
        let Some(&client) = self.frameworks[framework].clients.get(&role) else { return };
        let name = self.tree.name(role);
        let subscribed = |demand: &FrameworkDemand| demand.roles.contains(name);
        let state = &mut self.roles[role];
        if self.frameworks[framework].demand.as_ref().is_some_and(subscribed)
            || state.sorter[client].agents > 0
        {
            return;
        }
        state.sorter.remove(client);
        state.gpus.remove(client);
        self.frameworks[framework].clients.remove(&role);
        if state.sorter.is_empty() {
            self.tree.remove(role);
            *self.roles.entry(role) = None;
        }
    }

    /// Sets a framework's demand; `None` if the framework was removed. Drops filters in roles in which it is no longer
    /// active.
    pub(super) fn set_demand(&mut self, slot: u32, demand: Option<FrameworkDemand>) {
        for role in demand.iter().flat_map(|demand| &demand.roles) {
            self.client(slot, role);
        }
        let (active, gpus) = demand.as_ref().map_or((false, false), |demand| (demand.active, demand.gpus));
        let before = std::mem::replace(&mut self.frameworks[slot].demand, demand);
        for (role, client) in self.frameworks[slot].clients.clone() {
            self.constrain(slot, role, client, before.as_ref());
            self.set_minimum(slot, role, client);
            let name = self.tree.name(role);
            let demand = self.frameworks[slot].demand.as_ref();
            let subscribed = active && demand.is_some_and(|demand| demand.roles.contains(name));
            let wanted = subscribed && demand.is_some_and(|demand| !demand.suppressed.contains(name));
            let state = &mut self.roles[role];
            let wanted = wanted || (subscribed && state.claimants.contains(client));
            state.sorter.set_priority(client, demand.map_or(0, |demand| demand.priority));
            let more_gpus = gpus && !state.gpus.contains(client);
            if gpus {
                state.gpus.insert(client);
            } else {
                state.gpus.remove(client);
            }
            let changed = state.sorter.set_active(client, wanted);
            self.wake_parked |= wanted && (changed || more_gpus);
            let other_kinds = demand.is_some_and(|demand| state.kinds.set(client, demand.special));
            self.wake_parked |= wanted && other_kinds;
            let any = state.sorter.any_active();
            self.tree.set_active(role, any);
            if !subscribed {
                self.drop_client_filters(slot, role);
                self.drop_claims(role, client);
            }
            self.forget_client(slot, role);
        }
    }

    /// Replaces a framework's allocation of an agent in a role.
    pub(super) fn set_allocation(&mut self, agent: u32, framework: u32, name: &Role, resources: Resources) {
        let (role, client) = self.client(framework, name);
        let after = self.names.vector(&resources);
        let has = !resources.is_empty();
        let held = self.agents[agent].allocation(framework, role);
        let had = held.is_some();
        let before = held.map_or_else(Vector::default, |held| self.names.vector(held));
        if !self.quotas.is_empty() {
            let held = held.cloned().unwrap_or_default();
            self.use_quota(role, &held, &resources);
        }
        self.agents[agent].set_allocation(framework, role, resources, &self.names);
        let state = &mut self.roles[role];
        state.sorter.add(client, &after);
        self.tree.add(role, &after);
        state.sorter[client].agents += usize::from(!had);
        self.subtract_released(framework, role, &before, has);
        self.wake(agent);
    }

    /// Releases resources of a framework, at most as much as it has.
    pub(super) fn release(&mut self, agent: u32, framework: u32, name: &Role, resources: &Resources) {
        let Some(role) = self.tree.slot(name) else { return };
        if let Some((vector, left)) = self.agents[agent].release(framework, role, resources, &self.names) {
            self.use_quota(role, resources, &Resources::new());
            self.subtract_released(framework, role, &vector, left);
            self.wake(agent);
        } else if let Some(held) = self.agents[agent].allocation(framework, role) {
            let mut left = held.clone();
            left -= resources;
            self.set_allocation(agent, framework, name, left);
        }
    }

    /// Subtracts released resources from a framework's sums. `left` says whether it still has an allocation on the
    /// agent.
    pub(super) fn subtract_released(&mut self, framework: u32, role: u32, vector: &Vector, left: bool) {
        let client = self.frameworks[framework].clients[&role];
        let state = &mut self.roles[role];
        state.sorter.subtract(client, vector);
        self.tree.subtract(role, vector);
        if !left {
            state.sorter[client].agents -= 1;
            self.forget_client(framework, role);
        }
    }
}
