//! The limits of roles, teams, users and QOS. The master enforces the quotas of roles too; the
//! scheduler needs them to plan and to explain.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use access::QueueLimits;
use api::job_file::JobId;
use api::jobs::WaitReason;
use libactor::Time;
use protocol::{QosName, Resources, Role, Scalar, TeamName, validate};

use super::handles::QueueView;
use super::waiting::GroupKey;
use crate::answers::Wait;
use crate::fleet::{Booking, BookingKey, LimitScope, Load, Standing, unsliced_gpus};

/// The thing that a limit counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Counted {
    Resource(String),
    /// The GPUs without MIG slices. Only the headroom counts them.
    UnslicedGpus,
    RunningJobs,
    /// Running jobs as Slurm counts them: each task of an array is one.
    Elements,
}

impl Counted {
    pub(super) fn resource(&self) -> Option<&str> {
        match self {
            Self::Resource(name) => Some(name),
            Self::UnslicedGpus => Some("gpus"),
            Self::RunningJobs | Self::Elements => None,
        }
    }

    /// Returns the amount that the end of a booking is expected to release, in thousandths.
    pub(super) fn amount_of(&self, booking: &Booking) -> u64 {
        match self {
            Self::Resource(name) => booking.size.scalar(name).millis(),
            Self::UnslicedGpus => unsliced_gpus(&booking.resources).min(booking.size.gpus().millis()),
            Self::RunningJobs => 0,
            Self::Elements => ONE_JOB * u64::from(booking.element.is_some() && booking.rank == 0),
        }
    }
}

impl fmt::Display for Counted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.resource().unwrap_or("running jobs"))
    }
}

/// Identifies a limit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LimitKey {
    pub(super) scope: LimitScope,
    pub(super) counted: Counted,
}

impl LimitKey {
    pub(super) fn wait_reason(&self) -> WaitReason {
        if !matches!(self.scope, LimitScope::Qos { .. }) {
            return WaitReason::Limit;
        }
        match self.counted.resource() {
            Some("gpus") => WaitReason::QosGpuLimit,
            Some(_) => WaitReason::QosCpuLimit,
            None => WaitReason::QosJobLimit,
        }
    }
}

/// The amount for which one job counts.
pub(super) const ONE_JOB: u64 = 1000;

/// A limit as it concerns the next start of a job. All amounts are in thousandths.
#[derive(Clone, Debug)]
pub(super) struct Allowance {
    pub(super) key: LimitKey,
    /// The limit; for the headroom, the free amount.
    pub(super) max: u64,
    /// The use; for the headroom, the unused guarantees of other roles.
    pub(super) used: u64,
    /// The amount that the job gets in any case: for the headroom, the unused guarantee of its own role.
    pub(super) assured: u64,
    pub(super) needed: u64,
}

impl Allowance {
    pub(super) fn is_headroom(&self) -> bool {
        self.key.scope == LimitScope::Headroom
    }

    /// Reports whether the job alone is too large for the limit.
    pub(super) fn exceeds_max(&self) -> bool {
        !self.is_headroom() && self.needed > self.max
    }

    pub(super) fn available(&self) -> u64 {
        self.max.saturating_sub(self.used)
    }

    /// Returns the amount that must be released before a number of starts.
    pub(super) fn missing_for(&self, starts: u64) -> u64 {
        self.needed.saturating_mul(starts).saturating_add(self.used).saturating_sub(self.max)
    }
}

/// Bookings in the order of their ends.
type BookingsByEnd = BTreeMap<(Time, BookingKey), Arc<Booking>>;

#[derive(Debug, Default)]
struct ScopeUse {
    all: Resources,
    /// The part of the tasks that give way.
    scavenged: Load,
    /// Number of tasks by job and element, in the scopes that limit them.
    elements: BTreeMap<(JobId, u32), usize>,
    bookings: BTreeMap<Arc<Standing>, BookingsByEnd>,
    /// Number of tasks of each batch job.
    jobs: BTreeMap<JobId, usize>,
}

fn element_in(scope: &LimitScope, booking: &Booking) -> Option<(JobId, u32)> {
    let element =
        booking.element.filter(|_| matches!(scope, LimitScope::Account(_) | LimitScope::Qos { .. }))?;
    Some((booking.key.job().clone(), element))
}

fn remove_task<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) {
    match counts.get_mut(key) {
        Some(1) => drop(counts.remove(key)),
        Some(tasks) => *tasks -= 1,
        None => {}
    }
}

/// The booked resources by scope.
#[derive(Debug, Default)]
pub(super) struct Consumption(BTreeMap<LimitScope, ScopeUse>);

impl Consumption {
    pub(super) fn scavenged(&self, scope: &LimitScope) -> Load {
        self.0.get(scope).map(|used| used.scavenged).unwrap_or_default()
    }

    pub(super) fn batch_jobs(&self, scope: &LimitScope) -> impl Iterator<Item = &JobId> + use<'_> {
        self.0.get(scope).into_iter().flat_map(|used| used.jobs.keys())
    }

    pub(super) fn bookings_by_standing(&self, scope: &LimitScope) -> Vec<&BookingsByEnd> {
        if *scope == LimitScope::Headroom {
            let teams = self.0.iter().filter(|(scope, _)| matches!(scope, LimitScope::Team(_)));
            return teams.flat_map(|(_, used)| used.bookings.values()).collect();
        }
        self.0.get(scope).into_iter().flat_map(|used| used.bookings.values()).collect()
    }

    pub(super) fn booked_with(&self, standing: &Standing) -> impl Iterator<Item = &BookingKey> + use<'_> {
        let of_team = standing.scopes.first().and_then(|scope| self.0.get(scope));
        let bookings = of_team.and_then(|used| used.bookings.get(standing));
        bookings.into_iter().flat_map(BTreeMap::keys).map(|(_, key)| key)
    }

    pub(super) fn add(&mut self, booking: &Arc<Booking>) {
        for scope in &booking.standing.scopes {
            let used = self.0.entry(scope.clone()).or_default();
            used.all += &booking.size;
            if booking.standing.gives_way {
                used.scavenged = used.scavenged.plus(Load::of(&booking.size));
            }
            if let Some(element) = element_in(scope, booking) {
                *used.elements.entry(element).or_default() += 1;
            }
            if booking.is_batch {
                *used.jobs.entry(booking.key.job().clone()).or_default() += 1;
            }
            let similar = used.bookings.entry(booking.standing.clone()).or_default();
            similar.insert((booking.end, booking.key.clone()), booking.clone());
        }
    }

    pub(super) fn remove(&mut self, booking: &Booking) {
        for scope in &booking.standing.scopes {
            let Some(used) = self.0.get_mut(scope) else { continue };
            used.all -= &booking.size;
            if booking.standing.gives_way {
                used.scavenged = used.scavenged.minus(Load::of(&booking.size));
            }
            if let Some(element) = element_in(scope, booking) {
                remove_task(&mut used.elements, &element);
            }
            remove_task(&mut used.jobs, booking.key.job());
            if let Some(similar) = used.bookings.get_mut(&booking.standing) {
                similar.remove(&(booking.end, booking.key.clone()));
                if similar.is_empty() {
                    used.bookings.remove(&booking.standing);
                }
            }
            if used.bookings.is_empty() {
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

impl QueueView<'_> {
    fn maxima(&self, scope: &LimitScope) -> BTreeMap<Counted, Scalar> {
        let directory = &self.policy.directory;
        let limits = match scope {
            LimitScope::Role(role) => {
                let limits = self.queue.roles.limits.get(role).into_iter().flatten();
                return limits.map(|(name, max)| (Counted::Resource(name.clone()), *max)).collect();
            }
            LimitScope::Qos { name, .. } => return self.maxima_of_qos(*name),
            LimitScope::Account(payer) if !self.may_charge(payer.submitter.as_deref(), &payer.team) => {
                return [(Counted::Elements, Scalar::ZERO)].into();
            }
            LimitScope::Headroom | LimitScope::Account(_) => QueueLimits::default(),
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

    /// Reports whether a shared team exists, and a principal may charge it. Administrators have no principal.
    pub(crate) fn may_charge(&self, principal: Option<&str>, account: &TeamName) -> bool {
        let directory = &self.policy.directory;
        directory.teams.contains_key(account)
            && principal.is_none_or(|name| directory.may_charge(name, account))
    }

    fn maxima_of_qos(&self, name: QosName) -> BTreeMap<Counted, Scalar> {
        let Some(qos) = self.policy.rules.qos.get(&name) else {
            // The jobs of a removed QOS must not start in its class without its limits.
            return name
                .built_in()
                .is_none()
                .then_some((Counted::Elements, Scalar::ZERO))
                .into_iter()
                .collect();
        };
        let limits = [
            (Counted::Resource("cpus".to_owned()), qos.user_cpus),
            (Counted::Resource("gpus".to_owned()), qos.user_gpus),
            (Counted::Elements, qos.user_running_jobs),
        ];
        limits
            .into_iter()
            .filter_map(|(counted, max)| Some((counted, Scalar::from_units(max?.into()))))
            .collect()
    }

    /// Reports whether a limit, or the guarantee of another role, restricts the GPUs of a group.
    pub(super) fn limits_gpus(&self, group: &GroupKey) -> bool {
        let gpus = Counted::Resource("gpus".to_owned());
        let limits_each_job = |scope: &LimitScope| {
            let LimitScope::Qos { name, .. } = scope else { return false };
            self.policy.rules.qos.get(name).is_some_and(|qos| qos.max_gpus.is_some())
        };
        group
            .standing
            .scopes
            .iter()
            .any(|scope| limits_each_job(scope) || self.maxima(scope).contains_key(&gpus))
            || self.headroom(group, "gpus").is_some()
    }

    pub(super) fn used_within(&self, key: &LimitKey) -> u64 {
        let own = self.queue.consumption.0.get(&key.scope);
        let name = match &key.counted {
            Counted::Resource(name) => name.as_str(),
            Counted::UnslicedGpus => "gpus",
            Counted::RunningJobs => return own.map_or(0, |own| own.jobs.len() as u64 * ONE_JOB),
            Counted::Elements => return own.map_or(0, |own| own.elements.len() as u64 * ONE_JOB),
        };
        let of_others = match &key.scope {
            LimitScope::Role(role) => self.queue.used_by_others.get(role),
            LimitScope::Headroom
            | LimitScope::Team(_)
            | LimitScope::User(_)
            | LimitScope::Account(_)
            | LimitScope::Qos { .. } => None,
        };
        let parts = own.map(|own| &own.all).into_iter().chain(of_others);
        parts.map(|used| used.scalar(name).millis()).fold(0, u64::saturating_add)
    }

    /// Returns the limits against which the next start of a group counts.
    pub(super) fn allowances(&self, group: &GroupKey) -> Vec<Allowance> {
        let mut allowances = Vec::new();
        for scope in &group.standing.scopes {
            for (counted, max) in self.maxima(scope) {
                let needed = match &counted {
                    Counted::Resource(name) => group.need(name),
                    Counted::UnslicedGpus => group.need("gpus"),
                    Counted::RunningJobs => ONE_JOB * u64::from(group.starts_job),
                    Counted::Elements => ONE_JOB,
                };
                let key = LimitKey { scope: scope.clone(), counted };
                allowances.push(Allowance {
                    max: max.millis(),
                    used: self.used_within(&key),
                    assured: 0,
                    needed,
                    key,
                });
            }
        }
        allowances
            .extend(group.shape.size.iter().filter_map(|resource| self.headroom(group, &resource.name)));
        allowances.retain(|allowance| allowance.needed > 0);
        allowances
    }

    /// Returns the number of further instances that the limits of a service's role, team and user allow.
    pub(crate) fn starts_within_limits(&self, name: &JobId) -> u32 {
        let version = self.tables.current(name);
        let limits = self.allowances(&self.demand_of(version).group);
        let starts =
            limits.iter().filter(|limit| !limit.is_headroom()).map(|limit| limit.available() / limit.needed);
        starts.min().and_then(|starts| starts.try_into().ok()).unwrap_or(u32::MAX)
    }

    /// Reports whether the master accepts a role. The roles of teams need not be listed.
    pub(crate) fn is_permitted(&self, role: &Role) -> bool {
        let listed = &self.queue.roles.listed;
        let is_listed = listed.is_empty() || role.is_default() || listed.contains(role);
        let has_team =
            || self.policy.separates_teams() && !self.policy.directory.team_of_role(role).is_default();
        (is_listed || has_team()) && validate::role(role).is_ok()
    }

    /// Explains why the framework does not ask for offers in a role.
    pub(super) fn explain_subscription(&self, role: &Role) -> Option<Wait> {
        if self.is_permitted(role) {
            return self.subscription.explain_rejection();
        }
        let message =
            format!("the role '{role}' is not present in the master's --roles; choose another role");
        Some(Wait::new(WaitReason::FrameworkRejected, message))
    }
}
