//! Jobs that have made the scheduler panic. `docs/internals/panics.md` has the design.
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
