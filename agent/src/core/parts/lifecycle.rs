//! The state that exists only while the agent starts or shuts down.

use std::collections::BTreeMap;

use libactor::Pid;
use protocol::{ContainerId, StatusUpdate, TaskInfo};

use crate::core::checkpoint::AgentRecord;

/// State of the recovery until [`Input::ContainersRecovered`](crate::core::Input::ContainersRecovered).
#[derive(Clone, Debug, Default)]
pub(crate) struct Recovery {
    /// The host has rebooted since the records were written, so no container is running.
    pub(crate) rebooted: bool,
    /// Description of the previous agent process.
    pub(crate) previous: Option<AgentRecord>,
    /// Subscriptions of executors that arrived during the recovery.
    pub(crate) deferred_subscriptions: BTreeMap<ContainerId, (Pid, Unacknowledged)>,
}

/// Tasks and updates that an executor lists when it subscribes, because the agent has not acknowledged them.
#[derive(Clone, Debug)]
pub(crate) struct Unacknowledged {
    pub(crate) tasks: Vec<TaskInfo>,
    pub(crate) updates: Vec<StatusUpdate>,
}

/// A shutdown of the agent that is under way. It ends when the last container has exited.
#[derive(Clone, Debug)]
pub(crate) struct Shutdown {
    pub(crate) message: String,
    pub(crate) failed: bool,
    pub(crate) unregister: bool,
    /// Whether to wait, up to a timeout, until all terminal updates are acknowledged.
    pub(crate) await_acknowledgements: bool,
}

/// The steps of the agent while its host shuts down, in their order.
#[derive(Clone, Copy, Debug)]
pub(crate) enum HostShutdown {
    /// Waits for the recovery of the containers.
    Requested,
    /// All tasks but the resident ones have been killed.
    StoppingTasks,
    /// The resident tasks, which may have served the others, have been killed too.
    StoppingResidents,
    /// The containers that have not exited in time are being destroyed.
    DestroyingContainers,
    /// Waits for the last acknowledgements, so that frameworks replace the tasks at once.
    Reporting,
}
