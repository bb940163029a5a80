//! New jobs and new versions: their checks, their numbers, and their installation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::job_file::limits::{MAX_LIST_ITEMS, MAX_SPEC_BYTES};
use api::job_file::{Dependency, JobId, JobKind, JobSpec, PortSpec, Scale, ServiceSpec, Sparse, Workload};
use api::jobs::{MAX_LEASE, MIN_LEASE};
use libactor::Time;
use protocol::notation::Span;

use super::{Admission, AdmittedVersions, EnvironmentParts};
use crate::answers::Refusal;
use crate::launch;
use crate::limits::MAX_ENDED_TASKS;
use crate::reconcile::{problem_with_tasks, same_indices};
use crate::store::{
    ChosenPorts, EnvironmentReference, ImageDigests, JobOrigin, JobRecord, JobVersion, Rollout,
};

/// A new job, or a new description of an existing one.
#[derive(Clone, Debug, Default)]
pub struct Submission {
    /// The description of the job.
    pub spec: JobSpec,
    /// The API through which the job arrives.
    pub origin: JobOrigin,
    /// The principal whose rights the tasks get; absent for administrators.
    pub principal: Option<String>,
    /// Becomes the field [`JobVersion::sets_image_user`] of the new version.
    pub sets_image_user: bool,
    /// The environment of the submitter, which [`Self::inherit`] sets.
    pub environment: Option<Box<EnvironmentReference>>,
    /// The private records to which the submission refers, and which its team may lack.
    pub parts: EnvironmentParts,
    /// Whether the scheduler chooses the CPUs and the memory that the job file leaves out.
    pub is_size_open: bool,
    /// The fingerprint of the file before the scheduler's choices; absent while it is that of `spec`.
    pub submitted_fingerprint: Option<u64>,
    /// Attaches a new job to its client. An update of an attached job needs no lease, and retains the present
    /// one.
    pub lease: Option<Duration>,
    /// Whether the description builds on a stored one, which may be outdated after a restore.
    pub is_derived: bool,
    /// Becomes the field [`JobVersion::chosen_ports`] of the new version, as far as the job has these ports.
    pub chosen_ports: Vec<u16>,
}

impl Submission {
    /// Records the numbers that the job has got for those of the written ports that have none.
    pub fn record_chosen_ports(&mut self, written: &[PortSpec]) {
        let open = self.spec.task.ports.iter().zip(written).filter(|(_, port)| port.container_port.is_none());
        self.chosen_ports = open.filter_map(|(port, _)| port.container_port).collect();
    }

    fn present_chosen_ports(&self) -> Sparse<ChosenPorts> {
        let numbers = self.spec.task.ports.iter().filter_map(|port| port.container_port);
        let present = Vec::from_iter(numbers.filter(|number| self.chosen_ports.contains(number)));
        if present.is_empty() { Sparse::default() } else { ChosenPorts(present).into() }
    }
}

impl From<&JobVersion> for Submission {
    fn from(version: &JobVersion) -> Self {
        Self {
            spec: version.spec.clone(),
            origin: version.origin.clone(),
            principal: version.principal.clone(),
            sets_image_user: version.sets_image_user,
            environment: version.environment.clone(),
            parts: EnvironmentParts::default(),
            is_size_open: version.is_size_open,
            submitted_fingerprint: version.submitted_fingerprint,
            lease: None,
            is_derived: true,
            chosen_ports: version.chosen_ports.0.clone(),
        }
    }
}

pub(super) fn prerequisites(spec: &JobSpec) -> impl Iterator<Item = &JobId> {
    let parents = spec.schedule().into_iter().flat_map(|schedule| &schedule.parents);
    spec.lifecycle.after.iter().chain(parents).map(|dependency| &dependency.job)
}

fn conditions_on<'a>(spec: &'a JobSpec, other: &JobId) -> impl Iterator<Item = &'a Dependency> {
    spec.lifecycle.after.iter().map(|written| &**written).filter(move |dependency| dependency.job == *other)
}

/// Reports whether two descriptions differ at most in their number of instances.
pub fn is_scaling(old: &JobSpec, new: &JobSpec) -> bool {
    let mut scaled = new.clone();
    if let Some(ServiceSpec { scale: Scale::Fixed(before), .. }) = old.service()
        && let Workload::Service(ServiceSpec { scale: Scale::Fixed(after), .. }) = &mut scaled.workload
    {
        *after = *before;
    }
    *old == scaled
}

impl Admission<'_> {
    /// Returns the versions that a submission would create.
    ///
    /// # Errors
    /// A job is invalid, conflicts with its previous version or with another job, or exceeds a limit.
    pub fn check_submissions(&self, submissions: Vec<Submission>) -> Result<Vec<JobVersion>, Refusal> {
        Ok(self.admit(self.next_versions(submissions)?)?.into_versions())
    }

    /// Validates submissions, and numbers their versions.
    pub(crate) fn next_versions(&self, mut submissions: Vec<Submission>) -> Result<Vec<JobVersion>, Refusal> {
        for submission in &mut submissions {
            self.retain_own_uploads(submission);
            self.continue_batch(submission);
        }
        let specs: BTreeMap<&JobId, &JobSpec> =
            submissions.iter().map(|one| (&one.spec.name, &one.spec)).collect();
        if specs.len() < submissions.len() {
            return Err(Refusal::Invalid("the request names a job twice".to_owned()));
        }
        for submission in &submissions {
            if submission.origin.document().len() > MAX_SPEC_BYTES {
                return Err(Refusal::Invalid(format!("a description has more than {MAX_SPEC_BYTES} bytes")));
            }
            self.check_lease(submission)?;
            self.check_references(submission)?;
            self.check_upload_keys(submission)?;
            self.check_requested_qos(submission)?;
        }
        for spec in specs.values() {
            launch::validate(spec)?;
            self.check_membership(spec)?;
            self.check_update(spec)?;
            self.check_results(spec)?;
            self.queue.sites.volumes.check_named_volumes(spec)?;
            self.queue.sites.volumes.check_disks(spec)?;
            self.queue.check_partitions(spec)?;
            self.queue.sites.volumes.lent_numbers_among(spec, &specs)?;
            self.check_dependencies(spec, &specs)?;
        }
        self.check_detachments(&submissions)?;
        self.check_cycles(&specs)?;
        self.tables.check_template_services(&specs, self.policy)?;
        let mut versions = Vec::new();
        for submission in submissions {
            let version = self.queue.sites.with_fair_size(self.next_version(submission));
            self.recent_panics.check_recent_panics(self.now, &version)?;
            versions.push(version);
        }
        Ok(versions)
    }

    /// Rejects an array whose results could not all be found, because a job lists only so many ended tasks. An array that
    /// an earlier release has accepted can still be changed.
    fn check_results(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let is_too_large = |spec: &JobSpec| {
            spec.array().is_some() && !spec.results().is_empty() && spec.size() as usize > MAX_ENDED_TASKS
        };
        if !is_too_large(spec)
            || self.tables.active_version(&spec.name).is_some_and(|old| is_too_large(&old.spec))
        {
            return Ok(());
        }
        Err(Refusal::Invalid(format!(
            "the array has {} tasks, but results and output files come back from at most {MAX_ENDED_TASKS} tasks of a job; \
             split it into several arrays, or let the tasks write to a shared directory or an object store",
            spec.size()
        )))
    }

    /// Lets an unfinished batch job retain its environment and the size that the scheduler has chosen.
    /// [`Self::check_update`] ensures that no other command gets that environment.
    pub(super) fn continue_batch(&self, submission: &mut Submission) {
        let name = &submission.spec.name;
        let Some(old) = self.tables.active_version(name).filter(|old| old.spec.kind() == JobKind::Batch)
        else {
            return;
        };
        submission.environment.clone_from(&old.environment);
        submission.record_fingerprint();
        let size = &mut submission.spec.task.resources;
        if submission.is_size_open && size.cpus.is_default() {
            size.cpus = old.spec.task.resources.cpus.clone();
        }
        if submission.is_size_open && size.mem.is_default() {
            size.mem = old.spec.task.resources.mem.clone();
        }
        submission.is_size_open &= old.is_size_open;
    }

    /// Checks new versions against the limits and grants of their team and the claims of others, and assigns their ports.
    pub(crate) fn admit(&self, mut versions: Vec<JobVersion>) -> Result<AdmittedVersions, Refusal> {
        let Some(team) = versions.first().map(|version| version.spec.name.team()) else {
            return Ok(AdmittedVersions::default());
        };
        for version in &versions {
            let name = &version.spec.name;
            if name.team() != team {
                return Err(Refusal::Invalid("a request can change the jobs of only one team".to_owned()));
            }
            if let Some(problem) = version.why_disowned(self.policy).filter(|_| !self.is_shrinking(version)) {
                return Err(Refusal::Forbidden(format!("this version of the job '{name}' {problem}")));
            }
        }
        self.check_writers(&versions)?;
        self.check_allowances(&versions)?;
        self.check_room(&team, &versions, [])?;
        self.check_listings(&team, &versions)?;
        self.check_segments(&team, &versions)?;
        self.settle_claims(&team, &mut versions)?;
        Ok(AdmittedVersions(versions))
    }

    fn check_update(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let name = &spec.name;
        let Some(job) = self.tables.jobs.get(name) else { return Ok(()) };
        let old = &self.tables.current(name).spec;
        // In an application, a job that still waits for its siblings is corrected together with them.
        let is_untouched = spec.application.is_some()
            && self.tables.current(name).environment.is_none()
            && job.is_active()
            && !job.released
            && old.array() == spec.array();
        let is_running_batch = spec.kind() == JobKind::Batch && job.ended_at.is_none() && !is_untouched;
        let old_paths = old.task.persistent_volumes().map(|(volume, _)| &volume.path);
        let has_same_data = old.role() == spec.role()
            && old_paths.eq(spec.task.persistent_volumes().map(|(volume, _)| &volume.path));
        let is_data_unknown = self.tables.is_unreadable(name) && !old.task.has_data() && spec.task.has_data();
        let problem = if old.kind() != spec.kind() {
            "has another type; remove it first, or choose another name"
        } else if old.is_on_every_agent() != spec.is_on_every_agent() && job.ended_at.is_none() {
            "cannot change 'every_agent' while it runs; stop it and wait, or choose another name"
        } else if is_running_batch && (job.is_stopping() || old.task_fields() != spec.task_fields()) {
            "has not ended; stop it and wait, or choose another name. Only its priority, class, preferences, \
             time limit, retries and the limit of its array can change"
        } else if !has_same_data && !is_data_unknown && self.tables.volumes.has_any(name) {
            "has persistent volumes, so that they and its role cannot change; remove the job with its data first"
        } else if self.queue.sites.volumes.exceeds_volumes(old, spec) {
            "has smaller volumes than this version; use 'meseta volume grow' first"
        } else {
            return Ok(());
        };
        Err(Refusal::Conflict(format!("the job '{name}' {problem}")))
    }

    fn check_dependencies(
        &self,
        spec: &JobSpec,
        submitted: &BTreeMap<&JobId, &JobSpec>,
    ) -> Result<(), Refusal> {
        let stored = |name: &JobId| self.tables.find_current(name).map(|version| &version.spec);
        let find = |name: &JobId| submitted.get(name).copied().or_else(|| stored(name));
        let invalid = |other: &JobId, problem: &str| {
            Err(Refusal::Invalid(format!("'{}' depends on '{other}', {problem}", spec.name)))
        };
        // A job that the previous version depended on may have left the history. That must not prevent an
        // update.
        let old: BTreeSet<&JobId> = stored(&spec.name).into_iter().flat_map(prerequisites).collect();
        for name in prerequisites(spec) {
            match find(name) {
                None if !old.contains(name) => {
                    return invalid(name, "which does not exist; submit that job first");
                }
                Some(other) if other.schedule().is_some() != spec.schedule().is_some() => {
                    return invalid(name, "but only one of them is scheduled");
                }
                _ => {}
            }
        }
        let of_tasks = spec.lifecycle.after.iter().filter(|dependency| dependency.follows_tasks());
        if same_indices(spec).count() > MAX_LIST_ITEMS {
            return Err(Refusal::Invalid(format!(
                "an array can follow the indices of at most {MAX_LIST_ITEMS} jobs"
            )));
        }
        for dependency in of_tasks.filter(|one| self.tables.settled(&spec.name, &one.job).is_none()) {
            if let Some(problem) =
                find(&dependency.job).and_then(|other| problem_with_tasks(dependency, spec, other))
            {
                return invalid(&dependency.job, &problem);
            }
        }
        Ok(())
    }

    /// Searches the dependencies depth first. It visits each job once, however many jobs a request has.
    fn check_cycles(&self, submitted: &BTreeMap<&JobId, &JobSpec>) -> Result<(), Refusal> {
        let find = |name: &JobId| {
            submitted.get(name).copied().or_else(|| Some(&self.tables.find_current(name)?.spec))
        };
        let mut entered = BTreeSet::new();
        let mut cleared = BTreeSet::new();
        for start in submitted.values() {
            entered.insert(&start.name);
            let mut path = vec![(&start.name, prerequisites(start))];
            while let Some((name, remaining)) = path.last_mut() {
                let Some(next) = remaining.filter(|next| !cleared.contains(next)).find_map(find) else {
                    cleared.insert(*name);
                    path.pop();
                    continue;
                };
                if !entered.insert(&next.name) {
                    return Err(Refusal::Invalid(format!(
                        "'{name}' depends on '{}', which is a cycle",
                        next.name
                    )));
                }
                path.push((&next.name, prerequisites(next)));
            }
        }
        Ok(())
    }

    /// Returns the time in whole milliseconds, by which Marathon's clients name versions.
    pub fn version_time(&self) -> Time {
        Time::from_nanos(self.now.as_nanos() / 1_000_000 * 1_000_000)
    }

    pub(crate) fn next_version(&self, mut submission: Submission) -> JobVersion {
        self.apply_defaults(&mut submission);
        let name = &submission.spec.name;
        let previous = self.tables.find_current(name);
        let number = previous.map_or(1, |previous| previous.number + 1);
        let now = self.version_time();
        let at = previous.map_or(now, |previous| now.max(previous.at + Duration::from_millis(1)));
        let running = previous.filter(|_| self.tables.is_active(name));
        let scaled = running.filter(|running| is_scaling(&running.spec, &submission.spec));
        let is_resized = scaled.is_some_and(|scaled| scaled.spec.size() != submission.spec.size());
        let continued = running.and_then(|_| self.version_with_same_tasks(&submission, is_resized));
        let digests = if let Some(continued) = continued {
            continued.digests.clone()
        } else if let Some(running) = running {
            running.digests.inherited_by(&submission.spec)
        } else {
            ImageDigests::default()
        };
        let note = match scaled {
            Some(_) => format!("scaled to {}", submission.spec.size()),
            None => "submitted".to_owned(),
        };
        // All tasks of an execution report one fingerprint, and an update without a file retains it too.
        let submitted_fingerprint = continued
            .filter(|_| submission.is_derived || submission.spec.kind() == JobKind::Batch)
            .map_or(submission.submitted_fingerprint, |continued| continued.submitted_fingerprint)
            .filter(|hash| *hash != launch::fingerprint(&submission.spec));
        let lease = running.map_or(submission.lease, |running| running.lease);
        // A change that brings no new description cannot stop a service from starting.
        let unchanged =
            previous.filter(|old| submission.is_derived && is_scaling(&old.spec, &submission.spec));
        let requires_image_volumes = lease.is_none()
            && submission.keeps_image_volumes()
            && continued.or(unchanged).is_none_or(|earlier| earlier.requires_image_volumes);
        JobVersion {
            number,
            template: continued.map_or(number, |continued| continued.template),
            at,
            configured_at: scaled.map_or(at, |scaled| scaled.configured_at),
            note,
            service_ports: Vec::new(),
            chosen_ports: submission.present_chosen_ports(),
            lease,
            requires_image_volumes,
            uploaded_at: self.upload_time(&submission),
            job_number: running.map(|running| running.job_number).unwrap_or_default(),
            follows_failure: previous.is_some() && self.was_never_ready(name),
            spec: submission.spec,
            origin: submission.origin,
            principal: submission.principal,
            sets_image_user: submission.sets_image_user,
            environment: submission.environment,
            is_size_open: submission.is_size_open,
            submitted_fingerprint,
            digests,
            ending: None,
            parsed_needs: Default::default(),
        }
    }

    /// Reports whether a job is a service whose present tasks have never all been ready.
    fn was_never_ready(&self, name: &JobId) -> bool {
        self.tables.current(name).spec.service().is_some()
            && (self.tables.jobs[name].stable.is_none() || self.tables.fallback(name).is_some())
    }

    /// Returns the newest version of an active job whose tasks can continue under a submission.
    fn version_with_same_tasks(&self, submission: &Submission, is_resized: bool) -> Option<&Arc<JobVersion>> {
        let spec = &submission.spec;
        let fields = spec.task_fields();
        let builds = &self.tables.current(&spec.name).digests;
        self.tables.versions.of(&spec.name).rev().map(|(_, version)| version).find(|version| {
            version.spec.task_fields() == fields
                && version.origin.framework() == submission.origin.framework()
                && version.sets_image_user == submission.sets_image_user
                // Each submission of a file brings the variables of its shell, but other updates change them on purpose.
                && (!submission.is_derived || version.environment == submission.environment)
                // New files get the secrets and the rights of whoever has launched the task.
                && (!spec.rewrites_files() || version.principal == submission.principal)
                && (!spec.task.force_pull || is_resized || self.is_in_service(version))
                // An earlier description must not bring back the build that a pull has replaced.
                && (!version.digests.contradict(builds) || self.is_in_service(version))
        })
    }

    /// Reports whether the tasks of a version are the stable ones, or those of an update that has not failed.
    /// With `force_pull`, a submission continues no other tasks: their tag may name a repaired build by now.
    fn is_in_service(&self, version: &JobVersion) -> bool {
        let name = &version.spec.name;
        let job = &self.tables.jobs[name];
        let has_same_tasks = |number| self.tables.version(name, number).template == version.template;
        (!job.is_overdue() && has_same_tasks(job.version)) || job.stable.is_some_and(has_same_tasks)
    }

    /// Reports whether a new version would change nothing.
    pub fn is_current(&self, version: &JobVersion) -> bool {
        let name = &version.spec.name;
        if !self.tables.is_active(name)
            || self.tables.jobs[name].is_overdue()
            || self.tables.is_unreadable(name)
        {
            return false;
        }
        let current = self.tables.current(name);
        self.snapshot.job(name).describe_exhaustion().is_none()
            && current.spec == version.spec
            && current.origin == version.origin
            && current.environment == version.environment
            && current.sets_image_user == version.sets_image_user
    }

    /// Returns the number of instances with which a new version starts, if it scales by its load.
    pub(crate) fn inherited_size(&self, version: &JobVersion) -> Option<u32> {
        let rules = version.spec.autoscale()?;
        let name = &version.spec.name;
        if !self.tables.is_active(name) {
            return Some(rules.min.max(1));
        }
        let job = self.snapshot.job(name);
        let mut size = job.size();
        if job.lacks_room() && job.record.rollout.is_none() && !self.is_current(version) {
            // The update could never finish if it waited for instances that the autoscaler has requested in vain.
            size = size.min(job.staying_instances().max(1));
        }
        // New tasks must prove themselves now, while a rollback is possible, and not at the next request.
        let has_new_tasks = self.tables.current(name).template != version.template;
        Some(size.max(has_new_tasks.into()).max(rules.min).min(rules.max))
    }

    /// Checks the lease that a submission requests.
    fn check_lease(&self, submission: &Submission) -> Result<(), Refusal> {
        let name = &submission.spec.name;
        if submission.spec.service().is_some() && submission.spec.task.session.is_some() {
            return Err(Refusal::Invalid("only a batch job can be interactive".to_owned()));
        }
        let Some(lease) = submission.lease else {
            let is_attached = self.tables.active_version(name).is_some_and(|version| version.lease.is_some());
            if submission.spec.task.session.is_some() && !is_attached {
                return Err(Refusal::Invalid(
                    "an interactive job needs a client: remove 'session', or use 'meseta run'".to_owned(),
                ));
            }
            let needs_client = self.tables.find_current(name).is_some_and(|version| version.needs_client());
            if submission.is_derived && needs_client && !is_attached {
                return Err(Refusal::Conflict(format!("the pool '{name}' has ended; run its program again")));
            }
            return Ok(());
        };
        if submission.spec.kind() == JobKind::Scheduled {
            return Err(Refusal::Invalid("a scheduled job cannot have a lease".to_owned()));
        }
        if !(MIN_LEASE..=MAX_LEASE).contains(&lease) {
            let bounds = format!("{} to {}", Span(MIN_LEASE), Span(MAX_LEASE));
            return Err(Refusal::Invalid(format!("a lease must last {bounds}")));
        }
        if self.tables.jobs.get(name).is_some_and(|job| job.ended_at.is_none()) {
            return Err(Refusal::Conflict(format!(
                "the job '{name}' has not ended; stop it and wait, or choose another name"
            )));
        }
        Ok(())
    }
}

impl JobRecord {
    /// Resets the progress for a new version. `running` is the previous version, unless the job had a result.
    pub(crate) fn switch_to(&mut self, version: &JobVersion, running: Option<&JobVersion>, now: Time) {
        self.version = version.number;
        if running.is_none() {
            self.outcome = None;
            self.ended_at = None;
            self.purge = false;
            self.stable = None;
            self.submitted_at = now;
            self.tally = Sparse::default();
        }
        let has_new_tasks = running.is_none_or(|running| running.template != version.template);
        if has_new_tasks {
            self.released = false;
            self.settled.clear();
            self.clear_delays();
        } else if let Some(running) = running {
            self.unsettle(|other| {
                conditions_on(&running.spec, other).ne(conditions_on(&version.spec, other))
            });
        }
        if version.spec.kind() != JobKind::Service {
            return;
        }
        if version.counts_workers() && !has_new_tasks && self.rollout.is_none() {
            self.stable = Some(version.number);
            return;
        }
        let had_failed = self.is_overdue();
        let unfinished = self.rollout.take().filter(|_| !has_new_tasks);
        let promoted = unfinished.as_ref().map_or(!has_new_tasks, |rollout| rollout.promoted);
        // A user who only scales a service has not repaired it, so a failed update stays failed.
        let is_scaled = running.is_some_and(|running| running.spec.size() != version.spec.size());
        let failure = unfinished.and_then(|rollout| rollout.failure).filter(|_| is_scaled);
        if has_new_tasks || (had_failed && failure.is_none()) {
            self.preparing_run = None;
        }
        if failure.is_none() {
            self.renew_restarts(&version.spec.lifecycle.restart);
        }
        self.update_failure.clone_from(&failure);
        self.rollout = Some(Rollout { ready: 0, progress_at: now, promoted, failure });
    }
}
