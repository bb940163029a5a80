//! Replays a workload through the real scheduler of jobs, in virtual time. `meseta cluster simulate` is its command.
//!
//! | module | content |
//! |---|---|
//! | `workload` | the jobs of a trace or of a cluster's history |
//! | `replay` | the scheduler with agents on which tasks start at once, and never fail |
//! | `report` | waits, utilisation and shares |

#![warn(missing_docs)]

mod replay;
mod report;
#[cfg(test)]
mod tests;
mod workload;

pub use replay::{ReplayError, SimulatedCluster};
pub use report::{EstimateReport, PeriodReport, ReplayReport, TeamReport, WaitReport};
pub use workload::{RecordedJob, RecordedWorkload, TraceError};
