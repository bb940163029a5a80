//! The steps of launches, updates and teardowns.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

use crate::plan::ContainerSpec;

/// Multiple of the ordinary time for the steps that copy files or wait for plugins. Not in Mesos.
const SLOW_STEP_FACTOR: u32 = 10;

/// Work of the containerizer that may take long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ContainerStep {
    FindUser,
    InspectHostPaths,
    /// Checks the container, and makes room on the disk.
    Admit,
    FetchFiles,
    PullImages,
    AddNetworksAndVolumes,
    /// Waits for the launches that came earlier.
    AwaitTurn,
    PrepareIsolators,
    StartExecutor,
    /// Starts the executor in an image, which first changes the owner of each fetched file.
    HandOverFiles,
    UpdateLimits,
    KillProcesses,
    /// Removes networks, volumes, cgroups and files.
    CleanUp,
}

impl ContainerStep {
    /// Returns the last step of a container's launch.
    pub fn of_executor(spec: &ContainerSpec) -> Self {
        if spec.has_image() && !spec.executor.command.uris.is_empty() {
            Self::HandOverFiles
        } else {
            Self::StartExecutor
        }
    }

    /// Returns the time after which the step is overdue, given that of an ordinary step.
    pub fn timeout(self, ordinary: Duration) -> Option<Duration> {
        match self {
            // Downloads fail when they make no progress, and each turn is limited.
            Self::FetchFiles | Self::PullImages | Self::AwaitTurn => None,
            Self::AddNetworksAndVolumes | Self::HandOverFiles | Self::CleanUp => {
                Some(ordinary.saturating_mul(SLOW_STEP_FACTOR))
            }
            Self::FindUser
            | Self::InspectHostPaths
            | Self::Admit
            | Self::PrepareIsolators
            | Self::StartExecutor
            | Self::UpdateLimits
            | Self::KillProcesses => Some(ordinary),
        }
    }
}

impl fmt::Display for ContainerStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::FindUser => "the look-up of a user",
            Self::InspectHostPaths => "the access to a mounted file system",
            Self::Admit => "the admission of a container",
            Self::FetchFiles => "the download of files",
            Self::PullImages => "the pull of an image",
            Self::AddNetworksAndVolumes => "the setup of networks and volumes",
            Self::AwaitTurn => "the wait for earlier launches",
            Self::PrepareIsolators => "the preparation of mounts and limits",
            Self::StartExecutor | Self::HandOverFiles => "the start of an executor",
            Self::UpdateLimits => "the change of a container's limits",
            Self::KillProcesses => "the kill of a container",
            Self::CleanUp => "the removal of a container",
        })
    }
}
