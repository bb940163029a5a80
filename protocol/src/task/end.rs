//! The facts about the end of a task that its agent observes.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::step_history::StepHistory;
use crate::{Carried, Reason, Resources, TaskStatus, wire};

/// The cause of an end for which no [`Reason`] is precise enough. Mesos's clients would reject further reasons.
///
/// Only the agent states a cause. The executor of a pod passes it on, and the agent ignores the claims of other executors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StatusCause {
    /// The download of an image or a file has failed, but may succeed later.
    TemporaryError,
    /// A GPU of the container has failed.
    GpuFailure,
    /// The scheduler has killed a task whose work is still wanted. Restored masters tell that from a stop by this cause.
    Interruption,
}

/// The limit or the fault for which the containerizer kills a container. Source: Mesos `ContainerLimitation`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limitation {
    /// The reason for Mesos's clients, usually a `REASON_CONTAINER_LIMITATION...` value.
    pub reason: Reason,
    /// Refines the reason.
    pub cause: Option<StatusCause>,
    /// An explanation for users, with the limit and the usage.
    pub message: String,
    /// Amounts of the resources that were exceeded.
    pub resources: Resources,
}

impl Limitation {
    /// Creates a limitation without a cause or resources.
    pub fn new(reason: Reason, message: String) -> Self {
        Self { reason, cause: None, message, resources: Resources::new() }
    }

    /// Reports whether the container has filled its agent's disk, as opposed to exceeding a limit of its own.
    pub fn is_for_full_disk(&self) -> bool {
        self.reason == Reason::ContainerLimitationDisk && self.resources.is_empty()
    }

    /// Returns the resources as Mesos reports them.
    pub fn to_wire(&self) -> wire::v1::TaskResourceLimitation {
        let resources = wire::convert::resources_to_wire(&self.resources, None, true);
        wire::v1::TaskResourceLimitation { resources }
    }
}

/// The end of a nested or standalone container, as the agent has observed it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerResult {
    /// As `waitpid` reports it. Absent if it is unknown.
    pub wait_status: Option<i32>,
    /// An explanation for users.
    pub message: Option<String>,
    /// Present if the containerizer has killed the container.
    pub limitation: Option<Limitation>,
}

/// The consumption of all containers of a task. Values that the agent did not measure are absent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskUsage {
    /// CPU time of all processes, in milliseconds.
    pub cpu_ms: Option<u64>,
    /// Peak memory usage.
    pub peak_mem_bytes: Option<u64>,
    /// The percentage of time that the GPUs were busy.
    pub gpu_percent: Option<u32>,
    /// Peak memory usage of all GPUs together.
    pub peak_gpu_mem_bytes: Option<u64>,
    /// The steps that the task has recorded, if it has run any.
    pub steps: Option<Arc<StepHistory>>,
    /// Whether the task is known to have printed nothing.
    #[serde(default)]
    pub is_silent: bool,
}

impl TaskStatus {
    /// Removes the records of steps to save space. Their count remains, so that users learn of the omission.
    pub fn omit_steps(&mut self) {
        if let Some(steps) = self.usage.as_mut().and_then(|usage| usage.steps.as_mut()) {
            *steps = Arc::new(StepHistory { records: Vec::new(), ..**steps });
        }
    }

    /// Adds the cause and the resources of a limitation to a terminal update. Source: Mesos, `TaskStatus.limitation`.
    pub fn add_limitation(&mut self, limitation: &Limitation) {
        let mut details = self.details.as_ref().map(Carried::read).unwrap_or_default();
        details.limitation = Some(limitation.to_wire());
        self.details = Carried::new(&details);
        self.cause = limitation.cause;
    }
}
