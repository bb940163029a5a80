//! The load by which services scale, and the agents that a cluster needs or can spare.

use std::fmt;

use protocol::AgentId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::job_file::JobId;
use crate::usage::RequestedResources;

/// `GET` returns the [`AgentDemand`].
pub const DEMAND: &str = "/meseta/v1/jobs/agents/demand";

/// A measure of load. The names are those of the targets in the table `autoscale`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LoadMetric {
    /// CPU use, as a percentage of the requested CPUs.
    CpuPercent,
    /// GPU utilization, as a percentage.
    GpuPercent,
    /// Requests per second at the ingress.
    RequestsPerSecond,
    /// Unfinished requests and streams at the ingress.
    OpenRequests,
}

impl LoadMetric {
    /// Every metric that can have a target.
    pub const ALL: [Self; 4] =
        [Self::CpuPercent, Self::GpuPercent, Self::RequestsPerSecond, Self::OpenRequests];
}

impl fmt::Display for LoadMetric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The measurements of a service that scales by its load, and the autoscaler's conclusion.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ScalingStatus {
    /// The lowest number of instances.
    pub min: u32,
    /// The highest number of instances.
    pub max: u32,
    /// One entry for each target.
    pub loads: Vec<MeasuredLoad>,
    /// Whether all measurements are current. Otherwise the service does not scale down.
    pub measured: bool,
    /// A human-readable reason for the present number of instances.
    pub message: String,
}

/// The load of a service by one metric.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MeasuredLoad {
    /// The quantity that was measured.
    pub metric: LoadMetric,
    /// The average per instance; absent if nothing was measured.
    pub value: Option<f64>,
    /// The target per instance.
    pub target: f64,
}

/// Asks the ingress to count the requests of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IngressScaling {
    /// How long a request waits for an instance, in milliseconds. Absent if the service never sleeps.
    pub start_timeout_ms: Option<u64>,
}

/// The recent requests for a service at one copy of the ingress. On a TCP port, a connection counts as a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceTraffic {
    /// The name of the service.
    pub job: JobId,
    /// The rate of new requests.
    pub requests_per_minute: u32,
    /// The average number of unfinished requests and streams, in thousandths.
    pub open_millis: u32,
    /// Number of connections that wait for an instance now.
    pub waiting: u32,
}

/// The work that further agents could start, and the agents without work.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AgentDemand {
    /// Whether agents are still returning after a failover or a restore. `needs` and `idle` are empty until then.
    pub settling: bool,
    /// The waiting tasks, grouped by their owners and requirements. The oldest 1,000 groups are listed.
    pub needs: Vec<AgentNeed>,
    /// The connected agents that run nothing but the services for every agent.
    pub idle: Vec<IdleAgent>,
    /// The agents, idle or not, that have the only copy of unfetched results or of unread output, or run a task that will leave such data.
    #[serde(default)]
    #[schema(value_type = Vec<String>)]
    pub with_unfetched_data: Vec<AgentId>,
}

/// Tasks with the same requirements that wait only for room on an agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct AgentNeed {
    /// The first of the jobs; absent if the client may not see it.
    pub job: Option<JobId>,
    /// Number of tasks without room, as far as quotas and limits would let them start.
    pub tasks: u64,
    /// The resources of one task.
    pub resources: RequestedResources,
    /// The model of the GPUs, as in the job file.
    pub gpu_type: Option<String>,
    /// The minimum memory of each GPU, in bytes.
    pub gpu_mem_bytes: Option<u64>,
    /// The fixed host ports of each task.
    pub ports: Vec<u16>,
    /// The placement constraints, as in the job file.
    pub constraints: Vec<String>,
    /// The agent must be in one of these partitions, unless the list is empty.
    pub partitions: Vec<String>,
    /// The partitions whose limits exclude the tasks. An agent that has only such partitions cannot run them.
    pub closed_partitions: Vec<String>,
    /// Number of tasks that start together, each on a different agent. It is 1 unless the job is a gang.
    pub nodes: u32,
    /// Whether each task needs an agent to itself.
    pub exclusive: bool,
    /// The time since which the first job has started no task.
    pub since: f64,
}

/// An agent without work.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct IdleAgent {
    /// The ID of the agent.
    #[schema(value_type = String)]
    pub agent_id: AgentId,
    /// The agent's host name.
    pub host: String,
    /// The end of the agent's last task, or the time at which the present leader first saw the agent.
    pub since: f64,
    /// The reason why the agent must stay. Absent if the agent can be removed.
    pub needed_for: Option<AgentTie>,
}

/// A reason why an idle agent must not be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AgentTie {
    /// The agent has persistent volumes.
    Volumes,
    /// Resources of the agent are reserved for a role.
    Reservations,
    /// The agent has the only copy of results that nobody has fetched.
    Results,
    /// The agent has the only copy of the output of a recent batch job, which nobody has read.
    Output,
    /// A waiting job will use the agent, such as a gang that lacks further agents.
    Queue,
}
