//! The records as the edge reads them, and their revisions.

use std::sync::Arc;

use api::job_file::JobId;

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

    pub(super) fn touch_job(&mut self, name: &JobId) {
        self.revisions.note_change(name);
        self.tables.jobs.edit_in_memory(name).revision = self.revisions.advance();
    }

    pub(super) fn touch_task(&mut self, key: &TaskKey) {
        self.tables.tasks.edit_in_memory(key).revision = self.revisions.advance();
        self.touch_job(&key.job);
    }
}
