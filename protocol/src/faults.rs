//! Signs in status updates by which a framework can tell the faults of the cluster from those of a task. Not in Mesos.

use crate::{Reason, Source, TaskStatus};

/// Precedes the cause in the message of a launch whose download may succeed later. Mesos has one reason for all failed
/// launches, and its clients reject further ones.
pub const TEMPORARY_ERROR: &str = "temporary error";

impl TaskStatus {
    /// Reports whether a launch has failed because a registry or another server is in trouble.
    pub fn is_temporary_failure(&self) -> bool {
        self.reason == Some(Reason::ContainerLaunchFailed)
            && self.message.as_ref().is_some_and(|message| message.contains(TEMPORARY_ERROR))
    }

    /// Reports whether an agent has ended the task because of a failed GPU, or of its own restart.
    pub fn is_host_failure(&self) -> bool {
        if self.reason == Some(Reason::ContainerLimitation) {
            let limitation = self.details.as_ref().and_then(|details| details.read().limitation);
            return limitation.is_some_and(|limit| limit.resources.iter().any(|one| one.name == "gpus"));
        }
        self.source == Source::Agent
            && matches!(
                self.reason,
                Some(Reason::ExecutorReregistrationTimeout | Reason::ContainerUpdateFailed)
            )
    }
}
