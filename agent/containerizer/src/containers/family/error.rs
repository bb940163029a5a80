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
    #[error("{0}. The container of a pod has no image: start the session in one of its tasks")]
    PodUser(crate::host::account::AccountError),
    #[error(
        "ssh and port-forward cannot enter an OCI runtime such as gVisor: use 'meseta exec', or map a port"
    )]
    ToolInRuntime,
    #[error(transparent)]
    ImageUser(#[from] ImageUserError),
    #[error(transparent)]
    Source(#[from] SourceInMemory),
    #[error(transparent)]
    Step(#[from] StepError),
}
