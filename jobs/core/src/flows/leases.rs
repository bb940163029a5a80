//! Attached jobs. Their client, such as `meseta run`, reads their output and renews their lease.
//!
//! A job whose client has died would otherwise wait for a reader forever, and hold its resources. Only the
//! length of a lease is stored. A renewal thus needs no write, and a new leader grants the full length again,
//! because no client could renew while no scheduler ran.

use std::time::Duration;

use api::job_file::JobId;
use api::jobs::MAX_PAGE;
use protocol::TaskId;
use protocol::notation::Span;

use crate::Jobs;
use crate::admission::Requester;
use crate::answers::Refusal;
use crate::limits::POOL_OVERRUN;
use crate::store::{JobResult, JobVersion, StopCause};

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
        self.enforce_max_time(name);
        Ok(())
    }

    /// Returns the maximum time of batch tasks, if a job is a pool whose tasks have no time limit that enforces it.
    /// Workers get their limit at the submission, and retain it as batch tasks do.
    fn max_time_of_pool(&self, name: &JobId) -> Option<Duration> {
        let has_own_limit =
            |version: &JobVersion| version.counts_workers() && version.spec.time_limit().is_some();
        let version =
            Some(self.current(name)).filter(|version| version.is_pool() && !has_own_limit(version))?;
        let rules =
            self.admission(Requester::SCHEDULER).allowance(&version.spec, version.principal.as_deref());
        rules.max_time.filter(|max| version.spec.time_limit().is_none_or(|limit| limit > *max))
    }

    /// Ends a pool as soon as one of its tasks has run for the maximum time of batch tasks.
    fn enforce_max_time(&mut self, name: &JobId) {
        if let Some(max) = self.max_time_of_pool(name).filter(|_| !self.recovery().suspends(name))
            && self
                .tasks(name)
                .filter_map(|task| task.started_at)
                .any(|start| self.clock.now().since(start) >= max)
        {
            self.decide(
                name,
                JobResult::Failed,
                format!("it has run for the maximum time of {} (--max_time)", Span(max)),
            );
        }
    }

    /// Kills the tasks that the client of a job cannot reach. If their agent is away too, they count as unreachable at
    /// once. Tasks that have ended are skipped.
    ///
    /// # Errors
    /// The list is too long.
    pub fn give_up_tasks(&mut self, name: &JobId, tasks: &[TaskId]) -> Result<(), Refusal> {
        if tasks.len() > MAX_PAGE {
            return Err(Refusal::Invalid(format!("'lost_tasks' can have at most {MAX_PAGE} entries")));
        }
        if self.tables.is_frozen(name) || self.recovery().suspends(name) {
            return Ok(());
        }
        let _focus = self.focus.on(name);
        for id in tasks {
            let Some(key) = self.tables.task_keys().get(id).filter(|key| key.job == *name).cloned() else {
                continue;
            };
            self.stop_task(&key, StopCause::Kill);
            let task = &self.tables.tasks[&key];
            let is_away =
                !self.fleet.is_connected(&task.agent_id) || self.fleet.silence(&task.agent_id).is_some();
            if is_away && task.unreachable_since.is_none() {
                let mut out = Vec::new();
                self.presume_unreachable(&key, &mut out);
                self.held.extend(out);
            }
        }
        Ok(())
    }

    /// Starts the full length of a job's lease, if it has one. The lease of a pool ends soon after its maximum time, which
    /// a client could otherwise evade by not renewing a long lease.
    pub(crate) fn grant_lease(&mut self, name: &JobId) {
        let mut lease = self.current(name).lease;
        if let Some(max) = self.max_time_of_pool(name) {
            let first_start = self.tasks(name).filter_map(|task| task.started_at).min();
            let used = first_start.map_or(Duration::ZERO, |start| self.clock.now().since(start));
            lease = lease.map(|lease| lease.min(max.saturating_sub(used) + POOL_OVERRUN));
        }
        let job = self.tables.jobs.edit_in_memory(name);
        job.lease_ends_at = lease.filter(|_| job.is_active()).map(|lease| self.clock.now() + lease);
    }
}
