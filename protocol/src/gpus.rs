//! Models of GPUs, and parts of a GPU. Not in Mesos.
//!
//! # The scheduler chooses models, and the agent chooses devices
//! An agent reports a `GpuStock` for each of its models. If a job cannot take just any unused GPUs, or the agent has
//! several models or shared devices, the scheduler puts a `GpuPlan` into the task. The plan has a number of devices
//! for each model. For a part, it also has the number of a *share*: tasks with the same number use the same device.
//! The agent selects the devices by their topology, and stores the plan with the container.
//!
//! The plan names no devices, because the tasks of other frameworks get their devices from the agent, and the
//! scheduler would race with them. Counts conflict only on an agent with several models. There, the GPUs of other
//! frameworks count against each model until the agent has reported which one they use, which takes up to ten
//! seconds. A launch can still fail if it crosses such a task on its way to the agent.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Resources, Scalar};

/// One GPU, in thousandths.
pub const WHOLE_GPU: u64 = 1000;
/// Maximum number of models that a master accepts from one agent.
pub const MAX_MODELS: usize = 32;
/// Maximum length of the name of a model, in bytes.
pub const MAX_MODEL_BYTES: usize = 128;

/// The variable with the numbers of a task's GPUs, for CUDA.
pub const CUDA_DEVICES: &str = "CUDA_VISIBLE_DEVICES";
/// The variable with the order in which CUDA numbers GPUs.
pub const CUDA_ORDER: &str = "CUDA_DEVICE_ORDER";
/// The variable with the UUIDs of a task's GPUs, for NVIDIA's container tools.
pub const NVIDIA_DEVICES: &str = "NVIDIA_VISIBLE_DEVICES";
/// Variable that is set if the agent has added the driver to the image of a container.
pub const DRIVER_VARIABLE: &str = "MESETA_GPU_DRIVER";
/// Variables that the agent derives from those of such a container's task. The task must not set them again.
pub const DERIVED_VARIABLES: [&str; 3] = ["PATH", "LD_LIBRARY_PATH", NVIDIA_DEVICES];
/// The variable with the numbers of a task's GPUs, for the runtime of ROCm.
pub const ROCR_DEVICES: &str = "ROCR_VISIBLE_DEVICES";
/// The variable that selects among the GPUs which [`ROCR_DEVICES`] leaves.
pub const HIP_DEVICES: &str = "HIP_VISIBLE_DEVICES";
/// The variable with the UUIDs of a task's GPUs, of any vendor.
pub const UUIDS_VARIABLE: &str = "MESETA_GPU_UUIDS";
/// The variable with the device files of these GPUs.
pub const FILES_VARIABLE: &str = "MESETA_GPU_FILES";
/// The variable with a task's part of a GPU, such as `0.25`.
pub const PART_VARIABLE: &str = "MESETA_GPU_PART";
/// The variable with the memory of that part, in megabytes.
pub const MEMORY_VARIABLE: &str = "MESETA_GPU_MEM_MB";
/// The variables that describe the GPUs of one container, and would be wrong in any other.
pub const VARIABLES: [&str; 9] = [
    CUDA_DEVICES,
    CUDA_ORDER,
    NVIDIA_DEVICES,
    ROCR_DEVICES,
    HIP_DEVICES,
    UUIDS_VARIABLE,
    FILES_VARIABLE,
    PART_VARIABLE,
    MEMORY_VARIABLE,
];

/// Reports whether an amount of GPUs is a part of one device.
pub fn is_part(amount: Scalar) -> bool {
    (1..WHOLE_GPU).contains(&amount.millis())
}

/// The properties by which jobs choose GPUs. Smaller GPUs sort first.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GpuModel {
    /// The memory, rounded to the nearest gigabyte; 0 if it is unknown.
    pub memory_gb: u32,
    /// The name that the driver reports, such as `NVIDIA A100-SXM4-80GB`.
    pub name: String,
}

impl GpuModel {
    /// Returns the runs of letters and digits in the name, in lower case.
    pub fn words(&self) -> Vec<String> {
        let words = self.name.split(|letter: char| !letter.is_ascii_alphanumeric());
        words.filter(|word| !word.is_empty()).map(str::to_ascii_lowercase).collect()
    }

    /// Reports whether the devices are MIG instances, each of which is only a slice of a GPU.
    pub fn is_slice(&self) -> bool {
        self.name
            .split(|letter: char| !letter.is_ascii_alphanumeric())
            .any(|word| word.eq_ignore_ascii_case("mig"))
    }

    /// Returns a type by which a job can request the model, such as `a100` or `1g.10gb`.
    pub fn short_name(&self) -> String {
        let words = self.words();
        if let Some(position) = words.iter().position(|word| word == "mig") {
            return words[position + 1..].join(".");
        }
        let numbered = words.iter().find(|word| word.contains(|letter: char| letter.is_ascii_digit()));
        numbered.cloned().unwrap_or_else(|| words.join("_"))
    }
}

impl fmt::Display for GpuModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with {}GB", self.name, self.memory_gb)
    }
}

/// An agent's GPUs of one model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GpuStock {
    /// The name and the memory of these GPUs.
    pub model: GpuModel,
    /// Number of healthy devices, including those in use.
    pub healthy: u32,
    /// Number of those that tasks without a [`GpuPlan`] use. An agent with only one model reports 0.
    pub unplanned: u32,
}

/// A number of devices of one model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedGpus {
    /// The name and the memory of these GPUs.
    pub model: GpuModel,
    /// Number of devices; 1 for a part.
    pub count: u32,
}

/// The scheduler's choice among the GPUs of an agent. The agent then selects the devices themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GpuPlan {
    /// The devices by model.
    pub models: Vec<PlannedGpus>,
    /// Present for a part of a GPU. The tasks of an agent that have the same number use the same device.
    pub share: Option<u32>,
}

impl GpuPlan {
    /// Reports whether an agent can have as many models as the plan names.
    pub fn is_valid(&self) -> bool {
        self.models.len() <= MAX_MODELS
    }
}

/// Counts the devices that the tasks of one agent share.
#[derive(Debug, Default)]
pub struct SharedGpus {
    shares: BTreeSet<u32>,
    devices: u64,
    used_millis: u64,
}

impl SharedGpus {
    /// Adds a task. A part without a plan counts as having a device of its own.
    pub fn add(&mut self, resources: &Resources, plan: Option<&GpuPlan>) {
        if is_part(resources.gpus()) {
            let share = plan.and_then(|plan| plan.share);
            self.devices += u64::from(share.is_none_or(|share| self.shares.insert(share)));
            self.used_millis += resources.gpus().millis();
        }
    }

    /// Returns the unused rest of the shared devices. It never adds up to a whole GPU that a task could get.
    pub fn rest(&self) -> Scalar {
        Scalar::from_millis((self.devices * WHOLE_GPU).saturating_sub(self.used_millis))
    }
}
