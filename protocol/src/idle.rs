//! The measurements of idleness and load. Agents measure, and the scheduler of jobs decides. Not in Mesos.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Longest interval between two samples of an agent, and between its reports about an idle task.
pub const MAX_SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// The times for which an agent has observed a task to be idle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdleReport {
    /// Time without input, and without work on CPUs or GPUs.
    pub session: Duration,
    /// Time without work on any of the task's GPUs. Zero if it has none, or their utilization is unknown.
    pub gpus: Duration,
}

/// The load of a task since its previous sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadSample {
    /// The used CPUs, in thousandths.
    pub cpu_millis: u32,
    /// The average utilization of the task's GPUs. Absent if it has none, or their utilization is unknown.
    pub gpu_percent: Option<u32>,
}
