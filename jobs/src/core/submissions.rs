//! New jobs and new versions: their checks, their numbers, and their installation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::job_file::limits::MAX_SPEC_BYTES;
use api::job_file::{JobId, JobKind, JobSpec};
use libactor::Time;

use super::records::{Rollout, Tally};
use super::{ImageDigests, JobEvent, JobOrigin, JobRecord, JobVersion, Jobs, Output, Refusal, VersionKey};
use crate::launch;
use crate::limits::{MAX_JOBS, MAX_STORED_BYTES};

/// A new job, or a new description of an existing one.
#[derive(Clone, Debug, Default)]
pub struct Submission {
    /// The job file.
    pub spec: JobSpec,
    /// The API through which the job arrives.
    pub origin: JobOrigin,
    /// The principal whose rights the tasks get; absent for administrators.
    pub principal: Option<String>,
    /// Becomes the field [`JobVersion::sets_image_user`] of the new version.
    pub sets_image_user: bool,
    /// Attaches a new job to its client. An update of an attached job needs no lease, and retains the present
    /// one.
    pub lease: Option<Duration>,
}

impl From<&JobVersion> for Submission {
    fn from(version: &JobVersion) -> Self {
        Self {
            spec: version.spec.clone(),
            origin: version.origin.clone(),
            principal: version.principal.clone(),
            sets_image_user: version.sets_image_user,
            lease: None,
        }
    }
}

fn prerequisites(spec: &JobSpec) -> impl Iterator<Item = &JobId> {
    let parents = spec.schedule.iter().flat_map(|schedule| &schedule.parents);
    spec.after.iter().chain(parents).map(|dependency| &dependency.job)
}

/// Reports whether two descriptions differ at most in their number of instances.
pub(super) fn is_scaling(old: &JobSpec, new: &JobSpec) -> bool {
    *old == JobSpec { instances: old.instances, ..new.clone() }
}

impl Jobs {
    /// Creates or changes several jobs, all or none. A job that does not differ from before gets no new
    /// version.
    ///
    /// # Errors
    /// As [`Self::check_submissions`].
    pub fn submit(&mut self, submissions: Vec<Submission>) -> Result<(), Refusal> {
        for version in self.check_submissions(submissions)? {
            if !self.is_current(&version) {
                self.install(version);
            }
        }
        Ok(())
    }

    /// Returns the versions that a submission would create.
    ///
    /// # Errors
    /// A job is invalid, conflicts with its previous version or with another job, or exceeds a limit.
    pub fn check_submissions(&self, submissions: Vec<Submission>) -> Result<Vec<JobVersion>, Refusal> {
        let specs: BTreeMap<&JobId, &JobSpec> =
            submissions.iter().map(|one| (&one.spec.name, &one.spec)).collect();
        if specs.len() < submissions.len() {
            return Err(Refusal::Invalid("the request names a job twice".to_owned()));
        }
        self.check_room(specs.len())?;
        for submission in &submissions {
            if submission.origin.document().len() > MAX_SPEC_BYTES {
                return Err(Refusal::Invalid(format!("a description has more than {MAX_SPEC_BYTES} bytes")));
            }
            self.check_lease(submission)?;
        }
        for spec in specs.values() {
            launch::validate(spec)?;
            self.check_update(spec)?;
            self.check_dependencies(spec, &specs)?;
        }
        let mut versions: Vec<_> =
            submissions.into_iter().map(|submission| self.next_version(submission)).collect();
        self.assign_service_ports(&mut versions)?;
        Ok(versions)
    }

    /// Checks that the scheduler can store this many further jobs or groups.
    ///
    /// # Errors
    /// The scheduler has too many records.
    pub fn check_room(&self, further: usize) -> Result<(), Refusal> {
        let count = self.tables.jobs.len() + self.tables.groups.len() + further;
        if further > 0 && (count > MAX_JOBS || self.stored_bytes > MAX_STORED_BYTES) {
            return Err(Refusal::Conflict(format!(
                "the scheduler holds at most {MAX_JOBS} jobs and {MAX_STORED_BYTES} bytes; remove jobs, or use arrays"
            )));
        }
        Ok(())
    }

    fn check_update(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let name = &spec.name;
        let Some(job) = self.tables.jobs.get(name) else { return Ok(()) };
        let old = &self.current(name).spec;
        let is_running_batch = spec.kind() == JobKind::Batch && job.ended_at.is_none();
        let has_same_data =
            old.role() == spec.role() && old.persistent_volumes().eq(spec.persistent_volumes());
        let problem = if old.kind() != spec.kind() {
            "has another type; remove it first, or choose another name"
        } else if is_running_batch && (job.is_stopping() || old.task_fields() != spec.task_fields()) {
            "has not ended; stop it and wait, or choose another name. Only its priority, retries and the limit of \
             its array can change"
        } else if !has_same_data && self.tables.volumes.has_any(name) {
            "has persistent volumes, so that they and its role cannot change; remove the job with its data first"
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
        let stored = |name: &JobId| self.find_current(name).map(|version| &version.spec);
        let find = |name: &JobId| submitted.get(name).copied().or_else(|| stored(name));
        let invalid = |other: &JobId, problem: &str| {
            Err(Refusal::Invalid(format!("'{}' depends on '{other}', {problem}", spec.name)))
        };
        // A job that the previous version depended on may have left the history. That must not prevent an
        // update.
        let is_old = |name: &JobId| {
            stored(&spec.name).is_some_and(|old| prerequisites(old).any(|other| other == name))
        };
        for name in prerequisites(spec) {
            match find(name) {
                None if !is_old(name) => return invalid(name, "which does not exist; submit that job first"),
                Some(other) if other.schedule.is_some() != spec.schedule.is_some() => {
                    return invalid(name, "but only one of them is scheduled");
                }
                _ => {}
            }
        }
        let mut open: Vec<&JobId> = prerequisites(spec).collect();
        let mut seen = BTreeSet::new();
        while let Some(name) = open.pop() {
            if *name == spec.name {
                return invalid(name, "which is a cycle");
            }
            if seen.insert(name)
                && let Some(other) = find(name)
            {
                open.extend(prerequisites(other));
            }
        }
        Ok(())
    }

    /// Returns the time in whole milliseconds, by which Marathon's clients name versions.
    pub fn version_time(&self) -> Time {
        Time::from_nanos(self.now.as_nanos() / 1_000_000 * 1_000_000)
    }

    pub(super) fn next_version(&self, submission: Submission) -> JobVersion {
        let name = &submission.spec.name;
        let previous = self.find_current(name);
        let number = previous.map_or(1, |previous| previous.number + 1);
        let now = self.version_time();
        let at = previous.map_or(now, |previous| now.max(previous.at + Duration::from_millis(1)));
        let running = previous.filter(|_| self.is_active(name));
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
        JobVersion {
            number,
            template: continued.map_or(number, |continued| continued.template),
            at,
            configured_at: scaled.map_or(at, |scaled| scaled.configured_at),
            note,
            service_ports: Vec::new(),
            lease: running.map_or(submission.lease, |running| running.lease),
            spec: submission.spec,
            origin: submission.origin,
            principal: submission.principal,
            sets_image_user: submission.sets_image_user,
            digests,
        }
    }

    /// Returns the newest version of an active job whose tasks can continue under a submission.
    fn version_with_same_tasks(&self, submission: &Submission, is_resized: bool) -> Option<&Arc<JobVersion>> {
        let spec = &submission.spec;
        let fields = spec.task_fields();
        self.tables.versions.of(&spec.name).rev().map(|(_, version)| version).find(|version| {
            version.spec.task_fields() == fields
                && version.origin.framework() == submission.origin.framework()
                && version.sets_image_user == submission.sets_image_user
                && (!spec.force_pull || is_resized || self.is_in_service(version))
        })
    }

    /// Reports whether the tasks of a version are the stable ones, or those of an update that has not failed.
    /// With `force_pull`, a submission continues no other tasks: their tag may name a repaired build by now.
    fn is_in_service(&self, version: &JobVersion) -> bool {
        let name = &version.spec.name;
        let job = &self.tables.jobs[name];
        let has_same_tasks = |number| self.version(name, number).template == version.template;
        (!job.is_overdue() && has_same_tasks(job.version)) || job.stable.is_some_and(has_same_tasks)
    }

    /// Reports whether a new version would change nothing.
    pub fn is_current(&self, version: &JobVersion) -> bool {
        let name = &version.spec.name;
        if !self.is_active(name) || self.tables.jobs[name].is_overdue() {
            return false;
        }
        let current = self.current(name);
        current.spec == version.spec
            && current.origin == version.origin
            && current.sets_image_user == version.sets_image_user
    }

    /// Makes a version the current one, and starts its job again if that has ended.
    pub(super) fn install(&mut self, version: JobVersion) {
        let version = Arc::new(version);
        let name = &version.spec.name;
        let running = self.is_active(name).then(|| self.current(name).clone());
        if !self.tables.jobs.contains_key(name) {
            let tag = format!("{:05x}", self.random.below(1 << 20));
            let job = JobRecord { tag, owner: version.principal.clone(), ..JobRecord::default() };
            self.tables.jobs.insert(name.clone(), job);
        }
        self.tables.versions.insert(VersionKey::new(name, version.number), version.clone());
        self.tables.jobs.edit(name).switch_to(&version, running.as_deref(), self.now);
        if running.is_none() {
            self.grant_lease(name);
        }
        self.reset_timetable(&version, running.as_deref());
        self.record_event(name, format!("version {}: {}", version.number, version.note));
        self.trim_versions(name);
        self.stale.insert(name.clone());
        self.held.push(Output::Notify(JobEvent::Submitted(version)));
    }
}

impl JobRecord {
    /// Resets the progress for a new version. `running` is the previous version, unless the job had a result.
    fn switch_to(&mut self, version: &JobVersion, running: Option<&JobVersion>, now: Time) {
        self.version = version.number;
        if running.is_none() {
            self.outcome = None;
            self.ended_at = None;
            self.purge = false;
            self.stable = None;
            self.submitted_at = now;
            self.tally = Tally::default();
        }
        let has_new_tasks = running.is_none_or(|running| running.template != version.template);
        if has_new_tasks {
            self.released = false;
            self.clear_delays();
        }
        if version.spec.kind() != JobKind::Service {
            return;
        }
        let unfinished = self.rollout.take().filter(|_| !has_new_tasks);
        let promoted = unfinished.as_ref().map_or(!has_new_tasks, |rollout| rollout.promoted);
        // A user who only scales a service has not repaired it, so a failed update stays failed.
        let is_scaled = running.is_some_and(|running| running.spec.size() != version.spec.size());
        let failure = unfinished.and_then(|rollout| rollout.failure).filter(|_| is_scaled);
        self.update_failure.clone_from(&failure);
        self.rollout = Some(Rollout { ready: 0, progress_at: now, promoted, failure });
    }
}
