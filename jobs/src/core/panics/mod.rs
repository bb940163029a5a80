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

pub(crate) use marks::SchedulerPanic;
pub(crate) use refusals::RecentPanics;
