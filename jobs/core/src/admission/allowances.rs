//! The classes, the time limits and the number of waiting jobs that administrators allow. They apply to new versions: a
//! job retains what it was granted earlier.

use std::collections::BTreeSet;
use std::time::Duration;

use access::{JobLimits, QueueLimits};
use api::job_file::limits::MAX_DURATION;
use api::job_file::{JobKind, JobSpec, RestartCondition, Workload, Written};
use protocol::notation::Span;
use protocol::{JobClass, TeamName};

use super::Admission;
use super::submissions::{Submission, is_scaling};
use crate::answers::Refusal;
use crate::limits::MAX_PREEMPTION_GRACE;
use crate::store::JobVersion;

/// The settings that apply to the jobs of one submitter in one team.
pub(crate) struct SubmitterRules {
    classes: BTreeSet<JobClass>,
    of_team: QueueLimits,
    of_user: QueueLimits,
    pub(crate) default_time: Option<Duration>,
    pub(crate) max_time: Option<Duration>,
}

impl SubmitterRules {
    /// Returns the classes that a job may have. A service has no time limit, so a submitter with a maximum time and
    /// without the class `service` can run one only on idle resources. Pools count as batch work.
    fn classes_for(&self, spec: &JobSpec, is_pool: bool) -> BTreeSet<JobClass> {
        let mut classes = self.classes.clone();
        let is_endless = spec.kind() == JobKind::Service && !is_pool;
        if is_endless && self.max_time.is_some() && !classes.contains(&JobClass::Service) {
            classes.retain(|class| *class == JobClass::Scavenger);
        }
        classes
    }
}

/// Converts a duration into the value of a job file.
///
/// # Errors
/// The duration is too long.
pub(super) fn written_limit(limit: Duration) -> Result<Written<Span>, Refusal> {
    let readable = Written::new(&Span(limit))?;
    // A fraction of a large unit, such as 1.00027777777778hrs, is neither readable nor exact.
    if readable.to_string().contains('.') {
        return Ok(format!("{limit:?}").parse()?);
    }
    Ok(readable)
}

impl Admission<'_> {
    pub(crate) fn allowance(&self, spec: &JobSpec, principal: Option<&str>) -> SubmitterRules {
        let of_qos = self.policy.rules.qos.get(&spec.qos()).map(|qos| &qos.limits);
        self.allowance_in(self.queue.sites.partitions_of(spec), of_qos, &spec.charged_team(), principal)
    }

    pub(super) fn allowance_in(
        &self,
        partitions: &[String],
        of_qos: Option<&JobLimits>,
        team: &TeamName,
        principal: Option<&str>,
    ) -> SubmitterRules {
        let directory = &self.policy.directory;
        let rules = &self.policy.rules;
        let settings = (!team.is_default()).then(|| directory.team(team));
        let of_team = settings.map(|team| team.queue).unwrap_or_default();
        let of_user =
            principal.and_then(|name| directory.users.get(name)).map(|user| user.queue).unwrap_or_default();
        let time = |seconds| Duration::from_secs(seconds).min(MAX_DURATION);
        let max =
            of_team.max_time_secs.into_iter().chain(of_user.max_time_secs).min().or(rules.max_time_secs);
        let of_partitions = self.queue.sites.partition_times(partitions, team);
        let max = max
            .into_iter()
            .chain(of_partitions.max_secs)
            .chain(of_qos.and_then(|limits| limits.max_time_secs))
            .min();
        let default = of_user
            .default_time_secs
            .or(of_team.default_time_secs)
            .or(of_qos.and_then(|limits| limits.default_time_secs))
            .or(of_partitions.default_secs)
            .or(of_qos.and_then(|limits| limits.max_time_secs))
            .or(rules.default_time_secs);
        SubmitterRules {
            classes: settings.map_or_else(|| JobClass::ALL.into(), |team| team.allowed_classes()),
            of_team,
            of_user,
            default_time: default.into_iter().chain(max).min().map(time),
            max_time: max.map(time),
        }
    }

    /// Writes the default time into a batch job or a pool of workers, and a lower class into a job whose team lacks the usual one.
    pub(super) fn apply_defaults(&self, submission: &mut Submission) {
        let spec = &mut submission.spec;
        self.apply_qos(spec);
        if let Some(old) = self.tables.active_spec(&spec.name) {
            if let Workload::Batch(batch) = &mut spec.workload {
                batch.time_limit = batch.time_limit.take().or_else(|| old.batch()?.time_limit.clone());
                spec.placement.class = spec.placement.class.or(old.placement.class);
                return;
            }
            let counts_workers = self.tables.current(&spec.name).counts_workers();
            if (spec.size() <= old.size() || counts_workers) && is_scaling(old, spec) {
                return;
            }
        }
        let was_pool = self.tables.active_version(&spec.name).is_some_and(|old| old.is_pool());
        let is_pool = was_pool || (submission.lease.is_some() && spec.kind() == JobKind::Service);
        // The allowance depends on the class and the partitions, so each step below can change it.
        let allowance = |spec: &JobSpec| self.allowance(spec, submission.principal.as_deref());
        let classes = allowance(spec).classes_for(spec, is_pool);
        if is_pool {
            // A pool competes with batch jobs.
            let class = classes.range(..=JobClass::Normal).next_back().copied();
            spec.placement.class = spec.placement.class.or(class);
            if spec.placement.queue.partitions.is_empty() && !spec.task.is_bound() {
                spec.placement.queue.partitions = self.queue.sites.default_partition.to_vec();
            }
        }
        if spec.placement.class.is_none() && !classes.contains(&spec.class()) {
            spec.placement.class = classes.range(..spec.class()).next_back().copied();
            // The QOS of that class may have a maximum time, which excludes services.
            let remaining = allowance(spec).classes_for(spec, is_pool);
            spec.placement.class = remaining.range(..=spec.class()).next_back().copied();
        }
        let default_time = allowance(spec).default_time;
        let written = |time| written_limit(time).expect("the default must be within the bounds of job files");
        let limit = match &mut spec.workload {
            Workload::Batch(batch) => &mut batch.time_limit,
            Workload::Service(service) if is_pool && spec.task.has_worker_port() => {
                let of_batch_jobs = JobSpec::default().kill_grace();
                spec.task.kill_grace.get_or_insert_with(|| written(of_batch_jobs));
                &mut service.time_limit
            }
            Workload::Service(_) | Workload::Scheduled { .. } => return,
        };
        *limit = limit.take().or_else(|| default_time.map(written));
    }

    /// Checks new versions of one team against what administrators allow.
    pub(super) fn check_allowances(&self, versions: &[JobVersion]) -> Result<(), Refusal> {
        let mut new_jobs = 0;
        for version in versions.iter().filter(|version| !self.is_shrinking(version)) {
            let spec = &version.spec;
            let allowance = self.allowance(spec, version.principal.as_deref());
            if let Some(account) = &spec.placement.queue.account {
                self.require_account(version.principal.as_deref(), account)?;
                self.require_account(self.requester.member.as_deref(), account)?;
            }
            check_signal(spec, &allowance)?;
            check_pool_fields(version)?;
            self.check_pool_change(spec)?;
            self.check_partition_limits(spec)?;
            // Each run is checked again, so an exception for a scheduled job would only make it skip its runs.
            if self.grants_exception && spec.kind() != JobKind::Scheduled {
                continue;
            }
            self.check_qos(version, versions)?;
            self.check_class(version, &allowance)?;
            self.check_time(spec, &allowance)?;
            self.check_running_tasks(version)?;
            let old = self.tables.active_spec(&spec.name);
            if version.is_finite() && old.is_none_or(|old| old.charged_team() != spec.charged_team()) {
                new_jobs += 1;
                self.check_waiting_jobs(version, &allowance, new_jobs)?;
            }
        }
        Ok(())
    }

    /// Checks that a shared team exists, and that a principal may charge it. Source of the refusal's start: Slurm.
    pub fn require_account(&self, principal: Option<&str>, account: &TeamName) -> Result<(), Refusal> {
        if self.queue.may_charge(principal, account) {
            return Ok(());
        }
        Err(Refusal::Forbidden(format!(
            "Invalid account or account/partition combination specified: the user may not charge --account={account}; \
             'meseta team list' shows your teams"
        )))
    }

    fn check_class(&self, version: &JobVersion, allowance: &SubmitterRules) -> Result<(), Refusal> {
        let spec = &version.spec;
        let class = spec.class();
        let delay = spec.service().and_then(|service| service.shutdown_delay.as_ref());
        let time_to_stop = spec.kill_grace() + delay.map_or(Duration::ZERO, |delay| delay.0);
        let hosts_actors = version.is_pool() && !version.counts_workers();
        if (class == JobClass::Scavenger || hosts_actors) && time_to_stop > MAX_PREEMPTION_GRACE {
            let subject = if hosts_actors { "a pool" } else { "a scavenger" };
            return Err(Refusal::Invalid(format!(
                "{subject} must stop within {}; shorten its kill_grace and its shutdown_delay",
                Span(MAX_PREEMPTION_GRACE)
            )));
        }
        let is_retained = self.tables.active_spec(&spec.name).is_some_and(|old| {
            old.class() == class
                && old.qos() == spec.qos()
                && spec.size() <= old.size()
                && self.tables.current(&spec.name).template == version.template
        });
        if is_retained
            || self.is_granted_by_qos(version)
            || allowance.classes_for(spec, version.is_pool()).contains(&class)
        {
            return Ok(());
        }
        let team = spec.charged_team();
        if allowance.classes.contains(&class) {
            return Err(Refusal::Forbidden(format!(
                "a service of the class '{class}' would evade the time limit of the team '{team}'; submit a batch job, or \
                 ask an administrator for the class 'service' or 'scavenger'"
            )));
        }
        let names: Vec<String> = allowance.classes.iter().rev().map(JobClass::to_string).collect();
        Err(Refusal::Forbidden(format!(
            "the team '{team}' may not use the class '{class}'; choose {}, or ask an administrator for \
             'meseta team set {team} --classes={},{class}'",
            names.join(" or "),
            names.join(",")
        )))
    }

    /// Refuses to move a pool to other partitions, another QOS or another account.
    fn check_pool_change(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let Some(old) = self.tables.active_version(&spec.name).filter(|old| old.is_pool()) else {
            return Ok(());
        };
        let has_moved = old.spec.placement.queue.partitions != spec.placement.queue.partitions;
        // The running tasks would get the maximum time of the new partitions.
        if has_moved && !self.policy.rules.partitions.is_empty() {
            return Err(Refusal::Conflict(
                "a pool cannot change its partitions; start another pool".to_owned(),
            ));
        }
        let has_other_qos =
            old.spec.qos() != spec.qos() && !self.policy.rules.qos.is_empty() && !self.grants_exception;
        if has_other_qos || old.spec.charged_team() != spec.charged_team() {
            return Err(Refusal::Conflict(
                "a pool cannot change its class or its account; start another pool".to_owned(),
            ));
        }
        Ok(())
    }

    /// Refuses a job that none of its partitions admits.
    fn check_partition_limits(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let sites = &self.queue.sites;
        if let Some(old) = self.tables.active_version(&spec.name) {
            let is_granted = self.grants_exception && self.tables.tasks.has_any(&spec.name);
            if old.spec.kind() == JobKind::Batch && (is_granted || !is_extended(&old.spec, spec)) {
                return Ok(());
            }
        }
        let Some(reasons) = sites.describe_barriers(spec, sites.partitions_of(spec)) else { return Ok(()) };
        Err(Refusal::Conflict(format!("{reasons}; change the job, or choose another --partition")))
    }

    fn check_time(&self, spec: &JobSpec, allowance: &SubmitterRules) -> Result<(), Refusal> {
        let Some((limit, max)) = spec.time_limit().zip(allowance.max_time) else { return Ok(()) };
        let old = self
            .tables
            .active_spec(&spec.name)
            .filter(|old| old.kind() == JobKind::Batch && old.charged_team() == spec.charged_team());
        if old.is_none_or(|old| old.qos() != spec.qos()) && spec.kill_grace() > MAX_PREEMPTION_GRACE {
            return Err(Refusal::Conflict(format!(
                "the job '{}' has a maximum time, so its kill_grace can be at most {}; use --signal for an earlier warning",
                spec.name,
                Span(MAX_PREEMPTION_GRACE)
            )));
        }
        if limit <= max || old.is_some_and(|old| !is_extended(old, spec)) {
            return Ok(());
        }
        Err(Refusal::Conflict(format!(
            "the time limit of the job '{}' can be at most {}; choose a shorter --time_limit, or ask an \
             administrator for a higher --max_time",
            spec.name,
            Span(max)
        )))
    }

    /// Refuses the changes that could delay a reservation. A task may have started on reserved agents only because it
    /// ends in time, or because it can be preempted.
    fn check_running_tasks(&self, version: &JobVersion) -> Result<(), Refusal> {
        let spec = &version.spec;
        let name = &spec.name;
        let Some(old) = self
            .tables
            .active_spec(name)
            .filter(|_| self.tables.tasks(name).any(|task| task.template == version.template))
        else {
            return Ok(());
        };
        let has_scavengers =
            self.specs_of_adopted_tasks(version).iter().any(|own| own.class() == JobClass::Scavenger);
        let setting = if is_extended(old, spec) {
            "time limit"
        } else if has_scavengers && spec.class() != JobClass::Scavenger {
            "class"
        } else {
            return Ok(());
        };
        if self.requester.is_admin {
            return Ok(());
        }
        Err(Refusal::Forbidden(format!(
            "the job '{name}' has running tasks, and a higher {setting} could delay waiting jobs; ask an operator to \
             raise it with 'meseta job set', or stop the job and submit it again"
        )))
    }

    /// Returns the settings under which the tasks run that a new version would adopt: the current ones, and those of a
    /// task's own version if an update to another template is in progress.
    pub(super) fn specs_of_adopted_tasks(&self, version: &JobVersion) -> Vec<&JobSpec> {
        let name = &version.spec.name;
        let mut specs = Vec::new();
        let Some(current) = self.tables.active_version(name) else { return specs };
        let adopted = self.tables.tasks(name).filter(|task| task.template == version.template);
        for number in BTreeSet::from_iter(adopted.map(|task| task.version)) {
            specs.push(&current.spec);
            if current.template != version.template {
                specs.push(&self.tables.version(name, number).spec);
            }
        }
        specs
    }

    fn check_waiting_jobs(
        &self,
        version: &JobVersion,
        allowance: &SubmitterRules,
        further: u64,
    ) -> Result<(), Refusal> {
        let check = |owner: String, waiting: u64, limits: QueueLimits| match limits.waiting_jobs {
            Some(limit) if waiting + further > limit => Err(Refusal::Conflict(format!(
                "{owner} can have at most {limit} waiting jobs; wait until one starts, submit many tasks as one \
                 --array, or ask an administrator for a higher --max_waiting_jobs"
            ))),
            Some(_) | None => Ok(()),
        };
        let team = version.spec.charged_team();
        check(format!("the team '{team}'"), self.catalog.waiting_charged_to(&team), allowance.of_team)?;
        let Some(user) = &version.principal else { return Ok(()) };
        check(format!("the user '{user}'"), self.catalog.waiting_of(user), allowance.of_user)
    }
}

pub(super) fn is_extended(old: &JobSpec, new: &JobSpec) -> bool {
    new.time_limit().unwrap_or(Duration::MAX) > old.time_limit().unwrap_or(Duration::MAX)
}

/// Refuses the fields of batch work in a service that has the port of a pool but no lease, and limits on the restarts of
/// workers.
fn check_pool_fields(version: &JobVersion) -> Result<(), Refusal> {
    let spec = &version.spec;
    let queue = &spec.placement.queue;
    let restart = &spec.lifecycle.restart;
    let is_plain_service = spec.kind() == JobKind::Service && !version.is_pool();
    let problem = if is_plain_service
        && (spec.time_limit().is_some() || queue.qos.is_some() || queue.exclusive)
    {
        "a service can have time_limit, queue.qos or queue.exclusive only if it is a pool with a lease; remove them"
    } else if version.counts_workers() && (restart.attempts.is_some() || restart.on != RestartCondition::Exit)
    {
        "a pool of workers replaces every task that ends; remove restart.attempts and restart.on"
    } else {
        return Ok(());
    };
    Err(Refusal::Invalid(problem.to_owned()))
}

/// Refuses a signal that would never be sent, or before the program can handle it.
fn check_signal(spec: &JobSpec, allowance: &SubmitterRules) -> Result<(), Refusal> {
    match spec.batch().and_then(|batch| batch.signal.as_ref()) {
        Some(signal) if spec.time_limit().or(allowance.default_time) <= Some(signal.notice) => {
            Err(Refusal::Invalid(format!(
                "the signal '{signal}' needs a time limit above {}; set a longer --time_limit",
                Span(signal.notice)
            )))
        }
        Some(_) | None => Ok(()),
    }
}
