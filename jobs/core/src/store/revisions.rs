//! Revisions, by which a client learns what has changed since its last request.
//!
//! One counter numbers the changes of all jobs and tasks. It is not stored, so a revision also names the term
//! of its scheduler. For a revision of another term, everything counts as changed.

use std::collections::BTreeSet;

use api::job_file::JobId;
use api::jobs::Revision;

use super::{Attempt, Tables};

/// The counter of changes.
#[derive(Debug)]
pub struct Revisions {
    /// The time at which the term began, in nanoseconds.
    term: u64,
    last: u64,
    /// The existing jobs whose next change the edge awaits.
    watched: BTreeSet<JobId>,
    /// The jobs that have had this change.
    changed: BTreeSet<JobId>,
}

impl Revisions {
    pub(crate) fn new(term: u64) -> Self {
        Self { term, last: 0, watched: BTreeSet::new(), changed: BTreeSet::new() }
    }

    /// Lets [`Self::take_changed`] report the next change of an existing job.
    pub fn watch(&mut self, name: &JobId) {
        self.watched.insert(name.clone());
    }

    /// Notes that a job has changed, or was removed.
    pub(crate) fn note_change(&mut self, name: &JobId) {
        self.changed.extend(self.watched.take(name));
    }

    /// Returns the watched jobs that have changed since the last call.
    pub fn take_changed(&mut self) -> BTreeSet<JobId> {
        std::mem::take(&mut self.changed)
    }

    pub(crate) fn advance(&mut self) -> u64 {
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

    /// Returns the revision of the present state.
    pub fn present(&self) -> Revision {
        Revision(format!("{:x}-{}", self.term, self.last))
    }

    /// Reports whether a job or one of its tasks may have changed since a revision, or the job was removed.
    pub fn has_changed_since(&self, tables: &Tables, name: &JobId, revision: Option<&Revision>) -> bool {
        let seen = self.seen(revision);
        tables.jobs.get(name).is_none_or(|job| Some(job.revision) > seen)
    }

    /// Returns the active and ended tasks of a job that have changed since a revision, the oldest first.
    pub fn tasks_changed_since<'t>(
        &self,
        tables: &'t Tables,
        name: &JobId,
        revision: Option<&Revision>,
    ) -> Vec<&'t Attempt> {
        let seen = self.seen(revision);
        let all = tables.ended.of(name).chain(tables.tasks.of(name));
        let mut changed: Vec<_> = all.filter(|(_, task)| Some(task.revision) > seen).collect();
        changed.sort_by_key(|(key, _)| key.serial);
        changed.into_iter().map(|(_, task)| task).collect()
    }
}
