//! The table `steps` of a job.

use serde::{Deserialize, Serialize};

use super::limits::{MAX_NODES, MAX_TASKS_PER_NODE};
use super::validate::{Validity, require};
use super::{JobSpec, is_default};

/// The default size of a job's steps. The job's `resources` still describe each node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct StepsSpec {
    /// Number of tasks of a step, on all nodes together. Default: `tasks_per_node` on each node.
    #[serde(skip_serializing_if = "is_default")]
    pub tasks: Option<u32>,
    /// Number of tasks on each node. With `tasks`, this is a maximum. Default: 1, or an equal part of `tasks`.
    #[serde(skip_serializing_if = "is_default")]
    pub tasks_per_node: Option<u32>,
    /// Number of the node's CPUs that each task occupies. Default: 1.
    #[serde(skip_serializing_if = "is_default")]
    pub cpus_per_task: Option<u32>,
    /// Number of the node's GPUs that each task gets for itself. Default: all tasks see all GPUs of their node.
    #[serde(skip_serializing_if = "is_default")]
    pub gpus_per_task: Option<u32>,
    /// Send the job's `signal` to its command, instead of to the tasks of its steps.
    #[serde(skip_serializing_if = "is_default")]
    pub signal_script: bool,
}

impl StepsSpec {
    /// Returns the number of tasks in a job with this many nodes.
    pub fn total_tasks(&self, nodes: u32) -> u32 {
        self.tasks.unwrap_or(self.tasks_per_node.unwrap_or(1).saturating_mul(nodes))
    }

    /// Returns the number of tasks on one of the nodes. No node has more tasks than node 0.
    pub fn tasks_on(&self, node: u32, nodes: u32) -> u32 {
        let nodes = nodes.max(1);
        let total = self.total_tasks(nodes);
        total / nodes + u32::from(node < total % nodes)
    }
}

impl JobSpec {
    /// Returns the number of ports that each task gets in addition to `ports`: one at which the members of a gang
    /// meet, and after it one for the step server.
    pub fn gang_ports(&self) -> usize {
        usize::from(self.gang().is_some()) + usize::from(self.steps().is_some())
    }

    pub(super) fn validate_steps(&self) -> Validity {
        let Some(steps) = self.steps() else { return Ok(()) };
        let nodes = self.members();
        for (field, count, most) in [
            ("steps.tasks", steps.tasks, MAX_TASKS_PER_NODE * MAX_NODES),
            ("steps.tasks_per_node", steps.tasks_per_node, MAX_TASKS_PER_NODE),
            ("steps.cpus_per_task", steps.cpus_per_task, u16::MAX.into()),
            ("steps.gpus_per_task", steps.gpus_per_task, u16::MAX.into()),
        ] {
            require(
                count.is_none_or(|count| (1..=most).contains(&count)),
                field,
                &format!("must be 1 to {most}"),
            )?;
        }
        require(steps.total_tasks(nodes) >= nodes, "steps.tasks", "must be at least the number of nodes")?;
        require(
            steps.tasks_per_node.is_none_or(|most| steps.tasks_on(0, nodes) <= most),
            "steps.tasks",
            "is more than 'nodes' times 'tasks_per_node': add nodes, or remove one of the two counts",
        )?;
        require(
            steps.gpus_per_task.unwrap_or(0) <= self.task.resources.gpus.devices(),
            "steps.gpus_per_task",
            "is more than a node has: set resources.gpus to the GPUs of all tasks of one node",
        )?;
        let has_signal = self.batch().is_some_and(|batch| batch.signal.is_some());
        require(!steps.signal_script || has_signal, "steps.signal_script", "needs a 'signal'")
    }
}
