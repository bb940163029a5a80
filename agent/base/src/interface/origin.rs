//! The kinds of containers and their origins.

use std::os::fd::OwnedFd;

use protocol::pod::MemberLaunch;
use protocol::wire::v1::ContainerInfo;
use protocol::{CommandInfo, ContainerId, ExecutorId, FrameworkId, ResourceLimits, Resources, TeamName};
use serde::{Deserialize, Serialize};

/// How a container is related to others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ContainerKind {
    Executor,
    Standalone,
    /// Nested, within the cgroups of its parent.
    Nested,
    /// Nested, with cgroups beside those of its parent. Their resources are subtracted from the parent's.
    Limited,
    Session,
}

impl ContainerKind {
    pub fn shares_cgroups(self) -> bool {
        matches!(self, Self::Nested | Self::Session)
    }
}

/// The properties of a container that never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerOrigin {
    pub kind: ContainerKind,
    /// The executor of the outermost container. Absent if that is standalone.
    pub executor: Option<(FrameworkId, ExecutorId)>,
    /// The team of the outermost container.
    pub team: TeamName,
    /// Absent for the agent's own user.
    pub user: Option<String>,
    /// Whether an operator has given this container, or one above it, another user or privileges.
    pub is_elevated: bool,
}

/// A container that a client requests.
pub struct ContainerRequest {
    pub id: ContainerId,
    pub kind: ContainerKind,
    /// Whether only an operator may make this request.
    pub is_elevated: bool,
    /// Without a user, it runs as that of the parent.
    pub command: CommandInfo,
    pub info: Option<ContainerInfo>,
    pub resources: Resources,
    pub limits: ResourceLimits,
    /// Present if a default executor requests the container for a task.
    pub member: Option<Box<PodMember>>,
}

/// A task of a pod. Its container starts like that of a lone command, but its supervisor obeys the pod's executor.
pub struct PodMember {
    /// The caller has checked the needs.
    pub launch: MemberLaunch,
    /// The volumes that the task borrows.
    pub borrowed: Resources,
    /// The supervisor's end of its socket to the executor.
    pub link: OwnedFd,
}
