//! The messages of the containerizer's actor.

use std::sync::Arc;

use protocol::{ContainerId, Resources};

use super::control::Control;
use crate::host::actor::Responder;
use crate::plan::{ContainerSpec, Limitation};

/// Requests to containers, and the reports of the tasks that supervise them.
pub(super) enum ContainerMessage {
    /// Recovers these containers of a previous agent process, and kills all others.
    Recover {
        containers: Vec<ContainerId>,
        rebooted: bool,
    },
    /// Launches the container of an executor.
    Launch(Box<ContainerSpec>),
    /// Launches a nested or standalone container, which is in the family already.
    LaunchForClient {
        spec: Box<ContainerSpec>,
        control: Arc<Control>,
    },
    Update {
        container_id: ContainerId,
        resources: Resources,
    },
    Destroy(ContainerId),
    Terminate(ContainerId),
    /// Kills a container that has exceeded a limit.
    Limit {
        container_id: ContainerId,
        limitation: Limitation,
    },
    /// The recovery has found a running container, which a task will supervise.
    Adopt {
        container_id: ContainerId,
        control: Arc<Control>,
    },
    /// A container has been removed completely, so its ID may be used again.
    Removed(ContainerId),
    /// Asks whether a container is starting or running.
    IsSupervised {
        container_id: ContainerId,
        responder: Responder<bool>,
    },
}
