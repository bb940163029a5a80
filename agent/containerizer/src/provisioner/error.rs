//! The errors of the provisioner.

use super::docker::error::DockerError;
use super::id_ranges::IdRangeError;
use super::image::error::PullError;
use super::image::login::LoginsError;
use super::image::users::ImageUserError;
use super::network::error::NetworkError;
use super::plugins::error::VolumePluginError;
use crate::host::account::AccountError;
use crate::host::context::StepError;
use crate::isolation::error::VolumeSetupError;
use crate::plan::SourceInMemory;

/// Reason why the provisioner cannot provide or release something.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProvisionError {
    #[error("this agent runs only containers of type DOCKER; add 'mesos' to its --containerizers")]
    DockerOnly,
    #[error("{0}. A sidecar without an image runs on the host: give it an 'image', or a 'user' of the host")]
    ImageUserOnHost(AccountError),
    #[error(
        "the network of the running pod does not allow NET_ADMIN or NET_RAW: launch the task with another executor"
    )]
    ForeignNetwork,
    #[error(
        "this agent runs images with --oci_runtime, which does not support {unsupported}; use another agent"
    )]
    OciRuntime { unsupported: &'static str },
    #[error(
        "images, networks, host names and volumes need an agent that runs as root, or 'meseta local' on a host that allows user namespaces"
    )]
    NeedsRoot,
    #[error(
        "containers of a Docker daemon need an agent that runs as root; remove 'docker' from --containerizers"
    )]
    DockerNeedsRoot,
    #[error(
        "the container requests the agent's PID namespace, which --disallow_sharing_agent_pid_namespace forbids"
    )]
    SharedPidNamespace,
    #[error("the seccomp profile '{name}' is not in the agent's --seccomp_config_dir")]
    MissingProfile { name: String },
    #[error("Port [{port}] not included in resources")]
    ForeignPort { port: u64 },
    #[error("images need 'docker' in the agent's --image_providers")]
    NoImageProvider,
    #[error("its plugin has provided no directory; block volumes are not supported")]
    BlockVolume,
    #[error("without a user namespace, only tasks of root can have the Docker parameter 'user'; remove it")]
    UserParameter,
    #[error(
        "a user of the image needs a user namespace, which this container does not get: run it as an account of your team"
    )]
    ImageUserWithoutNamespace,
    #[error("the options of a container need an image, and do not work with a Docker daemon")]
    OptionsWithoutImage,
    #[error("'privileged' and 'devices' need an agent that runs as root")]
    PrivilegesNeedRoot,
    #[error("the image has no group '{name}'; give a number below 65536 in 'group_add'")]
    UnknownGroup { name: String },
    #[error("the sysctl '{name}' would change the host, whose namespace the container shares; remove it")]
    HostSysctl { name: String },
    #[error(
        "the container cannot have the capability {name}: --bounding_capabilities of this agent lacks it"
    )]
    UnboundedCapability { name: &'static str },
    #[error("the image stores data in {:.200}, where the task has no volume", directories.join(" and "))]
    UnmountedVolumes { directories: Vec<String> },
    #[error("cannot pull the image '{name}': {cause}")]
    Pull { name: String, cause: PullError },
    /// Neither the command nor the image names a program.
    #[error("{0}")]
    NoProgram(String),
    #[error(transparent)]
    Account(#[from] AccountError),
    #[error(transparent)]
    Docker(#[from] DockerError),
    #[error(transparent)]
    IdRange(#[from] IdRangeError),
    #[error(transparent)]
    ImageUser(#[from] ImageUserError),
    #[error(transparent)]
    Logins(#[from] LoginsError),
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error(transparent)]
    Plugin(#[from] VolumePluginError),
    #[error(transparent)]
    Source(#[from] SourceInMemory),
    #[error(transparent)]
    Volume(#[from] VolumeSetupError),
    #[error(transparent)]
    Step(#[from] StepError),
}
