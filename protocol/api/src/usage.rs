//! Accounting: the records of ended tasks, and reports about them. Every master serves these paths.

use protocol::{AgentId, JobClass, Label, Role, TaskId, TaskState, TaskStatus, TeamName};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::job_file::{JobId, JobKind};

/// `GET` with a [`UsageFilter`] and a [`UsageGrouping`] returns a [`UsageReport`].
pub const REPORT: &str = "/meseta/v1/usage";
/// `GET` with a [`UsageFilter`] and a [`TaskCursor`] returns an [`EndedTaskPage`].
pub const TASKS: &str = "/meseta/v1/usage/tasks";

/// The start of the keys under which the scheduler stores each [`EndedTask`] for the masters, as JSON.
pub const OUTBOX: &str = "accounting/outbox/";

/// The resources that a task has used together with its sidecars. A value is absent if the agent has not measured it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct MeasuredUse {
    /// CPU time of all processes, in milliseconds.
    pub cpu_ms: Option<u64>,
    /// The highest use of memory. With cgroups, it includes the cached files.
    pub peak_mem_bytes: Option<u64>,
    /// The part of the time in which the GPUs were computing, from 0 to 100.
    pub gpu_percent: Option<u32>,
    /// The highest use of the memory of all GPUs together.
    pub peak_gpu_mem_bytes: Option<u64>,
}

impl MeasuredUse {
    /// The label of a terminal status update that has these values as JSON.
    pub const LABEL: &str = "meseta.usage";

    /// Returns the label for a status update.
    pub fn to_label(self) -> Label {
        let json = serde_json::to_string(&self).expect("numbers must have a form in JSON");
        Label { key: Self::LABEL.to_owned(), value: Some(json) }
    }

    /// Returns the values in a status update, if it has valid ones.
    pub fn of(status: &TaskStatus) -> Option<Self> {
        let label = status.labels.iter().rfind(|label| label.key == Self::LABEL)?;
        serde_json::from_str(label.value.as_deref()?).ok()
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

/// The record of an ended task. Each attempt has its own.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EndedTask {
    /// The ID of the task at the master.
    #[schema(value_type = String)]
    pub id: TaskId,
    /// The name of the job, or of the run of a scheduled job.
    pub job: JobId,
    /// The number of the instance, the index in the array, or the rank in the gang.
    pub index: u32,
    /// The team that owns the job.
    #[schema(value_type = String)]
    pub team: TeamName,
    /// The principal that has submitted the job; absent for administrators.
    pub submitter: Option<String>,
    /// The Unix account of the task.
    pub account: String,
    /// The type of the job.
    pub kind: JobKind,
    /// The class of the job in the queue.
    #[schema(value_type = String)]
    pub class: JobClass,
    /// The priority among the jobs of its owner.
    pub priority: i32,
    /// The role whose resources the task has used.
    #[schema(value_type = String)]
    pub role: Role,
    /// The size of the task's gang, if it has one.
    pub nodes: Option<u32>,
    /// The time limit, in seconds.
    pub time_limit_secs: Option<f64>,
    /// The resources that the job has asked for.
    pub resources: RequestedResources,
    /// The agent that ran the task.
    #[schema(value_type = String)]
    pub agent_id: AgentId,
    /// The host name of the agent.
    pub host: String,
    /// The time at which the job was created, or started again.
    pub submitted_at: f64,
    /// The time from which the task held its resources.
    pub launched_at: f64,
    /// The time at which the command started; absent if it never did.
    pub started_at: Option<f64>,
    /// The time at which the task ended, or was given up.
    pub ended_at: f64,
    /// A state of Mesos, such as `TASK_FINISHED`.
    #[serde(with = "crate::text::task_state")]
    #[schema(value_type = String)]
    pub state: TaskState,
    /// Mesos's reason for the state, such as `REASON_CONTAINER_LIMITATION_MEMORY`.
    pub reason: Option<String>,
    /// The exit status of the command, if it has one.
    pub exit_status: Option<i32>,
    /// Whether the task has ended by a fault of its own.
    pub failed: bool,
    /// The measurements of the agent.
    pub used: MeasuredUse,
}

impl EndedTask {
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
    /// Only the tasks of this team.
    #[param(value_type = Option<String>)]
    pub team: Option<TeamName>,
    /// Only the tasks of this submitter. For the jobs of administrators, the Unix account counts.
    pub user: Option<String>,
    /// Only the tasks of this job and of its runs. A name without a team matches in all teams.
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
    /// A row for each team.
    pub by_team: bool,
    /// A row for each user.
    pub by_user: bool,
    /// A row for each job. Runs count for their scheduled job.
    pub by_job: bool,
    /// A row for each period.
    #[param(inline)]
    pub period: Option<UsagePeriod>,
}

/// Selects a page of records.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct TaskCursor {
    /// The field `next` of the previous page; absent for the first page.
    pub after: Option<String>,
}

/// Records in the order of their ends.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EndedTaskPage {
    /// The records of this page.
    pub tasks: Vec<EndedTask>,
    /// The parameter `after` for the next page, at any master; absent on the last page.
    pub next: Option<String>,
    /// Reasons why records may be missing.
    pub warnings: Vec<String>,
}

/// The sums of the selected records.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UsageReport {
    /// The groups in the order of their periods and names.
    pub rows: Vec<UsageRow>,
    /// The jobs that have left most of their resources unused, the most expensive first.
    pub oversized: Vec<OversizedJob>,
    /// Reasons why records may be missing.
    pub warnings: Vec<String>,
}

/// Identifies a row of a report. It has the fields that the [`UsageGrouping`] selects.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct UsageGroup {
    /// The first day of the period, such as `2026-12-01`.
    pub period: Option<String>,
    /// The team that owns the jobs.
    pub team: Option<String>,
    /// The person who has submitted the jobs.
    pub user: Option<String>,
    /// The name of the job.
    pub job: Option<String>,
}

/// The sums of a group. The hours of a task are divided among the periods in which it ran.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UsageRow {
    /// The names of the group, whose fields are inlined in JSON.
    #[serde(flatten)]
    pub group: UsageGroup,
    /// Number of tasks that ended in the period.
    pub tasks: u64,
    /// Number of those tasks that failed.
    pub failed: u64,
    /// Allocated CPUs, multiplied by hours.
    pub cpu_hours: f64,
    /// Allocated gigabytes of memory, multiplied by hours.
    pub mem_gb_hours: f64,
    /// Allocated GPUs, multiplied by hours.
    pub gpu_hours: f64,
    /// The CPU time of the measured tasks, in percent of their allocation.
    pub cpu_percent: Option<f64>,
    /// The peak memory of the measured tasks, in percent of their allocation.
    pub mem_percent: Option<f64>,
    /// The part of the time in which the measured GPUs were computing, in percent.
    pub gpu_percent: Option<f64>,
}

/// The resources whose use is measured.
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

/// A job in which no task has used a quarter of a resource that it asked for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OversizedJob {
    /// The name of the job.
    pub job: JobId,
    /// The resource that was left unused.
    pub resource: MeasuredResource,
    /// The amount that the job's last task has asked for.
    pub requested: f64,
    /// The highest use of a task with this request: the mean for CPUs and GPUs, and the peak for memory.
    pub used: f64,
    /// The sum of the run times of these tasks, in hours.
    pub hours: f64,
}
