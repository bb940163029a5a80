//! Quotas of roles: limits, and guarantees for which resources are kept free.
//!
//! A role uses its quota with everything that is reserved for it or its descendants, and with their other allocations. Revocable
//! resources do not count. Source: Mesos.
//!
//! A role *needs* the unused part of its guarantee, or what its descendants need if that is more. Allocations that no guarantee
//! covers come from the *surplus*: free resources beyond the needs of all roles.

use std::collections::BTreeMap;

use protocol::Role;

use super::limits::MAX_MEASURED_ROLES;
use super::vector::{Names, Vector, WIDTH};
use crate::hashed_map::HashedMap;
use protocol::{Amounts, Quota};

/// The quotas of all roles, and their use.
#[derive(Debug, Default)]
pub(super) struct Quotas {
    /// Parents come before their descendants.
    entries: Vec<RoleQuota>,
    slots: HashedMap<Role, u32>,
    /// What all roles need.
    needs: Vector,
    /// Free resources that are neither reserved nor revocable, on all active agents.
    free: Vector,
}

#[derive(Debug)]
struct RoleQuota {
    role: Role,
    /// The closest ancestor that has a quota.
    parent: Option<u32>,
    guarantee: Vector,
    /// `u64::MAX`: no limit.
    limit: Vector,
    used: Vector,
    /// What the closest descendants with quotas need.
    needs_below: Vector,
}

impl RoleQuota {
    #[inline(always)]
    fn needs(&self) -> Vector {
        let mut needs = self.guarantee;
        needs.subtract(&self.used);
        needs.raise_to(&self.needs_below);
        needs
    }
}

/// Maximum number of roles that an explanation names.
const MAX_NAMED_ROLES: usize = 10;

impl Quotas {
    /// Creates quotas that are not used yet.
    pub(super) fn new(quotas: &BTreeMap<Role, Quota>, names: &mut Names) -> Self {
        let mut new = Self::default();
        // A role is sorted before its descendants.
        for (role, quota) in quotas {
            quota.guarantees.keys().chain(quota.limits.keys()).for_each(|name| names.register_name(name));
            let entry = RoleQuota {
                role: role.clone(),
                parent: new.slot_of(role),
                guarantee: names.amounts(&quota.guarantees, 0),
                limit: names.amounts(&quota.limits, u64::MAX),
                used: Vector::default(),
                needs_below: Vector::default(),
            };
            new.slots.insert(role.clone(), new.entries.len() as u32);
            new.entries.push(entry);
        }
        for slot in (0..new.entries.len()).rev() {
            let needs = new.entries[slot].needs();
            match new.entries[slot].parent {
                Some(parent) => new.entries[parent as usize].needs_below.add(&needs),
                None => new.needs.add(&needs),
            }
        }
        new
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the quota that applies to a role: its own, or that of the closest ancestor.
    pub(super) fn slot_of(&self, role: &Role) -> Option<u32> {
        if self.is_empty() {
            return None;
        }
        role.with_ancestors().find_map(|role| self.slots.get(&role).copied())
    }

    /// Adds to what a role uses.
    pub(super) fn add(&mut self, slot: Option<u32>, amounts: &Vector) {
        self.change(slot, |used| used.add(amounts));
    }

    /// Subtracts from what a role uses.
    pub(super) fn subtract(&mut self, slot: Option<u32>, amounts: &Vector) {
        self.change(slot, |used| used.subtract(amounts));
    }

    fn change(&mut self, slot: Option<u32>, change: impl Fn(&mut Vector)) {
        let mut slot = slot;
        let mut below = None::<(Vector, Vector)>;
        while let Some(at) = slot {
            let entry = &mut self.entries[at as usize];
            let before = entry.needs();
            if let Some((before, after)) = below {
                entry.needs_below.subtract(&before);
                entry.needs_below.add(&after);
            }
            change(&mut entry.used);
            below = Some((before, entry.needs()));
            slot = entry.parent;
        }
        if let Some((before, after)) = below {
            self.needs.subtract(&before);
            self.needs.add(&after);
        }
    }

    /// Returns the free resources that can meet guarantees.
    pub(super) fn free(&self) -> Vector {
        self.free
    }

    /// Replaces an agent's part of the free resources.
    pub(super) fn replace_free(&mut self, before: &Vector, after: &Vector) {
        self.free.subtract(before);
        self.free.add(after);
    }

    /// Records a grant of resources that are neither reserved nor revocable.
    pub(super) fn grant(&mut self, slot: Option<u32>, amounts: &Vector) {
        self.free.subtract(amounts);
        self.add(slot, amounts);
    }

    /// Whether any guarantee is not met.
    pub(super) fn any_needs(&self) -> bool {
        !self.needs.is_zero()
    }

    /// Returns what a role may have because of guarantees that are not met.
    pub(super) fn guaranteed(&self, slot: Option<u32>) -> Vector {
        let mut guaranteed = Vector::default();
        let mut slot = slot;
        while let Some(at) = slot {
            let entry = &self.entries[at as usize];
            // Descendants with guarantees of their own have priority.
            let mut needs = entry.guarantee;
            needs.subtract(&entry.used);
            needs.subtract(&entry.needs_below);
            guaranteed.add(&needs);
            slot = entry.parent;
        }
        guaranteed
    }

    /// Returns how much of the `free` resources a role may have: what is guaranteed and the surplus, up to its limits.
    pub(super) fn allowance(&self, slot: Option<u32>, free: Vector) -> Vector {
        let mut left = free;
        let mut slot = slot;
        left.subtract(&self.needs);
        left.add(&self.guaranteed(slot));
        while let Some(at) = slot {
            let entry = &self.entries[at as usize];
            left = left.combine(&entry.unused(), u64::min);
            slot = entry.parent;
        }
        left
    }

    /// Returns the closest role whose limit these further amounts would exceed.
    pub(super) fn exceeded_limit(&self, slot: Option<u32>, amounts: &Vector) -> Option<Role> {
        let mut at = slot;
        while let Some(slot) = at {
            let entry = &self.entries[slot as usize];
            if !entry.unused().contains(amounts) {
                return Some(entry.role.clone());
            }
            at = entry.parent;
        }
        None
    }

    /// Returns some of the roles whose guarantees are not met.
    pub(super) fn unmet_guarantees(&self) -> Vec<Role> {
        let unmet = self.entries.iter().filter(|entry| entry.needs() != Vector::default());
        unmet.take(MAX_NAMED_ROLES).map(|entry| entry.role.clone()).collect()
    }

    /// Returns the metrics of the quotas, in millionths.
    pub(super) fn gauges(&self, names: &Names, allocated: impl Fn(&Role) -> Vector) -> Vec<(String, u64)> {
        let mut gauges = Vec::new();
        for RoleQuota { role, guarantee, limit, used, .. } in self.entries.iter().take(MAX_MEASURED_ROLES) {
            let allocated = allocated(role);
            for (number, name) in names.all().iter().enumerate() {
                let is_guaranteed = guarantee.0[number] > 0;
                let is_limited = limit.0[number] < u64::MAX;
                let any = is_guaranteed || is_limited;
                for (kind, amounts, exists) in [
                    ("guarantee", guarantee, is_guaranteed),
                    ("limit", limit, is_limited),
                    ("consumed", used, any),
                    ("offered_or_allocated", &allocated, any),
                ] {
                    if exists {
                        gauges.push((
                            format!("quota/roles/{role}/resources/{name}/{kind}"),
                            amounts.0[number].saturating_mul(1000),
                        ));
                    }
                }
            }
        }
        gauges
    }

    /// Panics if the use or the needs are wrong. `used` is what each role itself uses.
    pub(super) fn check(&self, used: &BTreeMap<u32, Vector>) {
        let mut sums = used.clone();
        let mut needs = Vector::default();
        for (slot, entry) in self.entries.iter().enumerate().rev() {
            let sum = sums.get(&(slot as u32)).copied().unwrap_or_default();
            assert_eq!(entry.used, sum, "{}: the used quota must be the sum of its uses", entry.role);
            let mut below = Vector::default();
            let children = self.entries.iter().filter(|child| child.parent == Some(slot as u32));
            children.for_each(|child| below.add(&child.needs()));
            assert_eq!(entry.needs_below, below, "{}: needs of descendants", entry.role);
            match entry.parent {
                Some(parent) => sums.entry(parent).or_default().add(&sum),
                None => needs.add(&entry.needs()),
            }
        }
        assert_eq!(self.needs, needs, "the needs must be those of all roles");
    }
}

impl RoleQuota {
    fn unused(&self) -> Vector {
        self.limit.combine(&self.used, |limit, used| match limit {
            u64::MAX => u64::MAX,
            limit => limit.saturating_sub(used),
        })
    }
}

impl Names {
    /// Returns amounts by the numbers of their names. `missing` stands for names without an amount.
    fn amounts(&self, amounts: &Amounts, missing: u64) -> Vector {
        let mut vector = Vector([missing; WIDTH]);
        for (name, amount) in amounts {
            if let Some(number) = self.number(name) {
                vector.0[number] = amount.millis();
            }
        }
        vector
    }
}
