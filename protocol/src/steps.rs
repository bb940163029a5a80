//! The interface between the command executor and the step server of a job with steps. Not in Mesos.

use std::fmt;

/// The hidden command of the program that runs a step server. The task's command follows as further arguments.
pub const SERVER_COMMAND: &str = "step-server";
/// The variable with the descriptor from which the server reads one [`ServerOrder`] per line.
pub const ORDERS_VARIABLE: &str = "MESETA_ORDERS_FD";

/// An order for a step server. The orders that name a signal, such as `SIGUSR1`, are also framework messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerOrder<'a> {
    /// Signals the script with its child processes, and the tasks of all steps.
    SignalAll(&'a str),
    /// Signals the tasks of all steps.
    SignalSteps(&'a str),
    /// Signals only the script.
    SignalScript(&'a str),
    /// Sends the signal that precedes the time limit to the processes that the job has chosen.
    Warn(&'a str),
    /// Sends SIGTERM to all processes, and exits after them.
    Stop,
    /// Stops because the time limit is reached.
    Expire,
}

impl<'a> ServerOrder<'a> {
    /// Reads an order. Returns `None` for other messages.
    pub fn from_message(message: &'a [u8]) -> Option<Self> {
        let words: Vec<&str> = str::from_utf8(message).ok()?.split_whitespace().take(4).collect();
        Some(match words[..] {
            ["signal", name] => Self::SignalAll(name),
            ["signal", name, "steps"] => Self::SignalSteps(name),
            ["signal", name, "script"] => Self::SignalScript(name),
            ["warn", name] => Self::Warn(name),
            ["stop"] => Self::Stop,
            ["expire"] => Self::Expire,
            _ => return None,
        })
    }
}

impl fmt::Display for ServerOrder<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SignalAll(name) => write!(f, "signal {name}"),
            Self::SignalSteps(name) => write!(f, "signal {name} steps"),
            Self::SignalScript(name) => write!(f, "signal {name} script"),
            Self::Warn(name) => write!(f, "warn {name}"),
            Self::Stop => f.write_str("stop"),
            Self::Expire => f.write_str("expire"),
        }
    }
}
