//! Checks and health checks of a running task.
//!
//! | module | purpose |
//! |---|---|
//! | `machine` | schedules probes and judges their results, as plain data |
//! | `checker` | runs the machine with a clock and probes |
//! | `probe` | probes a task with a command, an HTTP request or a TCP connection |
//! | `output` | retains the output of a command until its result is known |
//! | `grpc` | judges the reply of the health service of gRPC |
//! | `http` | requests a path, and follows redirects on this host |

mod checker;
#[cfg_attr(not(feature = "grpc"), path = "no_grpc.rs")]
mod grpc;
mod http;
mod machine;
mod output;
mod probe;

pub(crate) use checker::{Checker, TaskChecks};
pub(crate) use machine::CheckReport;
pub(crate) use probe::Prober;

#[cfg(test)]
mod tests;
