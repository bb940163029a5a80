//! Parses and prints durations, sizes, rates, percentages and booleans wherever people write them.
//!
//! Every value that Mesos's flags accept is valid, and values are printed in Mesos's format.
//!
//! | type | examples | value |
//! |---|---|---|
//! | [`Span`] | `30s`, `1h30m`, `1.5mins` | [`std::time::Duration`] |
//! | [`ByteSize`] | `512MB`, `0.5G`, `7B` | bytes; 1 KB is 1024 bytes |
//! | [`Rate`] | `1/10mins` | a number per duration |
//! | [`Percent`] | `100%`, `12.5%` | thousandths of a percent |
//! | [`Switch`] | `true`, `0` | `bool` |
//!
//! All types implement [`FromStr`](std::str::FromStr) and [`Display`](std::fmt::Display).
//!
//! ```
//! use std::time::Duration;
//! use protocol::notation::{ByteSize, Span};
//!
//! let Span(timeout) = "1.5mins".parse()?;
//! assert_eq!(timeout, Duration::from_secs(90));
//! assert_eq!(Span(timeout).to_string(), "90secs");
//! assert_eq!("512MB".parse::<ByteSize>()?.bytes(), 512 * 1024 * 1024);
//!
//! let error = "15".parse::<Span>().unwrap_err();
//! assert_eq!(
//!     error.to_string(),
//!     "'15': no unit; expected a duration with a unit, such as 500ms, 30s, 5m, 1h30m or 2d"
//! );
//! # Ok::<(), protocol::notation::ParseNotationError>(())
//! ```

mod size;
mod small;
mod span;

pub use size::ByteSize;
pub use small::{Percent, Rate, Switch};
pub use span::Span;

/// The error for a value in an invalid format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{text}': {problem}; expected {expected}")]
pub struct ParseNotationError {
    /// The invalid value, up to 80 characters of it.
    pub text: String,
    /// The reason why it is invalid.
    pub problem: String,
    /// The expected format, with an example.
    pub expected: &'static str,
}

fn parse_error(text: &str, problem: impl Into<String>, expected: &'static str) -> ParseNotationError {
    let text = text.chars().take(80).flat_map(char::escape_debug).collect();
    ParseNotationError { text, problem: problem.into(), expected }
}

/// Splits a text into its number and its unit.
fn split_unit(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    text.split_at(end)
}

/// Returns a number with a noun, such as `1 agent` or `2 agents`.
pub fn counted(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
