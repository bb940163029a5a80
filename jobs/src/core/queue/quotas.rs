//! The limits of roles, teams and users, and the guarantees of roles. The master enforces the quotas of roles too; the
//! scheduler needs them to plan and to explain.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use access::QueueLimits;
use api::job_file::JobId;
use protocol::{Resources, Role, Scalar, TeamName};

use super::bookings::Booking;
use super::load::Load;
use super::waiting::GroupKey;
use crate::core::Jobs;

/// The jobs that count against one limit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LimitScope {
    Role(Role),
    Team(TeamName),
    User(String),
}

impl fmt::Display for LimitScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Role(role) => write!(f, "the role '{role}'"),
            Self::Team(team) => write!(f, "the team '{team}'"),
            Self::User(user) => write!(f, "the user '{user}'"),
        }
    }
}

/// The thing that a limit counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Counted {
    Resource(String),
    RunningJobs,
}

impl fmt::Display for Counted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Resource(name) => f.write_str(name),
            Self::RunningJobs => f.write_str("running jobs"),
        }
    }
}

/// Identifies a limit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LimitKey {
    pub(super) scope: LimitScope,
    pub(super) counted: Counted,
}

/// The amount for which one job counts.
pub(super) const ONE_JOB: u64 = 1000;

/// A limit as it concerns the next start of a job. All amounts are in thousandths.
#[derive(Clone, Debug)]
pub(super) struct Allowance {
    pub(super) key: LimitKey,
    pub(super) max: u64,
    pub(super) used: u64,
    /// The part of `used` that services and other frameworks have, and may never release.
    pub(super) lasting: u64,
    pub(super) needed: u64,
}

impl Allowance {
    /// Reports whether the job is within the limit once the batch tasks have ended.
    pub(super) fn is_reachable(&self) -> bool {
        self.lasting.saturating_add(self.needed) <= self.max
    }
}

/// The parts of limits that are kept for waiting jobs, so that smaller jobs behind them cannot starve them.
#[derive(Debug, Default)]
pub(super) struct Pledges(BTreeMap<LimitKey, Pledge>);

#[derive(Debug)]
struct Pledge {
    job: JobId,
    amount: u64,
}

impl Pledges {
    /// Keeps the need of a job within a limit, unless an earlier job waits for the same limit.
    pub(super) fn add(&mut self, job: &JobId, allowance: &Allowance) {
        self.0.entry(allowance.key.clone()).or_insert(Pledge { job: job.clone(), amount: allowance.needed });
    }

    /// Returns the amount that is kept for another job.
    pub(super) fn against(&self, job: &JobId, allowance: &Allowance) -> u64 {
        self.0.get(&allowance.key).filter(|pledge| pledge.job != *job).map_or(0, |pledge| pledge.amount)
    }

    /// Returns how often a job can start within a limit.
    pub(super) fn starts_within(&self, job: &JobId, allowance: &Allowance) -> u64 {
        allowance.max.saturating_sub(allowance.used).saturating_sub(self.against(job, allowance))
            / allowance.needed
    }
}

#[derive(Debug, Default)]
struct ScopeUse {
    all: Resources,
    of_services: Resources,
    /// Number of tasks of each batch job.
    jobs: BTreeMap<JobId, usize>,
}

/// The booked resources by scope.
#[derive(Debug, Default)]
pub(super) struct Consumption(BTreeMap<LimitScope, ScopeUse>);

impl Consumption {
    pub(super) fn batch_jobs(&self, scope: &LimitScope) -> impl Iterator<Item = &JobId> + use<'_> {
        self.0.get(scope).into_iter().flat_map(|used| used.jobs.keys())
    }

    pub(super) fn add(&mut self, booking: &Booking) {
        for scope in &booking.standing.scopes {
            let used = self.0.entry(scope.clone()).or_default();
            used.all += &booking.size;
            if booking.is_batch {
                *used.jobs.entry(booking.key.job().clone()).or_default() += 1;
            } else {
                used.of_services += &booking.size;
            }
        }
    }

    pub(super) fn remove(&mut self, booking: &Booking) {
        for scope in &booking.standing.scopes {
            let Some(used) = self.0.get_mut(scope) else { continue };
            used.all -= &booking.size;
            match used.jobs.get_mut(booking.key.job()) {
                Some(1) => drop(used.jobs.remove(booking.key.job())),
                Some(tasks) => *tasks -= 1,
                None => used.of_services -= &booking.size,
            }
            if used.all.is_empty() && used.jobs.is_empty() {
                self.0.remove(scope);
            }
        }
    }
}

impl GroupKey {
    /// Returns the amount of a resource that one start needs, in thousandths.
    pub(super) fn need(&self, name: &str) -> u64 {
        self.shape.size.scalar(name).millis().saturating_mul(self.shape.members as u64)
    }
}

impl Jobs {
    fn maxima(&self, scope: &LimitScope) -> BTreeMap<Counted, Scalar> {
        let directory = &self.policy.directory;
        let limits = match scope {
            LimitScope::Role(role) => {
                let limits = self.queue.roles.limits.get(role).into_iter().flatten();
                return limits.map(|(name, max)| (Counted::Resource(name.clone()), *max)).collect();
            }
            LimitScope::Team(team) if team.is_default() => QueueLimits::default(),
            LimitScope::Team(team) => directory.team(team).queue,
            LimitScope::User(name) => directory.users.get(name).map(|user| user.queue).unwrap_or_default(),
        };
        let mut maxima = BTreeMap::new();
        if let Some(gpus) = limits.gpus {
            maxima.insert(Counted::Resource("gpus".to_owned()), Scalar::from_units(gpus));
        }
        if let Some(jobs) = limits.running_jobs {
            maxima.insert(Counted::RunningJobs, Scalar::from_units(jobs));
        }
        maxima
    }

    fn allowance_within(&self, key: LimitKey, max: Scalar, group: &GroupKey) -> Allowance {
        let unused = ScopeUse::default();
        let own = self.queue.consumption.0.get(&key.scope).unwrap_or(&unused);
        let max = max.millis();
        let Counted::Resource(name) = &key.counted else {
            let needed = if group.starts_job { ONE_JOB } else { 0 };
            return Allowance { key, max, used: own.jobs.len() as u64 * ONE_JOB, lasting: 0, needed };
        };
        let of_others = match &key.scope {
            LimitScope::Role(role) => self.queue.used_by_others.get(role).map(|used| used.scalar(name)),
            LimitScope::Team(_) | LimitScope::User(_) => None,
        };
        let of_others = of_others.unwrap_or(Scalar::ZERO);
        Allowance {
            max,
            used: (own.all.scalar(name) + of_others).millis(),
            lasting: (own.of_services.scalar(name) + of_others).millis(),
            needed: group.need(name),
            key,
        }
    }

    /// Returns the limits against which the next start of a group counts.
    pub(super) fn allowances(&self, group: &GroupKey) -> Vec<Allowance> {
        let mut allowances = Vec::new();
        for scope in &group.standing.scopes {
            for (counted, max) in self.maxima(scope) {
                allowances.push(self.allowance_within(
                    LimitKey { scope: scope.clone(), counted },
                    max,
                    group,
                ));
            }
        }
        allowances.retain(|allowance| allowance.needed > 0);
        allowances
    }

    /// Returns how often a group can start without resources that are guaranteed to other roles. Absent if no such
    /// guarantee is unmet. Source: Mesos, which keeps this headroom free.
    pub(super) fn starts_beside_guarantees(&self, group: &GroupKey) -> Option<u64> {
        let earlier = self.queue.plan.first_beside_guarantees.as_deref().filter(|first| *first != group);
        self.starts_within_headroom(group, self.queue.fleet.free_load, earlier)
    }

    /// Keeps the need of the first job that waits beside unmet guarantees, provided that batch tasks will free enough.
    pub(super) fn pledge_beside_guarantees(&mut self, group: &Arc<GroupKey>) {
        let eventually_free = self.queue.fleet.free_load.plus(self.queue.fleet.passing_load);
        if self.starts_within_headroom(group, eventually_free, None).is_some_and(|starts| starts > 0) {
            self.queue.plan.first_beside_guarantees.get_or_insert_with(|| group.clone());
        }
    }

    fn starts_within_headroom(
        &self,
        group: &GroupKey,
        free: Load,
        earlier: Option<&GroupKey>,
    ) -> Option<u64> {
        let guarantees = &self.queue.roles.guarantees;
        let of_resource = |name: &str| {
            let mut of_others = 0_u64;
            let mut own = 0;
            // The guarantee of a role includes those of the roles below it.
            for (role, amounts) in guarantees.iter().filter(|(role, _)| role.parent().is_none()) {
                let Some(amount) = amounts.get(name) else { continue };
                let key = LimitKey {
                    scope: LimitScope::Role(role.clone()),
                    counted: Counted::Resource(name.into()),
                };
                let unmet = amount.millis().saturating_sub(self.allowance_within(key, *amount, group).used);
                if group.standing.role.is_in(role) {
                    own = unmet;
                } else {
                    of_others = of_others.saturating_add(unmet);
                }
            }
            let free = free.named(name).filter(|_| of_others > 0)?;
            let free = free.saturating_sub(earlier.map_or(0, |earlier| earlier.need(name)));
            free.saturating_sub(of_others).max(own).checked_div(group.need(name))
        };
        group.shape.size.iter().filter_map(|resource| of_resource(&resource.name)).min()
    }
}
