//! The errors of pulls.

use std::io;
use std::sync::Arc;

use super::reference::ImageNameError;
use crate::downloads::retry;
use crate::host::actor::ActorStopped;
use crate::host::context::StepError;

/// Reason why an image cannot be pulled.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PullError {
    #[error("it has no name")]
    Unnamed,
    /// Lists the failure of each source.
    #[error("{}", .messages.join("; "))]
    Sources { messages: Vec<String>, is_temporary: bool },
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

impl PullError {
    /// Reports whether a later pull may succeed.
    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            Self::Sources { is_temporary, .. } => *is_temporary,
            Self::Shared(error) => error.is_temporary(),
            Self::Io(error) => retry::is_temporary(error),
            Self::Step(error) => retry::is_temporary(error),
            Self::Unnamed | Self::Name(_) | Self::Stopped(_) => false,
        }
    }
}
