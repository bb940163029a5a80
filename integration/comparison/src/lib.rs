//! Runs random jobs once without faults and once with them, and compares what their users see.
//!
//! The crate knows a cluster only as a [`Testbed`], which can be simulated or consist of real processes.
//! `docs/internals/testing.md` explains how to run and to extend the comparison.
//!
//! | module | content |
//! |---|---|
//! | `program` | the behavior of a command, and the record of each of its runs |
//! | `workload`, `generator` | jobs, and the actions of their users |
//! | `flags` | the flags of `meseta submit` for a job file |
//! | `scenario` | the workload and the faults of a seed |
//! | `testbed` | the interface of a cluster |
//! | `extremes` | jobs with extreme values, for a hostile team |
//! | `trial` | users and an operator, who carry out a scenario |
//! | `observation` | everything that they have seen |
//! | `rules` | one check for each promise in `docs/explanations/failures.md` |

#![warn(missing_docs)]

mod extremes;
mod flags;
mod generator;
mod observation;
mod program;
mod rules;
mod scenario;
mod testbed;
#[cfg(test)]
mod tests;
mod trial;
mod workload;

pub use extremes::draw_extreme_job;
pub use observation::{FaultImpact, Observation};
pub use program::{
    Configuration, Ending, LoadedConfiguration, PROGRAM_VARIABLE, Program, ProgramEnd, ProgramPart,
    ProgramRun, SECRET_VARIABLE,
};
pub use rules::{Anomaly, compare};
pub use scenario::{Encounter, Mishap, Scenario};
pub use testbed::{
    AGENT_RESOURCES, HostNumber, Intervention, RequestFailure, ResultFile, Testbed, chosen_attempts,
    recorded_results,
};
pub use trial::run_trial;
pub use workload::JobFeature;
