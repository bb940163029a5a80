//! Exit statuses of the commands that talk to a cluster. The numbers are those of `sysexits.h`.
//!
//! A command returns an [`anyhow::Error`]. Its status follows from the type of the error, never from the text.

use std::fmt::Display;
use std::process::ExitCode;

use api::ErrorCode;
use client::membership::MembershipError;
use client::{ClientError, ContextError};
use tokio::signal::unix::SignalKind;

use crate::output::snippets::FaultyJobFile;
use crate::output::streams::print_error;

/// The request failed or was rejected.
pub const FAILED: u8 = 1;
/// The command, its flags or its arguments are invalid.
pub const USAGE: u8 = 64;
/// The object does not exist.
pub const NOT_FOUND: u8 = 66;
/// The cluster or the agent cannot be reached.
pub const UNREACHABLE: u8 = 69;
/// Output or results are missing.
pub const INCOMPLETE: u8 = 74;
/// The login is missing or invalid, or lacks the permission.
pub const DENIED: u8 = 77;

/// Exit statuses and their meanings, for the manual.
pub(crate) const MEANINGS: &[(&str, &str)] = &[
    ("0", "Success"),
    ("1", "The request failed or was rejected"),
    ("64", "Invalid command, flags or arguments"),
    ("66", "The task, host, file or other object does not exist"),
    ("69", "The cluster or the host cannot be reached, or no master leads"),
    ("74", "A part of a job's output or results is missing"),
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
    /// Creates an error that ends the command with this status.
    pub fn new(status: u8, message: impl Display) -> Self {
        Self { status, message: message.to_string() }
    }
}

/// Returns the error for invalid arguments.
pub fn usage(message: impl Display) -> anyhow::Error {
    ExitError::new(USAGE, message).into()
}

/// Returns the error for a value that has the right syntax, but that the command cannot use.
pub fn invalid_flag(name: &str, value: impl Display, problem: impl Display) -> anyhow::Error {
    usage(format!("invalid value '{value}' for flag '--{name}': {problem}"))
}

/// Returns the error for an object that does not exist.
pub fn not_found(message: impl Display) -> anyhow::Error {
    ExitError::new(NOT_FOUND, message).into()
}

/// Returns the exit status that an error causes.
pub fn status_of(error: &anyhow::Error) -> u8 {
    if let Some(error) = error.downcast_ref::<ExitError>() {
        return error.status;
    }
    if error.is::<FaultyJobFile>() {
        return USAGE;
    }
    if let Some(MembershipError::Client(error)) = error.downcast_ref() {
        return status_of_call(error);
    }
    match error.downcast_ref::<ContextError>() {
        Some(ContextError::Unknown(_)) => NOT_FOUND,
        Some(ContextError::SeveralMasters(_)) => USAGE,
        Some(ContextError::InvalidToken(_)) => DENIED,
        Some(_) => FAILED,
        None => error.chain().find_map(|cause| cause.downcast_ref()).map_or(FAILED, status_of_call),
    }
}

/// Returns the exit status for a call to the cluster that has failed.
pub fn status_of_call(error: &ClientError) -> u8 {
    if error.is_denied() {
        DENIED
    } else if error.is_not_found() || error.code() == ErrorCode::UnknownEndpoint {
        NOT_FOUND
    } else if error.is_unreachable() {
        UNREACHABLE
    } else {
        FAILED
    }
}

/// Prints the error that ends a command, and returns the exit code. `command` may be empty.
pub fn report(command: &str, error: &anyhow::Error) -> ExitCode {
    match error.downcast_ref::<FaultyJobFile>() {
        Some(file) => file.print(),
        None => print_error(command, &format!("{error:#}")),
    }
    ExitCode::from(status_of(error))
}

/// Returns whether this process ignores a signal. If that is unknown, it does not.
pub fn is_ignored(kind: SignalKind) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or_default();
    mask >> (kind.as_raw_value() - 1) & 1 == 1
}

#[cfg(test)]
mod tests {
    use api::ApiError;

    use super::*;

    #[test]
    fn statuses_follow_from_the_types_of_errors_below_any_context() {
        let rejected = |code| anyhow::Error::from(ClientError::Rejected(ApiError::new(code, "not found")));
        for (error, expected) in [
            (rejected(ErrorCode::Forbidden), DENIED),
            (rejected(ErrorCode::Gone), NOT_FOUND),
            (rejected(ErrorCode::BadGateway), UNREACHABLE),
            (rejected(ErrorCode::UnknownEndpoint), NOT_FOUND),
            (ContextError::Unknown("prod".into()).into(), NOT_FOUND),
            (usage("no"), USAGE),
            (anyhow::anyhow!("not found"), FAILED),
        ] {
            assert_eq!(status_of(&error.context("cannot do it")), expected);
        }
    }
}
