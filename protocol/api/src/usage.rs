//! Accounting: the records of ended tasks, and reports about them. Every master serves these paths.

use protocol::task::TaskUsage;
use protocol::{AgentId, JobClass, QosName, Role, TaskId, TaskState, TaskStatus, TeamName};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::job_file::{JobId, JobKind};

/// `GET` with a [`UsageFilter`] and a [`UsageGrouping`] returns a [`UsageReport`].
pub const REPORT: &str = "/meseta/v1/usage";
/// `GET` with a [`UsageFilter`] and a [`TaskCursor`] returns an [`EndedTaskPage`].
pub const TASKS: &str = "/meseta/v1/usage/tasks";
/// `GET` with a [`RowFilter`](crate::jobs::RowFilter) returns a [`JobRowPage`](crate::jobs::JobRowPage) with the ended
/// batch jobs.
pub const JOBS: &str = "/meseta/v1/usage/jobs";

/// The start of the keys under which the scheduler stores each [`EndedTask`] for the masters, as JSON.
pub const OUTBOX: &str = "accounting/outbox/";
/// The start of the keys for the rows of ended batch jobs.
pub const JOB_OUTBOX: &str = "accounting/jobs/";

/// The combined resource usage of a task and its sidecars. Values that the agent did not measure are absent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct MeasuredUse {
    /// CPU time of all processes, in milliseconds.
    pub cpu_ms: Option<u64>,
    /// Peak memory usage. With cgroups, this includes the page cache.
    pub peak_mem_bytes: Option<u64>,
    /// The percentage of time that the GPUs were busy, from 0 to 100.
    pub gpu_percent: Option<u32>,
    /// Peak memory usage across all GPUs combined.
    pub peak_gpu_mem_bytes: Option<u64>,
}

impl MeasuredUse {
    /// Returns the values in a status update, if it has any.
    pub fn of(status: &TaskStatus) -> Option<Self> {
        let TaskUsage { cpu_ms, peak_mem_bytes, gpu_percent, peak_gpu_mem_bytes, steps: _, is_silent: _ } =
            *status.usage.as_deref()?;
        Some(Self { cpu_ms, peak_mem_bytes, gpu_percent, peak_gpu_mem_bytes })
    }
}

/// The resources that were allocated to a task and its sidecars.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RequestedResources {
    /// Number of CPUs.
    pub cpus: f64,
    /// Memory in megabytes.
    pub mem: f64,
    /// Number of GPUs.
    pub gpus: f64,
    /// All scalar resources, such as `cpus:1; mem:128; licenses:2`.
    pub all: String,
}

impl From<&protocol::Resources> for RequestedResources {
    fn from(resources: &protocol::Resources) -> Self {
        let amount = |name| resources.scalar(name).millis() as f64 / 1000.0;
        Self { cpus: amount("cpus"), mem: amount("mem"), gpus: amount("gpus"), all: resources.to_string() }
    }
}

/// The usage record of a finished task. Each attempt gets its own record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EndedTask {
    /// The task ID, as known to the master.
    #[schema(value_type = String)]
    pub id: TaskId,
    /// The name of the job, or of the run of a scheduled job.
    pub job: JobId,
    /// The task's instance number, array index, or rank in a multi-node job.
    pub index: u32,
    /// The team that owns the job.
    #[schema(value_type = String)]
    pub team: TeamName,
    /// The team that the job is charged to, if that is not its owner.
    #[schema(value_type = Option<String>)]
    pub charged_to: Option<TeamName>,
    /// The principal that submitted the job; absent for administrators.
    pub submitter: Option<String>,
    /// The Unix account of the task.
    pub account: String,
    /// The type of the job.
    pub kind: JobKind,
    /// The job's queue class.
    #[schema(value_type = String)]
    pub class: JobClass,
    /// The site's name for the class, if the job has one.
    #[schema(value_type = Option<String>)]
    pub qos: Option<QosName>,
    /// The job's priority among its owner's jobs.
    pub priority: i32,
    /// The role whose resources the task has used.
    #[schema(value_type = String)]
    pub role: Role,
    /// Number of nodes, if the task is part of a multi-node job.
    pub nodes: Option<u32>,
    /// The time limit, in seconds.
    pub time_limit_secs: Option<f64>,
    /// The resources that the job requested.
    pub resources: RequestedResources,
    /// The agent that ran the task.
    #[schema(value_type = String)]
    pub agent_id: AgentId,
    /// The agent's host name.
    pub host: String,
    /// The time at which the job was created or restarted.
    pub submitted_at: f64,
    /// The time the task was allocated its resources.
    pub launched_at: f64,
    /// The time at which the command started; absent if it never did.
    pub started_at: Option<f64>,
    /// The time the task ended or was abandoned.
    pub ended_at: f64,
    /// The task state, such as `TASK_FINISHED`.
    #[serde(with = "crate::text::task_state")]
    #[schema(value_type = String)]
    pub state: TaskState,
    /// The reason code for the state, such as `REASON_CONTAINER_LIMITATION_MEMORY`.
    pub reason: Option<String>,
    /// The exit status of the command, if it has one.
    pub exit_status: Option<i32>,
    /// Whether the task itself failed, as opposed to being stopped or moved.
    pub failed: bool,
    /// Actual usage, as measured by the agent.
    pub used: MeasuredUse,
}

impl EndedTask {
    /// Returns the team that the task is charged to.
    pub fn charged_team(&self) -> &TeamName {
        self.charged_to.as_ref().unwrap_or(&self.team)
    }

    /// Returns the person in reports: the submitter, or the account for the job of an administrator.
    pub fn user(&self) -> &str {
        self.submitter.as_deref().unwrap_or(&self.account)
    }

    /// Returns the time for which the task held its resources, in seconds.
    pub fn seconds(&self) -> f64 {
        (self.ended_at - self.launched_at).max(0.0)
    }
}

/// Selects some of the records that the client may see.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct UsageFilter {
    /// Omit the tasks that ended before this time.
    pub since: Option<f64>,
    /// Omit the tasks that were launched at this time or later.
    pub until: Option<f64>,
    /// Include only this team's tasks.
    #[param(value_type = Option<String>)]
    pub team: Option<TeamName>,
    /// Include only the tasks that are charged to this team.
    #[param(value_type = Option<String>)]
    pub account: Option<TeamName>,
    /// Include only tasks submitted by this user. Administrators' jobs are matched by Unix account.
    pub user: Option<String>,
    /// Include only tasks from this job and its runs. A name without a team matches in all teams.
    pub job: Option<JobId>,
}

/// The periods of a report. They start at midnight in UTC, and weeks start on Monday.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum UsagePeriod {
    /// A row for each day.
    Day,
    /// A row for each week.
    Week,
    /// A row for each month.
    Month,
}

/// Selects the rows of a report. The default is one row with the total.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(default)]
#[into_params(parameter_in = Query)]
pub struct UsageGrouping {
    /// Group the report by team.
    pub by_team: bool,
    /// Group the report by the team that is charged.
    pub by_account: bool,
    /// Group the report by user.
    pub by_user: bool,
    /// Group the report by job. Runs are counted under their scheduled job.
    pub by_job: bool,
    /// Group the report by day, week or month.
    #[param(inline)]
    pub period: Option<UsagePeriod>,
}

/// Selects a page of records.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct TaskCursor {
    /// The `next` value from the previous page. Omit it for the first page.
    pub after: Option<String>,
}

/// A page of task records, sorted by end time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EndedTaskPage {
    /// The records of this page.
    pub tasks: Vec<EndedTask>,
    /// Pass this as `after` to get the next page from any master. Absent on the last page.
    pub next: Option<String>,
    /// Reasons why records may be missing.
    pub warnings: Vec<String>,
}

/// Usage totals for the selected tasks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UsageReport {
    /// A row for each group, sorted by period and name.
    pub rows: Vec<UsageRow>,
    /// The jobs that have left most of their resources unused, most expensive first.
    pub oversized: Vec<OversizedJob>,
    /// Reasons why records may be missing.
    pub warnings: Vec<String>,
}

/// Identifies a row in a usage report. Only the fields that the report is grouped by are present.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct UsageGroup {
    /// The first day of the period, such as `2026-12-01`.
    pub period: Option<String>,
    /// The team that owns the jobs.
    pub team: Option<String>,
    /// The team that the jobs are charged to.
    pub account: Option<String>,
    /// The person who submitted the jobs.
    pub user: Option<String>,
    /// The name of the job.
    pub job: Option<String>,
}

/// Usage totals for one group. A task's hours are split across the periods in which it ran.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UsageRow {
    /// The names of the group, whose fields are inlined in JSON.
    #[serde(flatten)]
    pub group: UsageGroup,
    /// Number of tasks that ended in the period.
    pub tasks: u64,
    /// Number of tasks that failed in the period.
    pub failed: u64,
    /// Allocated CPUs, multiplied by hours.
    pub cpu_hours: f64,
    /// Allocated gigabytes of memory, multiplied by hours.
    pub mem_gb_hours: f64,
    /// Allocated GPUs, multiplied by hours.
    pub gpu_hours: f64,
    /// The CPU time of the measured tasks, as a percentage of their allocation.
    pub cpu_percent: Option<f64>,
    /// The peak memory of the measured tasks, as a percentage of their allocation.
    pub mem_percent: Option<f64>,
    /// The percentage of time that the measured GPUs were busy.
    pub gpu_percent: Option<f64>,
}

/// A resource whose usage Meseta measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum MeasuredResource {
    /// Number of CPUs.
    Cpus,
    /// Memory in megabytes.
    Mem,
    /// Number of GPUs.
    Gpus,
}

/// A job whose tasks all used less than a quarter of a resource they requested.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OversizedJob {
    /// The name of the job.
    pub job: JobId,
    /// The resource that was left unused.
    pub resource: MeasuredResource,
    /// The amount requested by the job's most recent task.
    pub requested: f64,
    /// The highest usage among tasks that requested this amount. A task's usage is its average for CPUs and
    /// GPUs, and its peak for memory.
    pub used: f64,
    /// Total run time of these tasks, in hours.
    pub hours: f64,
}
