//! The errors of isolators.

/// A message that says which isolation failed, why, and what to do about it. Reported to the framework.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct IsolationError(pub String);
