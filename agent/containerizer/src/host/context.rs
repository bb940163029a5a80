//! Error messages for frameworks, which name the step that has failed.

use std::fmt::Display;

/// Turns an error into a message.
pub(crate) trait During<T> {
    /// Puts a description such as "cannot open x" before the error.
    fn during(self, step: impl Display) -> Result<T, String>;
}

impl<T, E: Display> During<T> for Result<T, E> {
    fn during(self, step: impl Display) -> Result<T, String> {
        self.map_err(|error| format!("{step}: {error}"))
    }
}
