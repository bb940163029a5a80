//! The start of a new leader, which serves running work before it has decoded the waiting jobs.
//!
//! | while jobs are | the scheduler |
//! |---|---|
//! | encoded | reviews only services and jobs with tasks, and neither admits nor removes a job. The edge holds back most requests. |
//! | decoded, but not all reviewed | serves all requests |
//!
//! In both stages a pass starts only services, so that the order of all other jobs holds.
//!
//! A new leader fetches all records, but leaves the plain batch jobs that have never had a task *encoded*. A few
//! fields of each record identify them. The jobs for which a service or a running job waits are decoded at once.
//! Two stages follow:
//!
//! 1. The scheduler decodes the waiting jobs, in portions of 250. Meanwhile it starts no run, and removes no job,
//!    environment or framework. Only the ingress, load balancers and renewals of leases get responses, because other
//!    requests may need any job.
//! 2. It reviews the other jobs in portions of 500, and the ended jobs last.
//!
//! The second stage also follows a restore, and a change of the host's clock. During the hold after a restore, a
//! leader decodes all jobs at once.
//!
//! Until the last waiting job has been reviewed, a service can start ahead of a batch job whose role has a higher
//! priority. During that time, the framework's roles change only for such a pass, the status of a job shows no place
//! in the queue, and `meseta job queue` lists only the reviewed jobs. Among themselves, the services have the usual
//! order of the queue, with fair share and firm reservations.
//!
//! A service that depends on a batch job, through `after` or `before_update`, still waits for the queue. If that job
//! finishes during the first stage, the first portion of the second stage records its result. If the job has not
//! started yet, it starts only after the last waiting job has been reviewed. The same wait applies to a service whose
//! group starts with a pool or a batch job in the class of services.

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
