//! The jobs that need a review because their records have changed.
//!
//! Every stored change of a job, of its versions or of its active tasks marks that job. Code that edits such a record
//! therefore cannot forget the review, and leave the job waiting. The exception is a review's edit of its own job, which
//! repeats the review only if it changes the `PlanPremises`. Code that calls `edit_without_review` must arrange the review itself.

use std::collections::BTreeSet;

use api::job_file::JobId;

use super::records::Tables;

impl Tables {
    fn unreviewed_sets(&mut self) -> [&mut Option<BTreeSet<JobId>>; 3] {
        [&mut self.jobs.unreviewed, &mut self.versions.unreviewed, &mut self.tasks.unreviewed]
    }

    /// Lets all further changes mark their jobs. Loading marks none, because a new leader reviews its jobs in portions.
    pub(crate) fn track_unreviewed(&mut self) {
        for set in self.unreviewed_sets() {
            *set = Some(BTreeSet::new());
        }
    }

    /// Returns the existing jobs that have changed since the last call. A job can be listed several times.
    pub(crate) fn take_unreviewed(&mut self) -> Vec<JobId> {
        let mut names: Vec<JobId> =
            self.unreviewed_sets().into_iter().flatten().flat_map(std::mem::take).collect();
        names.retain(|name| self.jobs.contains_key(name));
        names
    }

    pub(crate) fn is_unreviewed(&self, name: &JobId) -> bool {
        [&self.jobs.unreviewed, &self.versions.unreviewed, &self.tasks.unreviewed]
            .into_iter()
            .flatten()
            .any(|set| set.contains(name))
    }

    /// Ends the review of a job. The review's own edits of the job's record, such as the time of the next run, are its
    /// results and need no second review. If the review has changed a task or a version, the job stays marked.
    pub(crate) fn finish_review(&mut self, name: &JobId) {
        if let Some(set) = &mut self.jobs.unreviewed {
            set.remove(name);
        }
    }
}
