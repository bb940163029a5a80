//! Limits of logins, with units and reasons.

use std::time::Duration;

/// Failed logins of one source within [`FAILURE_WINDOW`] before further passwords are rejected unchecked: enough for typing
/// errors, and 14,400 guesses a day.
pub const MAX_FAILURES: usize = 10;
/// Period in which failed logins are counted.
pub const FAILURE_WINDOW: Duration = Duration::from_secs(60);
/// Maximum number of source addresses whose failures are counted. The one with the oldest failure is dropped.
pub const MAX_SOURCES: usize = 4096;
/// Maximum number of principals with a count of their own per source address.
pub const MAX_KNOWN_PRINCIPALS: usize = 16;
/// Maximum length of a principal with a count of its own, in bytes.
pub const MAX_KNOWN_PRINCIPAL_BYTES: usize = 256;
