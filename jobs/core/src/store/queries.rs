//! The questions about jobs and attempts that the records alone answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::job_file::{JobId, JobKind, JobSpec};
use protocol::{AgentId, ExecutorId, Ranges, TaskId};

use super::attempt::Attempt;
use super::cluster::Quarantine;
use super::job::{JobRecord, JobResult, JobVersion};
use super::keys::{TaskKey, VersionKey};
use super::positions::{elements_at, free_positions};
use super::records::Tables;

impl JobRecord {
    /// Returns the elements for which the tally has no result. `spec` is the current description of the job.
    pub(crate) fn open_elements(&self, spec: &JobSpec) -> Ranges {
        let mut positions = free_positions(spec.size(), []);
        positions.subtract(&self.tally.done);
        elements_at(spec, &positions)
    }
}

impl Tables {
    /// Returns the current version of an existing job.
    pub fn current(&self, name: &JobId) -> &Arc<JobVersion> {
        self.version(name, self.jobs[name].version)
    }

    /// Returns a version that an existing job or one of its active tasks refers to.
    pub fn version(&self, name: &JobId, number: u64) -> &Arc<JobVersion> {
        &self.versions[&VersionKey::new(name, number)]
    }

    /// Returns the current version of a job, unless there is no job with this name.
    pub fn find_current(&self, name: &JobId) -> Option<&Arc<JobVersion>> {
        self.jobs.get(name).map(|job| self.version(name, job.version))
    }

    /// Returns a version of a job, unless it has left the history.
    pub fn find_version(&self, name: &JobId, number: u64) -> Option<&Arc<JobVersion>> {
        self.versions.get(&VersionKey::new(name, number))
    }

    /// Reports whether a job exists, and has no result yet.
    pub fn is_active(&self, name: &JobId) -> bool {
        self.jobs.get(name).is_some_and(|job| job.is_active())
    }

    /// Returns the active tasks of a job, the oldest first.
    pub fn tasks(&self, name: &JobId) -> impl DoubleEndedIterator<Item = &Attempt> + Clone + use<'_> {
        self.tasks.of(name).map(|(_, task)| task)
    }

    /// Returns an active task with the name of its job.
    pub fn task(&self, id: &TaskId) -> Option<(&JobId, &Attempt)> {
        self.task_keys().get(id).map(|key| (&key.job, &self.tasks[key]))
    }

    /// Returns the retained runs of a scheduled job, the oldest first.
    pub fn runs(&self, name: &JobId) -> Vec<JobId> {
        let mut runs: Vec<JobId> = self.jobs.range(name.runs()).map(|(run, _)| run.clone()).collect();
        // The names are in textual order, in which the run 10 precedes the run 9.
        runs.sort_by_key(|run| run.len());
        runs
    }

    /// Returns the runs of a scheduled job that have not ended.
    pub fn active_runs(&self, name: &JobId) -> Vec<JobId> {
        let active = self.jobs.range(name.runs()).filter(|(_, run)| run.ended_at.is_none());
        active.map(|(run, _)| run.clone()).collect()
    }

    /// Returns the last working version, if its tasks differ from those of the current one.
    pub(crate) fn fallback(&self, name: &JobId) -> Option<&Arc<JobVersion>> {
        let stable = self.version(name, self.jobs[name].stable?);
        (stable.template != self.current(name).template).then_some(stable)
    }

    pub(crate) fn is_marked(&self, name: &JobId) -> bool {
        self.panics.contains_key(name)
    }

    /// Returns the numbers of the versions that a job or one of its active tasks refers to.
    pub(crate) fn used_versions(&self, name: &JobId) -> BTreeSet<u64> {
        let job = &self.jobs[name];
        self.tasks(name).map(|task| task.version).chain(job.stable).chain([job.version]).collect()
    }

    /// Returns the elements of a batch job for which its tally has no result.
    pub(crate) fn open_elements(&self, name: &JobId) -> Ranges {
        self.jobs[name].open_elements(&self.current(name).spec)
    }

    /// Returns the active tasks that were launched together with a task, which itself may have ended.
    pub(crate) fn members_beside(&self, key: &TaskKey, position: u32) -> Vec<TaskKey> {
        self.members(key, position).map(|(key, _)| key.clone()).collect()
    }

    /// Returns the same tasks as [`Self::members_beside`], one at a time.
    pub(crate) fn members(
        &self,
        key: &TaskKey,
        position: u32,
    ) -> impl DoubleEndedIterator<Item = (&TaskKey, &Attempt)> + use<'_> {
        let spec = &self.current(&key.job).spec;
        // The members of a gang have adjacent serial numbers.
        let distance = u64::from(spec.members() - 1);
        let at = |serial| TaskKey { job: key.job.clone(), serial };
        let near = self.tasks.range(at(key.serial.saturating_sub(distance))..=at(key.serial + distance));
        near.filter(move |(_, task)| spec.element(task.position) == spec.element(position))
    }

    /// Returns the most recently launched task of a job that has failed, or whose launch has.
    pub fn last_failure(&self, name: &JobId) -> Option<&Attempt> {
        self.ended
            .of(name)
            .rev()
            .map(|(_, task)| task)
            .filter(|task| task.end.is_some_and(|end| end.is_failure() || end.is_failed_launch))
            .find(|task| task.end.is_some_and(|end| !self.current(name).expects_end(end)))
    }

    /// Reports whether a batch job has launched a task, or whether an instance of a service runs or has been ready.
    pub(crate) fn has_started(&self, name: &JobId) -> bool {
        let job = &self.jobs[name];
        if self.current(name).spec.kind() == JobKind::Service {
            return job.stable.is_some() || self.tasks(name).any(|task| task.started_at.is_some());
        }
        job.tally.has_started || self.tasks.has_any(name)
    }

    /// Returns the key of each active task.
    pub(crate) fn task_keys(&self) -> &BTreeMap<TaskId, TaskKey> {
        &self.task_keys
    }

    pub(crate) fn add_task(&mut self, key: TaskKey, task: Attempt) {
        self.task_keys.insert(task.id.clone(), key.clone());
        self.tasks.insert(key, task);
    }

    pub(crate) fn remove_task(&mut self, key: &TaskKey) -> Option<Attempt> {
        let task = self.tasks.remove(key)?;
        self.task_keys.remove(&task.id);
        Some(task)
    }

    /// Returns the jobs of an application, including those that have ended.
    pub fn application_jobs(&self, application: &JobId) -> Vec<JobId> {
        let grouped = self.jobs.names_in(&application.team(), &format!("{}/", application.base()));
        let is_member = |name: &&JobId| {
            !name.is_run() && self.current(name).spec.application.as_deref() == Some(application.base())
        };
        grouped.filter(is_member).cloned().collect()
    }

    /// Reports whether a job of an application has done its work. It stays in the history, so that a batch job runs only once.
    pub(crate) fn is_finished_member(&self, name: &JobId) -> bool {
        let Some(job) = self.jobs.get(name).filter(|job| !job.purge && !name.is_run()) else {
            return false;
        };
        job.result() == Some(JobResult::Succeeded) && self.current(name).spec.application.is_some()
    }

    /// Returns the agents that get no tasks at present.
    pub fn quarantines(&self) -> impl Iterator<Item = (&AgentId, &Quarantine)> {
        self.quarantines.iter().filter(|(_, quarantine)| !quarantine.is_probation)
    }

    /// Estimates the size of the launch of one instance, which is never zero. Each container repeats parts of the job.
    pub(crate) fn launch_bytes(&self, version: &JobVersion) -> u64 {
        let stored = self.versions.bytes_of(&VersionKey::new(&version.spec.name, version.number));
        stored.max(1) * (1 + version.spec.task.sidecars.len() as u64) + self.environment_bytes(version)
    }

    /// Returns the number of instances that the autoscaler has chosen, unless the job is no active service with one.
    pub fn scaled_size(&self, name: &JobId) -> Option<u32> {
        self.jobs.get(name).filter(|job| job.is_active())?.scaled_to
    }

    /// Reports whether a service has scaled to zero, so that the next request starts an instance.
    pub fn is_asleep(&self, name: &JobId) -> bool {
        self.scaled_size(name) == Some(0)
    }

    /// Reports whether a service has had the event `degraded`, and has not recovered since.
    pub(crate) fn is_degraded(&self, name: &JobId) -> bool {
        self.shortages.get(name).is_some_and(|shortage| shortage.is_reported)
    }

    /// Reports whether a job has volumes on agents, or network disks.
    pub fn has_volumes(&self, name: &JobId) -> bool {
        self.volumes.has_any(name) || self.disks.has_any(name)
    }

    /// Returns the active task of an executor, which has the same ID.
    pub(crate) fn task_of_executor(&self, id: &ExecutorId) -> Option<TaskKey> {
        self.task_keys.get(&TaskId::from(id.as_str())).cloned()
    }

    /// Returns the current version of a job that exists, and has no result yet.
    pub(crate) fn active_version(&self, name: &JobId) -> Option<&Arc<JobVersion>> {
        self.is_active(name).then(|| self.current(name))
    }

    pub(crate) fn active_spec(&self, name: &JobId) -> Option<&JobSpec> {
        self.active_version(name).map(|version| &version.spec)
    }

    /// Derives the keys of the active tasks from loaded records.
    pub(crate) fn index_tasks(&mut self) {
        self.task_keys = self.tasks.iter().map(|(key, task)| (task.id.clone(), key.clone())).collect();
    }

    /// Returns the active members of a task's gang, unless they have received a change that always goes to all of them.
    /// Only the first and the last member are tested, because each member's end asks again. A member that a recovery has added
    /// between them gets the change when it has become one of the two. `has_change` returns nothing for a member
    /// that cannot get the change.
    pub(crate) fn members_without(
        &self,
        key: &TaskKey,
        position: u32,
        has_change: impl Fn(&Attempt) -> Option<bool>,
    ) -> Vec<TaskKey> {
        let mut tests = self.members(key, position).filter_map(|(_, member)| has_change(member));
        if ![tests.next(), tests.next_back()].contains(&Some(false)) {
            return Vec::new();
        }
        self.members(key, position).map(|(member, _)| member.clone()).collect()
    }
}
