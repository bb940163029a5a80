//! The start of a new leader, which serves running work before it has decoded the waiting jobs.
//!
//! | while jobs are | the scheduler |
//! |---|---|
//! | encoded | reviews only services and jobs with tasks, and neither admits nor removes a job. The edge holds back most requests. |
//! | decoded, but not all reviewed | serves all requests |
//!
//! In both stages a pass starts only services, so that the order of all other jobs holds.

use api::job_file::JobId;

use crate::Jobs;

impl Jobs {
    /// Adds at most this number of the jobs that [`RecordStorage::load_running`](crate::storage::RecordStorage::load_running)
    /// has left encoded. The edge must call this between ticks until [`Tables::have_all_jobs`](crate::Tables::have_all_jobs).
    /// Before that, it may only ask about services and renew leases.
    pub fn decode_jobs(&mut self, max_jobs: usize) {
        if self.tables.have_all_jobs() {
            return;
        }
        let mut portion = self.tables.decode_portion(max_jobs);
        portion.correct_future_times(self.clock.now());
        let names = portion.jobs.keys_where(|_| true);
        self.tables.absorb(portion);
        for name in &names {
            self.load_job(name);
        }
        if self.tables.have_all_jobs() {
            // Their reviews have left out the removal, or the run that precedes an update.
            let has_waited =
                |name: &&JobId| self.tables.jobs[*name].purge || !self.tables.jobs[*name].released;
            self.stale.extend(self.indexes.catalog.services_after(None).filter(has_waited).cloned());
            self.is_due = true;
        }
    }

    /// Completes the tables at once, for a decision that concerns all jobs.
    pub(super) fn decode_all_jobs(&mut self) {
        while !self.tables.have_all_jobs() {
            self.decode_jobs(usize::MAX);
        }
    }
}
