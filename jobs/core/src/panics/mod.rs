//! Jobs that have made the scheduler panic.
//!
//! ```text
//!   panic ──► JobFocus names the job ──► the machine is discarded ──► PanicMark is stored ──► the job is frozen
//! ```
//!
//! Jobs are stored, so one faulty job would otherwise stop the scheduler of every leader. The tasks of a *frozen* job
//! continue, but none is started or replaced. An unreadable record can freeze a job too. `flows/panics.rs` has the work
//! that continues for such jobs.
//!
//! # State
//! The table `panics` stores the marks. `RecentPanics` lists the versions that have caused a panic before they were
//! stored. That list outlasts the discarded machine, but not a change of the leader.
//!
//! # Invariants
//! - A mark is added to freshly loaded tables, because the panic may have left the old tables inconsistent.
//! - A mark freezes only an active job. A job that is stopping continues to stop.
//! - An unstored version is refused for `PANIC_MEMORY`. Its stored job is marked only if the panic repeats in that time.
//! - A panic in a run also marks its scheduled job, whose next run would panic again.
//!
//! | module | content |
//! |---|---|
//! | `marks` | the description of a panic, and the marks that freeze jobs |
//! | `refusals` | the choice between refusing a version and marking its job |
//! | `frozen` | the explanation that users see, and the thaw |
//!
//! # From the panic to the next term
//! The scheduler runs within `libactor::panics::contain`. A stack overflow or a lack of memory still aborts the
//! process.
//!
//! 1. Code that works on one job holds a guard from `JobFocus::on`. During unwinding, the innermost guard records its
//!    job. Add a guard to each new loop over jobs.
//! 2. `SupervisedServer` drops the machine with its unwritten changes and its held outputs. Waiting clients get the
//!    status 503.
//! 3. The next term loads the records, and stores a `PanicMark` before it creates the machine. The fence in the store
//!    orders this write and any write of the old term, as after a failover.
//! 4. The new machine freezes the job as if its records were unreadable. A run of a scheduled job freezes that job
//!    too.
//!
//! The next term starts after 0.1 seconds. With each further panic, the delay doubles: up to one second if the panic
//! names a job, because each of many faulty jobs needs a term of its own, and otherwise up to 30 seconds.
//!
//! # A marked job
//! The job retains its records, tasks, routes, bookings and data. A new version or the removal of the job deletes the
//! mark.
//!
//! - **Loading and indexing** run in steps of `Jobs::work_on`. If such a step panics for a marked job, the machine
//!   skips the step and continues. The job then lacks the result of that step, such as the end time of a booking. A
//!   panic of an unmarked job within the step still restarts the scheduler. A record whose decoding panics needs no
//!   mark: it counts as unreadable.
//! - **The end of a task** only takes the task out of the routes. The update is not acknowledged, so the agent
//!   repeats it. Other updates change the task in memory. The thaw applies the deferred ends, and reconciles all
//!   tasks of the job. Until then, Marathon's clients still see an ended task as running and healthy.
//! - **A stop** kills the tasks, and records their ends without counting results or retries. Its events and
//!   accounting records are steps of `work_on`.
//!
//! A panic without a guard, or one of a marked job outside of `work_on`, restarts the scheduler each time.
//!
//! # Requests
//! A request that panics gets the status 500. If it has changed nothing, the machine continues, and no job is marked.
//! The native lists of jobs and endpoints read each job through `Jobs::try_view`, and show a placeholder or omit the
//! endpoints.

mod frozen;
mod marks;
mod refusals;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use api::job_file::JobId;
use protocol::{TaskId, TaskStatus};

pub use marks::SchedulerPanic;
pub use refusals::RecentPanics;

use super::store::Tables;

/// The state of this part that a failover discards.
#[derive(Debug, Default)]
pub struct PanicMemory {
    pub recent: RecentPanics,
    /// The unacknowledged ends of the tasks of frozen jobs. Agents repeat them after a failover.
    deferred_ends: BTreeMap<JobId, BTreeMap<TaskId, TaskStatus>>,
}

impl PanicMemory {
    /// Retains an end that needs an acknowledgement until the thaw of its job.
    pub(super) fn defer_end(&mut self, name: &JobId, status: &TaskStatus) {
        if status.uuid.is_some() {
            let ends = self.deferred_ends.entry(name.clone()).or_default();
            ends.insert(status.task_id.clone(), status.clone());
        }
    }

    /// Removes and returns the deferred ends of a job that is no longer frozen.
    pub(super) fn take_thawed_ends(&mut self, tables: &Tables) -> Option<Vec<TaskStatus>> {
        let name = self.deferred_ends.keys().find(|name| !tables.is_frozen(name))?.clone();
        Some(self.deferred_ends.remove(&name)?.into_values().collect())
    }
}
