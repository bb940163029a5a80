//! The first start of a service with volumes. An instance with an empty volume cannot tell a new service from one that has
//! lost data, so the scheduler reports that in `MESETA_FIRST_START`.

use api::job_file::{JobId, JobSpec};

use crate::store::Tables;

impl Tables {
    /// Records the first start if a new version gives a service its first volumes. The version must not be stored yet.
    pub(crate) fn note_first_start(&mut self, spec: &JobSpec) {
        if spec.service().is_none() || !spec.task.is_stateful() {
            return;
        }
        let name = &spec.name;
        // The versions of a job that is being removed remain until its tasks have stopped.
        let had_volumes = !self.jobs[name].purge
            && self.versions.of(name).any(|(_, version)| version.spec.task.is_stateful());
        if self.volumes.keys_of(name).is_empty() && self.disks.keys_of(name).is_empty() && !had_volumes {
            self.jobs.edit(name).is_first_start = true;
        }
    }

    /// Records that the volumes of a service may hold data on which clients rely.
    pub(crate) fn end_first_start(&mut self, name: &JobId) {
        if self.jobs.get(name).is_some_and(|job| job.is_first_start) {
            self.jobs.edit(name).is_first_start = false;
        }
    }
}
