//! The records as the edge reads them, and their revisions.

use std::sync::Arc;

use api::job_file::JobId;
use api::jobs::Revision;
use protocol::TaskId;

use crate::core::Jobs;
use crate::core::store::{Attempt, JobVersion, TaskKey};

impl Jobs {
    /// Returns the current version of an existing job.
    pub fn current(&self, name: &JobId) -> &Arc<JobVersion> {
        self.tables.current(name)
    }

    /// Returns a version that an existing job or one of its active tasks refers to.
    pub fn version(&self, name: &JobId, number: u64) -> &Arc<JobVersion> {
        self.tables.version(name, number)
    }

    /// Returns the current version of a job, unless there is no job with this name.
    pub fn find_current(&self, name: &JobId) -> Option<&Arc<JobVersion>> {
        self.tables.find_current(name)
    }

    /// Returns a version of a job, unless it has left the history.
    pub fn find_version(&self, name: &JobId, number: u64) -> Option<&Arc<JobVersion>> {
        self.tables.find_version(name, number)
    }

    /// Reports whether a job exists, and has no result yet.
    pub fn is_active(&self, name: &JobId) -> bool {
        self.tables.is_active(name)
    }

    /// Returns the active tasks of a job, the oldest first.
    pub fn tasks(&self, name: &JobId) -> impl DoubleEndedIterator<Item = &Attempt> + Clone + use<'_> {
        self.tables.tasks(name)
    }

    /// Returns an active task with the name of its job.
    pub fn task(&self, id: &TaskId) -> Option<(&JobId, &Attempt)> {
        self.tables.task(id)
    }

    /// Returns the retained runs of a scheduled job, the oldest first.
    pub fn runs(&self, name: &JobId) -> Vec<JobId> {
        self.tables.runs(name)
    }

    /// Returns the runs of a scheduled job that have not ended.
    pub fn active_runs(&self, name: &JobId) -> Vec<JobId> {
        self.tables.active_runs(name)
    }

    /// Returns the most recently launched task of a job that has failed, or whose launch has.
    pub fn last_failure(&self, name: &JobId) -> Option<&Attempt> {
        self.tables.last_failure(name)
    }

    /// Reports whether a job needs a record that cannot be read. It can only be stopped, replaced or removed then.
    pub fn is_unreadable(&self, name: &JobId) -> bool {
        self.tables.is_unreadable(name)
    }

    /// Returns the revision of the present state.
    pub fn revision(&self) -> Revision {
        self.revisions.present()
    }

    /// Reports whether a job or one of its tasks may have changed since a revision, or the job was removed.
    pub fn has_changed_since(&self, name: &JobId, revision: Option<&Revision>) -> bool {
        let seen = self.revisions.seen(revision);
        self.tables.jobs.get(name).is_none_or(|job| Some(job.revision) > seen)
    }

    /// Returns the active and ended tasks of a job that have changed since a revision, the oldest first.
    pub fn tasks_changed_since(&self, name: &JobId, revision: Option<&Revision>) -> Vec<&Attempt> {
        let seen = self.revisions.seen(revision);
        let all = self.tables.ended.of(name).chain(self.tables.tasks.of(name));
        let mut changed: Vec<_> = all.filter(|(_, task)| Some(task.revision) > seen).collect();
        changed.sort_by_key(|(key, _)| key.serial);
        changed.into_iter().map(|(_, task)| task).collect()
    }

    pub(in crate::core) fn touch_job(&mut self, name: &JobId) {
        self.tables.jobs.edit_in_memory(name).revision = self.revisions.advance();
    }

    pub(in crate::core) fn touch_task(&mut self, key: &TaskKey) {
        self.tables.tasks.edit_in_memory(key).revision = self.revisions.advance();
        self.touch_job(&key.job);
    }
}
