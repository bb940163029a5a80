//! The events that a containerizer reports.

use std::collections::BTreeMap;
use std::os::unix::net::UnixStream;

use protocol::{ContainerId, Resources};

use crate::plan::{ContainerEnd, ContainerReport, Found, PreparationError};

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
        result: Result<u32, PreparationError>,
    },
    /// The main process has exited and no process of the container is left. Reported once for every
    /// successful launch and for every container that was recovered as running.
    Exited { container_id: ContainerId, end: ContainerEnd },
    /// Result of [`Containerizer::recover`], reported once.
    Recovered {
        /// State of every container that the agent named.
        containers: BTreeMap<ContainerId, Found>,
    },
    /// The trial container has ended, with the reason if it has failed. The first result precedes
    /// [`ContainerEvent::Recovered`].
    Tried(Option<String>),
    /// The description of the steps that exceed their deadlines has changed. It is absent if there are none.
    Overdue(Option<String>),
    /// The description of the GPUs that are out of service has changed. It is absent if there are none.
    GpuProblem(Option<String>),
    /// The resources of this host have changed: a GPU has failed or has recovered.
    Resources {
        /// All resources that the agent offers from now on.
        total: Resources,
        /// The GPUs among them, by model.
        gpus: Vec<protocol::gpus::GpuStock>,
    },
}
