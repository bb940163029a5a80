//! Refuses a second writer of a named volume, unless one of the mounts has `multi_writer`.
//!
//! The check counts the tasks that a version may ever have, so it also covers scaling by load. An update adds no writer,
//! because it stops each such task before its replacement starts. Runs count as a part of their job.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{JobId, JobKind, JobSpec, VolumeSpec};

use super::Admission;
use crate::answers::Refusal;
use crate::store::JobVersion;

const ADVICE: &str = "If the programs can share these files, mark the mount with multi_writer = true, or write \
                      --volume=NAME:PATH:multi_writer";

/// The new descriptions of the jobs in one request.
type RequestedSpecs<'a> = BTreeMap<&'a JobId, &'a JobSpec>;

/// Reports whether a job expects to be the only writer of the files of a mount.
fn is_sole_writer(spec: &JobSpec, name: &JobId, mount: &VolumeSpec) -> bool {
    spec.writing_mounts(name, mount).any(|own| !own.multi_writer)
}

impl Admission<'_> {
    /// Checks that new versions give no named volume a further writer without consent.
    pub(super) fn check_writers(&self, versions: &[JobVersion]) -> Result<(), Refusal> {
        let specs = versions.iter().map(|version| &version.spec).filter(|spec| !spec.name.is_run());
        let requested: RequestedSpecs<'_> = specs.map(|spec| (&spec.name, spec)).collect();
        for spec in requested.values() {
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
        requested: &RequestedSpecs<'_>,
    ) -> Result<(), Refusal> {
        let Some(name) = spec.volume_name(mount) else { return Ok(()) };
        let job = &spec.name;
        // A job can always continue with the writers that it has.
        let present = self.tables.active_spec(job).filter(|old| is_sole_writer(old, &name, mount));
        let allowed = present.map_or(1, JobSpec::parallel_tasks).max(1);
        if spec.parallel_tasks() > allowed && !mount.is_of_image() {
            return Err(Refusal::Conflict(format!(
                "several tasks of the job '{job}' would write to the volume '{name}' at once, which can damage its data. \
                 Run one task at a time, or give each instance a volume with a size and no name. {ADVICE}"
            )));
        }
        if present.is_some() {
            return Ok(());
        }
        let earlier = self.awaited_batch_jobs(spec, requested);
        for other in self.other_users(job, &name, requested) {
            if is_sole_writer(other, &name, mount)
                && !earlier.contains(&other.name)
                && !self.awaited_batch_jobs(other, requested).contains(job)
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

    /// Returns the descriptions of the other jobs that may mount a volume after the request.
    fn other_users<'a>(
        &'a self,
        job: &JobId,
        volume: &JobId,
        requested: &RequestedSpecs<'a>,
    ) -> Vec<&'a JobSpec> {
        let mut specs: Vec<&JobSpec> = requested.values().copied().collect();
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
        requested: &RequestedSpecs<'a>,
    ) -> BTreeSet<&'a JobId> {
        let mut awaited = BTreeSet::new();
        let mut remaining = vec![spec];
        while let Some(next) = remaining.pop() {
            for dependency in next.lifecycle.after.iter().filter(|dependency| !dependency.follows_tasks()) {
                let name = &dependency.job;
                if let Some(other) = requested.get(name).copied().or_else(|| self.tables.active_spec(name))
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
