//! The guarantees of roles. Other roles must leave their unused parts free, which the queue treats as one more limit: the
//! *headroom*. Source: Mesos.
//!
//! Scavengers may use the headroom, because the jobs of a guaranteed role preempt them. For all other jobs, the resources of
//! scavengers therefore count as free. The queue cannot see when another framework needs its guarantee. So it does not lend
//! the guarantee of a role that has such a framework, and ends the loans as soon as one subscribes.
//!
//! The master counts a MIG slice as a GPU. A job gets a slice only on request, so the queue keeps whole GPUs for a guarantee:
//! free slices are no part of the headroom of a job that may get a whole GPU.
//!
//! A scavenger may use the headroom only if the jobs of every guaranteed role can preempt it. Its resources do not
//! count as a use of its own role's guarantee.
//!
//! The master does not know the classes of tasks. If a launch fits only because of loans, the scheduler therefore
//! names its agents as `loan:AGENT/ROLE`, and the master checks only the limits of quotas, and the guarantees of
//! custom resources. Only the built-in scheduler may do this. A mark on each task would not do, because a job can
//! change its class while it runs. Other launches are checked in full, because they can race with the offers to other
//! frameworks.
//!
//! `ClusterUpdate::used_by_others` lists the guaranteed roles to which other frameworks are subscribed. Scavengers
//! must leave that part of the headroom, and each pass first preempts those that are in it. A new leader first waits
//! for its agents, because the guarantee may be free on one of them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use protocol::planning::{LENT_RESOURCES, RolePolicy};
use protocol::{Role, TeamName};

use super::handles::QueueView;
use super::quotas::{Allowance, Counted, LimitKey};
use super::waiting::GroupKey;
use crate::fleet::{Booking, BookingKey, LimitScope, Load, Standing, UNKNOWN};
use crate::store::TaskKey;

/// A way to count the headroom.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum HeadroomRule {
    /// The master's way, in which all tasks are alike.
    Strict,
    /// As if no scavenger ran.
    WithoutScavengers,
    /// Only for the roles that have other frameworks.
    OtherFrameworks,
}

impl HeadroomRule {
    pub(super) fn of(standing: &Standing) -> Self {
        if standing.gives_way { Self::OtherFrameworks } else { Self::WithoutScavengers }
    }
}

/// The state of the guarantees for one resource, in thousandths.
#[derive(Default)]
pub(super) struct GuaranteeBalance<'a> {
    /// The amount that all guarantees still need.
    unmet: u64,
    roles: BTreeMap<&'a Role, RoleBalance>,
}

/// The state of one guarantee, after those of the roles below are met. At most one of the amounts is not zero.
struct RoleBalance {
    unused: u64,
    surplus: u64,
}

impl GuaranteeBalance<'_> {
    /// Returns the part of the unmet guarantees that a role may use.
    fn assured(&self, role: &Role) -> u64 {
        if self.unmet == 0 {
            return 0;
        }
        let own = role.with_ancestors().filter_map(|role| self.roles.get(&role));
        own.map(|balance| balance.unused).fold(0, u64::saturating_add)
    }

    /// Counts the release of an amount by a role. Returns the part that no guarantee keeps from the `taker`.
    pub(super) fn release(&mut self, role: &Role, amount: u64, taker: Option<&Role>) -> u64 {
        let foreign = || role.with_ancestors().filter(|role| !taker.is_some_and(|taker| taker.is_in(role)));
        let released =
            foreign().filter_map(|role| self.roles.get(&role)).map(|one| one.surplus).fold(amount, u64::min);
        for role in foreign() {
            if let Some(balance) = self.roles.get_mut(&role) {
                balance.surplus -= released;
            }
        }
        released
    }
}

/// The priorities that the master's `--priorities` give to a role.
pub(super) struct RolePriorities {
    /// That of the top role of the team.
    pub(super) top: i32,
    /// That of a role below the top one.
    pub(super) inner: i32,
}

impl RolePriorities {
    pub(super) fn of(role: &Role, policy: &RolePolicy) -> Self {
        let path: Vec<Role> = role.with_ancestors().collect();
        let top_levels = if TeamName::of_personal_role(role.as_str()).is_some() { 2 } else { 1 };
        let (inner, top) = path.split_at(path.len().saturating_sub(top_levels));
        let priority =
            |roles: &[Role]| roles.iter().find_map(|role| policy.priorities.get(role)).map_or(0, |one| *one);
        Self { top: priority(top), inner: priority(inner) }
    }
}

/// Returns the highest role priority at which the jobs of all guaranteed roles, and of roles without a priority, can
/// preempt a scavenger.
pub(super) fn highest_yielding_priority(policy: &RolePolicy) -> i32 {
    let is_guaranteed = |role: &Role| {
        role.with_ancestors().any(|role| policy.guarantees.contains_key(&role))
            || policy.guarantees.keys().any(|guaranteed| guaranteed.is_in(role))
    };
    let low = policy.priorities.iter().filter(|(role, priority)| **priority < 0 && is_guaranteed(role));
    low.map(|(role, _)| RolePriorities::of(role, policy).top).fold(0, i32::min)
}

impl QueueView<'_> {
    pub(super) fn guarantee_balance(&self, name: &str, rule: HeadroomRule) -> GuaranteeBalance<'_> {
        let guarantees = &self.queue.roles.guarantees;
        let amount_of = |role: &Role| {
            let counts =
                rule != HeadroomRule::OtherFrameworks || self.queue.used_by_others.contains_key(role);
            guarantees.get(role)?.get(name).filter(|_| counts).map(|amount| amount.millis())
        };
        let mut balance = GuaranteeBalance::default();
        let mut unmet_below: BTreeMap<Role, u64> = BTreeMap::new();
        // A role is sorted before the roles below it.
        for role in guarantees.keys().rev() {
            let Some(amount) = amount_of(role) else { continue };
            let key =
                LimitKey { scope: LimitScope::Role(role.clone()), counted: Counted::Resource(name.into()) };
            let mut used = self.used_within(&key);
            if rule == HeadroomRule::WithoutScavengers {
                used = used
                    .saturating_sub(self.queue.consumption.scavenged(&key.scope).named(name).unwrap_or(0));
            }
            let below = unmet_below.remove(role).unwrap_or(0);
            let claimed = used.saturating_add(below);
            let unused = amount.saturating_sub(claimed);
            balance.roles.insert(role, RoleBalance { unused, surplus: claimed.saturating_sub(amount) });
            let sum = match role.with_ancestors().skip(1).find(|above| amount_of(above).is_some()) {
                Some(above) => unmet_below.entry(above).or_default(),
                None => &mut balance.unmet,
            };
            *sum = sum.saturating_add(unused).saturating_add(below);
        }
        balance
    }

    /// Reports whether the unused guarantee of a group's role covers the next start in any resource.
    pub(super) fn is_guaranteed(&self, group: &GroupKey) -> bool {
        let standing = &group.standing;
        let rule = if standing.gives_way { HeadroomRule::Strict } else { HeadroomRule::WithoutScavengers };
        group.shape.size.iter().any(|resource| {
            self.guarantee_balance(&resource.name, rule).assured(&standing.role)
                >= group.need(&resource.name).max(1)
        })
    }

    /// Returns the limit that the unused guarantees of other roles set for a resource, if there are any.
    pub(super) fn headroom(&self, group: &GroupKey, name: &str) -> Option<Allowance> {
        let rule = HeadroomRule::of(&group.standing);
        let mut headroom = self.headroom_by(rule, &group.standing.role, name, group.need(name))?;
        if name == "gpus" && self.fleet.may_bypass_slices(&group.shape.gpu_filter) {
            let slices = self.fleet.unused_slices();
            let unused = match rule {
                HeadroomRule::WithoutScavengers => slices.unclaimed,
                HeadroomRule::Strict | HeadroomRule::OtherFrameworks => slices.free,
            };
            headroom.max = headroom.max.saturating_sub(unused);
            headroom.key.counted = Counted::UnslicedGpus;
        }
        Some(headroom)
    }

    fn headroom_by(&self, rule: HeadroomRule, role: &Role, name: &str, needed: u64) -> Option<Allowance> {
        let balance = self.guarantee_balance(name, rule);
        let assured = balance.assured(role);
        let of_others = balance.unmet.saturating_sub(assured);
        let free = match rule {
            HeadroomRule::WithoutScavengers => self.fleet.unclaimed_load(),
            HeadroomRule::Strict | HeadroomRule::OtherFrameworks => self.fleet.free_load(),
        };
        let max = free.named(name).filter(|_| of_others > 0)?;
        let key = LimitKey { scope: LimitScope::Headroom, counted: Counted::Resource(name.into()) };
        Some(Allowance { key, max, used: of_others, assured, needed })
    }

    /// Reports whether the guarantees allow a launch only because scavengers give way.
    pub(super) fn needs_loan(&self, standing: &Standing, launched: Load) -> bool {
        let is_allowed_by = |rule| {
            LENT_RESOURCES.iter().all(|name| {
                let headroom =
                    self.headroom_by(rule, &standing.role, name, launched.named(name).unwrap_or(0));
                headroom.is_none_or(|headroom| headroom.available().max(headroom.assured) >= headroom.needed)
            })
        };
        !is_allowed_by(HeadroomRule::Strict) && is_allowed_by(HeadroomRule::of(standing))
    }

    /// Returns the scavengers that must end, so that the guarantees of other frameworks are free in one resource.
    pub(super) fn overdue_borrowers(&self, name: &str) -> Vec<TaskKey> {
        let amount = |load: Load| load.named(name).unwrap_or(0);
        let free = amount(self.fleet.free_load());
        if self.queue.used_by_others.is_empty() || amount(self.fleet.unclaimed_load()) == free {
            return Vec::new();
        }
        let mut balance = self.guarantee_balance(name, HeadroomRule::OtherFrameworks);
        let mut missing = balance.unmet.saturating_sub(free);
        if missing == 0 {
            return Vec::new();
        }
        let groups = self.queue.consumption.bookings_by_standing(&LimitScope::Headroom);
        let of_scavengers = groups
            .into_iter()
            .flat_map(|bookings| bookings.values().take_while(|one| one.standing.gives_way));
        let mut borrowers: Vec<&Booking> = of_scavengers.map(|booking| &**booking).collect();
        self.fleet.count_steps(borrowers.len());
        borrowers.retain(|one| {
            self.fleet.accepts_tasks(&one.agent_id) && (one.notice.is_some() || one.end < UNKNOWN)
        });
        // The tasks that are leaving already count first. Then those follow that would lose the least work.
        borrowers
            .sort_by_key(|booking| (booking.notice.is_some(), booking.standing.tier, Reverse(booking.start)));
        let mut victims = Vec::new();
        for booking in borrowers {
            // No other role can use reserved resources.
            let borrowed = Load::of(&booking.resources.filtered(|one| one.reservations.is_empty()));
            let released = balance.release(&booking.standing.role, amount(borrowed), None).min(missing);
            missing -= released;
            if released > 0
                && booking.notice.is_some()
                && let BookingKey::Task(task) = &booking.key
            {
                victims.push(task.clone());
            }
        }
        victims
    }
}
