//! The times of allocations. Resources that become free, and new demand, are offered at once. Not in Mesos, which offers
//! released resources only in its regular allocation.
//!
//! Three rules keep this from becoming a loop:
//!
//! 1. A framework that declines resources does not get them again before the next regular allocation, even if it sets no
//!    filter. So they pass from framework to framework only once.
//! 2. A framework can undo that by reviving. If it does so repeatedly without using an offer, its calls cause no more
//!    allocations until the next regular one.
//! 3. Each allocation has a cost. When the costs exceed their share of the time, the next allocation waits, but never longer
//!    than for the regular one.

use std::collections::BTreeMap;
use std::time::Duration;

use libactor::Time;
use protocol::{Filters, FrameworkId};

use super::refuse_duration;
use crate::core::limits::{ALLOCATION_BURST, ALLOCATION_TIME_DIVISOR, MAX_UNUSED_DEMANDS};
use crate::core::{Master, Timer};

/// The state that limits allocations between the regular ones.
#[derive(Debug, Default)]
pub(super) struct Pace {
    next_regular: Time,
    /// The time at which the costs of all allocations so far are within their share.
    paid_at: Time,
    /// Number of times that a framework has asked for offers since it last used one, and since the last regular allocation.
    unused_demands: BTreeMap<FrameworkId, u32>,
}

impl Master {
    /// Sets the timer of the next regular allocation.
    pub(in crate::core) fn schedule_regular_allocation(&mut self, now: Time) {
        let pace = &mut self.offers.pace;
        pace.next_regular = now + self.config.allocation_interval;
        pace.unused_demands.clear();
        self.timers.set(Timer::Batch, pace.next_regular);
    }

    /// Schedules an allocation at the end of this turn, or after a pause if the master is busy. Several events cause one.
    pub(in crate::core) fn allocate_soon(&mut self, now: Time) {
        if !self.timers.is_set(&Timer::Allocate) {
            self.timers.set(Timer::Allocate, now.max(self.offers.pace.paid_at - ALLOCATION_BURST));
        }
    }

    /// Schedules an allocation for resources that tasks or quotas have released. They may change the plans of gangs.
    pub(in crate::core) fn allocate_released(&mut self, now: Time) {
        self.gangs.plan_again();
        self.allocate_soon(now);
    }

    /// Schedules an allocation because a framework has asked for offers.
    pub(in crate::core) fn allocate_on_demand(&mut self, now: Time, id: &FrameworkId) {
        let demands = self.offers.pace.unused_demands.entry(id.clone()).or_default();
        *demands = demands.saturating_add(1);
        self.allocate_after_call(now, id);
    }

    /// Schedules an allocation after a call of a framework, unless the framework keeps asking for offers that it does not use.
    pub(super) fn allocate_after_call(&mut self, now: Time, id: &FrameworkId) {
        let demands = self.offers.pace.unused_demands.get(id).copied().unwrap_or(0);
        if demands <= MAX_UNUSED_DEMANDS {
            self.allocate_soon(now);
        }
    }

    /// Records that a framework has used a part of an offer.
    pub(super) fn record_used_offer(&mut self, id: &FrameworkId) {
        self.offers.pace.unused_demands.remove(id);
    }

    /// Records the time that an allocation takes.
    pub(super) fn charge_allocation(&mut self, now: Time, cost: Duration) {
        let pace = &mut self.offers.pace;
        let paid_at = pace.paid_at.max(now) + cost.saturating_mul(ALLOCATION_TIME_DIVISOR);
        pace.paid_at = paid_at.min(now + self.config.allocation_interval);
    }

    /// Returns how long a framework is not offered the resources that it has declined.
    pub(super) fn decline_duration(&self, now: Time, filters: Filters) -> Duration {
        if filters.refuse.is_zero() {
            self.offers.pace.next_regular.since(now)
        } else {
            refuse_duration(filters).max(self.config.allocation_interval)
        }
    }
}
