//! Revisions, by which a client learns what has changed since its last request.
//!
//! One counter numbers the changes of all jobs and tasks. It is not stored, so a revision also names the term
//! of its scheduler. For a revision of another term, everything counts as changed.

use std::collections::BTreeSet;

use api::job_file::JobId;
use api::jobs::Revision;

/// The counter of changes.
#[derive(Debug)]
pub(crate) struct Revisions {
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

    pub(crate) fn watch(&mut self, name: &JobId) {
        self.watched.insert(name.clone());
    }

    /// Notes that a job has changed, or was removed.
    pub(crate) fn note_change(&mut self, name: &JobId) {
        self.changed.extend(self.watched.take(name));
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<JobId> {
        std::mem::take(&mut self.changed)
    }

    pub(crate) fn advance(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    /// Returns the number of the last change that a client has seen in this term.
    pub(crate) fn seen(&self, revision: Option<&Revision>) -> Option<u64> {
        let (term, number) = revision?.0.split_once('-')?;
        if u64::from_str_radix(term, 16) != Ok(self.term) {
            return None;
        }
        number.parse().ok()
    }

    pub(crate) fn present(&self) -> Revision {
        Revision(format!("{:x}-{}", self.term, self.last))
    }
}
