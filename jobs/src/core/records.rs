//! The durable state of the scheduler. Other releases read these records: CONTRIBUTING.md explains how to add a field.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use api::job_file::{JobId, JobKind, JobSpec, Sparse};
use api::jobs::JobRow;
use api::usage::{EndedTask, JOB_OUTBOX, MeasuredUse, OUTBOX};
use libactor::Time;
use protocol::{AgentId, FrameworkId, Owner, Ranges, Reason, Resources, Role, TaskId, TaskState};
use serde::{Deserialize, Serialize};

use super::adjustments::{LimitDelivery, Mandate};
use super::elements::ElementNotes;
use super::events::{EventId, LoggedEvent, NoticeKey, ReceiverKey, ReceiverRecord, Shortage};
use super::queue::{ShareKey, ShareRecord};
use super::table::{ChargedRecord, Table};
use super::unreadable::UnreadableJobs;
use super::{ImageDigests, Quarantine, TaskKey, VersionKey, VolumeKey};
use crate::limits::PATTERN_BYTES_PER_STORED_BYTE;

/// Omits a field from the stored form. Each master has several copies of that form in memory.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A record to write or to remove.
#[derive(Clone, Debug)]
pub struct RecordChange {
    /// The name of the table, a slash, and the key within the table. For an accounting record, it is the outbox
    /// and a name that no other record has.
    pub key: String,
    /// The new content; absent if the record is removed.
    pub record: Option<StoredRecord>,
}

impl From<EndedTask> for RecordChange {
    fn from(task: EndedTask) -> Self {
        // A late result must not get the key of the task's earlier record, whose removal may be under way.
        let key = format!("{OUTBOX}{}/{}/{}", task.launched_at, task.id, task.state.name());
        Self { key, record: Some(StoredRecord::Accounting(Box::new(task))) }
    }
}

impl From<JobRow> for RecordChange {
    fn from(row: JobRow) -> Self {
        let key = format!("{JOB_OUTBOX}{}/{}", row.number, row.state);
        Self { key, record: Some(StoredRecord::EndedRow(Box::new(row))) }
    }
}

/// Declares the tables, in the order in which their records are written: a record refers only to earlier
/// ones.
macro_rules! tables {
    ($($(#[$doc:meta])* $table:ident: $variant:ident($key:ty => $value:ty),)*) => {
        /// A record of any table.
        #[derive(Clone, Debug, Serialize, Deserialize)]
        pub enum StoredRecord {
            $(#[doc = concat!("A record of the table `", stringify!($table), "`.")] $variant($value),)*
            /// A record for the masters' accounting. The scheduler never reads it again.
            #[serde(skip)]
            Accounting(Box<EndedTask>),
            /// The same for ended elements of a batch job.
            #[serde(skip)]
            EndedRow(Box<JobRow>),
        }

        /// All durable state.
        #[derive(Debug, Default)]
        pub struct Tables {
            $($(#[$doc])* pub $table: Table<$key, $value>,)*
            /// The accounting records for the next write.
            pub(super) outbox: Vec<EndedTask>,
            /// The rows of ended elements for the next write.
            pub(super) ended_rows: Vec<JobRow>,
            /// The jobs with records that this release cannot read.
            pub(super) unreadable: UnreadableJobs,
        }

        impl Tables {
            /// The names of all tables.
            pub(crate) const NAMES: &[&str] = &[$(stringify!($table)),*];

            /// Adds a record under the key with which it was written. Returns whether that key is
            /// well-formed.
            #[must_use]
            pub(crate) fn restore(&mut self, key: &str, record: StoredRecord) -> bool {
                let Some((table, key)) = key.split_once('/') else { return false };
                match record {
                    $(StoredRecord::$variant(value) => table == stringify!($table) && self.$table.restore(key, value),)*
                    StoredRecord::Accounting(_) | StoredRecord::EndedRow(_) => false,
                }
            }

            /// Adds a key to the next write, which stores the present record or removes the key.
            pub(super) fn rewrite(&mut self, key: &str) {
                $(if let Some(key) = key.strip_prefix(concat!(stringify!($table), "/")).and_then(super::keys::RecordKey::parse) {
                    self.$table.persist(&key);
                })*
            }

            /// Returns the size of a team's records, in bytes.
            pub fn bytes_in(&self, team: &protocol::TeamName) -> u64 {
                [$(self.$table.bytes_in(team)),*].into_iter().sum()
            }

            /// Returns a number that grows whenever a record may have changed.
            pub(crate) fn edits(&self) -> u64 {
                [$(self.$table.edits()),*].into_iter().sum()
            }

            pub(super) fn have_changed(&self) -> bool {
                !self.outbox.is_empty() || !self.ended_rows.is_empty() $(|| self.$table.has_changed())*
            }

            /// Returns the changed records, and then the removed ones in reverse order. Every prefix of the
            /// list is consistent.
            pub(super) fn take_changes(&mut self) -> Vec<RecordChange> {
                let mut written: Vec<_> = std::mem::take(&mut self.outbox).into_iter().map(RecordChange::from).collect();
                written.extend(std::mem::take(&mut self.ended_rows).into_iter().map(RecordChange::from));
                let mut removed = Vec::new();
                $(for key in self.$table.take_changed_keys() {
                    let record = self.$table.get(&key).cloned().map(StoredRecord::$variant);
                    let list = if record.is_some() { &mut written } else { &mut removed };
                    list.push(RecordChange { key: format!("{}/{key}", stringify!($table)), record });
                })*
                written.extend(removed.into_iter().rev());
                written.retain(|change| !self.unreadable.withhold(&change.key));
                written
            }
        }
    };
}

tables! {
    /// The log of events. It precedes their causes, so that an interrupted write repeats an event instead of losing it.
    events: Event(EventId => LoggedEvent),
    /// The webhooks and mail addresses of teams and jobs.
    receivers: Receiver(ReceiverKey => ReceiverRecord),
    /// The events that wait for their delivery.
    notices: Notice(NoticeKey => LoggedEvent),
    /// The framework that launches the tasks.
    frameworks: Framework(FrameworkId => FrameworkRecord),
    /// The parts of the submitters' environments. Only launches may read them.
    environments: Environment(super::EnvironmentKey => api::jobs::SubmitterEnvironment),
    /// The retained versions of all jobs.
    versions: Version(VersionKey => Arc<JobVersion>),
    /// The jobs, including the runs of scheduled jobs.
    jobs: Job(JobId => JobRecord),
    /// The persistent volumes of instances, and those that wait for their destruction.
    volumes: Volume(VolumeKey => VolumeClaim),
    /// Unreachable tasks that were replaced. They are killed if they return.
    abandoned: Abandoned(TaskId => Instance),
    /// Tasks that have recently ended.
    ended: Ended(TaskKey => Instance),
    /// Tasks that have not ended.
    tasks: Task(TaskKey => Instance),
    /// Marathon's unfinished deployments by ID. Their keys name the team as those of jobs do.
    deployments: Deployment(JobId => Deployment),
    /// Marathon's groups by name and team.
    groups: Group(JobId => AppGroup),
    /// The services that lack instances.
    shortages: Shortage(JobId => Shortage),
    /// Agents on which launches have kept failing.
    quarantines: Quarantine(AgentId => Quarantine),
    /// The past use of teams and their members.
    shares: Share(ShareKey => ShareRecord),
    /// The confirmed recoveries by their epochs.
    recoveries: Recovery(u64 => protocol::recovery::RecoveryHold),
    /// The network disks of instances, and those that wait for their deletion.
    disks: Disk(VolumeKey => super::DiskClaim),
    /// The counter of job numbers.
    numbers: Numbers(u64 => super::NumberCounter),
    /// The subnets of the agents in the network `cluster`.
    subnets: Subnet(AgentId => super::SubnetLease),
    /// The virtual addresses of services and of named VIPs.
    addresses: VirtualAddress(JobId => std::net::Ipv4Addr),
    /// The jobs that have made the scheduler panic.
    panics: Panic(JobId => super::PanicMark),
}

impl ChargedRecord for LoggedEvent {}
impl ChargedRecord for ReceiverRecord {}
impl ChargedRecord for FrameworkRecord {}
impl ChargedRecord for api::jobs::SubmitterEnvironment {}
impl ChargedRecord for JobRecord {}
impl ChargedRecord for VolumeClaim {}
impl ChargedRecord for Instance {}
impl ChargedRecord for Deployment {}
impl ChargedRecord for AppGroup {}
impl ChargedRecord for Shortage {}
impl ChargedRecord for Quarantine {}
impl ChargedRecord for ShareRecord {}
impl ChargedRecord for protocol::recovery::RecoveryHold {}
impl ChargedRecord for super::DiskClaim {}
impl ChargedRecord for super::NumberCounter {}
impl ChargedRecord for super::SubnetLease {}
impl ChargedRecord for std::net::Ipv4Addr {}
impl ChargedRecord for super::PanicMark {}

impl ChargedRecord for JobVersion {
    fn memory_charge(&self) -> u64 {
        let constraints = self.spec.constraints.iter().chain(&self.spec.prefer);
        let bytes: usize = constraints.map(|constraint| constraint.pattern_bytes()).sum();
        bytes as u64 / PATTERN_BYTES_PER_STORED_BYTE
    }
}

/// A framework of the scheduler.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FrameworkRecord {
    /// The jobs whose tasks without a record are killed, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) thawed: Vec<super::unreadable::ThawedJob>,
}

/// The API through which a job was submitted, with the JSON that it shows for the job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobOrigin {
    /// Meseta's own API, which needs no further JSON.
    #[default]
    Native,
    /// An app of Marathon.
    App(String),
    /// A pod of Marathon.
    Pod(String),
    /// A job of Chronos.
    Chronos(String),
    /// A job of Metronome, with its schedule.
    Metronome(String),
}

impl JobOrigin {
    /// Returns the JSON of another API; empty for Meseta's own.
    pub fn document(&self) -> &str {
        match self {
            Self::Native => "",
            Self::App(json) | Self::Pod(json) | Self::Chronos(json) | Self::Metronome(json) => json,
        }
    }

    /// Returns the name that stands for the framework in the tasks' names in DNS.
    pub fn framework(&self) -> &'static str {
        match self {
            Self::Native => "jobs",
            Self::App(_) | Self::Pod(_) => "marathon",
            Self::Chronos(_) => "chronos",
            Self::Metronome(_) => "metronome",
        }
    }
}

/// A description of a job. Only its digests and an open size are added later.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct JobVersion {
    /// Counts from 1.
    pub number: u64,
    /// The number of the first version with the same tasks. Tasks continue as long as this stays the same.
    pub template: u64,
    /// The time of the change in whole milliseconds; unique within a job.
    pub at: Time,
    /// The time of the last change other than scaling.
    pub configured_at: Time,
    /// The job file. It is stored without its defaults, so a changed default also changes the stored jobs.
    #[serde(serialize_with = "JobSpec::serialize_briefly")]
    pub spec: JobSpec,
    /// The API through which the version was submitted.
    pub origin: JobOrigin,
    /// The principal whose rights the tasks have; absent for administrators.
    pub principal: Option<String>,
    /// The service port for each port of a service.
    pub service_ports: Vec<u16>,
    /// The kind of the change, such as "scaled to 3".
    pub note: String,
    /// Whether `spec.user` replaces the user of the job's images. The default, which is the submitter, does
    /// not.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sets_image_user: bool,
    /// The environment that the tasks inherit from the submitter.
    #[serde(default, skip_serializing_if = "is_default")]
    pub environment: Option<Box<super::EnvironmentReference>>,
    /// Whether the scheduler has yet to choose the CPUs and the memory that the job file leaves out.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_size_open: bool,
    /// The builds of the images, as far as tasks have reported them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub digests: ImageDigests,
    /// The length of the lease, if the job is attached to a client.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lease: Option<Duration>,
    /// The number of the job in the cluster, which all versions share until the job ends. The short name saves memory.
    #[serde(default, rename = "job", skip_serializing_if = "is_default")]
    pub job_number: u64,
}

impl JobVersion {
    /// Returns the team of the job, and the principal whose rights the tasks of this version have.
    pub fn owner(&self) -> Owner {
        Owner { team: self.spec.name.team(), submitter: self.principal.clone() }
    }

    /// Returns the part of a new task's ID that precedes its index. Marathon's clients derive the app from it.
    pub(crate) fn task_id_prefix(&self) -> String {
        let name = &self.spec.name;
        if self.origin == JobOrigin::Native { name.without_slashes() } else { name.with_underscores() }
    }
}

/// The state of a job.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct JobRecord {
    /// Distinguishes the task IDs from those of a removed job with the same name.
    pub tag: String,
    /// The principal that has created the job; absent for administrators.
    #[serde(skip_serializing_if = "is_default")]
    pub owner: Option<String>,
    /// The number of the current version.
    pub version: u64,
    /// The serial number of the last task.
    #[serde(skip_serializing_if = "is_default")]
    pub launched: u64,
    /// The time at which the job was created, or started again.
    pub submitted_at: Time,
    /// The time from which the job ages in the queue, if it was held or has waited for other jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queued_at: Option<Time>,
    /// Since when resources have been idle for the job's reservation. Only a higher class can overtake it then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserved_since: Option<Time>,
    /// The client's token of the last change, by which a repeated request is recognized.
    #[serde(skip_serializing_if = "is_default")]
    pub token: Option<String>,
    /// Whether the dependencies were met.
    pub released: bool,
    /// Batch jobs: present while the job is held, with the right that its release needs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<Mandate>,
    /// Batch jobs: present until all running tasks have confirmed a new time limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) limit_delivery: Option<Box<LimitDelivery>>,
    /// Set as soon as it is decided. The remaining tasks are killed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome: Option<Outcome>,
    /// The time at which the job had a result and no task.
    #[serde(skip_serializing_if = "is_default")]
    pub ended_at: Option<Time>,
    /// Remove the job as soon as it has ended.
    #[serde(skip_serializing_if = "is_default")]
    pub purge: bool,
    /// Recent events, the oldest first.
    pub events: VecDeque<RecordedEvent>,
    /// Services: the last version whose instances all became ready.
    #[serde(skip_serializing_if = "is_default")]
    pub stable: Option<u64>,
    /// Services: the number of instances that the autoscaler has chosen.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scaled_to: Option<u32>,
    /// Services: present until all instances of the current version are ready.
    #[serde(skip_serializing_if = "is_default")]
    pub rollout: Option<Rollout>,
    /// Services: why the last update has failed. An automatic rollback retains it.
    #[serde(skip_serializing_if = "is_default")]
    pub update_failure: Option<String>,
    /// Services: the number of the run that precedes the tasks of the current version, once it exists.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) preparing_run: Option<NonZeroU64>,
    /// Delays after failures: by template and position for a service, and by element for a batch job.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub retries: BTreeMap<u64, Retry>,
    /// Batch jobs: the delay of all launches after one has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause: Option<Box<Retry>>,
    /// The results of the tasks or runs so far.
    #[serde(skip_serializing_if = "is_default")]
    pub tally: Sparse<Tally>,
    /// Scheduled jobs: the state of the schedule.
    #[serde(skip_serializing_if = "is_default")]
    pub timetable: Sparse<Timetable>,
    /// The number of network disks that each position has released. It is part of the name of the next disk.
    #[serde(default, skip_serializing_if = "is_default")]
    pub disk_generations: BTreeMap<u32, u64>,
    /// Services: the secrets and addresses that the tasks should have.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) inputs: Option<Box<super::configuration::SeenInputs>>,
    /// Present if a recovery of the cluster concerns the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) recovery: Option<Box<super::recovery::JobRecovery>>,
    /// The time at which an attached job is stopped, unless its client renews the lease.
    #[serde(skip)]
    pub(super) lease_ends_at: Option<Time>,
    /// The number of the last change of the job or of one of its tasks.
    #[serde(skip)]
    pub(super) revision: u64,
}

impl JobRecord {
    /// Reports whether the job has no result yet.
    pub fn is_active(&self) -> bool {
        self.outcome.is_none()
    }

    /// Reports whether the job has a result, while tasks or runs of it remain.
    pub fn is_stopping(&self) -> bool {
        self.outcome.is_some() && self.ended_at.is_none()
    }

    /// Returns the result as soon as it is decided.
    pub fn result(&self) -> Option<JobResult> {
        self.outcome.as_ref().map(|outcome| outcome.result)
    }

    /// Returns why the job has failed or was stopped. Empty if there is nothing to explain.
    pub fn result_reason(&self) -> &str {
        self.outcome.as_ref().map_or("", |outcome| &outcome.reason)
    }

    /// Reports whether the current version of a service has missed its deadline.
    pub fn is_overdue(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| rollout.failure.is_some())
    }
}

/// The result of a job with its reason. It is stored as a pair.
#[derive(Clone, Debug, Deserialize)]
pub struct Outcome {
    /// The way in which the job ends.
    pub result: JobResult,
    /// Empty if there is nothing to explain.
    pub reason: String,
}

impl Serialize for Outcome {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.result, &self.reason).serialize(serializer)
    }
}

/// An event in the life of a job. It is stored as a pair.
#[derive(Clone, Debug, Deserialize)]
pub struct RecordedEvent {
    /// The time of the event.
    pub at: Time,
    /// The rest of a sentence about the job.
    pub message: String,
}

impl Serialize for RecordedEvent {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.at, &self.message).serialize(serializer)
    }
}

/// The ways in which a job ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobResult {
    /// All tasks of a batch job have succeeded.
    Succeeded,
    /// A task has failed, or a dependency can never be met.
    Failed,
    /// A user has stopped the job, or its lease has expired.
    Stopped,
}

/// The progress of a service toward its current version.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Rollout {
    /// The highest number of ready instances so far.
    pub ready: usize,
    /// The time at which that number last grew.
    pub progress_at: Time,
    /// Whether the canaries were accepted, or none are needed.
    pub promoted: bool,
    /// Why the deadline has passed.
    pub failure: Option<String>,
}

/// The backoff after failures.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Retry {
    /// Number of failed attempts.
    pub failures: u32,
    /// The length of the last delay.
    pub delay: Duration,
    /// The end of the last delay.
    pub at: Time,
    /// Number of further runs that were no failed attempts, such as those after a preemption.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restarts: u32,
    /// Number of failures that were faults of the cluster.
    #[serde(default, skip_serializing_if = "is_default")]
    pub excused: u32,
    /// Services: whether the instance has failed several times in a row, and has not been ready for long since.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_failing: bool,
    /// The agents of the last failed attempts, the newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub agents: Vec<AgentId>,
    /// Services: the use of the limit for restarts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) limit: super::restarts::RestartCount,
}

/// A sign in a status update that the task is not at fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FaultSign {
    /// A GPU has failed, or the agent has restarted.
    Host,
    /// A registry or another server has a temporary error.
    Download,
}

api::share_defaults!(Tally, Timetable);

/// The results of a batch job's tasks, or of a scheduled job's runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Tally {
    /// Positions that need no further task. Waiting tasks have no records: they are the remaining positions.
    pub done: Ranges,
    /// Number of successful tasks or runs.
    pub succeeded: u64,
    /// Number of tasks or runs that have failed in their last attempt.
    pub failed: u64,
    /// The first ranges of failed indices.
    pub failed_indices: Ranges,
    /// The highest exit status of a failed task.
    pub exit_status: i32,
    /// Number of tasks that have failed or could not start, including those that were repeated. Services count them too.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failed_attempts: u64,
    /// Batch jobs: whether a task was launched.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_started: bool,
    /// Batch jobs: the tasks that were ended for a reason outside of them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) cut_short: CutShort,
}

/// The tasks of a batch job that its final message mentions besides the failed ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct CutShort {
    /// Number of cancelled elements. [`Tally::failed`] includes them.
    pub(super) cancelled: u64,
    /// The ranks that were killed after rank 0 had succeeded.
    pub(super) stopped_ranks: Ranges,
    /// The ranks that have failed after rank 0 had succeeded.
    pub(super) failed_ranks: Ranges,
}

/// The state of a schedule.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Timetable {
    /// The time at which the schedule was set.
    pub origin: Time,
    /// The time of the next run.
    pub next: Option<Time>,
    /// Number of runs that count against the repetitions of an interval.
    pub repetitions: u64,
    /// The scheduled time of a run that waits for the active one.
    pub queued: Option<Time>,
    /// The parents that have had a run since the last run of this job.
    pub parents_done: BTreeSet<JobId>,
    /// The end of the last successful run.
    pub last_success: Option<Time>,
    /// The end of the last failed run.
    pub last_failure: Option<Time>,
    /// Number of failed runs since the last successful one.
    pub consecutive_failures: u64,
}

/// A task of a job, together with its sidecars.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Instance {
    /// The ID at the master.
    pub id: TaskId,
    /// The framework that has launched the task.
    pub framework_id: FrameworkId,
    /// The agent that runs the task.
    pub agent_id: AgentId,
    /// The host name of the agent.
    pub host: String,
    /// The IP address of the agent.
    pub ip: String,
    /// The host port for each port of the job; 0 for a port that exists only in the network `cluster`.
    pub ports: Vec<u16>,
    /// The number of the instance, the position in the array, or the rank.
    pub position: u32,
    /// The number of the version that the task runs.
    pub version: u64,
    /// The template of that version.
    pub template: u64,
    /// The state in the last status update.
    pub state: TaskState,
    /// The last result of the health check.
    pub healthy: Option<bool>,
    /// The last result of the readiness check.
    pub passes_check: bool,
    /// The time at which the offer was accepted.
    pub launched_at: Time,
    /// The time at which the task was first reported as running.
    pub started_at: Option<Time>,
    /// Since when the task runs and passes all checks.
    pub ready_since: Option<Time>,
    /// Since when the agent does not respond.
    pub unreachable_since: Option<Time>,
    /// The time of the next kill, for a task that is being stopped.
    pub kill_at: Option<Time>,
    /// The time at which the task entered the history.
    pub ended_at: Option<Time>,
    /// The exit status of the command, if it has one.
    pub exit_status: Option<i32>,
    /// Whether the task has ended by a fault of its own.
    pub failed: bool,
    /// Whether the task has ended before it ran, or was lost right afterwards.
    pub launch_failed: bool,
    /// The message of the last status update.
    pub message: String,
    /// Whether the state was reported since the last subscription.
    #[serde(skip)]
    pub confirmed: bool,
    /// Whether the launch is held back until the agent has the network disk.
    #[serde(skip)]
    pub(super) awaits_disk: bool,
    /// The number of the last version whose time limit the executor has confirmed to this scheduler.
    #[serde(skip)]
    pub(super) confirmed_limit: u64,
    /// The reason of the last status update.
    pub reason: Option<Reason>,
    /// The address of the agent at the launch, as `ip:port`.
    pub agent_address: String,
    /// Batch jobs: the further containers, in the order of the job file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sidecars: Vec<SidecarTask>,
    /// The exact resources, if any of them are reserved or the task has a whole agent. Otherwise
    /// they follow from the version and the ports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub special_resources: Option<Resources>,
    /// The choice among the agent's GPUs, unless any unused ones will do.
    #[serde(default, skip_serializing_if = "is_default")]
    pub gpus: Option<Box<protocol::gpus::GpuPlan>>,
    /// The time at which the task was stopped for a more important job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preempted_at: Option<Time>,
    /// Set if the end of a container has pointed to a fault of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault_sign: Option<FaultSign>,
    /// Adopted instances: the hash of their description, until a version has the same one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) fingerprint: Option<u64>,
    /// Abandoned tasks: the key that the task had while it was active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) record_key: Option<String>,
    /// Present once the agent has reported the task as idle.
    #[serde(skip)]
    pub(super) idleness: Option<Box<super::idleness::TaskIdleness>>,
    /// The hash of the task's token, until the task ends.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) token_hash: Option<Box<[u8; 32]>>,
    /// Since when the agent of an unreachable task is registered again.
    #[serde(skip)]
    pub(super) agent_returned_at: Option<Time>,
    /// Present from the first end of a container until the task has its accounting record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) final_report: Option<Box<FinalReport>>,
    /// The facts about the task's element, while the task is active.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) element: Sparse<ElementNotes>,
    /// The number of the last change.
    #[serde(skip)]
    pub(super) revision: u64,
}

/// The facts for accounting in the terminal updates of a task's containers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct FinalReport {
    /// The last end, by the clock of its reporter.
    pub(crate) at: Option<Time>,
    /// The last measurement of all containers together.
    pub(crate) used: MeasuredUse,
}

/// A further container of a batch task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SidecarTask {
    /// The name in the job file.
    pub name: String,
    /// The state in the last status update.
    pub state: TaskState,
    /// The reason of the last status update.
    pub reason: Option<Reason>,
    /// Whether the container was reported as running.
    pub started: bool,
    /// The exit status of the command, if it has one.
    pub exit_status: Option<i32>,
    /// The message of the last status update.
    pub message: String,
}

impl SidecarTask {
    fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            state: TaskState::Staging,
            reason: None,
            started: false,
            exit_status: None,
            message: String::new(),
        }
    }
}

impl Instance {
    pub(crate) fn new(
        id: TaskId,
        framework_id: FrameworkId,
        agent_id: AgentId,
        version: &JobVersion,
    ) -> Self {
        let is_service = version.spec.kind() == JobKind::Service;
        let tracked = if is_service { &[] } else { version.spec.sidecars.as_slice() };
        Self {
            id,
            framework_id,
            agent_id,
            host: String::new(),
            ip: String::new(),
            ports: Vec::new(),
            position: 0,
            version: version.number,
            template: version.template,
            state: TaskState::Staging,
            healthy: None,
            passes_check: false,
            launched_at: Time::default(),
            started_at: None,
            ready_since: None,
            unreachable_since: None,
            kill_at: None,
            ended_at: None,
            exit_status: None,
            failed: false,
            launch_failed: false,
            message: String::new(),
            confirmed: true,
            awaits_disk: false,
            confirmed_limit: 0,
            reason: None,
            agent_address: String::new(),
            final_report: None,
            element: Sparse::default(),
            sidecars: tracked.iter().map(|sidecar| SidecarTask::new(&sidecar.name)).collect(),
            special_resources: None,
            gpus: None,
            preempted_at: None,
            fault_sign: None,
            fingerprint: None,
            record_key: None,
            idleness: None,
            token_hash: None,
            agent_returned_at: None,
            revision: 0,
        }
    }

    /// Reports whether the task should get traffic.
    pub fn is_serving(&self) -> bool {
        self.ready_since.is_some() && self.kill_at.is_none()
    }
}

/// The persistent volumes of an instance.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VolumeClaim {
    /// The label of the reservation, and the start of the volumes' IDs.
    pub id: String,
    /// The agent that has the volumes.
    pub agent_id: AgentId,
    /// The host name of that agent.
    pub host: String,
    /// The identity under which the volumes are reserved.
    pub reserver: Reserver,
    /// Whether a task has used the volumes. They are never created again then.
    pub created: bool,
    /// Since when the volumes wait for their destruction.
    pub released_at: Option<Time>,
}

/// The identity in a reservation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reserver {
    /// Absent for administrators.
    pub principal: Option<String>,
    /// The role for which the resources are reserved.
    pub role: Role,
}

/// A change of several services that clients of Marathon wait for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Deployment {
    /// The time of the change, which is its version for Marathon's clients.
    pub at: Time,
    /// The changed services, with their versions before the change.
    pub jobs: BTreeMap<JobId, Option<u64>>,
}

/// A group that was created through Marathon's API.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AppGroup {
    /// The time of the last change.
    pub at: Time,
    /// The principal that has created the group; absent for administrators.
    pub owner: Option<String>,
    /// Names of apps and groups.
    pub dependencies: Vec<String>,
}
