//! Launches, monitors and destroys the containers that executors run in. The agent calls a [`Containerizer`],
//! which replies with [`ContainerEvent`]s.
//!
//! | module | contents |
//! |---|---|
//! | `containers` | lifecycle of a container: launch, updates, teardown, recovery after a restart of the agent |
//! | [`launch`] | the launcher: forks the main process of each container and sets it up until it becomes the executor |
//! | `process_tree` | finds and kills all processes of a container |
//! | `owner` | tells the containers of this agent from those of other agents on the host |
//! | [`isolation`] | the isolators, which enforce limits and isolate containers from each other |
//! | [`provisioner`] | provides [`image`]s, [`network`]s and volumes of `plugins`, and removes them |
//! | [`docker`] | containers that a Docker daemon runs |
//! | `context`, `files`, `http`, `namespace` | error messages, records, HTTP clients and namespaces for these |
//! | [`logger`] | stores, rotates and reads the output of containers |
//! | [`usage`] | resource usage of containers |
//! | `nofollow` | opens paths inside a sandbox without following symbolic links |
//! | `sandbox_mounts` | mount points in sandboxes, as seen by clients that read files |
//! | `syscalls` | system calls that need `unsafe` |
//! | `terminal` | pseudo-terminals |
//! | `volumes` | directories of persistent volumes |
//! | `watcher` | background threads that scan containers |
//!
//! The *main process* of a container is the one that the launcher forked for it; it becomes the executor.

mod containers;
mod context;
pub mod docker;
pub mod extension;
mod files;
mod http;
pub mod image;
pub mod isolation;
pub mod launch;
pub mod logger;
mod namespace;
pub mod network;
pub(crate) mod nofollow;
mod owner;
mod plugins;
mod process_tree;
pub mod provisioner;
mod sandbox_end;
pub(crate) mod sandbox_mounts;
mod syscalls;
mod terminal;
pub mod usage;
pub(crate) mod volumes;
mod watcher;

pub use containers::family::ContainerApi;
pub(crate) use containers::family::{
    ContainerCallError, ContainerKind, ContainerOrigin, ContainerRequest, ContainerResult, InputAttachment,
    OutputChunk, Relative, is_guarded,
};
pub use containers::{
    ContainerizerError, ProcessConfig, ProcessContainerizer, has_running_containers, make_room_to_start,
};
pub use process_tree::{LauncherError, LauncherKind};
pub(crate) use terminal::with_short_path;
pub use usage::{Meter, Usage};

use std::collections::BTreeMap;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use libactor::Metrics;
use protocol::{ContainerId, Resources};

use crate::core::{ContainerEnd, ContainerReport, ContainerSpec, Found};
use crate::sandbox_gc::Reclaimer;

/// An event that a containerizer reports. The shell turns it into an input of the agent machine.
#[derive(Debug)]
pub enum ContainerEvent {
    /// The command executor is ready and communicates through a socket that it inherited. Precedes
    /// [`ContainerEvent::Launched`].
    ExecutorConnected {
        container_id: ContainerId,
        /// The agent's end, which carries messages of [`libactor::pipe`].
        stream: UnixStream,
    },
    /// News about a container that is starting, or being recovered.
    Reported(ContainerId, ContainerReport),
    /// A launch has succeeded or failed.
    Launched {
        container_id: ContainerId,
        /// Process ID of the container's main process, or why the launch failed.
        result: Result<u32, String>,
    },
    /// The main process has exited and no process of the container is left. Reported once for every
    /// successful launch and for every container that was recovered as running.
    Exited { container_id: ContainerId, end: ContainerEnd },
    /// Result of [`Containerizer::recover`], reported once.
    Recovered {
        /// State of every container that the agent named.
        containers: BTreeMap<ContainerId, Found>,
    },
    /// The resources of this host have changed: a GPU has failed or has recovered.
    Resources {
        /// All resources that the agent offers from now on.
        total: Resources,
    },
}

/// Starts and kills containers. Calls return at once; results arrive as [`ContainerEvent`]s on the channel
/// that the containerizer was created with.
pub trait Containerizer: Send + 'static {
    /// Recovers the given containers of a previous agent process and kills all others. Must be called once,
    /// before any other method; exactly one [`ContainerEvent::Recovered`] follows. `rebooted` means that the
    /// host has rebooted since, so that no container can be running.
    fn recover(&mut self, containers: Vec<ContainerId>, rebooted: bool);
    /// Creates the sandbox and starts the executor.
    fn launch(&mut self, spec: ContainerSpec);
    /// Changes the resources of a container. If they cannot be applied, the container is killed with a
    /// limitation (`REASON_CONTAINER_UPDATE_FAILED`).
    fn update(&mut self, container_id: &ContainerId, resources: &Resources) {
        let _ = (container_id, resources);
    }
    /// Kills all processes of a container.
    fn destroy(&mut self, container_id: &ContainerId);
    /// Registers the containerizer's metrics, under Mesos's names.
    fn register_metrics(&self, metrics: &Metrics) {
        let _ = metrics;
    }
    /// Returns the access to nested and standalone containers, if this containerizer has them.
    fn api(&self) -> Option<ContainerApi> {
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
