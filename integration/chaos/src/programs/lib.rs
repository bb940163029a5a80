//! Real processes that act out a [`comparison::Program`], and the record of their runs.
//!
//! A program reports each event over a Unix socket, and waits for the acknowledgement. One thread assigns all times, so
//! the order of the record is the true one even on a loaded machine. A closed socket shows that a program was killed.
#![allow(clippy::disallowed_methods, reason = "programs work for a real time")]

mod behavior;
mod recorder;

use comparison::{Configuration, Ending, HostNumber, Program};
use serde::{Deserialize, Serialize};

pub use behavior::{act, read_results};
pub use recorder::RunRecorder;

/// The name under which jobs start the program.
pub const PROGRAM_NAME: &str = "comparison-program";
/// The variable that contains the path of the recorder's socket.
pub const RECORDER_VARIABLE: &str = "COMPARISON_RECORDER";

/// The fields of a [`comparison::ProgramRun`] that a program knows at its start.
#[derive(Clone, Serialize, Deserialize)]
struct RunIdentity {
    program: Program,
    task: String,
    run_name: String,
    scheduled_at: Option<String>,
    element: u32,
    rank: u32,
    retries_used: u32,
    host: HostNumber,
    rows_found: Option<u32>,
}

/// One line from a program to the recorder.
#[derive(Serialize, Deserialize)]
enum ProgramEvent {
    Started(RunIdentity),
    Loaded(Configuration),
    /// SIGTERM has arrived.
    Stopping,
    Ended(Ending),
}
