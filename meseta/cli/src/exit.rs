//! Exit statuses of the commands that talk to a cluster. The numbers are those of `sysexits.h`.

use std::fmt::Display;

use crate::commands::CommandError;
use crate::flags::FlagError;
use crate::logging::LogError;

pub const FAILED: u8 = 1;
pub const USAGE: u8 = 64;
pub const NOT_FOUND: u8 = 66;
pub const UNREACHABLE: u8 = 69;
pub const DENIED: u8 = 77;

/// Exit statuses and their meanings, for the manual.
pub const MEANINGS: &[(&str, &str)] = &[
    ("0", "Success"),
    ("1", "The request has failed or was rejected"),
    ("64", "Invalid command, flags or arguments"),
    ("66", "The task, agent, file or other object does not exist"),
    ("69", "The cluster or the agent cannot be reached, or no master leads"),
    ("77", "The login is missing or invalid, or lacks the permission"),
];

/// Error of a command, with the exit status that it causes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ExitError {
    pub status: u8,
    pub message: String,
}

impl ExitError {
    pub fn new(status: u8, message: impl Display) -> Self {
        Self { status, message: message.to_string() }
    }

    /// Returns the error for a response with this HTTP status.
    pub fn of_http(status: u16, message: impl Display) -> Self {
        let status = match status {
            401 | 403 => DENIED,
            404 | 410 => NOT_FOUND,
            307 | 502 | 503 => UNREACHABLE,
            _ => FAILED,
        };
        Self::new(status, message)
    }
}

impl From<CommandError> for ExitError {
    fn from(error: CommandError) -> Self {
        Self::new(status_of(&error), error)
    }
}

/// Returns the error for invalid arguments.
pub fn usage(message: impl Display) -> CommandError {
    ExitError::new(USAGE, message).into()
}

/// Returns the error for an object that does not exist.
pub fn not_found(message: impl Display) -> CommandError {
    ExitError::new(NOT_FOUND, message).into()
}

/// Returns the exit status that an error causes.
pub fn status_of(error: &CommandError) -> u8 {
    match error.downcast_ref::<ExitError>() {
        Some(error) => error.status,
        None if error.is::<FlagError>() || error.is::<LogError>() => USAGE,
        None => FAILED,
    }
}
