//! The use of quotas by the agents and allocations of [`Hierarchical`].

use std::collections::BTreeMap;

use protocol::Resources;

use super::hierarchical::Hierarchical;
use super::vector::Vector;

impl Hierarchical {
    /// Records that an allocation to a role has changed. Reserved resources count for the role of their reservation, whether they
    /// are allocated or not.
    pub(super) fn use_quota(&mut self, role: u32, before: &Resources, after: &Resources) {
        if let Some(quota) = self.roles.find(role).and_then(|state| state.quota) {
            self.quotas.subtract(Some(quota), &self.names.unreserved(before));
            self.quotas.add(Some(quota), &self.names.unreserved(after));
        }
    }

    /// Records that the total resources of an agent have changed.
    pub(super) fn use_reservations(&mut self, before: &Resources, after: &Resources) {
        if self.quotas.is_empty() {
            return;
        }
        // A role without a quota may have used up what another one can have now.
        self.wake_limited = true;
        for (slot, amounts) in self.reserved(before) {
            self.quotas.subtract(Some(slot), &amounts);
        }
        for (slot, amounts) in self.reserved(after) {
            self.quotas.add(Some(slot), &amounts);
        }
    }

    /// Records that the free resources of an agent have changed.
    pub(super) fn update_headroom(&mut self, slot: u32) {
        if self.quotas.is_empty() {
            return;
        }
        let agent = &mut self.agents[slot];
        let headroom = agent.current_headroom(&self.names);
        self.quotas.replace_free(&std::mem::replace(&mut *agent.headroom, headroom), &headroom);
        // More free resources, or less use of a quota, can give any role more than before.
        self.wake_limited = true;
    }

    /// Computes the use of each quota, without that of its descendants.
    pub(super) fn quota_use(&self) -> BTreeMap<u32, Vector> {
        let mut used: BTreeMap<u32, Vector> = BTreeMap::new();
        for (_, agent) in self.agents.iter() {
            for (slot, amounts) in self.reserved(&agent.total) {
                used.entry(slot).or_default().add(&amounts);
            }
            for allocation in &agent.allocations {
                if let Some(slot) = self.roles[allocation.role].quota {
                    used.entry(slot).or_default().add(&self.names.unreserved(&allocation.resources));
                }
            }
        }
        used
    }

    /// Returns the reserved resources by the quota that applies to the role of their reservation.
    fn reserved(&self, total: &Resources) -> Vec<(u32, Vector)> {
        let reserved =
            total.iter().filter(|resource| !resource.reservations.is_empty() && !resource.revocable);
        let by_quota = reserved.filter_map(|resource| {
            Some((self.quotas.slot_of(&resource.role())?, self.names.vector(&resource.clone().into())))
        });
        by_quota.collect()
    }

    /// Checks the use of all quotas.
    pub(super) fn check_quotas(&self) {
        self.quotas.check(&self.quota_use());
        let mut free = Vector::default();
        self.agents.iter().for_each(|(_, agent)| free.add(&agent.current_headroom(&self.names)));
        assert!(
            self.quotas.is_empty() || self.quotas.free() == free,
            "the headroom must be that of all agents"
        );
    }
}
