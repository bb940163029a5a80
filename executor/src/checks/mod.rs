//! Checks and health checks of a running task.
//!
//! | module | purpose |
//! |---|---|
//! | `machine` | schedules probes and judges their results, as plain data |
//! | `checker` | runs the machine with a clock and probes |
//! | `probe` | probes a task with a command, an HTTP request or a TCP connection |
//! | `grpc` | a minimal client for the health service of gRPC |
//! | `http`, `tls` | a minimal HTTP client that needs neither a process nor a thread |

mod checker;
mod grpc;
mod http;
mod machine;
mod probe;
mod tls;

pub(crate) use checker::{CheckReport, Checker, TaskChecks};
pub(crate) use machine::ProbeResult;
pub(crate) use probe::{ProbeTarget, Prober, RunningProbe, Timeout};

#[cfg(test)]
mod tests;
