//! Requests and responses of the scheduler of jobs. Times are seconds since 1970.
//!
//! A name may contain slashes, so it travels in the query or in the body, and never in the path.
//!
//! In a lookup, `NAME@TEAM` means the job of that team. A name without a team means the job of the client's personal
//! team, or else the only job of this name that the client may see. A [`JobSelector`] can stand for a name.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use protocol::sealed_upload::UploadKeys;
use protocol::{AgentId, FrameworkId, JobClass, QosName, Reason, TaskId, TaskState, TeamName};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

pub use self::agents::{
    AgentNotices, ConditionNotice, LiftRequest, MoveNotice, OutageNotice, QuarantineNotice,
};
pub use self::brief::{BriefJob, BriefJobList};
pub use self::environment::{
    EnvironmentError, Export, ExportedVariables, MAX_ENVIRONMENT_BYTES, MAX_VARIABLE_BYTES,
    SubmitterEnvironment, is_cluster_variable,
};
pub use self::files::{JobFileQuery, JobText, ParsedJob, StoredJobText, TemplateQuery};
pub use self::nodes::{
    NodeList, NodeQuery, NodeReport, NodeState, PartitionReport, QosReport, ShareList, ShareReport,
};
pub use self::reach::{BlockedPort, PortExposure, ServiceReach};
pub use self::rows::{JobRow, JobRowPage, RowFilter, RowState};
pub use self::selector::JobSelector;
pub use self::several::{ChangeList, ChangeResult, ChangeResults, JobNames, StatusResult, StatusResults};
pub use self::signals::{SignalScope, TaskSignal};
pub use self::timeline::{AgentPeriod, AgentTimeline, PeriodKind, TimelinePage, TimelineQuery};
pub use crate::job_file::JobId;
use crate::job_file::{JobFile, JobKind, JobSpec, Workplace};

mod agents;
mod brief;
mod environment;
pub mod exit_status;
mod files;
mod lines;
mod nodes;
mod reach;
mod reason_name;
mod rows;
mod selector;
mod several;
mod signals;
mod timeline;

/// `GET` with a [`JobListQuery`] returns a [`JobList`].
pub const LIST: &str = "/meseta/v1/jobs";
/// `GET` with a [`QueueQuery`] returns a [`QueuePage`].
pub const QUEUE: &str = "/meseta/v1/jobs/queue";
/// `GET` with a [`RowFilter`] returns a [`JobRowPage`] with the unfinished batch jobs.
pub const ROWS: &str = "/meseta/v1/jobs/rows";
/// `GET` with a [`NodeQuery`] returns a [`NodeList`].
pub const NODES: &str = "/meseta/v1/jobs/nodes";
/// `GET` returns a [`ShareList`].
pub const SHARES: &str = "/meseta/v1/jobs/shares";
/// `GET` with a [`TimelineQuery`] returns a [`TimelinePage`].
pub const TIMELINE: &str = "/meseta/v1/jobs/timeline";
/// `GET` with a [`JobQuery`] returns [`JobDetails`].
pub const STATUS: &str = "/meseta/v1/jobs/status";
/// `GET` with [`JobNames`] returns [`StatusResults`].
pub const STATUSES: &str = "/meseta/v1/jobs/statuses";
/// `GET` with a [`JobQuery`] returns a [`JobSummary`].
pub const SUMMARY: &str = "/meseta/v1/jobs/summary";
/// `GET` with a [`JobTasksQuery`] returns [`JobTasks`].
pub const TASKS: &str = "/meseta/v1/jobs/tasks";
/// `GET` with an [`EndpointsQuery`] returns a list of [`ServiceEndpoints`].
pub const ENDPOINTS: &str = "/meseta/v1/jobs/endpoints";
/// `GET` with a [`WatchQuery`] returns a [`JobUpdate`].
pub const WATCH: &str = "/meseta/v1/jobs/watch";
/// `GET` returns [`JobDefaults`].
pub const DEFAULTS: &str = "/meseta/v1/jobs/defaults";
/// `GET` returns the JSON schema of job files.
pub const SCHEMA: &str = "/meseta/v1/jobs/schema";
/// `GET` with a [`JobFileQuery`] returns a [`StoredJobText`].
pub const FILE: &str = "/meseta/v1/jobs/file";
/// `GET` with a [`TemplateQuery`] returns a [`JobText`].
pub const TEMPLATE: &str = "/meseta/v1/jobs/template";
/// `POST` of a [`JobText`] changes nothing, and returns a [`ParsedJob`].
pub const PARSE: &str = "/meseta/v1/jobs/parse";
/// `POST` of a [`SubmitRequest`] returns a [`JobReceipt`].
pub const SUBMIT: &str = "/meseta/v1/jobs/submit";
/// `POST` of a [`SubmitRequest`] changes nothing, and returns a [`JobPlan`].
pub const PLAN: &str = "/meseta/v1/jobs/plan";
/// `POST` of a [`ChangeRequest`] returns a [`JobReceipt`].
pub const CHANGE: &str = "/meseta/v1/jobs/change";
/// `POST` of a [`ChangeList`] returns [`ChangeResults`].
pub const CHANGES: &str = "/meseta/v1/jobs/changes";
/// `POST` of a [`RenewRequest`] returns a [`JobReceipt`].
pub const RENEW: &str = "/meseta/v1/jobs/renew";
/// `POST` of a [`FetchReport`] returns an empty object.
pub const FETCHED: &str = "/meseta/v1/jobs/fetched";
/// Maximum number of tasks in a [`FetchReport`].
pub const MAX_FETCHED_TASKS: usize = 1000;
/// `GET` returns [`AgentNotices`].
pub const AGENTS: &str = "/meseta/v1/jobs/agents";
/// `POST` of a [`LiftRequest`] ends a quarantine, and returns the remaining [`AgentNotices`].
pub const LIFT_QUARANTINE: &str = "/meseta/v1/jobs/agents/lift";

/// Shortest lease of an attached job.
pub const MIN_LEASE: Duration = Duration::from_secs(1);
/// Longest lease of an attached job.
pub const MAX_LEASE: Duration = Duration::from_secs(7 * 86_400);
/// Longest time for which a [`WatchQuery`] waits. A longer timeout is reduced to it.
pub const MAX_WATCH: Duration = Duration::from_secs(30);
/// The label of a task that names its job. The runs of a scheduled job have the name of that job.
pub const JOB_LABEL: &str = "meseta.job";
/// Maximum number of entries in a page of jobs or of the queue. A higher limit is reduced to it.
pub const MAX_PAGE: usize = 1000;

/// Selects a page of the jobs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct JobListQuery {
    /// The value of `next` in the previous page.
    pub after: Option<String>,
    /// Maximum number of jobs. Default and maximum: 1,000.
    pub limit: Option<usize>,
    /// List only the jobs of this team.
    #[param(value_type = Option<String>)]
    pub team: Option<TeamName>,
    /// List only the jobs in this state.
    pub state: Option<JobState>,
    /// List only jobs whose name or user contains this string (case-insensitive).
    pub search: Option<String>,
    /// Return and count only the jobs of this type.
    pub kind: Option<JobKind>,
    /// Omit `counts`, and all fields of a job that are empty or that `meseta job list` does not show.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub brief: bool,
}

/// Selects a page of the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct QueueQuery {
    /// Number of entries to skip.
    #[serde(default)]
    pub offset: usize,
    /// Maximum number of entries. Default and maximum: 1,000.
    pub limit: Option<usize>,
}

/// Selects one job by its name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct JobQuery {
    /// The name of the job, or of a run such as `backup:3`.
    pub name: JobId,
}

/// Selects the tasks of a job and of its runs, or tasks by their ID.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct JobTasksQuery {
    /// A job name, or a task ID prefix that extends at least to the first dot.
    pub name: String,
    /// The job's team, if `name` does not include one.
    #[param(value_type = Option<String>)]
    pub team: Option<TeamName>,
}

/// Selects the services whose addresses are listed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct EndpointsQuery {
    /// Return only this service. Default: all services.
    pub name: Option<JobId>,
    /// Fail unless the client may see the services of all teams. Return only the labels that load balancers read.
    #[serde(default)]
    pub all_teams: bool,
    /// Maximum number of services. Only the last page has fewer. Default: all.
    pub limit: Option<usize>,
    /// The name of the last service in the previous page.
    pub after: Option<JobId>,
}

/// Asks for the state of a job as soon as the job or one of its tasks has changed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct WatchQuery {
    /// The name of the job.
    pub name: JobId,
    /// The revision of the previous response. Without it, the response is immediate.
    pub after: Option<Revision>,
    /// How long to wait for a change, in milliseconds, up to 30,000.
    #[serde(default)]
    pub timeout_ms: u64,
    /// Whether the response lists the changed tasks.
    #[serde(default)]
    pub tasks: bool,
}

/// An opaque value that identifies the job state that you last received. To wait for later changes, pass it
/// unchanged in your next watch request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct Revision(pub String);

/// The changes to a watched job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JobUpdate {
    /// The value of `after` for the next request.
    pub revision: Revision,
    /// The current state of the job.
    pub summary: JobSummary,
    /// The tasks that changed since `after`, in launch order, if you requested them. After a failover, all
    /// retained tasks are listed. Tasks from an earlier job with the same name are never included.
    pub tasks: Vec<TaskReport>,
}

/// The settings of the cluster that clients apply to the jobs that they submit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct JobDefaults {
    /// The place in which a job works unless its submitter chooses another one.
    pub workplace: Workplace,
    /// Whether several people share the cluster. A job file then reads only the files of its project.
    pub has_teams: bool,
}

/// A request to create or update a job. The plan endpoint accepts the same request, but only previews the
/// changes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SubmitRequest {
    /// The job file. `meseta job schema` describes its fields.
    #[serde(serialize_with = "JobFile::serialize_briefly", deserialize_with = "JobFile::deserialize_shared")]
    #[schema(value_type = Object)]
    pub job: JobFile,
    /// The Unix account to use if neither the job nor its image sets a user. This applies only to
    /// administrators and to clusters with `--permissions=mesos`. In all other cases, the cluster already
    /// knows the submitter's account.
    #[serde(default)]
    pub default_user: Option<String>,
    /// The environment for a job with `workplace = "shared"`. Only the job's tasks receive it, and no response
    /// contains it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<SubmitterEnvironment>,
    /// Lease duration in milliseconds. Setting it attaches a new batch job or service to the client that reads its
    /// output, and the job is stopped unless the client renews the lease in time. Attached tasks wait for a
    /// slow reader rather than drop output. Once a batch task has started, any rerun counts as a retry.
    #[serde(default)]
    pub lease_ms: Option<u64>,
    /// A random idempotency key that makes the request safe to retry after a failover. If it matches the key
    /// of the job's last change, the request has no effect.
    #[serde(default)]
    pub token: Option<String>,
    /// Hold a batch job, so that it starts no tasks until it is released.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hold: bool,
    /// Refuse the job if it could not start even on idle agents. By default, it waits for further agents.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub require_fit: bool,
    /// Let the scheduler choose the job's `nodes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<TaskSpread>,
    /// The version of the stored job from which the client has derived `job`. The request is refused if the job has another
    /// version by now. The job retains its account and its inherited environment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base_version: Option<u64>,
    /// The volumes with data that the update may detach, by their names or host paths. The data is not destroyed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub detach_volumes: Vec<String>,
    /// The keys of the uploads with private files, by their hashes. The command line sets them. Only jobs with the same
    /// team and account can read these uploads, and no response contains a key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, BTreeMap<String, String>>)]
    pub upload_keys: UploadKeys,
    /// The facts that the client has assumed instead of requesting them first. If one is wrong, the request is refused as a
    /// conflict, and has no effect.
    #[serde(default, skip_serializing_if = "crate::job_file::is_default")]
    pub assumed: SubmitAssumptions,
}

/// The facts about the cluster on which a submission is built.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SubmitAssumptions {
    /// The default workplace of the cluster.
    pub workplace: Option<Workplace>,
    /// Whether the job's name must be unused, or that of a batch job.
    pub is_no_update: bool,
}

/// Processes to distribute evenly over as few agents as possible. The job's CPUs are those of one process, and the
/// scheduler replaces them by those of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TaskSpread {
    /// Number of processes on all nodes together.
    pub tasks: u32,
    /// Minimum number of nodes. Default: 1.
    pub min_nodes: Option<u32>,
    /// Maximum number of nodes. Default: one for each process.
    pub max_nodes: Option<u32>,
    /// Whether the job's memory is that of one process, rather than of one node.
    pub mem_per_task: bool,
    /// Whether the job's GPUs are those of one process, rather than of one node.
    pub gpus_per_task: bool,
}

impl SubmitRequest {
    /// Creates a request for a job that is not attached.
    pub fn new(job: JobFile) -> Self {
        Self { job, ..Self::default() }
    }

    /// Attaches the job with a lease between [`MIN_LEASE`] and [`MAX_LEASE`].
    #[must_use]
    pub fn with_lease(self, lease: Duration) -> Self {
        Self { lease_ms: Some(lease.as_millis().try_into().unwrap_or(u64::MAX)), ..self }
    }
}

/// Changes an existing job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeRequest {
    /// The name of the job.
    pub name: JobId,
    /// The change to make.
    pub action: JobAction,
    /// A random idempotency key. If it matches the key of the job's last change, the request has no effect.
    #[serde(default)]
    pub token: Option<String>,
    /// The volumes with data that a rollback may detach, by their names or host paths. The data is not destroyed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub detach_volumes: Vec<String>,
}

impl ChangeRequest {
    /// Creates a request without a token.
    pub fn new(name: JobId, action: JobAction) -> Self {
        Self { name, action, token: None, detach_volumes: Vec::new() }
    }
}

/// An action to apply to an existing job, such as `"stop"` or `{"scale": {"instances": 3}}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum JobAction {
    /// Sets how many instances a service has, or how many tasks an array may run at once.
    Scale {
        /// The new number of tasks.
        instances: u32,
    },
    /// Kills all tasks and starts no new ones. The job's history and volumes are kept.
    Stop,
    /// Replaces all instances of a service, or reruns a finished job.
    Restart,
    /// Abandons volumes on removed or unreachable agents, and restarts the affected instances with empty
    /// volumes.
    ReplaceLostVolumes,
    /// Returns to an earlier version.
    Rollback {
        /// The version to roll back to. Default: the most recent version with a different job definition.
        /// If that version never became ready, the request is refused.
        #[serde(default)]
        version: Option<u64>,
    },
    /// Resumes an update that is paused at the canary stage or has failed.
    Promote,
    /// Stops the job, and removes its history.
    Remove {
        /// Allow the job's persistent volumes to be destroyed.
        #[serde(default)]
        volumes: bool,
    },
    /// Starts a run of a scheduled job now.
    Trigger,
    /// Sends a signal to the job's running tasks. Sidecars do not receive the signal.
    Signal(TaskSignal),
    /// Changes an active job's settings without restarting its tasks.
    Set(JobAdjustment),
    /// Stops a batch job from starting new tasks. Running tasks continue.
    Hold,
    /// Returns a held job to the queue.
    Release,
    /// Stops the running tasks of a batch job, and returns them to the queue. This uses up no retry.
    Requeue,
    /// Sends a signal to some processes of a job with steps.
    SignalTo {
        /// The signal to send.
        signal: TaskSignal,
        /// The processes that get the signal.
        target: SignalScope,
    },
}

/// New settings for an active job. Omitted settings are left unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct JobAdjustment {
    /// The priority among the jobs of the same user.
    pub priority: Option<i32>,
    /// The time limit of each task, in milliseconds. Only an operator can raise it while tasks run.
    pub time_limit_ms: Option<u64>,
    /// The job's queue class.
    #[schema(value_type = Option<String>)]
    pub class: Option<JobClass>,
    /// The job's quality of service, which also sets its class.
    #[schema(value_type = Option<String>)]
    pub qos: Option<QosName>,
}

impl JobAction {
    /// Returns the name of the action, as in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Scale { .. } => "scale",
            Self::Stop => "stop",
            Self::Restart => "restart",
            Self::ReplaceLostVolumes => "replace_lost_volumes",
            Self::Rollback { .. } => "rollback",
            Self::Promote => "promote",
            Self::Remove { .. } => "remove",
            Self::Trigger => "trigger",
            Self::Signal(_) => "signal",
            Self::Set(_) => "set",
            Self::Hold => "hold",
            Self::Release => "release",
            Self::Requeue => "requeue",
            Self::SignalTo { .. } => "signal_to",
        }
    }
}

/// A request to renew the lease of a job that was submitted with `lease_ms`. If the job has already finished,
/// the request has no effect.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RenewRequest {
    /// The name of the job.
    pub name: JobId,
    /// Up to 1,000 tasks that the client has given up. They are killed, and not awaited if their agent is away. Repeat
    /// a task until it has ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>)]
    pub lost_tasks: Vec<TaskId>,
}

/// Reports that a client has a complete copy of what ended tasks have left on their hosts. Meseta may then remove the
/// originals to make room, and no longer needs the hosts for them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FetchReport {
    /// The name of the job.
    pub name: JobId,
    /// The kind of data that was copied.
    pub data: FetchedData,
    /// Up to 1,000 tasks of the job. Reporting a task again, or one that has left the history, has no effect.
    #[schema(value_type = Vec<String>)]
    pub tasks: Vec<TaskId>,
}

/// Data that a batch task leaves on its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum FetchedData {
    /// The files that the job names in `results`.
    Results,
    /// Standard output and standard error.
    Output,
}

/// Confirms that a submission, change or renewal succeeded and has been saved.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JobReceipt {
    /// The name of the job, or of the run that a trigger has started.
    pub name: JobId,
    /// The number of that job or run.
    #[serde(default)]
    pub number: u64,
    /// The number of the job's current version.
    pub version: u64,
    /// Whether the request created a new version.
    pub changed: bool,
    /// Whether the job or the array tasks had already ended before a request to stop them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub had_ended: bool,
    /// Warns that the job could not start even on an idle cluster, or describes what the job takes over after
    /// a recovery.
    pub warning: Option<String>,
    /// The fields that differ from the previous version, with their old and new values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
}

/// The current state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    /// No task runs yet, or a new service is not completely ready.
    Pending,
    /// A batch job has tasks, or all instances of a service have been ready.
    Running,
    /// A service replaces or scales its instances.
    Updating,
    /// An instance of a service has failed several times in a row.
    Failing,
    /// An update waits for a decision, or a schedule is paused.
    Paused,
    /// A scheduled job waits for its next run.
    Scheduled,
    /// The remaining tasks are being killed.
    Stopping,
    /// All tasks of a batch job have succeeded.
    Succeeded,
    /// A task of a batch job has failed, or a dependency can never be met.
    Failed,
    /// A user has stopped the job, or its lease has expired.
    Stopped,
}

impl std::fmt::Display for JobState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

impl JobState {
    /// Reports whether the job has ended, and has no task left.
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Succeeded | Self::Failed | Self::Stopped)
    }
}

/// The reason why some of a job's tasks are not running yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum WaitReason {
    /// A task may still run on an agent that does not respond.
    UnreachableAgent,
    /// The next run is not due, or the schedule is paused.
    Schedule,
    /// Another job has not ended yet, or is not ready.
    Dependency,
    /// An update waits until a user promotes it or rolls it back.
    Promotion,
    /// The state of the cluster was restored. The job waits for the confirmation, or for its current file.
    Recovery,
    /// The master rejects the framework of the job.
    FrameworkRejected,
    /// The job uses the account of a submitter who has left its team.
    SubmitterLeft,
    /// A stored record of the job cannot be read, or the job has caused a panic, so the scheduler leaves the job as it is.
    Unreadable,
    /// The job needs resources. A long list does not inspect the agents for the exact reason.
    Resources,
    /// Too few suitable agents are connected and active.
    NoAgents,
    /// The agent with the persistent volume is away.
    VolumeAgent,
    /// The task would fit on an agent whose resources are in use.
    BusyAgents,
    /// The free resources are reserved for a job that is ahead in the queue.
    Reservation,
    /// The job waits for the tasks that it has preempted.
    Preempting,
    /// The job's team, user or role has reached a limit, or the resources are guaranteed to other roles.
    Limit,
    /// The user runs as many jobs as the job's QOS allows.
    QosJobLimit,
    /// The user has as many CPUs as the job's QOS allows.
    QosCpuLimit,
    /// The user has as many GPUs as the job's QOS allows.
    QosGpuLimit,
    /// The job's QOS has been removed.
    UnknownQos,
    /// The task would not end before the maintenance of the agents that have room.
    Maintenance,
    /// A user has held the job.
    Held,
    /// The constraints exclude every agent, given the job's other tasks.
    OtherTasks,
    /// The task would fit on no agent, even if all were idle.
    NeverFits,
    /// Resources are free, but the master has not offered them. The master can explain why.
    Offer,
    /// The first task has not reported the digest of the image yet.
    ImageDigest,
    /// A task has failed, and the next attempt is delayed.
    Backoff,
    /// The array runs as many tasks as its limit allows.
    ArrayLimit,
    /// A task is starting, or has not passed its checks.
    Starting,
    /// The earliest start of the job has not come yet.
    BeginTime,
}

impl std::fmt::Display for WaitReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

/// A page of jobs visible to the client. Runs of scheduled jobs are not included.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JobList {
    /// The jobs, newest first. A page can be short or empty even when more pages follow.
    pub jobs: Vec<JobSummary>,
    /// The value of `after` for the next page; absent on the last page.
    pub next: Option<String>,
    /// Number of jobs in each state, ignoring `state` and `search`. Absent if ACLs hide individual jobs.
    #[schema(value_type = Option<BTreeMap<String, usize>>)]
    pub counts: Option<BTreeMap<JobState, usize>>,
}

/// A page of waiting jobs across all teams.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct QueuePage {
    /// Jobs in queue order, followed by batch jobs that are held or waiting for other jobs.
    pub entries: Vec<QueueEntry>,
    /// Number of entries across all pages.
    pub total: usize,
}

/// The place of a waiting job in the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct QueuePlace {
    /// Position in the cluster-wide queue, counting from 1. It is 0 if the job is held or waiting for other
    /// jobs, or if more than 20,000 jobs are ahead of it.
    pub position: usize,
    /// Estimated start time of the next task, assuming that all tasks ahead of it run until their time
    /// limits. Absent if any of them has no limit, or if the job cannot run on this cluster. It can also be
    /// absent for a late start on a very large cluster.
    pub estimated_start: Option<f64>,
    /// Whether agents are reserved for the job.
    pub reserved: bool,
}

/// A job waiting for resources. Queue entries are visible to all clients.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct QueueEntry {
    /// The place and the estimated start, whose fields are inlined in JSON.
    #[serde(flatten)]
    pub place: QueuePlace,
    /// The class of the job.
    #[schema(value_type = String)]
    pub class: JobClass,
    /// The user whose fair share the job counts against. Present only if the client may see the job.
    pub user: Option<String>,
    /// The time limit of each task, in seconds.
    pub time_limit_secs: Option<u64>,
    /// Why the job is waiting.
    pub waiting: WaitReason,
    /// The team that owns the job.
    #[schema(value_type = String)]
    pub team: TeamName,
    /// The name of the job, if the client may see the job.
    pub name: Option<JobId>,
    /// The number of the job.
    #[serde(default)]
    pub number: u64,
    /// Number of waiting tasks.
    pub tasks: usize,
    /// The resources of one task, such as `cpus:1; mem:128`.
    pub resources: String,
    /// The time at which the job was created or restarted.
    pub submitted_at: f64,
}

/// A summary of a job. For a scheduled job, the counts are numbers of runs. For any other job, they are
/// numbers of tasks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JobSummary {
    /// The name of the job. If a later job has taken that name, this is the number, such as `#17`.
    pub name: JobId,
    /// The number of the job, which is never reused. It is 0 if the job ended before Meseta had numbers.
    #[serde(default)]
    pub number: u64,
    /// The title of the job, if it has one.
    pub title: Option<String>,
    /// The team that owns the job.
    #[serde(default)]
    #[schema(value_type = String)]
    pub team: TeamName,
    /// The principal that submitted the current version; absent for administrators.
    pub submitter: Option<String>,
    /// The type of the job.
    pub kind: JobKind,
    /// The state of the job as a whole.
    pub state: JobState,
    /// The user that the tasks run as.
    pub user: String,
    /// The number of the current version.
    pub version: u64,
    /// Number of instances, array tasks or nodes.
    pub desired: u64,
    /// Number of running tasks.
    pub running: u64,
    /// Number of running tasks that pass their checks.
    pub healthy: u64,
    /// Number of tasks that have yet to run.
    pub pending: u64,
    /// Number of tasks whose state is unknown because their hosts do not respond, and that have no replacement yet.
    #[serde(default, skip_serializing_if = "crate::job_file::is_default")]
    pub unreachable: u64,
    /// Number of tasks that have succeeded.
    pub succeeded: u64,
    /// Number of tasks whose last attempt failed.
    pub failed: u64,
    /// The indices of failed tasks, in the same syntax as a job's `array` field.
    pub failed_indices: String,
    /// The highest exit status among failed batch tasks. Tasks with no exit status of their own get one of
    /// the codes listed in `meseta help run`.
    pub exit_status: i32,
    /// Why the service's last update failed. This remains set after an automatic rollback.
    pub update_failure: Option<String>,
    /// Whether the current version of a service has missed its deadline.
    pub overdue: bool,
    /// Whether the job was submitted with a lease.
    pub attached: bool,
    /// The time at which the job was created or restarted.
    pub submitted_at: f64,
    /// For a finished job, the time its last task ended.
    pub ended_at: Option<f64>,
    /// Why the job is waiting, if it is.
    pub waiting: Option<WaitReason>,
    /// The job's place in the queue, if it has tasks waiting for resources. It can be absent in a long queue.
    #[serde(default)]
    pub queue: Option<QueuePlace>,
    /// Whether the job is on hold. A held job starts no tasks until it is released.
    #[serde(default)]
    pub held: bool,
    /// A human-readable explanation of why the job is waiting or has failed. Empty if there is none.
    pub message: String,
    /// The application that the job belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application: Option<String>,
    /// Whether the job is a pool of actors. Its `kind` is `batch` if its tasks start together, and `service` otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pool: bool,
    /// The job's actors in brief, if its program has reported any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actor_summary: Option<crate::actors::ActorSummary>,
}

/// Explains how to rerun tasks of an array. Without `indices`, the advice has a placeholder.
pub fn array_rerun_advice(indices: Option<&str>) -> String {
    format!("to rerun only some tasks, submit the job again with --array={}", indices.unwrap_or("INDICES"))
}

/// A job with its tasks and its history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JobDetails {
    /// The state of the job, whose fields are inlined in JSON.
    #[serde(flatten)]
    pub summary: JobSummary,
    /// The job definition. Fields set to their default values are omitted from the JSON.
    #[schema(value_type = Object)]
    pub spec: JobSpec,
    /// The load balancer port for each of the service's ports.
    pub service_ports: Vec<u16>,
    /// The clients that can connect to each of the job's ports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exposures: Vec<PortExposure>,
    /// The names and addresses of a service in the network `cluster`.
    pub network: Option<ServiceReach>,
    /// The addresses of a service at the ingress, and whether they work.
    #[serde(default)]
    pub addresses: Vec<crate::ingress::RouteAddress>,
    /// The exact images that the current version runs, as `NAME@DIGEST`.
    pub images: Vec<String>,
    /// Active tasks, followed by finished tasks from newest to oldest.
    pub tasks: Vec<TaskReport>,
    /// The retained runs of a scheduled job, oldest first.
    pub runs: Vec<JobSummary>,
    /// The state of the autoscaler, if the job is an active service that scales by its load.
    pub scaling: Option<crate::scaling::ScalingStatus>,
    /// The job's most notable actors, if its program has reported any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actors: Option<crate::actors::ActorView>,
    /// The retained versions, oldest first.
    pub versions: Vec<VersionReport>,
    /// Recent events, oldest first.
    pub events: Vec<EventReport>,
}

/// The tasks found by a search of the job history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JobTasks {
    /// The job that the requested name refers to, if any.
    pub named: Option<JobId>,
    /// The matching tasks, grouped by job or run name.
    #[schema(value_type = BTreeMap<String, Vec<TaskReport>>)]
    pub jobs: BTreeMap<JobId, Vec<TaskReport>>,
    /// A job with a similar name, if nothing was found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub similar: Option<JobId>,
}

/// A task that belongs to a job. If it has sidecars, these fields describe the main container.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TaskReport {
    /// The task ID, as known to the master.
    #[schema(value_type = String)]
    pub id: TaskId,
    /// The task's instance number, array index, or rank in a multi-node job.
    pub index: u32,
    /// The task's rank among the nodes of its job or array task.
    #[serde(default)]
    pub rank: u32,
    /// The version of the job that the task runs.
    pub version: u64,
    /// The task state, such as `TASK_RUNNING`.
    #[serde(with = "crate::text::task_state")]
    #[schema(value_type = String)]
    pub state: TaskState,
    /// The reason code for the state, such as `REASON_CONTAINER_LIMITATION_MEMORY`.
    #[serde(default, with = "reason_name")]
    #[schema(value_type = Option<String>)]
    pub reason: Option<Reason>,
    /// Whether an active task gets traffic.
    pub healthy: Option<bool>,
    /// Whether the last result of the health check or the readiness check is missing or negative. An ended task retains
    /// its last results.
    #[serde(default)]
    pub fails_checks: bool,
    /// The framework that launched the task.
    #[schema(value_type = String)]
    pub framework_id: FrameworkId,
    /// The agent that runs the task.
    #[schema(value_type = String)]
    pub agent_id: AgentId,
    /// The agent's address at launch time, as `ip:port`.
    pub agent_address: String,
    /// The agent's host name.
    pub host: String,
    /// The host port for each port of the job.
    pub ports: Vec<u16>,
    /// The time at which the task was first reported as running.
    pub started_at: Option<f64>,
    /// The time at which the task ended. In a batch job, its sidecars have ended too.
    pub ended_at: Option<f64>,
    /// The exit status of the command, if it has one.
    pub exit_status: Option<i32>,
    /// Whether the task or a sidecar it depends on failed, as opposed to being stopped or moved.
    pub failed: bool,
    /// The reason why this attempt has ended, such as `time_limit`, `update` or `drain`; absent while it is active.
    #[serde(default)]
    pub cause: Option<String>,
    /// Whether the task belongs to an earlier job of the same name, which had ended when this one was
    /// submitted.
    pub earlier: bool,
    /// Whether this ended attempt of a batch task does not count, because the task had to run again or another attempt
    /// has succeeded. Its files are not the results of the job.
    #[serde(default)]
    pub superseded: bool,
    /// Whether the task is active and due to be replaced by an update. Scaling creates a new version but does
    /// not make tasks outdated.
    #[serde(default)]
    pub outdated: bool,
    /// The message of the last status update.
    pub message: String,
    /// The task's sidecars (batch jobs only).
    pub sidecars: Vec<SidecarReport>,
}

/// A sidecar of a batch task. It runs as a separate task on the same agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SidecarReport {
    /// The task ID, as known to the master.
    #[schema(value_type = String)]
    pub id: TaskId,
    /// The name in the job file.
    pub name: String,
    /// The task state, such as `TASK_RUNNING`.
    #[serde(with = "crate::text::task_state")]
    #[schema(value_type = String)]
    pub state: TaskState,
    /// The reason code for the state.
    #[serde(default, with = "reason_name")]
    #[schema(value_type = Option<String>)]
    pub reason: Option<Reason>,
    /// Whether the container was reported as running.
    pub started: bool,
    /// The exit status of the command, if it has one.
    pub exit_status: Option<i32>,
    /// The message of the last status update.
    pub message: String,
}

/// A version of a job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct VersionReport {
    /// The version number, counting from 1.
    pub version: u64,
    /// The time of the change.
    pub submitted_at: f64,
    /// A summary of the change, such as "scaled to 3".
    pub note: String,
    /// The exact images that this version runs, as `NAME@DIGEST`.
    pub images: Vec<String>,
    /// The differences from the previous version.
    pub changes: Vec<String>,
    /// Whether this version of a service deploys something else than the previous one. Scaling, a restart, and a change
    /// of the priority, class or quality of service do not count.
    #[serde(default)]
    pub replaces_previous: bool,
}

/// An event in a job's history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct EventReport {
    /// The time of the event.
    pub at: f64,
    /// A description of the event, meant to be shown after the job name.
    pub message: String,
}

/// A preview of what submitting a job would change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JobPlan {
    /// The name of the job.
    pub name: JobId,
    /// Whether a job with this name is active.
    pub exists: bool,
    /// The changed fields, with their old and new values.
    pub changes: Vec<String>,
    /// Number of tasks that would continue.
    pub keep: usize,
    /// Number of tasks that would be stopped.
    pub stop: usize,
    /// Number of tasks that would be started.
    pub start: usize,
    /// Number of new tasks that fit now, by host.
    pub placements: BTreeMap<String, usize>,
    /// Whether the cluster currently has room for all the tasks that the job would run at once.
    pub fits: bool,
    /// The job's expected place in the queue. Absent if it would start immediately. It can also be absent in
    /// a long queue.
    #[serde(default)]
    pub queue: Option<QueuePlace>,
    /// Why some tasks do not fit.
    pub message: String,
}

/// A service with the addresses of its ready tasks, for load balancers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ServiceEndpoints {
    /// The name of the service.
    pub name: JobId,
    /// The current version of the job.
    #[serde(default)]
    pub version: u64,
    /// The labels of the service.
    pub labels: BTreeMap<String, String>,
    /// The ports, in the order they appear in the job file.
    pub ports: Vec<ServicePort>,
    /// Maps each active task's ID to whether it should receive traffic.
    #[schema(value_type = BTreeMap<String, bool>)]
    pub tasks: BTreeMap<TaskId, bool>,
    /// Present if the service scales by its requests.
    pub scaling: Option<crate::scaling::IngressScaling>,
}

/// One of a service's ports, with the addresses of the tasks that listen on it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ServicePort {
    /// The name in the job file.
    pub name: Option<String>,
    /// The port exposed on load balancers.
    pub service_port: u16,
    /// Whether the job file names the service port.
    pub explicit: bool,
    /// Whether the agents serve the service port themselves, so that load balancers must not open it.
    #[serde(default)]
    pub served_by_agents: bool,
    /// The route in the job file.
    #[schema(value_type = Option<Object>)]
    pub route: Option<Box<crate::job_file::RouteSpec>>,
    /// Whether the port accepts TCP.
    pub tcp: bool,
    /// Whether a check uses HTTP on this port.
    pub http: bool,
    /// The addresses of the tasks that should get traffic.
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<SocketAddr>,
}
