//! The interfaces through which the agent uses a containerizer and the network of the cluster.

mod calls;
mod event;
mod images;
mod network;
mod origin;
mod step;

use std::collections::BTreeMap;
use std::sync::Arc;

use libactor::{Node, SpawnError};
use protocol::step_history::StepHistory;
use protocol::wire::v1::ContainerStatus;
use protocol::{ContainerId, Resources};

use crate::plan::{Consumption, ContainerEnd, ContainerSpec, Found, Usage};
use crate::sandbox_gc::reclaim::Reclaimer;

pub use calls::{
    Container, ContainerApi, ContainerCallError, ContainerInput, OutputChunk, OutputStream, PendingCall,
};
pub use event::ContainerEvent;
pub use images::{ImageSummary, StoredImages};
pub use network::ClusterNetwork;
pub use origin::{ContainerKind, ContainerOrigin, ContainerRequest, PodMember};
pub use step::ContainerStep;

/// Starts and kills containers. Calls return at once; results arrive as [`ContainerEvent`]s on the channel
/// that the containerizer was created with.
pub trait Containerizer: Send + 'static {
    /// Spawns the containerizer's actors, with names that start with that of the agent's actor, and registers its
    /// metrics. Must be called once, within the node's `LocalSet`.
    ///
    /// # Errors
    /// A name is in use, or the node is shutting down.
    fn spawn(&mut self, _node: &Node, _agent: &str) -> Result<(), SpawnError> {
        Ok(())
    }

    /// Recovers the given containers of a previous agent process and kills all others. Must be called once,
    /// before any launch; exactly one [`ContainerEvent::Recovered`] follows. `rebooted` means that the
    /// host has rebooted since, so that no container can be running.
    fn recover(&mut self, containers: Vec<ContainerId>, rebooted: bool);
    /// Creates the sandbox and starts the executor.
    fn launch(&mut self, spec: ContainerSpec);
    /// Changes the resources of a container. If they cannot be applied, the container is killed with a
    /// limitation (`REASON_CONTAINER_UPDATE_FAILED`). If all of them are volumes, only their sizes change.
    fn update(&mut self, _container_id: &ContainerId, _resources: &Resources) {}
    /// Kills all processes of a container.
    fn destroy(&mut self, container_id: &ContainerId);
    /// Sends SIGTERM to the executor of a container. The agent destroys the container if it does not end by itself.
    fn terminate(&mut self, _container_id: &ContainerId) {}

    /// Returns the GPUs to service that have reported errors, as far as they respond.
    fn restore_gpus(&mut self) {}
    /// Receives whether the host is drained. Its unused GPUs can then be reset.
    fn set_drained(&mut self, _is_drained: bool) {}

    /// Returns the access to nested and standalone containers, if this containerizer has them.
    fn api(&self) -> Option<Arc<dyn ContainerApi>> {
        None
    }

    /// Returns the handle through which this containerizer removes old sandboxes when it needs their space.
    fn reclaimer(&self) -> Reclaimer {
        Reclaimer::default()
    }

    /// Returns the source of usage statistics, if this containerizer has one.
    fn meter(&self) -> Option<Arc<dyn Meter>> {
        None
    }
}

/// Reports every container as terminated: the result of a [`Containerizer::recover`] that cannot find any of
/// them.
pub fn all_ended(containers: Vec<ContainerId>) -> BTreeMap<ContainerId, Found> {
    containers.into_iter().map(|container_id| (container_id, Found::Ended(ContainerEnd::default()))).collect()
}

/// Reads the resource usage of containers. Reading kernel files may block, so it must not happen on the
/// actor's thread.
pub trait Meter: Send + Sync + 'static {
    /// Returns the current usage of containers, which are given with the IDs of their main processes. Omits
    /// containers that have exited.
    fn read(&self, containers: &[(ContainerId, u32)]) -> BTreeMap<ContainerId, Usage>;

    /// Updates the result of [`Self::consumption`] from the counters of the kernel.
    fn measure_consumption(&self, _container_id: &ContainerId) {}

    /// Returns the totals of an executor's container that runs or has just ended, as of their last measurement. Does not
    /// block.
    fn consumption(&self, _container_id: &ContainerId) -> Option<Consumption> {
        None
    }

    /// Returns the steps that the job in such a container had recorded at the last measurement. Does not block.
    fn step_history(&self, _container_id: &ContainerId) -> Option<Arc<StepHistory>> {
        None
    }

    /// Reports whether such a container is known to have printed nothing so far. May block.
    fn is_silent(&self, _container_id: &ContainerId) -> bool {
        false
    }

    /// Returns the running processes of a container, given its main process, without those of nested containers. `None` if the
    /// containerizer does not know them.
    fn processes(&self, _container_id: &ContainerId, _main: u32) -> Option<Vec<i32>> {
        None
    }

    /// Returns the current step of each container that is starting, changing or ending. Does not block.
    fn pending_steps(&self) -> BTreeMap<ContainerId, ContainerStep> {
        BTreeMap::new()
    }

    /// Returns the store of images, if the containerizer has one.
    fn images(&self) -> Option<Box<dyn StoredImages>> {
        None
    }

    /// Adds what the isolators know to the status of a container.
    fn status(&self, _container_id: &ContainerId, _status: &mut ContainerStatus) {}
}
