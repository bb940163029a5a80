//! The questions about jobs and attempts that the records alone answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::job_file::{JobId, JobKind};
use protocol::{Ranges, TaskId};

use super::attempt::Attempt;
use super::job::{JobRecord, JobVersion};
use super::keys::{TaskKey, VersionKey};
use super::positions::free_positions;
use super::records::Tables;

impl Tables {
    pub(in crate::core) fn current(&self, name: &JobId) -> &Arc<JobVersion> {
        self.version(name, self.jobs[name].version)
    }

    pub(in crate::core) fn version(&self, name: &JobId, number: u64) -> &Arc<JobVersion> {
        &self.versions[&VersionKey::new(name, number)]
    }

    pub(in crate::core) fn find_current(&self, name: &JobId) -> Option<&Arc<JobVersion>> {
        self.jobs.get(name).map(|job| self.version(name, job.version))
    }

    pub(in crate::core) fn find_version(&self, name: &JobId, number: u64) -> Option<&Arc<JobVersion>> {
        self.versions.get(&VersionKey::new(name, number))
    }

    pub(in crate::core) fn is_active(&self, name: &JobId) -> bool {
        self.jobs.get(name).is_some_and(JobRecord::is_active)
    }

    pub(in crate::core) fn tasks(
        &self,
        name: &JobId,
    ) -> impl DoubleEndedIterator<Item = &Attempt> + Clone + use<'_> {
        self.tasks.of(name).map(|(_, task)| task)
    }

    pub(in crate::core) fn task(&self, id: &TaskId) -> Option<(&JobId, &Attempt)> {
        self.task_keys().get(id).map(|key| (&key.job, &self.tasks[key]))
    }

    pub(in crate::core) fn runs(&self, name: &JobId) -> Vec<JobId> {
        let mut runs: Vec<JobId> = self.jobs.range(name.runs()).map(|(run, _)| run.clone()).collect();
        // The names are in textual order, in which the run 10 precedes the run 9.
        runs.sort_by_key(|run| run.len());
        runs
    }

    pub(in crate::core) fn active_runs(&self, name: &JobId) -> Vec<JobId> {
        let active = self.jobs.range(name.runs()).filter(|(_, run)| run.ended_at.is_none());
        active.map(|(run, _)| run.clone()).collect()
    }

    /// Returns the last working version, if its tasks differ from those of the current one.
    pub(in crate::core) fn fallback(&self, name: &JobId) -> Option<&Arc<JobVersion>> {
        let stable = self.version(name, self.jobs[name].stable?);
        (stable.template != self.current(name).template).then_some(stable)
    }

    pub(in crate::core) fn is_marked(&self, name: &JobId) -> bool {
        self.panics.contains_key(name)
    }

    /// Returns the numbers of the versions that a job or one of its active tasks refers to.
    pub(in crate::core) fn used_versions(&self, name: &JobId) -> BTreeSet<u64> {
        let job = &self.jobs[name];
        self.tasks(name).map(|task| task.version).chain(job.stable).chain([job.version]).collect()
    }

    /// Returns the elements of a batch job for which its tally has no result.
    pub(in crate::core) fn open_elements(&self, name: &JobId) -> Ranges {
        let spec = &self.current(name).spec;
        let members = u64::from(spec.members());
        let mut positions = free_positions(spec.size(), []);
        positions.subtract(&self.jobs[name].tally.done);
        positions.iter().map(|(first, last)| (first / members, last / members)).collect()
    }

    /// Returns the active tasks that were launched together with a task, which itself may have ended.
    pub(in crate::core) fn members_beside(&self, key: &TaskKey, position: u32) -> Vec<TaskKey> {
        let spec = &self.current(&key.job).spec;
        // The members of a gang have adjacent serial numbers.
        let distance = u64::from(spec.members() - 1);
        let at = |serial| TaskKey { job: key.job.clone(), serial };
        let near = self.tasks.range(at(key.serial.saturating_sub(distance))..=at(key.serial + distance));
        let members = near.filter(|(_, task)| spec.element(task.position) == spec.element(position));
        members.map(|(key, _)| key.clone()).collect()
    }

    pub(in crate::core) fn last_failure(&self, name: &JobId) -> Option<&Attempt> {
        self.ended
            .of(name)
            .rev()
            .map(|(_, task)| task)
            .find(|task| task.end.is_some_and(|end| end.is_failure() || end.is_failed_launch))
    }

    /// Reports whether a batch job has launched a task, or whether an instance of a service runs or has been ready.
    pub(in crate::core) fn has_started(&self, name: &JobId) -> bool {
        let job = &self.jobs[name];
        if self.current(name).spec.kind() == JobKind::Service {
            return job.stable.is_some() || self.tasks(name).any(|task| task.started_at.is_some());
        }
        job.tally.has_started || self.tasks.has_any(name)
    }

    /// Returns the key of each active task.
    pub(in crate::core) fn task_keys(&self) -> &BTreeMap<TaskId, TaskKey> {
        &self.task_keys
    }

    pub(in crate::core) fn add_task(&mut self, key: TaskKey, task: Attempt) {
        self.task_keys.insert(task.id.clone(), key.clone());
        self.tasks.insert(key, task);
    }

    pub(in crate::core) fn remove_task(&mut self, key: &TaskKey) -> Option<Attempt> {
        let task = self.tasks.remove(key)?;
        self.task_keys.remove(&task.id);
        Some(task)
    }
}
