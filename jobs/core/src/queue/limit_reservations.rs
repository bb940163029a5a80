//! Reserves a part of a limit, such as a team's GPUs, for the first job that waits at that limit. Otherwise smaller jobs would
//! keep the limit full. Backfill and preemption follow the same rules as for a reservation of agents.

use std::cmp::Reverse;
use std::sync::Arc;

use api::job_file::JobId;
use libactor::Time;

use super::guarantees::HeadroomRule;
use super::handles::{QueueEditor, QueueView};
use super::preemption::Victim;
use super::quotas::{Allowance, Counted, LimitKey};
use super::waiting::Demand;
use crate::fleet::{Booking, BookingKey, LimitScope, NEVER, Standing, UNKNOWN};

/// The part of a limit that is kept for a waiting job.
#[derive(Debug)]
pub(super) struct LimitReservation {
    job: JobId,
    standing: Arc<Standing>,
    start: Time,
    /// The part of the job's need, in thousandths, that no task releases until the start.
    amount: u64,
}

/// A part of a limit that becomes free when a task ends.
pub(super) struct LimitRelease<'a> {
    pub(super) at: Time,
    /// The amount, in thousandths.
    pub(super) amount: u64,
    booking: &'a Booking,
}

/// The first time at which the limits of a job have room for it.
#[derive(Clone, Copy)]
pub(super) struct LimitOpening {
    pub(super) at: Time,
    /// Whether the job preempts the last task for which it waits.
    pub(super) is_by_preemption: bool,
}

impl QueueView<'_> {
    fn limit_reservation_against(&self, demand: &Demand, key: &LimitKey) -> Option<&LimitReservation> {
        self.queue.plan.limit_reservations.get(key).filter(|reservation| reservation.job != *demand.name())
    }

    /// Returns how often a job can start now within a limit.
    pub(super) fn starts_within(&self, demand: &Demand, allowance: &Allowance) -> u64 {
        // An array counts as running for longer than the time limit of one task.
        let may_backfill = allowance.key.counted != Counted::RunningJobs;
        let kept = self
            .limit_reservation_against(demand, &allowance.key)
            .filter(|reservation| {
                !(may_backfill && self.makes_way(demand, &reservation.standing, reservation.start))
            })
            .map_or(0, |reservation| reservation.amount);
        allowance.available().saturating_sub(kept).max(allowance.assured) / allowance.needed
    }

    /// Returns the limits that allow no start of a job now.
    pub(super) fn reached_limits(&self, demand: &Demand) -> Vec<Allowance> {
        let mut reached = self.allowances(&demand.group);
        reached.retain(|allowance| self.starts_within(demand, allowance) == 0);
        reached
    }

    /// Returns the first releases within a limit, by their times. They add up to `wanted` if possible.
    pub(super) fn limit_releases(
        &self,
        waiting: &Standing,
        key: &LimitKey,
        wanted: u64,
    ) -> Vec<LimitRelease<'_>> {
        if key.counted == Counted::RunningJobs {
            return Vec::new();
        }
        let fleet = self.fleet;
        let is_headroom = key.scope == LimitScope::Headroom;
        let mut releases = Vec::new();
        for bookings in self.queue.consumption.bookings_by_standing(&key.scope) {
            // The headroom of this job includes the resources of scavengers already.
            if is_headroom
                && !waiting.gives_way
                && bookings.values().next().is_some_and(|one| one.standing.gives_way)
            {
                continue;
            }
            let mut missing = wanted;
            let mut rest = bookings.values();
            // Among tasks that must be preempted, those with the latest ends have usually done the least work.
            while missing > 0
                && let Some(first) = rest.clone().next()
            {
                let at = first.end_for(waiting, self.now);
                let next = if at < first.end { rest.next_back() } else { rest.next() };
                let Some(booking) = next.filter(|_| at < NEVER) else { break };
                fleet.count_steps(1);
                let at = booking.end_for(waiting, self.now);
                if at < NEVER && (!is_headroom || fleet.accepts_tasks(&booking.agent_id)) {
                    let amount = key.counted.amount_of(booking);
                    missing = missing.saturating_sub(amount);
                    releases.push(LimitRelease { at, amount, booking });
                }
            }
        }
        releases.sort_by_key(|LimitRelease { at, booking, .. }| {
            (*at, booking.end > *at, booking.standing.tier, Reverse(booking.start))
        });
        if is_headroom && let Some(name) = key.counted.resource() {
            self.withhold_guaranteed(waiting, name, &mut releases);
        }
        releases.retain(|release| release.amount > 0);
        releases
    }

    /// Reduces the releases of other roles to what they use beyond their guarantees. The rest stays theirs.
    fn withhold_guaranteed(&self, waiting: &Standing, name: &str, releases: &mut [LimitRelease<'_>]) {
        let mut balance = self.guarantee_balance(name, HeadroomRule::of(waiting));
        for release in releases {
            release.amount =
                balance.release(&release.booking.standing.role, release.amount, Some(&waiting.role));
        }
    }

    /// Returns the time at which the limits that a job has reached let it start.
    pub(super) fn limit_opening(&self, demand: &Demand, reached: &[Allowance]) -> LimitOpening {
        let without_preemption = |at| LimitOpening { at, is_by_preemption: false };
        let openings = reached.iter().map(|allowance| {
            if allowance.exceeds_max() {
                return without_preemption(NEVER);
            }
            let is_second = self.limit_reservation_against(demand, &allowance.key).is_some();
            if is_second || allowance.key.counted == Counted::RunningJobs {
                return without_preemption(UNKNOWN);
            }
            let mut missing = allowance.missing_for(1);
            for release in self.limit_releases(demand.standing(), &allowance.key, missing) {
                missing = missing.saturating_sub(release.amount);
                if missing == 0 {
                    let is_by_preemption = demand.standing().preempts(&release.booking.standing);
                    return LimitOpening { at: release.at, is_by_preemption };
                }
            }
            without_preemption(NEVER)
        });
        openings.max_by_key(|opening| opening.at).unwrap_or(without_preemption(self.now))
    }

    /// Returns how many of `wanted` starts a limit allows at a time, if the job preempts all that it may.
    pub(super) fn starts_at(&self, demand: &Demand, allowance: &Allowance, wanted: u64, start: Time) -> u64 {
        let at_once = self.starts_within(demand, allowance);
        if self.limit_reservation_against(demand, &allowance.key).is_some() {
            return at_once;
        }
        let releases = self.limit_releases(demand.standing(), &allowance.key, allowance.missing_for(wanted));
        let released =
            releases.iter().filter(|release| release.at <= start).map(|release| release.amount).sum();
        at_once.max(allowance.max.saturating_add(released).saturating_sub(allowance.used) / allowance.needed)
    }

    /// Returns the tasks that must be preempted, so that a limit has room for a number of starts at a time.
    pub(super) fn limit_victims(
        &self,
        demand: &Demand,
        allowance: &Allowance,
        starts: u64,
        start: Time,
    ) -> Vec<Victim> {
        if start >= UNKNOWN || self.starts_within(demand, allowance) >= starts {
            return Vec::new();
        }
        let mut missing = allowance.missing_for(starts);
        let mut releases = self.limit_releases(demand.standing(), &allowance.key, missing);
        releases.retain(|release| release.at <= start);
        releases.sort_by_key(|release| (release.booking.end > start, release.booking.standing.tier));
        let mut victims = Vec::new();
        for LimitRelease { amount, booking, .. } in releases {
            if missing > 0
                && booking.end > start
                && let BookingKey::Task(task) = &booking.key
            {
                victims.push(Victim { task: task.clone(), due: start - booking.notice.unwrap_or_default() });
            }
            missing = missing.saturating_sub(amount);
        }
        victims
    }
}

impl QueueEditor<'_> {
    /// Keeps the need of a job's next starts within a limit from a time on, unless an earlier job waits for the same limit.
    pub(super) fn reserve_limit(&mut self, demand: &Demand, allowance: &Allowance, starts: u64, start: Time) {
        if self.queue.plan.limit_reservations.contains_key(&allowance.key) {
            return;
        }
        let needed = allowance.needed.saturating_mul(starts);
        // Possible victims do not count: a later job must not become the cause of a further preemption.
        let view = self.view();
        let releases = view.limit_releases(demand.standing(), &allowance.key, needed);
        let ending =
            releases.iter().filter(|release| release.booking.end <= start && release.booking.end < UNKNOWN);
        let released: u64 = ending.map(|release| release.amount).sum();
        let reservation = LimitReservation {
            job: demand.name().clone(),
            standing: demand.group.standing.clone(),
            start,
            amount: needed.saturating_sub(released),
        };
        self.queue.plan.limit_reservations.insert(allowance.key.clone(), reservation);
    }
}
