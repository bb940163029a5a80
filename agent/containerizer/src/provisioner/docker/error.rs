//! The errors in the description of a Docker container.

use super::daemon::AGENT_LABEL;
use crate::host::context::StepError;

/// Reason why a container of type DOCKER cannot run.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DockerError {
    #[error("only tasks of the user root can have a Docker container with {feature}")]
    NeedsRoot { feature: String },
    #[error("'{name}' is not the name of a Docker network")]
    NetworkName { name: String },
    #[error(
        "this daemon cannot isolate teams on its bridge; use a container of type MESOS, or another network"
    )]
    SharedBridge,
    #[error(
        "the agent must run in the PID namespace of Docker's daemon; if the agent is in a container, start that with --pid=host"
    )]
    HiddenDaemon,
    #[error("the label {AGENT_LABEL} is reserved")]
    ReservedLabel,
    #[error("Docker cannot mount secrets or images as volumes; use a container of type MESOS")]
    SecretOrImageVolume,
    #[error(
        "Docker cannot mount a part of another volume; mount all of it, or use a container of type MESOS"
    )]
    PartOfVolume,
    #[error("only a container of type MESOS can propagate its mounts to the host")]
    SharedVolume,
    #[error("the Docker parameter '{key}' is not supported; supported are: {supported}")]
    UnknownParameter { supported: String, key: String },
    #[error("the Docker parameter '{key}' has an invalid value")]
    InvalidParameter { key: String },
    #[error(
        "{feature} needs 'docker' in the agent's --containerizers, and for a team also --docker_for_teams"
    )]
    NeedsDaemon { feature: String },
    #[error(transparent)]
    Step(#[from] StepError),
}
