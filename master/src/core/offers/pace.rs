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

use libactor::{Time, Timers};
use protocol::{Filters, FrameworkId};
use registry::State;

use super::refuse_duration;
use crate::core::agents::table::Agents;
use crate::core::limits::{ALLOCATION_BURST, ALLOCATION_TIME_DIVISOR, MAX_UNUSED_DEMANDS};
use crate::core::{MasterConfig, Timer};

/// The state that limits allocations between the regular ones.
#[derive(Debug, Default)]
pub(in crate::core) struct Pace {
    /// The time between regular allocations.
    interval: Duration,
    pause: Option<RecoveryPause>,
    next_regular: Time,
    /// The time at which the costs of all allocations so far are within their share.
    paid_at: Time,
    /// Number of times that a framework has asked for offers since it last used one, and since the last regular allocation.
    unused_demands: BTreeMap<FrameworkId, u32>,
}

/// The conditions that end the pause after a failover.
#[derive(Clone, Copy, Debug)]
struct RecoveryPause {
    /// Number of registered agents that is enough.
    agents: usize,
    until: Time,
}

impl Pace {
    pub(in crate::core) fn new(interval: Duration) -> Self {
        Self { interval, ..Self::default() }
    }

    /// Sets the timer of the next regular allocation.
    pub(in crate::core) fn schedule_regular_allocation(&mut self, timers: &mut Timers<Timer>, now: Time) {
        self.next_regular = now + self.interval;
        self.unused_demands.clear();
        timers.set(Timer::Batch, self.next_regular);
    }

    /// Schedules an allocation at the end of this turn, or after a pause if the master is busy. Several events cause one.
    pub(in crate::core) fn allocate_soon(&mut self, timers: &mut Timers<Timer>, now: Time) {
        if !timers.is_set(&Timer::Allocate) {
            timers.set(Timer::Allocate, now.max(self.paid_at - ALLOCATION_BURST));
        }
    }

    /// Schedules an allocation because a framework has asked for offers.
    pub(in crate::core) fn allocate_on_demand(
        &mut self,
        timers: &mut Timers<Timer>,
        now: Time,
        id: &FrameworkId,
    ) {
        let demands = self.unused_demands.entry(id.clone()).or_default();
        *demands = demands.saturating_add(1);
        self.allocate_after_call(timers, now, id);
    }

    /// Schedules an allocation after a call of a framework, unless the framework keeps asking for offers that it does not use.
    pub(super) fn allocate_after_call(&mut self, timers: &mut Timers<Timer>, now: Time, id: &FrameworkId) {
        let demands = self.unused_demands.get(id).copied().unwrap_or(0);
        if demands <= MAX_UNUSED_DEMANDS {
            self.allocate_soon(timers, now);
        }
    }

    /// Records that a framework has used a part of an offer.
    pub(super) fn record_used_offer(&mut self, id: &FrameworkId) {
        self.unused_demands.remove(id);
    }

    /// Records the time that an allocation takes.
    pub(super) fn charge_allocation(&mut self, now: Time, cost: Duration) {
        let paid_at = self.paid_at.max(now) + cost.saturating_mul(ALLOCATION_TIME_DIVISOR);
        self.paid_at = paid_at.min(now + self.interval);
    }

    /// Returns how long a framework is not offered the resources that it has declined.
    pub(super) fn decline_duration(&self, now: Time, filters: Filters) -> Duration {
        if filters.refuse.is_zero() {
            self.next_regular.since(now)
        } else {
            refuse_duration(filters).max(self.interval)
        }
    }

    /// Starts a pause if the registry has quotas. A new master knows their use only when the agents have returned, and
    /// would exceed limits before that. Source: Mesos, `HierarchicalAllocatorProcess::recover`.
    pub(in crate::core) fn pause_offers(&mut self, config: &MasterConfig, registry: &State, now: Time) {
        let agents = registry.admitted.len() * config.allocator_recovery_factor as usize / 1000;
        let pause = RecoveryPause { agents, until: now + config.allocator_recovery_timeout };
        self.pause = (!registry.quotas.is_empty()).then_some(pause);
    }

    /// Returns for how many agents the offers still wait, and until when. Returns nothing if they are not paused.
    pub(in crate::core) fn missing_agents(
        &self,
        agents: &Agents,
        registry: &State,
        now: Time,
    ) -> Option<(usize, Time)> {
        let RecoveryPause { agents: enough, until } = self.pause?;
        let missing = enough.saturating_sub(agents.registered().len());
        (missing > 0 && now < until && agents.recovered(registry).next().is_some())
            .then_some((missing, until))
    }

    pub(super) fn end_pause(&mut self) {
        self.pause = None;
    }
}
