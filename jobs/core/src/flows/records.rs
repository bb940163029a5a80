//! The records as the edge reads them, and their revisions.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::job_file::JobId;
use api::jobs::Revision;

use crate::Jobs;
use crate::store::{Attempt, JobVersion, TaskKey};

impl Jobs {
    /// Returns the current version of an existing job.
    pub fn current(&self, name: &JobId) -> &Arc<JobVersion> {
        self.tables.current(name)
    }

    /// Reports whether a job exists, and has no result yet.
    pub fn is_active(&self, name: &JobId) -> bool {
        self.tables.is_active(name)
    }

    /// Returns the active tasks of a job, the oldest first.
    pub fn tasks(&self, name: &JobId) -> impl DoubleEndedIterator<Item = &Attempt> + Clone + use<'_> {
        self.tables.tasks(name)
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

    /// Lets [`Self::take_changed_jobs`] report the next change of an existing job.
    pub fn watch_job(&mut self, name: &JobId) {
        self.revisions.watch(name);
    }

    /// Returns the watched jobs that have changed since the last call.
    pub fn take_changed_jobs(&mut self) -> BTreeSet<JobId> {
        self.revisions.take_changed()
    }

    pub(super) fn touch_job(&mut self, name: &JobId) {
        self.revisions.note_change(name);
        self.tables.jobs.edit_in_memory(name).revision = self.revisions.advance();
    }

    pub(super) fn touch_task(&mut self, key: &TaskKey) {
        self.tables.tasks.edit_in_memory(key).revision = self.revisions.advance();
        self.touch_job(&key.job);
    }
}
