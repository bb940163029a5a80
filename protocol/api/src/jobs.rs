//! The responses of the endpoints below `/jobs/`. Times are seconds since 1970.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::spec::JobKind;

/// The states of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// No task runs yet, or a new service is not completely ready.
    Pending,
    Running,
    /// A service replaces or scales its instances.
    Updating,
    /// An update waits for a decision, or a schedule is paused.
    Paused,
    /// A scheduled job waits for its next run.
    Scheduled,
    /// The remaining tasks are being killed.
    Stopping,
    Succeeded,
    Failed,
    Stopped,
}

/// A job in a list. The counts are those of tasks, or of a scheduled job's runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JobSummary {
    pub name: String,
    pub kind: JobKind,
    pub state: JobState,
    pub user: String,
    pub version: u64,
    pub desired: u64,
    pub running: u64,
    /// Running tasks that pass their checks.
    pub healthy: u64,
    pub pending: u64,
    pub succeeded: u64,
    pub failed: u64,
    /// Indices in the notation of arrays.
    pub failed_indices: String,
    /// The highest exit status of a failed batch task.
    pub exit_status: i32,
    /// Why the last update of a service has failed, also after its automatic rollback.
    pub update_failure: Option<String>,
    /// Whether the current version of a service has missed its deadline.
    pub overdue: bool,
    pub submitted_at: f64,
    pub ended_at: Option<f64>,
    /// Why the job waits or has failed.
    pub message: String,
}

/// The response of `/jobs/status`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JobDetails {
    #[serde(flatten)]
    pub summary: JobSummary,
    /// The job file without its defaults.
    pub spec: serde_json::Value,
    pub service_ports: Vec<u16>,
    /// The builds that the current version runs, as `NAME@DIGEST`.
    #[serde(default)]
    pub images: Vec<String>,
    /// The active tasks, and then the ended ones with the newest first.
    pub tasks: Vec<TaskReport>,
    pub runs: Vec<JobSummary>,
    pub versions: Vec<VersionReport>,
    pub events: Vec<EventReport>,
}

/// A task of a job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TaskReport {
    pub id: String,
    pub index: u32,
    pub version: u64,
    /// A state of Mesos, such as `TASK_RUNNING`.
    pub state: String,
    /// Whether an active task gets traffic.
    pub healthy: Option<bool>,
    pub framework_id: String,
    pub agent_id: String,
    pub host: String,
    pub ports: Vec<u16>,
    pub started_at: Option<f64>,
    pub ended_at: Option<f64>,
    pub exit_status: Option<i32>,
    pub failed: bool,
    /// Whether the task belongs to an earlier job of the same name, which had ended when this one was submitted.
    #[serde(default)]
    pub earlier: bool,
    pub message: String,
}

/// A version of a job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct VersionReport {
    pub version: u64,
    pub submitted_at: f64,
    pub note: String,
    /// The builds that it runs, as `NAME@DIGEST`.
    #[serde(default)]
    pub images: Vec<String>,
    /// The differences from the previous version.
    pub changes: Vec<String>,
}

/// An event in the life of a job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EventReport {
    pub at: f64,
    pub message: String,
}

/// The response of `/jobs/plan`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    pub name: String,
    /// Whether a job with this name is active.
    pub exists: bool,
    /// The changed fields, with their old and new values.
    pub changes: Vec<String>,
    /// Number of tasks that would continue.
    pub keep: usize,
    pub stop: usize,
    pub start: usize,
    /// Number of new tasks that fit now, by host.
    pub placements: BTreeMap<String, usize>,
    /// Whether all tasks that may run at once fit now.
    pub fits: bool,
    /// Why the others do not fit.
    pub message: String,
}

/// A service in the response of `/jobs/endpoints`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ServiceEndpoints {
    pub name: String,
    pub labels: BTreeMap<String, String>,
    pub ports: Vec<ServicePort>,
    /// Whether each active task should get traffic, by ID.
    pub tasks: BTreeMap<String, bool>,
}

/// A port of a service with the addresses that serve it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ServicePort {
    pub name: Option<String>,
    pub service_port: u16,
    /// Whether the job file names the service port.
    pub explicit: bool,
    pub tcp: bool,
    /// Whether a check uses HTTP on this port.
    pub http: bool,
    pub addresses: Vec<std::net::SocketAddr>,
}
