//! A simple model of quotas: it recomputes everything, and finds by search what a role may have.

use std::collections::BTreeMap;

use protocol::resources::Value;
use protocol::{AgentId, Resource, Resources, Role, Scalar};

use super::Model;
use crate::Withheld;
use protocol::Quota;

const NAMES: [&str; 5] = ["cpus", "mem", "disk", "gpus", "licences"];
/// More than any agent has.
const MOST: u64 = 1 << 30;

fn amount(resources: &Resources, name: &str, counts: impl Fn(&Resource) -> bool) -> u64 {
    resources.filtered(counts).scalar(name).millis()
}

fn unreserved(resource: &Resource) -> bool {
    resource.reservations.is_empty()
}

impl Model {
    pub(super) fn set_quota(&mut self, role: Role, quota: Quota) {
        if quota == Quota::default() {
            self.quotas.remove(&role);
        } else {
            self.quotas.insert(role, quota);
        };
    }

    fn used(&self, role: &Role, name: &str) -> u64 {
        let reserved = self.agents.values().map(|(total, _)| {
            amount(total, name, |resource| !unreserved(resource) && resource.role().is_in(role))
        });
        let below = self.allocated.iter().filter(|((_, _, other), _)| other.is_in(role));
        reserved.sum::<u64>() + below.map(|(_, resources)| amount(resources, name, unreserved)).sum::<u64>()
    }

    fn free_amount(&self, name: &str) -> u64 {
        let active = self.agents.iter().filter(|(_, (_, active))| *active);
        active.map(|(agent, _)| amount(&self.free(agent), name, unreserved)).sum()
    }

    /// Returns what each role with a quota needs after `taker` has got `more`.
    fn needs(&self, name: &str, taker: &Role, more: u64) -> BTreeMap<&Role, u64> {
        let mut needs: BTreeMap<&Role, u64> = BTreeMap::new();
        for (role, quota) in self.quotas.iter().rev() {
            let used = self.used(role, name) + if taker.is_in(role) { more } else { 0 };
            let guarantee = quota.guarantees.get(name).map_or(0, |amount| amount.millis());
            needs.insert(role, guarantee.saturating_sub(used).max(self.sum_below(&needs, Some(role))));
        }
        needs
    }

    /// Sums the needs of the roles whose closest ancestor with a quota is `ancestor`.
    fn sum_below(&self, needs: &BTreeMap<&Role, u64>, ancestor: Option<&Role>) -> u64 {
        let closest = |role: &Role| {
            self.quotas
                .keys()
                .filter(|other| *other != role && role.is_in(other))
                .max_by_key(|other| other.as_str().len())
        };
        needs.iter().filter(|(role, _)| closest(role) == ancestor).map(|(_, needs)| needs).sum()
    }

    fn total_needs(&self, name: &str, taker: &Role, more: u64) -> u64 {
        self.sum_below(&self.needs(name, taker, more), None)
    }

    /// Returns how much a role may have. Whatever no guarantee covers must come from the surplus.
    fn allowance(&self, role: &Role, name: &str) -> u64 {
        let needs = self.total_needs(name, role, 0);
        let surplus = self.free_amount(name).saturating_sub(needs);
        let uncovered = |more: u64| more - (needs - self.total_needs(name, role, more));
        let mut most = 0;
        let mut excess = MOST;
        while most + 1 < excess {
            let middle = (most + excess) / 2;
            if uncovered(middle) <= surplus {
                most = middle;
            } else {
                excess = middle;
            }
        }
        most.min(self.below_limits(role, name).map_or(MOST, |(left, _)| left))
    }

    /// Returns what a role can use until the first limit, and the role that has it.
    fn below_limits(&self, role: &Role, name: &str) -> Option<(u64, &Role)> {
        let limits =
            self.quotas.iter().filter(|(other, _)| role.is_in(other)).filter_map(|(other, quota)| {
                Some((quota.limits.get(name)?.millis().saturating_sub(self.used(other, name)), other))
            });
        limits.min()
    }

    /// Returns the free resources of an agent that a role may have.
    pub(super) fn part_for(&self, role: &Role, agent: &AgentId) -> Resources {
        let free = self.free(agent).allocatable_to(role);
        if self.quotas.is_empty() {
            return free;
        }
        let limited = |resource: &Resource| {
            let mut resource = resource.clone();
            if let Value::Scalar(amount) = &mut resource.value
                && resource.reservations.is_empty()
            {
                let mut millis = amount.millis().min(self.allowance(role, &resource.name));
                if &*resource.name == "gpus" && millis < amount.millis() {
                    millis = millis / 1000 * 1000;
                }
                *amount = Scalar::from_millis(millis);
            }
            resource
        };
        free.iter().map(limited).collect()
    }

    /// Returns why a role may not have these resources.
    pub(super) fn quota_reason(&self, role: &Role, free: &Resources) -> Withheld {
        let exceeds = |other: &&Role| {
            NAMES.iter().any(|name| {
                let limit = self.quotas[*other].limits.get(*name).map(|limit| limit.millis());
                let used = self.used(other, name);
                limit.is_some_and(|limit| limit.saturating_sub(used) < amount(free, name, unreserved))
            })
        };
        let ancestors = self.quotas.keys().rev().filter(|other| role.is_in(other));
        if let Some(limited) = ancestors.into_iter().find(exceeds) {
            return Withheld::RoleLimit(limited.clone());
        }
        let needy = |other: &&Role| NAMES.iter().any(|name| self.needs(name, role, 0)[*other] > 0);
        Withheld::Guarantees(self.quotas.keys().filter(needy).cloned().collect())
    }

    /// Returns the use above limits and the missing headroom, by role and name. Grants must not increase them.
    pub(super) fn excess(&self) -> BTreeMap<(String, &'static str), u64> {
        let mut excess = BTreeMap::new();
        for name in NAMES {
            for (role, quota) in &self.quotas {
                if let Some(limit) = quota.limits.get(name) {
                    let above = self.used(role, name).saturating_sub(limit.millis());
                    excess.insert((format!("limit of {role}"), name), above);
                }
            }
            let needs = self.total_needs(name, &Role::default(), 0);
            excess.insert(("headroom".to_owned(), name), needs.saturating_sub(self.free_amount(name)));
        }
        excess
    }
}
