//! The agents, partitions and fair shares as the users of the queue see them.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::usage::RequestedResources;

/// Selects a page of the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct NodeQuery {
    /// Number of nodes to skip.
    pub offset: usize,
}

/// A page of the agents, with the partitions and the limits that apply to the client.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NodeList {
    /// Up to 1,000 agents.
    pub nodes: Vec<NodeReport>,
    /// The value of `offset` for the next page; absent on the last page.
    pub next: Option<usize>,
    /// All partitions, including `all`.
    pub partitions: Vec<PartitionReport>,
    /// The partition of the batch jobs that name none.
    pub default_partition: String,
    /// The qualities of service, including those of the built-in classes.
    pub qos: Vec<QosReport>,
}

/// A partition, with the limits that apply to the client's jobs in it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PartitionReport {
    /// The name by which jobs select the partition.
    pub name: String,
    /// The teams that may use the partition; empty for all.
    pub teams: Vec<String>,
    /// The highest number of nodes of a job.
    pub max_nodes: Option<u32>,
    /// The time limit of the client's jobs that set none, in seconds.
    pub default_time_secs: Option<u64>,
    /// The highest time limit of the client's jobs, in seconds.
    pub max_time_secs: Option<u64>,
}

/// A quality of service: a class with a priority and limits.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct QosReport {
    /// The name by which jobs select the QOS.
    pub name: String,
    /// The class of the jobs.
    #[schema(value_type = String)]
    pub class: protocol::JobClass,
    /// The rank within the class. The highest is served first.
    pub priority: i32,
    /// The teams that may use the QOS; empty for all that may use the class.
    pub teams: Vec<String>,
    /// The highest time limit, in seconds.
    pub max_time_secs: Option<u64>,
    /// The highest number of nodes of a job.
    pub max_nodes: Option<u32>,
    /// The most CPUs of a job, on all its nodes together.
    pub max_cpus: Option<u32>,
    /// The most GPUs of a job, on all its nodes together.
    pub max_gpus: Option<u32>,
    /// The CPUs that one user's jobs use at once.
    pub user_cpus: Option<u32>,
    /// The GPUs that one user's jobs use at once.
    pub user_gpus: Option<u32>,
    /// The jobs and array tasks of one user that run at once. Further ones wait.
    pub user_running_jobs: Option<u32>,
    /// The jobs and array tasks of one user that wait or run. Further ones are refused.
    pub user_submitted_jobs: Option<u32>,
}

/// An agent with its resources.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NodeReport {
    /// The agent's host name.
    pub host: String,
    /// Whether the agent accepts tasks, and how busy it is.
    pub state: NodeState,
    /// Why the agent accepts no tasks, or which step hangs on an agent that still accepts them.
    pub reason: Option<String>,
    /// The time since which that reason has applied.
    pub reason_since: Option<f64>,
    /// The agent's partitions, including `all`.
    pub partitions: Vec<String>,
    /// The words of the agent's attribute `features`.
    pub features: Vec<String>,
    /// The model of the agent's GPUs.
    pub gpu_model: Option<String>,
    /// How many of the agent's GPUs are MIG slices, which only tasks with a matching `gpu_type` get.
    #[serde(default)]
    pub gpu_slices: u32,
    /// All resources of the agent.
    pub total: RequestedResources,
    /// The resources of the tasks of all frameworks.
    pub allocated: RequestedResources,
}

/// The state of an agent for the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    /// Has no tasks.
    #[default]
    Idle,
    /// Has tasks, and free CPUs and memory.
    Mixed,
    /// All its CPUs or all its memory is allocated.
    Allocated,
    /// Accepts no further tasks, and still has some.
    Draining,
    /// Accepts no tasks, and has none.
    Drained,
    /// Is not connected to the master.
    Down,
}

impl NodeState {
    /// Reports whether the agent accepts no tasks.
    pub fn is_closed(self) -> bool {
        matches!(self, Self::Draining | Self::Drained | Self::Down)
    }
}

/// The fair shares that the client may see.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ShareList {
    /// The teams, each followed by its members.
    pub shares: Vec<ShareReport>,
}

/// The share and the past use of a team or of a member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ShareReport {
    /// The name of the team, or the role whose share the personal teams or the jobs without a team use.
    pub team: String,
    /// The member; absent for the whole team.
    pub user: Option<String>,
    /// The weight that an operator has set. Default: 1.
    pub weight: f64,
    /// The weight as a fraction of all teams' weights, or of the team's members' weights.
    pub share: f64,
    /// The decayed past use, in CPU seconds.
    pub used_cpu_secs: u64,
    /// The use as a fraction of all teams' use, or of the team's use.
    pub used_share: f64,
    /// The rank in the order of the queue, as a fraction: 1 is served first.
    pub factor: f64,
}
