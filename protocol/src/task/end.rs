//! The facts about the end of a task that Mesos's status updates have no fields for.

use serde::{Deserialize, Serialize};

use crate::{Reason, Source, TaskStatus};

/// The cause of an end for which no [`Reason`] is precise enough. Mesos's clients would reject further reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StatusCause {
    /// The download of an image or a file has failed, but may succeed later.
    TemporaryError,
}

/// The consumption of all containers of a task. Values that the agent did not measure are absent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskUsage {
    /// CPU time of all processes, in milliseconds.
    pub cpu_ms: Option<u64>,
    /// Peak memory usage.
    pub peak_mem_bytes: Option<u64>,
    /// The percentage of time that the GPUs were busy.
    pub gpu_percent: Option<u32>,
    /// Peak memory usage of all GPUs together.
    pub peak_gpu_mem_bytes: Option<u64>,
}

impl TaskStatus {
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
