//! Changes that users request. The edge has checked their permissions, and responds when the change is durable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use libactor::Time;
use protocol::{TaskId, Uuid};

use super::records::{Rollout, Tally};
use super::{
    AppGroup, Deployment, ImageDigests, JobEvent, JobOrigin, JobRecord, JobResult, JobVersion, Jobs, Output,
    job_of, key, parent_of,
};
use crate::limits::{MAX_JOBS, MAX_SPEC_BYTES, MAX_STORED_BYTES, SERVICE_PORTS};
use crate::spec::{JobKind, JobSpec, SpecError};

/// A new job, or a new description of an existing one.
#[derive(Clone, Debug, Default)]
pub struct Submission {
    pub spec: JobSpec,
    pub origin: JobOrigin,
    /// The principal whose rights the tasks get; absent for administrators.
    pub principal: Option<String>,
    /// Becomes the field [`JobVersion::sets_image_user`] of the new version.
    pub sets_image_user: bool,
}

impl From<&JobVersion> for Submission {
    fn from(version: &JobVersion) -> Self {
        Self {
            spec: version.spec.clone(),
            origin: version.origin.clone(),
            principal: version.principal.clone(),
            sets_image_user: version.sets_image_user,
        }
    }
}

/// The reason why a request changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("{0}")]
    Unknown(String),
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Conflict(String),
    #[error("{0}")]
    Forbidden(String),
}

impl From<SpecError> for Refusal {
    fn from(error: SpecError) -> Self {
        Self::Invalid(error.to_string())
    }
}

fn prerequisites(spec: &JobSpec) -> impl Iterator<Item = &str> {
    let parents = spec.schedule.iter().flat_map(|schedule| &schedule.parents);
    spec.after.iter().chain(parents).map(|dependency| dependency.job.as_str())
}

impl Jobs {
    /// Creates or changes several jobs, all or none. Returns the names of those that differ from before.
    ///
    /// # Errors
    /// As [`Self::check_submissions`].
    pub fn submit(&mut self, submissions: Vec<Submission>) -> Result<Vec<String>, Refusal> {
        let mut changed = Vec::new();
        for version in self.check_submissions(submissions)? {
            if !self.is_current(&version) {
                changed.push(version.spec.name.clone());
                self.install(version);
            }
        }
        Ok(changed)
    }

    /// Returns the versions that a submission would create.
    ///
    /// # Errors
    /// A job is invalid, conflicts with its previous version or with another job, or exceeds a limit.
    pub fn check_submissions(&self, submissions: Vec<Submission>) -> Result<Vec<JobVersion>, Refusal> {
        let specs: BTreeMap<&str, &JobSpec> =
            submissions.iter().map(|one| (one.spec.name.as_str(), &one.spec)).collect();
        if specs.len() < submissions.len() {
            return Err(Refusal::Invalid("the request names a job twice".to_owned()));
        }
        self.check_room(specs.len())?;
        if submissions.iter().any(|one| one.origin.document().len() > MAX_SPEC_BYTES) {
            return Err(Refusal::Invalid(format!("a description has more than {MAX_SPEC_BYTES} bytes")));
        }
        for spec in specs.values() {
            spec.validate()?;
            self.check_update(spec)?;
            self.check_dependencies(spec, &specs)?;
        }
        let mut versions: Vec<_> =
            submissions.into_iter().map(|submission| self.next_version(submission)).collect();
        self.check_tenants(versions.iter().map(JobVersion::tenant).collect())?;
        self.assign_service_ports(&mut versions)?;
        Ok(versions)
    }

    pub(crate) fn check_room(&self, jobs: usize) -> Result<(), Refusal> {
        let is_full = self.tables.jobs.len() + self.tables.groups.len() + jobs > MAX_JOBS
            || self.stored_bytes > MAX_STORED_BYTES;
        let reason = || {
            format!(
                "the scheduler holds at most {MAX_JOBS} jobs and {MAX_STORED_BYTES} bytes; remove jobs, or use arrays"
            )
        };
        if is_full && jobs > 0 { Err(Refusal::Conflict(reason())) } else { Ok(()) }
    }

    fn check_update(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let name = &spec.name;
        let Some(job) = self.tables.jobs.get(name) else { return Ok(()) };
        let old = &self.current(name).spec;
        let is_batch = spec.kind() == JobKind::Batch && job.ended_at.is_none();
        let has_same_data =
            old.role() == spec.role() && old.persistent_volumes().eq(spec.persistent_volumes());
        let problem = if old.kind() != spec.kind() {
            "has another type; remove it first, or choose another name"
        } else if is_batch && (job.result.is_some() || old.task_fields() != spec.task_fields()) {
            "has not ended; stop it and wait, or choose another name. Only its priority, retries and the limit of its array can change"
        } else if !has_same_data && self.tables.volumes.of(name).next().is_some() {
            "has persistent volumes, so that they and its role cannot change; remove the job with its data first"
        } else {
            return Ok(());
        };
        Err(Refusal::Conflict(format!("the job '{name}' {problem}")))
    }

    fn check_dependencies(
        &self,
        spec: &JobSpec,
        submitted: &BTreeMap<&str, &JobSpec>,
    ) -> Result<(), Refusal> {
        let stored = |name: &str| self.tables.jobs.contains_key(name).then(|| &self.current(name).spec);
        let find = |name: &str| submitted.get(name).copied().or_else(|| stored(name));
        let invalid = |other: &str, problem: &str| {
            Err(Refusal::Invalid(format!("'{}' depends on '{other}', {problem}", spec.name)))
        };
        // An earlier dependency may have left the history.
        let is_old =
            |name: &str| stored(&spec.name).is_some_and(|old| prerequisites(old).any(|other| other == name));
        for name in prerequisites(spec) {
            match find(name) {
                None if !is_old(name) => return invalid(name, "which does not exist; submit that job first"),
                Some(other) if other.schedule.is_some() != spec.schedule.is_some() => {
                    return invalid(name, "but only one of them is scheduled");
                }
                _ => {}
            }
        }
        let (mut open, mut seen) = (prerequisites(spec).collect::<Vec<_>>(), BTreeSet::new());
        while let Some(name) = open.pop() {
            if name == spec.name {
                return invalid(name, "which is a cycle");
            }
            if seen.insert(name) {
                open.extend(find(name).into_iter().flat_map(prerequisites));
            }
        }
        Ok(())
    }

    /// Returns the time in whole milliseconds, by which Marathon's clients name versions.
    pub(crate) fn version_time(&self) -> Time {
        Time::from_nanos(self.now.as_nanos() / 1_000_000 * 1_000_000)
    }

    pub(super) fn next_version(&self, submission: Submission) -> JobVersion {
        let Submission { spec, origin, principal, sets_image_user } = submission;
        let job = self.tables.jobs.get(&spec.name);
        let old = job.map(|_| self.current(&spec.name));
        let number = old.map_or(1, |old| old.number + 1);
        let now = self.version_time();
        let at = old.map_or(now, |old| now.max(old.at + Duration::from_millis(1)));
        let fields = spec.task_fields();
        let is_active = job.is_some_and(|job| job.result.is_none());
        let scaled = old
            .filter(|old| is_active && old.spec == JobSpec { instances: old.spec.instances, ..spec.clone() });
        let is_resized = scaled.is_some_and(|old| old.spec.size() != spec.size());
        let mut earlier = self.tables.versions.of(&spec.name).rev().map(|(_, version)| version);
        let same = earlier.find(|version| {
            is_active
                && version.spec.task_fields() == fields
                && version.origin.framework() == origin.framework()
                && version.sets_image_user == sets_image_user
                && (!spec.force_pull || is_resized || self.is_in_service(version))
        });
        let digests = match (same, old) {
            (Some(same), _) => same.digests.clone(),
            (None, Some(old)) if is_active => old.digests.inherited_by(&spec),
            (None, _) => ImageDigests::default(),
        };
        JobVersion {
            number,
            template: same.map_or(number, |same| same.template),
            at,
            configured_at: scaled.map_or(at, |old| old.configured_at),
            note: if scaled.is_some() {
                format!("scaled to {}", spec.size())
            } else {
                "submitted".to_owned()
            },
            service_ports: Vec::new(),
            spec,
            origin,
            principal,
            sets_image_user,
            digests,
        }
    }

    /// Reports whether the tasks of a version are the stable ones, or those of an update that has not failed. With `force_pull`,
    /// a submission continues no other tasks: their tag may name a repaired build by now.
    fn is_in_service(&self, version: &JobVersion) -> bool {
        let name = &version.spec.name;
        let job = &self.tables.jobs[name];
        let has_failed = job.rollout.as_ref().is_some_and(|rollout| rollout.failure.is_some());
        let current = (!has_failed).then_some(job.version);
        current
            .into_iter()
            .chain(job.stable)
            .any(|number| self.version(name, number).template == version.template)
    }

    /// Gives each port of a service a unique number at load balancers. Assigned numbers stay the same over updates.
    fn assign_service_ports(&self, versions: &mut [JobVersion]) -> Result<(), Refusal> {
        let has_ports = |version: &&mut JobVersion| {
            version.spec.kind() == JobKind::Service && !version.spec.ports.is_empty()
        };
        let versions: Vec<_> = versions.iter_mut().filter(has_ports).collect();
        if versions.is_empty() {
            return Ok(());
        }
        let active = self.tables.jobs.iter().filter(|(_, job)| job.result.is_none());
        let mut owners: BTreeMap<u16, String> = active
            .flat_map(|(name, _)| self.current(name).service_ports.iter().map(|port| (*port, name.clone())))
            .collect();
        for JobSpec { name, ports, .. } in versions.iter().map(|version| &version.spec) {
            for port in ports.iter().filter_map(|port| port.service_port) {
                if let Some(other) = owners.insert(port, name.clone()).filter(|other| other != name) {
                    return Err(Refusal::Invalid(format!(
                        "the service port {port} belongs to '{other}'; choose another one"
                    )));
                }
            }
        }
        for JobVersion { spec, service_ports, .. } in versions {
            let old = self.tables.jobs.contains_key(&spec.name).then(|| self.current(&spec.name));
            for (position, port) in spec.ports.iter().enumerate() {
                let previous = old.and_then(|old| {
                    let named = || old.spec.ports.iter().position(|other| other.name == port.name);
                    old.service_ports.get(if port.name.is_some() { named()? } else { position }).copied()
                });
                let is_free = |number: &u16| {
                    let is_used = service_ports.contains(number)
                        || spec.ports.iter().any(|port| port.service_port == Some(*number));
                    !is_used && owners.get(number).is_none_or(|owner| *owner == spec.name)
                };
                let number = port
                    .service_port
                    .or(previous.filter(is_free))
                    .or_else(|| { SERVICE_PORTS }.find(|number| !owners.contains_key(number)));
                let number = number.ok_or_else(|| {
                    Refusal::Conflict("all automatic service ports are used; set service_port".to_owned())
                })?;
                owners.insert(number, spec.name.clone());
                service_ports.push(number);
            }
        }
        Ok(())
    }

    /// Reports whether a submission would change nothing.
    pub(crate) fn is_current(&self, version: &JobVersion) -> bool {
        let name = &version.spec.name;
        self.tables.jobs.get(name).is_some_and(|job| {
            job.result.is_none() && job.rollout.as_ref().is_none_or(|rollout| rollout.failure.is_none())
        }) && (&self.current(name).spec, &self.current(name).origin) == (&version.spec, &version.origin)
            && self.current(name).sets_image_user == version.sets_image_user
    }

    /// Makes a version the current one, and starts its job again if that has ended.
    pub(super) fn install(&mut self, version: JobVersion) {
        let (version, now) = (Arc::new(version), self.now);
        let name = &version.spec.name;
        let old =
            self.tables.jobs.get(name).filter(|job| job.result.is_none()).map(|_| self.current(name).clone());
        if !self.tables.jobs.contains_key(name) {
            let tag = format!("{:05x}", self.random.below(1 << 20));
            self.tables.jobs.insert(
                name.clone(),
                JobRecord { tag, owner: version.principal.clone(), ..JobRecord::default() },
            );
        }
        self.tables.versions.insert(key(name, version.number), version.clone());
        let job = self.tables.jobs.edit(name);
        job.version = version.number;
        if old.is_none() {
            (job.result, job.ended_at, job.purge, job.stable) = (None, None, false, None);
            (job.submitted_at, job.tally) = (now, Tally::default());
        }
        let has_new_tasks = old.as_ref().is_none_or(|old| old.template != version.template);
        if has_new_tasks {
            job.released = false;
            job.clear_delays();
        }
        if version.spec.kind() == JobKind::Service {
            let unfinished = job.rollout.take().filter(|_| !has_new_tasks);
            let promoted = unfinished.as_ref().map_or(!has_new_tasks, |rollout| rollout.promoted);
            // Scaling does not resume a failed update.
            let is_scaled = old.as_ref().is_some_and(|old| old.spec.size() != version.spec.size());
            let failure = unfinished.and_then(|rollout| rollout.failure).filter(|_| is_scaled);
            job.update_failure.clone_from(&failure);
            job.rollout = Some(Rollout { ready: 0, progress_at: now, promoted, failure });
        }
        self.ensure_framework(version.tenant());
        self.reset_timetable(&version, old.as_deref());
        self.record_event(name, format!("version {}: {}", version.number, version.note));
        self.trim_versions(name);
        self.stale.insert(name.clone());
        self.held.push(Output::Notify(JobEvent::Submitted(version)));
    }

    fn checked(&self, submission: Submission) -> Result<JobVersion, Refusal> {
        if parent_of(&submission.spec.name).is_some() {
            return Err(Refusal::Invalid("a run cannot change; name its scheduled job".to_owned()));
        }
        Ok(self.check_submissions(vec![submission])?.remove(0))
    }

    /// Sets the number of a service's instances, or the limit of an array's simultaneous tasks.
    pub fn scale(&mut self, name: &str, instances: u32) -> Result<(), Refusal> {
        let mut submission = Submission::from(&**self.current(name));
        if let Some(array) =
            submission.spec.array.as_mut().filter(|_| self.tables.jobs[name].result.is_none())
        {
            let text = array.to_string();
            *array = format!("{}%{instances}", text.split('%').next().unwrap_or_default())
                .parse()
                .map_err(Refusal::Invalid)?;
        } else {
            submission.spec.instances = Some(instances);
        }
        self.submit(vec![submission]).map(drop)
    }

    /// Replaces all instances of a service, or starts an ended job again.
    pub fn restart(&mut self, name: &str) -> Result<(), Refusal> {
        let version = self.checked(Submission::from(&**self.current(name)))?;
        if version.spec.kind() != JobKind::Service && self.tables.jobs[name].result.is_none() {
            return Err(Refusal::Conflict(format!("the job '{name}' has not ended; stop it first")));
        }
        self.install_without_canaries(JobVersion {
            template: version.number,
            configured_at: version.at,
            note: "restarted".to_owned(),
            digests: version.digests.inherited_by(&version.spec),
            ..version
        });
        Ok(())
    }

    /// Returns to a version. Without a number, it returns to the last other description and retains the number of instances.
    pub fn roll_back(&mut self, name: &str, number: Option<u64>) -> Result<(), Refusal> {
        let (job, current) = (&self.tables.jobs[name], self.current(name));
        let mut versions = self.tables.versions.of(name).rev().map(|(_, version)| version);
        let target = match number {
            Some(number) => versions.find(|version| version.number == number),
            None => self.fallback(name).or_else(|| {
                versions.find(|version| {
                    JobSpec { instances: current.spec.instances, ..version.spec.clone() } != current.spec
                        || version.digests.contradict(&current.digests)
                })
            }),
        };
        let target = target.ok_or_else(|| {
            Refusal::Unknown(format!("'{name}' has no such earlier version; see 'meseta history {name}'"))
        })?;
        let mut submission = Submission::from(&**target);
        if number.is_none() && !target.spec.single {
            submission.spec.instances = current.spec.instances;
        }
        let version = self.checked(submission)?;
        let is_running_service = job.result.is_none() && version.spec.kind() == JobKind::Service;
        let template = if is_running_service { target.template } else { version.template };
        self.install_without_canaries(JobVersion {
            template,
            note: format!("rolled back to version {}", target.number),
            digests: target.digests.clone(),
            ..version
        });
        Ok(())
    }

    fn install_without_canaries(&mut self, version: JobVersion) {
        let name = version.spec.name.clone();
        self.install(version);
        self.tables.jobs.edit(&name).rollout.iter_mut().for_each(|rollout| rollout.promoted = true);
    }

    /// Continues an update after its canaries, or after it has failed.
    pub fn promote(&mut self, name: &str) -> Result<(), Refusal> {
        let rollout = self.tables.jobs.edit(name).rollout.as_mut();
        let rollout = rollout.ok_or_else(|| Refusal::Conflict(format!("'{name}' is not being updated")))?;
        *rollout = Rollout { ready: 0, progress_at: self.now, promoted: true, failure: None };
        self.tables.jobs.edit(name).update_failure = None;
        self.record_event(name, "promoted".to_owned());
        self.reset_backoff(name);
        Ok(())
    }

    /// Lets a service launch at once, despite earlier failures.
    pub fn reset_backoff(&mut self, name: &str) {
        self.tables.jobs.edit(name).clear_delays();
        self.stale.insert(name.to_owned());
    }

    /// Kills all tasks of a job and starts no further ones. Its history and volumes remain.
    pub fn stop(&mut self, name: &str) {
        self.decide(name, JobResult::Stopped, String::new());
    }

    /// Stops a job, destroys its volumes and removes its history.
    pub fn remove(&mut self, name: &str) {
        self.stop(name);
        self.release_volumes(name);
        self.tables.jobs.edit(name).purge = true;
    }

    /// Kills an active task. A service replaces it; with `wipe`, on new volumes. In a batch job, it counts as failed.
    pub fn kill_task(&mut self, id: &TaskId, wipe: bool) {
        let Some(task_key) = self.task_keys.get(id).cloned() else { return };
        if wipe {
            self.release_volume(&key(job_of(&task_key), self.tables.tasks[&task_key].position.into()));
        }
        self.stop_task(&task_key);
    }

    /// Stores a client's token with the change that it has requested.
    pub(crate) fn set_token(&mut self, name: &str, token: Option<String>) {
        self.tables.jobs.edit(name).token = token;
    }

    pub(crate) fn set_group(&mut self, name: &str, group: Option<AppGroup>) {
        match group {
            Some(group) => self.tables.groups.insert(name.to_owned(), group),
            None => drop(self.tables.groups.remove(name)),
        }
    }

    /// Tracks changed services until they are ready. Cancels other deployments of them. Returns the ID and the time.
    pub(crate) fn start_deployment(&mut self, jobs: BTreeMap<String, Option<u64>>) -> (String, Time) {
        let overlapping = self
            .tables
            .deployments
            .iter()
            .filter(|(_, other)| other.jobs.keys().any(|name| jobs.contains_key(name)));
        for id in overlapping.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.end_deployment(&id, false);
        }
        let id = Uuid::from_random(self.random.next_u128()).to_string();
        let at = jobs.keys().map(|name| self.current(name).at).fold(self.now, Time::max);
        self.tables.deployments.insert(id.clone(), Deployment { at, jobs: jobs.clone() });
        self.held.push(Output::Notify(JobEvent::Deployment(id.clone(), Deployment { at, jobs }, None)));
        (id, at)
    }

    pub(crate) fn end_deployment(&mut self, id: &str, success: bool) {
        if let Some(deployment) = self.tables.deployments.remove(id) {
            self.held.push(Output::Notify(JobEvent::Deployment(id.to_owned(), deployment, Some(success))));
        }
    }

    /// Ends the deployments whose services are ready or stopped. A failed one stays listed: clients take its absence for success.
    pub(super) fn finish_deployments(&mut self) {
        let is_settled =
            |job: &JobRecord| job.rollout.is_none() && job.result.is_some() == job.ended_at.is_some();
        let finished = self.tables.deployments.iter().filter(|(_, deployment)| {
            deployment.jobs.keys().filter_map(|name| self.tables.jobs.get(name)).all(is_settled)
        });
        for id in finished.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.end_deployment(&id, true);
        }
    }
}
