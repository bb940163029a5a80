//! Revisions, by which a client learns what has changed since its last request.
//!
//! One counter numbers the changes of all jobs and tasks. It is not stored, so a revision also names the term
//! of its scheduler. For a revision of another term, everything counts as changed.

use api::job_file::JobId;
use api::jobs::Revision;

use super::{Instance, Jobs, TaskKey};

/// The counter of changes.
#[derive(Debug)]
pub(super) struct Revisions {
    /// The time at which the term began, in nanoseconds.
    term: u64,
    last: u64,
}

impl Revisions {
    pub(super) fn new(term: u64) -> Self {
        Self { term, last: 0 }
    }

    pub(super) fn advance(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    /// Returns the number of the last change that a client has seen in this term.
    fn seen(&self, revision: Option<&Revision>) -> Option<u64> {
        let (term, number) = revision?.0.split_once('-')?;
        if u64::from_str_radix(term, 16) != Ok(self.term) {
            return None;
        }
        number.parse().ok()
    }
}

impl Jobs {
    /// Returns the revision of the present state.
    pub fn revision(&self) -> Revision {
        Revision(format!("{:x}-{}", self.revisions.term, self.revisions.last))
    }

    /// Reports whether a job or one of its tasks may have changed since a revision, or the job was removed.
    pub fn has_changed_since(&self, name: &JobId, revision: Option<&Revision>) -> bool {
        let seen = self.revisions.seen(revision);
        self.tables.jobs.get(name).is_none_or(|job| Some(job.revision) > seen)
    }

    /// Returns the active and ended tasks of a job that have changed since a revision, the oldest first.
    pub fn tasks_changed_since(&self, name: &JobId, revision: Option<&Revision>) -> Vec<&Instance> {
        let seen = self.revisions.seen(revision);
        let all = self.tables.ended.of(name).chain(self.tables.tasks.of(name));
        let mut changed: Vec<_> = all.filter(|(_, task)| Some(task.revision) > seen).collect();
        changed.sort_by_key(|(key, _)| key.serial);
        changed.into_iter().map(|(_, task)| task).collect()
    }

    pub(super) fn touch_job(&mut self, name: &JobId) {
        self.tables.jobs.edit_in_memory(name).revision = self.revisions.advance();
    }

    pub(super) fn touch_task(&mut self, key: &TaskKey) {
        self.tables.tasks.edit_in_memory(key).revision = self.revisions.advance();
        self.touch_job(&key.job);
    }
}
