//! The interface between the command executor and the step server of a job with steps. Not in Mesos.

use serde::{Deserialize, Serialize};

/// The hidden command of the program that runs a step server. The task's command follows as further arguments.
pub const SERVER_COMMAND: &str = "step-server";
/// The variable with the descriptor from which the server reads one [`ServerOrder`] per line, in JSON.
pub const ORDERS_VARIABLE: &str = "MESETA_ORDERS_FD";
/// The start of the variables with the submitter's soft limits, such as `SLURM_RLIMIT_STACK`. Source: Slurm.
pub const JOB_LIMIT_PREFIX: &str = "SLURM_RLIMIT_";
/// The start of the variables with the soft limits of a command that starts a step from outside of the job.
pub const STEP_LIMIT_PREFIX: &str = "SLURM_STEP_RLIMIT_";

/// An order for a step server. Signals have names such as `SIGUSR1`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerOrder {
    /// Signals the script with its child processes, and the tasks of all steps.
    SignalAll(String),
    /// Signals the tasks of all steps.
    SignalSteps(String),
    /// Signals only the script.
    SignalScript(String),
    /// Sends the signal that precedes the time limit to the processes that the job has chosen.
    Warn(String),
    /// Sends SIGTERM to all processes, and exits after them.
    Stop,
    /// Stops because the time limit is reached.
    Expire,
}
