//! Attached jobs. Their client, such as `meseta run`, reads their output and renews their lease.
//!
//! A job whose client has died would otherwise wait for a reader forever, and hold its resources. Only the
//! length of a lease is stored. A renewal thus needs no write, and a new leader grants the full length again,
//! because no client could renew while no scheduler ran.

use api::job_file::{JobId, JobKind};
use api::jobs::{MAX_LEASE, MIN_LEASE};
use protocol::notation::Span;

use crate::core::Jobs;
use crate::core::admission::Submission;
use crate::core::answers::Refusal;
use crate::core::store::JobResult;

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

    /// Checks the lease that a submission requests.
    pub(in crate::core) fn check_lease(&self, submission: &Submission) -> Result<(), Refusal> {
        let name = &submission.spec.name;
        let Some(lease) = submission.lease else {
            let is_active = self.tables.jobs.get(name).is_some_and(|job| job.is_active());
            let is_attached = is_active && self.current(name).lease.is_some();
            if submission.spec.session.is_some() && !is_attached {
                return Err(Refusal::Invalid(
                    "an interactive job needs a client: remove 'session', or use 'meseta run'".to_owned(),
                ));
            }
            return Ok(());
        };
        if submission.spec.kind() != JobKind::Batch {
            return Err(Refusal::Invalid("only a batch job can have a lease".to_owned()));
        }
        if !(MIN_LEASE..=MAX_LEASE).contains(&lease) {
            let bounds = format!("{} to {}", Span(MIN_LEASE), Span(MAX_LEASE));
            return Err(Refusal::Invalid(format!("a lease must last {bounds}")));
        }
        if self.tables.jobs.get(name).is_some_and(|job| job.ended_at.is_none()) {
            return Err(Refusal::Conflict(format!(
                "the job '{name}' has not ended; stop it and wait, or choose another name"
            )));
        }
        Ok(())
    }

    /// Starts the full length of a job's lease, if it has one.
    pub(in crate::core) fn grant_lease(&mut self, name: &JobId) {
        let lease = self.current(name).lease;
        let job = self.tables.jobs.edit_in_memory(name);
        job.lease_ends_at = lease.filter(|_| job.is_active()).map(|lease| self.now + lease);
    }

    /// Stops a job if its lease has ended.
    pub(super) fn expire_lease(&mut self, name: &JobId) {
        if self.tables.jobs[name].lease_ends_at.is_some_and(|end| end <= self.now) {
            let reason =
                "its lease has expired: the client that submitted it has died or lost its connection";
            self.decide(name, JobResult::Stopped, reason.to_owned());
        }
    }
}
