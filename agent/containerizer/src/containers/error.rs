//! The errors of the containerizer.

use std::io;
use std::path::PathBuf;

use protocol::conditions::LaunchFault;
use protocol::notation::Span;

use super::family::descriptions::DescriptionsTooLarge;
use super::family::error::InheritError;
use super::sandbox::SandboxError;
use super::steps::ContainerStep;
use crate::downloads::retry;
use crate::fetcher::message::FetchError;
use crate::host::account::AccountError;
use crate::host::context::StepError;
use crate::host::process_tree::LauncherError;
use crate::isolation::error::IsolationError;
use crate::isolation::isolators::IsolationFlagError;
use crate::launch::zygote::ZygoteError;
use crate::plan::PreparationError;
use crate::provisioner::error::ProvisionError;
use crate::provisioner::image::users::ImageUserError;

/// Reason why a container does not start.
#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    #[error(
        "this agent has --no-switch_user, and would run the task of a team as root; remove that flag, or give the masters --permissions=mesos"
    )]
    TeamAsRoot,
    #[error(
        "the team '{0}' has filled the disk of this agent with data beyond its requests; remove a volume that has no size, or ask an operator to make room"
    )]
    Overdrawn(protocol::TeamName),
    #[error(transparent)]
    Step(#[from] StepError),
    #[error("the container has exceeded a limit while its files were fetched: {0}")]
    FetchLimit(String),
    #[error(transparent)]
    Sandbox(#[from] SandboxError),
    #[error(transparent)]
    Account(#[from] AccountError),
    #[error("cannot create the container's cgroup: {0}")]
    Cgroup(io::Error),
    #[error(transparent)]
    Isolation(#[from] IsolationError),
    #[error("cannot copy Meseta's program for the job to the agent's --work_dir: {0}")]
    Program(io::Error),
    #[error(
        "a job with steps executes Meseta's program in the agent's --work_dir; mount that without 'noexec'"
    )]
    ProgramNotExecutable,
    #[error("cannot encode the launch specification: {0}")]
    Encode(#[from] serde_json::Error),
    #[error(transparent)]
    Zygote(#[from] ZygoteError),
    #[error("cannot communicate with the launcher: {0}")]
    Socket(io::Error),
    #[error("cannot monitor the container's main process: {0}")]
    Monitor(io::Error),
    #[error("the parent of the container has ended")]
    ParentEnded,
    #[error("cannot record the container in --runtime_dir: {0}")]
    Record(io::Error),
    #[error(transparent)]
    Fetch(#[from] FetchError),
    #[error(transparent)]
    Provision(#[from] ProvisionError),
    #[error(transparent)]
    Inherit(#[from] InheritError),
    #[error(transparent)]
    Descriptions(#[from] DescriptionsTooLarge),

    /// The launcher's own message.
    #[error("{0}")]
    Launcher(String),
    #[error("killed while it was being launched")]
    Killed,
    #[error("the file system at '{path:.300}' does not work on this agent: {source}")]
    FileServer { path: String, source: nix::Error },
    #[error("{step} has taken more than {timeout} on this agent, for '{object:.300}'")]
    Overdue { step: ContainerStep, object: String, timeout: Span },
}

impl StartError {
    /// Returns the evidence that the host or one of its servers may be at fault, and not the task.
    pub(super) fn fault(&self) -> Option<LaunchFault> {
        match self {
            Self::Overdue { .. } => Some(LaunchFault::Overdue),
            Self::FileServer { .. } => Some(LaunchFault::FileServer),
            Self::Account(error)
            | Self::Provision(ProvisionError::Account(error) | ProvisionError::ImageUserOnHost(error)) => {
                match error {
                    AccountError::Lookup { .. } => Some(LaunchFault::UserLookup),
                    AccountError::Unknown { .. } => Some(LaunchFault::UnknownUser),
                    AccountError::Switch { .. } | AccountError::Rootless { .. } => None,
                }
            }
            // A user that the host does not know is searched in the image.
            Self::Provision(ProvisionError::ImageUser(ImageUserError::Unknown { .. })) => {
                Some(LaunchFault::UnknownUser)
            }
            _ => None,
        }
    }
}

impl From<StartError> for PreparationError {
    fn from(error: StartError) -> Self {
        let is_temporary = match &error {
            StartError::Fetch(error) => error.is_temporary(),
            StartError::Provision(ProvisionError::Pull { cause, .. }) => cause.is_temporary(),
            StartError::Provision(ProvisionError::Step(error)) => retry::is_temporary(error),
            _ => false,
        };
        Self { message: error.to_string(), is_temporary }
    }
}

/// Reason why the agent cannot start its containerizer.
#[derive(Debug, thiserror::Error)]
pub enum ContainerizerError {
    #[error("cannot access --work_dir {path}: {source}")]
    WorkDir { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Launcher(#[from] LauncherError),
    #[error("cannot open the records of running containers in --runtime_dir {path}: {source}")]
    Records { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Isolation(#[from] IsolationFlagError),
    #[error("cannot open the fetcher cache (--fetcher_cache_dir): {0}")]
    FetcherCache(io::Error),
    #[error("cannot open the store of images: {0}")]
    ImageStore(io::Error),
    #[error("cannot watch the free disk space: {0}")]
    DiskGuard(StepError),
    #[error("cannot measure the usage of containers: {0}")]
    Sampler(StepError),
    #[error(transparent)]
    Provisioner(StepError),
}
