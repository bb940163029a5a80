//! The errors of containers within containers.

use crate::host::context::StepError;
use crate::plan::SourceInMemory;
use crate::provisioner::image::users::ImageUserError;

/// Reason why a container cannot take over the properties of its parent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InheritError {
    #[error("the container or its parent has ended")]
    Ended,
    #[error("the Docker container has ended, or has a user namespace: use 'docker exec'")]
    DockerEnded,
    #[error("without a user namespace, a session in an image runs as the task's user or as root")]
    SessionUser,
    #[error(transparent)]
    ImageUser(#[from] ImageUserError),
    #[error(transparent)]
    Source(#[from] SourceInMemory),
    #[error(transparent)]
    Step(#[from] StepError),
}
