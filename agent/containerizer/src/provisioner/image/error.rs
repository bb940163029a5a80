//! The errors of pulls.

use std::io;
use std::sync::Arc;

use super::reference::ImageNameError;
use crate::host::actor::ActorStopped;
use crate::host::context::StepError;

/// Reason why an image cannot be pulled.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PullError {
    #[error("it has no name")]
    Unnamed,
    /// Lists the failure of each source.
    #[error("{}", .0.join("; "))]
    Sources(Vec<String>),
    #[error(transparent)]
    Name(#[from] ImageNameError),
    #[error(transparent)]
    Stopped(#[from] ActorStopped),
    /// The error of a pull for which several containers have waited.
    #[error(transparent)]
    Shared(Arc<Self>),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Step(#[from] StepError),
}
