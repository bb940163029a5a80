//! Replays a workload through the real scheduler of jobs, in virtual time. `meseta cluster simulate` is its command.
//!
//! | module | content |
//! |---|---|
//! | `workload` | the jobs of a trace, of a file in JSON or of a cluster's history |
//! | `replay` | the scheduler with agents on which tasks start at once, and never fail |
//! | `report` | waits, utilisation and shares |
//! | `gpu_report` | the use of GPUs while jobs wait for them, and the waits by size |

#![warn(missing_docs)]

mod gpu_report;
mod replay;
mod report;
#[cfg(test)]
mod tests;
mod workload;

pub use gpu_report::{GpuJobsReport, GpuReport};
pub use replay::{ReplayError, SimulatedCluster};
pub use report::{EstimateReport, PeriodReport, ReplayReport, TeamReport, WaitReport};
pub use workload::{RecordedJob, RecordedWorkload, TraceError};
