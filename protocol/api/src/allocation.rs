//! The description of a job with steps that the scheduler gives to each of its containers.

use serde::{Deserialize, Serialize};

use crate::job_file::StepsSpec;

/// The variable with the [`Allocation`] as JSON.
pub const ALLOCATION_VARIABLE: &str = "MESETA_ALLOCATION";

/// The place of one container in a run of a job, and the defaults of its steps. Its size does not depend on the number
/// of nodes: only the first node learns all others, when they join it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Allocation {
    /// The number of nodes.
    pub node_count: usize,
    /// The node that runs the job's command.
    pub first: AllocatedNode,
    /// The node on which this container runs.
    pub own: AllocatedNode,
    /// The position of this container among the nodes.
    pub own_node: usize,
    /// The default size of a step.
    pub steps: StepsSpec,
    /// The number of the job. Each task of an array has its own.
    pub job: u64,
    /// The number of the whole array, or else that of the job.
    pub array_job: u64,
    /// The index in the array; absent for other jobs.
    pub index: Option<u32>,
    /// The title of the job, or else its name.
    pub title: String,
    /// Whether steps append to their output files by default.
    pub appends: bool,
}

/// One container of a gang.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AllocatedNode {
    /// The host name of the agent, which need not resolve.
    pub host: String,
    /// The address of the agent.
    pub ip: String,
    /// A port for the job's own programs.
    pub port: u16,
    /// The port of the step server; 0 in a job without steps.
    pub server_port: u16,
    /// The number of CPUs, rounded up.
    pub cpus: u32,
    /// The number of GPUs, rounded up.
    pub gpus: u32,
    /// The memory in megabytes, rounded up.
    pub mem_mb: u32,
}

impl Allocation {
    /// Returns the number of tasks that a step has on a node by default.
    pub fn tasks_on(&self, node: usize) -> u32 {
        self.steps.tasks_on(node as u32, self.node_count as u32)
    }

    /// Returns the number of CPUs that steps can occupy on the node at a position. The job's own tasks always fit, even
    /// if they share a part of one CPU.
    pub fn cpus_on(&self, position: usize, node: &AllocatedNode) -> u32 {
        let of_tasks = self.tasks_on(position).saturating_mul(self.steps.cpus_per_task.unwrap_or(1));
        node.cpus.max(of_tasks)
    }

    /// Returns the number of CPUs that steps can occupy in this container.
    pub fn own_cpus(&self) -> u32 {
        self.cpus_on(self.own_node, &self.own)
    }

    /// Reports whether the job has named a number of tasks.
    pub fn has_task_count(&self) -> bool {
        self.steps.tasks.is_some() || self.steps.tasks_per_node.is_some()
    }
}
