//! The container that the agent requests, and the reports about it.

use std::fmt;
use std::path::PathBuf;

use protocol::container_options::ContainerOptions;
use protocol::gpus::GpuPlan;
use protocol::task::{ContainerNeeds, Limitation, TaskUsage};
use protocol::wire::v1::{ContainerInfo, NetworkInfo};
use protocol::{Carried, ContainerId, ExecutorInfo, FrameworkId, Owner, ResourceLimits, Resources, TeamName};

/// Everything needed to start an executor.
#[derive(Clone, PartialEq, Eq)]
pub struct ContainerSpec {
    /// Id of this run.
    pub container_id: ContainerId,
    pub framework_id: FrameworkId,
    /// The team whose IDs, bridge and cached files the container uses.
    pub team: TeamName,
    /// A custom executor's command is started. The command of a task is left to its supervisor.
    pub executor: ExecutorInfo,
    /// Whether the container runs the command of one task, alone or in a pod.
    pub command_executor: bool,
    /// The sandbox, relative to the agent's work directory:
    /// `slaves/<agent>/frameworks/<framework>/executors/<executor>/runs/<container>`.
    pub sandbox: PathBuf,
    /// User to run as; `None`: the agent's user.
    pub user: Option<String>,
    /// `MESOS_*` variables followed by those of the executor's command, with secrets; the last value of a name wins.
    pub environment: Vec<(String, String)>,
    /// Resources of the executor and its first tasks.
    pub resources: Resources,
    /// Limits of the container above its resources.
    pub limits: ResourceLimits,
    /// Container settings from the framework: those of the command task, or of the custom executor. Volumes, rlimits,
    /// capabilities and namespaces are taken from here. Volumes have their secrets.
    pub container: Option<Carried<ContainerInfo>>,
    /// The needs of the executor's first task, which the master has authorized.
    pub needs: Box<ContainerNeeds>,
    /// The scheduler's choice among the GPUs.
    pub gpus: Option<Box<GpuPlan>>,
    /// The directories and files that the executor opens before it starts the commands of its first tasks.
    pub command_paths: Vec<PathBuf>,
    /// Present for a task of the built-in scheduler. It may get a container in which an earlier task of this owner has run.
    pub job_owner: Option<Owner>,
}

impl ContainerSpec {
    pub fn has_image(&self) -> bool {
        self.container.as_ref().is_some_and(|info| protocol::container::image_name(&info.read()).is_some())
    }

    /// Returns the container of the pod, if this one runs a task of a default executor.
    pub fn pod(&self) -> Option<ContainerId> {
        self.container_id.parent().filter(|_| self.command_executor)
    }

    /// Reports whether another container of the pod chooses the owner of the named volume with this ID.
    pub fn is_guest_of(&self, volume_id: &str) -> bool {
        self.needs.borrowed_volumes.iter().any(|volume| volume.id == volume_id && volume.is_guest)
    }

    /// Returns the options of a task's container, which the agent has validated. Pods and custom executors have none.
    pub fn options(&self) -> ContainerOptions {
        if !self.command_executor {
            return ContainerOptions::default();
        }
        self.needs.options.clone()
    }
}

impl fmt::Debug for ContainerSpec {
    /// Leaves out the environment and the container, which contain secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ContainerSpec")
            .field("container_id", &self.container_id)
            .field("framework_id", &self.framework_id)
            .field("executor", &self.executor)
            .field("user", &self.user)
            .field("resources", &self.resources)
            .finish_non_exhaustive()
    }
}

/// News about a container, for the statuses of its tasks.
#[derive(Clone, Debug)]
pub enum ContainerReport {
    /// The launch is in this long step, such as the pull of an image.
    Progress(String),
    /// The container has these networks instead of that of the host.
    Networks(Vec<NetworkInfo>),
    /// The container, or one in it, runs this build of an image.
    Image(protocol::container::ResolvedImage),
    /// The launch of the container, or of one in it, is about to be reported as failed.
    Fault(protocol::conditions::LaunchFault),
}

/// The reason why a container, or a file that it needs, could not be prepared.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct PreparationError {
    /// The explanation for the user.
    pub message: String,
    /// Whether a server was in trouble, so that a later attempt may succeed.
    pub is_temporary: bool,
}

impl From<&str> for PreparationError {
    fn from(message: &str) -> Self {
        Self { message: message.to_owned(), is_temporary: false }
    }
}

/// How a container terminated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerEnd {
    /// Exit status of its first process, or 128 + signal. `None`: unknown, because an earlier agent process has
    /// started the container.
    pub status: Option<i32>,
    /// Further details from the containerizer, for the operator.
    pub message: Option<String>,
    /// The limit that the container exceeded, if it was killed for that.
    pub limitation: Option<Limitation>,
    /// The consumption of the container, for the updates of its remaining tasks. The agent's shell sets it.
    pub usage: Option<TaskUsage>,
}

impl ContainerEnd {
    /// Termination without a message or an exceeded limit.
    pub fn with_status(status: i32) -> Self {
        Self { status: Some(status), ..Self::default() }
    }
}

/// State of a container that a restarted agent has recovered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// The process id of its first process. Its exit will be reported as usual.
    Running(u32),
    /// No process of it is left.
    Ended(ContainerEnd),
}
