//! Errors that name the step which has failed.

use std::error::Error;
use std::fmt::Display;
use std::io;

/// A step that has failed, such as "cannot open x", with the cause.
#[derive(Debug, thiserror::Error)]
#[error("{step}: {cause}")]
pub struct StepError {
    step: String,
    pub cause: Box<dyn Error + Send + Sync>,
}

/// Adds the description of a step to an error.
pub trait During<T> {
    /// Puts a description such as "cannot open x" before the error.
    fn during(self, step: impl Display) -> Result<T, StepError>;
}

impl<T, E: Error + Send + Sync + 'static> During<T> for Result<T, E> {
    fn during(self, step: impl Display) -> Result<T, StepError> {
        self.map_err(|cause| StepError { step: step.to_string(), cause: Box::new(cause) })
    }
}

impl From<StepError> for io::Error {
    fn from(error: StepError) -> Self {
        Self::other(error)
    }
}
