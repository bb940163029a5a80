//! Attached jobs. Their client, such as `meseta run`, reads their output and renews their lease.
//!
//! A job whose client has died would otherwise wait for a reader forever, and hold its resources. Only the
//! length of a lease is stored. A renewal thus needs no write, and a new leader grants the full length again,
//! because no client could renew while no scheduler ran.

use api::job_file::JobId;

use crate::core::Jobs;
use crate::core::answers::Refusal;

impl Jobs {
    /// Extends the lease of an attached job. This has no effect once the job has a result.
    ///
    /// # Errors
    /// The job is not attached.
    pub fn renew(&mut self, name: &JobId) -> Result<(), Refusal> {
        if self.current(name).lease.is_none() {
            return Err(Refusal::Conflict(format!("the job '{name}' has no lease")));
        }
        self.grant_lease(name);
        Ok(())
    }

    /// Starts the full length of a job's lease, if it has one.
    pub(in crate::core) fn grant_lease(&mut self, name: &JobId) {
        let lease = self.current(name).lease;
        let job = self.tables.jobs.edit_in_memory(name);
        job.lease_ends_at = lease.filter(|_| job.is_active()).map(|lease| self.clock.now() + lease);
    }
}
