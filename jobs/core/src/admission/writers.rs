//! Refuses a second writer of a named volume, unless one of the mounts has `multi_writer`.
//!
//! The check counts the tasks that a version may ever have, so it also covers scaling by load. An update adds no writer,
//! because it stops each such task before its replacement starts. Runs count as a part of their job.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{JobId, JobKind, JobSpec, VolumeSpec};

use super::Admission;
use crate::answers::Refusal;
use crate::launch::has_instance_directories;
use crate::store::JobVersion;

const ADVICE: &str = "If the programs can share these files, mark the mount with multi_writer = true, or write \
                      --volume=NAME:PATH:multi_writer";

/// The new versions of the jobs in one request.
type RequestedVersions<'a> = BTreeMap<&'a JobId, &'a JobVersion>;

/// Reports whether a job expects to be the only writer of the files of a mount.
fn is_sole_writer(spec: &JobSpec, name: &JobId, mount: &VolumeSpec) -> bool {
    spec.writing_mounts(name, mount).any(|own| !own.multi_writer)
}

impl Admission<'_> {
    /// Checks that new versions give no named volume a further writer without consent.
    pub(super) fn check_writers(&self, versions: &[JobVersion]) -> Result<(), Refusal> {
        let of_jobs = versions.iter().filter(|version| !version.spec.name.is_run());
        let requested: RequestedVersions<'_> = of_jobs.map(|version| (&version.spec.name, version)).collect();
        for JobVersion { spec, .. } in requested.values() {
            for mount in
                spec.task.all_volumes().filter(|mount| mount.writes_named_volume() && !mount.multi_writer)
            {
                self.check_mount(spec, mount, &requested)?;
            }
        }
        Ok(())
    }

    fn check_mount(
        &self,
        spec: &JobSpec,
        mount: &VolumeSpec,
        requested: &RequestedVersions<'_>,
    ) -> Result<(), Refusal> {
        let Some(name) = spec.volume_name(mount) else { return Ok(()) };
        let job = &spec.name;
        // A job can always continue with the writers that it has.
        let present = self.tables.active_spec(job).filter(|old| is_sole_writer(old, &name, mount));
        let allowed = present.map_or(1, JobSpec::parallel_tasks).max(1);
        if spec.parallel_tasks() > allowed && !has_instance_directories(spec, mount) {
            return Err(Refusal::Conflict(format!(
                "several tasks of the job '{job}' would write to the volume '{name}' at once, which can damage its data. \
                 Run one task at a time, or give each instance a volume with a size and no name. {ADVICE}"
            )));
        }
        for other in self.other_users(job, &name, requested) {
            if is_sole_writer(other, &name, mount)
                && !self.take_turns(spec, other, requested)
                && !self.had_conflict(job, other, &name, requested)
            {
                return Err(Refusal::Conflict(format!(
                    "the jobs '{job}' and '{}' would both write to the volume '{name}', which can damage its data. Stop \
                     one of them, or mount the volume read-only. {ADVICE}",
                    other.name
                )));
            }
        }
        Ok(())
    }

    /// Reports whether one of two jobs starts its tasks only after the end of the other one.
    fn take_turns(&self, one: &JobSpec, other: &JobSpec, requested: &RequestedVersions<'_>) -> bool {
        [(one, other), (other, one)].into_iter().any(|(later, earlier)| {
            self.checks_dependencies(&later.name, requested)
                && self.awaited_batch_jobs(later, requested).contains(&earlier.name)
        })
    }

    /// Reports whether a job has yet to check its `after` once the request is accepted. It does so once for its tasks.
    fn checks_dependencies(&self, job: &JobId, requested: &RequestedVersions<'_>) -> bool {
        let Some(running) = self.tables.active_version(job) else { return true };
        !self.tables.jobs[job].released
            || requested.get(job).is_some_and(|new| new.template != running.template)
    }

    /// Reports whether two jobs could write to the same files of a volume at once before the request.
    fn had_conflict(
        &self,
        job: &JobId,
        other: &JobSpec,
        volume: &JobId,
        requested: &RequestedVersions<'_>,
    ) -> bool {
        let other = if requested.contains_key(&other.name) {
            self.tables.active_spec(&other.name)
        } else {
            Some(other)
        };
        let Some((old, other)) = self.tables.active_spec(job).zip(other) else { return false };
        let mut mounts =
            old.mounts_of(volume).filter(|mount| mount.writes_named_volume() && !mount.multi_writer);
        mounts.any(|mount| is_sole_writer(other, volume, mount))
            && !self.take_turns(old, other, &RequestedVersions::new())
    }

    /// Returns the descriptions of the other jobs that may mount a volume after the request.
    fn other_users<'a>(
        &'a self,
        job: &JobId,
        volume: &JobId,
        requested: &RequestedVersions<'a>,
    ) -> Vec<&'a JobSpec> {
        let mut specs: Vec<&JobSpec> = requested.values().map(|version| &version.spec).collect();
        for name in self.queue.sites.volumes.volume_users(volume) {
            if !requested.contains_key(&name) && !self.leaving.contains(&name) {
                specs.push(&self.tables.current(&name).spec);
                // An unfinished update may return to this version.
                specs.extend(self.tables.fallback(&name).map(|stable| &stable.spec));
            }
        }
        specs.retain(|spec| spec.name != *job);
        specs
    }

    /// Returns the batch jobs that have ended before a job starts, also through a chain of such jobs.
    fn awaited_batch_jobs<'a>(
        &'a self,
        spec: &'a JobSpec,
        requested: &RequestedVersions<'a>,
    ) -> BTreeSet<&'a JobId> {
        let mut awaited = BTreeSet::new();
        let mut remaining = vec![spec];
        while let Some(next) = remaining.pop() {
            for dependency in next.lifecycle.after.iter().filter(|dependency| !dependency.follows_tasks()) {
                let name = &dependency.job;
                if let Some(other) =
                    requested.get(name).map(|version| &version.spec).or_else(|| self.tables.active_spec(name))
                    && other.kind() == JobKind::Batch
                    && awaited.insert(name)
                {
                    remaining.push(other);
                }
            }
        }
        awaited
    }
}
