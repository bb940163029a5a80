//! The error for an invalid request body, with the messages of Mesos.

use super::json::parse::JsonError;
use std::fmt;

/// The error for an invalid request body.
///
/// `Display` prints the message of the scheduler API, the executor API and the master's operator API, which respond
/// with status 400. The agent's operator API has other messages ([`DecodeError::on_agent`]), and the older endpoints
/// print the reason only ([`DecodeError::reason`]). Source: responses of Mesos 1.12.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecodeError {
    /// The name of the expected message, such as `Call`.
    message: &'static str,
    cause: Cause,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Cause {
    /// The body is not JSON.
    Syntax(String),
    /// The JSON does not match the message.
    Mismatch(String),
    /// The body is not protobuf, or required fields are missing.
    Protobuf,
}

impl DecodeError {
    pub(crate) fn json(message: &'static str, error: JsonError) -> DecodeError {
        let cause = match error {
            JsonError::Syntax(text) => Cause::Syntax(text),
            JsonError::Mismatch(text) => Cause::Mismatch(text),
        };
        DecodeError { message, cause }
    }

    pub(crate) fn protobuf(message: &'static str) -> DecodeError {
        DecodeError { message, cause: Cause::Protobuf }
    }

    /// Returns the reason only, such as `Missing required fields: windows[0].unavailability`.
    pub fn reason(&self) -> &str {
        match &self.cause {
            Cause::Syntax(text) | Cause::Mismatch(text) => text,
            Cause::Protobuf => "Failed to parse body into a protobuf object",
        }
    }

    /// Returns the message of the agent's operator API.
    pub fn on_agent(&self) -> String {
        match &self.cause {
            Cause::Syntax(text) => format!("Failed to parse body into JSON: {text}"),
            Cause::Mismatch(_) | Cause::Protobuf => self.reason().to_owned(),
        }
    }
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cause {
            Cause::Syntax(text) => write!(f, "Failed to parse body into JSON: {text}"),
            Cause::Mismatch(text) => {
                write!(f, "Failed to convert JSON into {} protobuf: {text}", self.message)
            }
            Cause::Protobuf => write!(f, "Failed to parse body into {} protobuf", self.message),
        }
    }
}

impl std::error::Error for DecodeError {}
