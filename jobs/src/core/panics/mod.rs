//! Jobs that have made the scheduler panic. `docs/internals/panics.md` has the design.
//!
//! ```text
//!   panic ──► JobFocus names the job ──► the machine is discarded ──► PanicMark is stored ──► the job is frozen
//! ```

mod frozen;
mod marks;
mod refusals;

pub(crate) use marks::SchedulerPanic;
pub(crate) use refusals::RecentPanics;
