//! The records of a job and of its versions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::NonZeroU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api::job_file::{JobId, JobSpec, Sparse};
use libactor::Time;
use protocol::recovery::Epoch;
use protocol::task_files::TemplateNeeds;
use protocol::{AgentId, Owner, Ranges, TaskId, TeamName};
use serde::{Deserialize, Serialize};

use super::causes::{AttemptEnd, ClusterFault, EndCause, StopCause, TaskEnd};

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

/// A description of a job. Only its digests, an open size and its ending are added later.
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
    /// The job. It is stored as a file without its defaults, so a changed default also changes the stored jobs.
    pub spec: JobSpec,
    /// The API through which the version was submitted.
    pub origin: JobOrigin,
    /// The principal whose rights the tasks have; absent for administrators.
    pub principal: Option<String>,
    /// The service port for each port of a service.
    pub service_ports: Vec<u16>,
    /// The values of `container_port` that Meseta has chosen. An update by flags retains them, even if it names one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub chosen_ports: Sparse<ChosenPorts>,
    /// The kind of the change, such as "scaled to 3".
    pub note: String,
    /// Whether `spec.task.user` replaces the user of the job's images. The default, which is the submitter, does
    /// not.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sets_image_user: bool,
    /// The environment that the tasks inherit from the submitter.
    #[serde(default, skip_serializing_if = "is_default")]
    pub environment: Option<Box<EnvironmentReference>>,
    /// Whether the scheduler has yet to choose the CPUs and the memory that the job file leaves out.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_size_open: bool,
    /// The fingerprint of the submitted file, if it is not that of `spec`; see `recovery/identity.rs`. Services have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) submitted_fingerprint: Option<u64>,
    /// Services: whether the preceding version never became ready.
    #[serde(default, skip_serializing_if = "is_default")]
    pub follows_failure: bool,
    /// Services: whether tasks start only with a mount for each `VOLUME` of their image.
    #[serde(default, skip_serializing_if = "is_default")]
    pub requires_image_volumes: bool,
    /// The place of the uploaded files among those of all jobs with the same named volumes; see `admission/uploads.rs`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub uploaded_at: protocol::UnixTime,
    /// The builds of the images, as far as tasks have reported them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub digests: ImageDigests,
    /// The length of the lease, if the job is attached to a client.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lease: Option<Duration>,
    /// The number of the job in the cluster, which all versions share until the job ends. The short name saves memory.
    #[serde(default, rename = "job", skip_serializing_if = "is_default")]
    pub job_number: u64,
    /// The result of the job, if this is its last version and a later job has taken its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ending: Option<Box<JobEnding>>,
    /// The result of [`Self::file_needs`]. The files of a version never change.
    #[serde(skip)]
    pub(crate) parsed_needs: OnceLock<Arc<TemplateNeeds>>,
}

impl JobVersion {
    /// Returns the secrets and the services that the job's files name. Parses their templates only once.
    pub(crate) fn file_needs(&self) -> &Arc<TemplateNeeds> {
        self.parsed_needs.get_or_init(|| Arc::new(self.spec.task.file_needs()))
    }

    /// Reports whether the job is a service with a lease. Its client addresses the instances by their numbers, and the queue
    /// treats them as batch tasks.
    pub(crate) fn is_pool(&self) -> bool {
        self.lease.is_some() && self.spec.service().is_some()
    }

    /// Reports whether the job is a pool of workers: a service, or a gang.
    pub(crate) fn runs_workers(&self) -> bool {
        self.lease.is_some() && self.spec.task.has_worker_port()
    }

    /// Reports whether the job is a service that runs workers. Its size is a count, and no range of positions.
    pub(crate) fn counts_workers(&self) -> bool {
        self.is_pool() && self.runs_workers()
    }

    /// Reports whether an end is part of the normal life of a pool, so that it is no failure and causes no delay.
    pub(crate) fn expects_end(&self, end: AttemptEnd) -> bool {
        (end.cause == EndCause::Task(TaskEnd::TimeLimit) && self.is_pool())
            || (end.cause == EndCause::Cluster(ClusterFault::Drain) && self.counts_workers())
    }

    /// Reports whether the tasks would not work on an agent of Apache Mesos, which has no program for workers.
    pub(crate) fn needs_meseta_agent(&self) -> bool {
        self.spec.needs_meseta_agent() || self.runs_workers()
    }

    /// Reports whether the job is work that ends: a batch job or a pool.
    pub fn is_finite(&self) -> bool {
        self.spec.kind() == api::job_file::JobKind::Batch || self.is_pool()
    }

    /// Reports whether the tasks would restart for ever without their client, as those of a pool or of its gang do.
    pub(crate) fn needs_client(&self) -> bool {
        self.lease.is_some() && self.spec.batch().is_none_or(|batch| batch.retry.retries == u32::MAX)
    }

    /// Returns the team of the job, and the principal whose rights the tasks of this version have.
    pub fn owner(&self) -> Owner {
        Owner { team: self.spec.name.team(), submitter: self.principal.clone() }
    }

    /// Returns the submitter, or the Unix account for the job of an administrator.
    pub(crate) fn person(&self) -> &str {
        self.principal.as_ref().unwrap_or(&self.spec.task.user)
    }

    /// Returns the part of a new task's ID that precedes its index. Marathon's clients derive the app from it.
    pub(crate) fn task_id_prefix(&self) -> String {
        let name = &self.spec.name;
        if self.origin == JobOrigin::Native { name.without_slashes() } else { name.with_underscores() }
    }

    /// Returns the ID of a task. `tag` is that of its job.
    pub(crate) fn task_id(&self, position: u32, tag: &str, serial: u64) -> TaskId {
        format!("{}.{}.{tag}-{serial}", self.task_id_prefix(), self.spec.index(position)).into()
    }

    /// Makes this version replace all tasks, even if their description is the same.
    pub(crate) fn with_new_tasks(self, note: &str) -> Self {
        Self { template: self.number, configured_at: self.at, note: note.to_owned(), ..self }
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
    /// The final answers of the jobs in `after` that were removed, or whose names now belong to other jobs.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) settled: BTreeMap<JobId, SettledDependency>,
    /// Batch jobs: present while the job is held, with the right that its release needs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<Mandate>,
    /// Batch jobs: present until all running tasks have confirmed a new time limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) limit_delivery: Option<Box<LimitDelivery>>,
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
    pub(crate) preparing_run: Option<NonZeroU64>,
    /// Delays after failures: by template and position for a service, and by element for a batch job.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub retries: BTreeMap<u64, Retry>,
    /// Batch jobs: the delay of all launches after one has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause: Option<Box<Retry>>,
    /// Batch jobs: whether a retry has waited in vain for another agent. No retry waits again until one gets such an agent.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) has_lost_patience: bool,
    /// The hash of what the last failed launch has needed, if that had worked before. A new leader may lack that history.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) proven_need: u64,
    /// Services with volumes of their own: set until an instance has been ready. A record without this hint counts as one of a
    /// service that has data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_first_start: bool,
    /// The results of the tasks or runs so far.
    #[serde(skip_serializing_if = "is_default")]
    pub tally: Sparse<Tally>,
    /// Scheduled jobs: the state of the schedule.
    #[serde(skip_serializing_if = "is_default")]
    pub timetable: Sparse<Timetable>,
    /// The number of network disks that each position has released. It is part of the name of the next disk.
    #[serde(default, skip_serializing_if = "is_default")]
    pub disk_generations: BTreeMap<u32, u32>,
    /// Services: the secrets and addresses that the tasks should have.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) inputs: Option<Box<SeenInputs>>,
    /// Present if a recovery of the cluster concerns the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) recovery: Option<Box<JobRecovery>>,
    /// The time at which an attached job is stopped, unless its client renews the lease.
    #[serde(skip)]
    pub(crate) lease_ends_at: Option<Time>,
    /// The number of the last change of the job or of one of its tasks.
    #[serde(skip)]
    pub(crate) revision: u64,
}

impl JobRecord {
    /// Gives an unfinished update its whole deadline again.
    pub(crate) fn restart_deadline(&mut self, now: Time) {
        if let Some(rollout) = &mut self.rollout {
            rollout.progress_at = now;
        }
    }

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

/// The meaning of an ended job for another job that waits for it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SettledDependency {
    /// Whether all conditions on the ended job are met.
    pub(crate) is_met: bool,
    /// The elements of the waiting array whose counterparts have not succeeded.
    pub(crate) failed: Ranges,
    /// Whether `failed` omits the elements that other answers have.
    pub(crate) is_abridged: bool,
}

/// The numbers of ports that the user has left to Meseta. Most jobs have none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ChosenPorts(pub Vec<u16>);

/// The part of a [`JobRecord`] that outlasts the reuse of the job's name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct JobEnding {
    /// The number of the job's first version.
    pub(crate) first_version: u64,
    pub(crate) submitted_at: Time,
    pub(crate) ended_at: Time,
    pub(crate) outcome: Outcome,
    pub(crate) tally: Tally,
}

/// The result of a job with its reason. It is stored as a pair.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Outcome {
    /// The way in which the job ends.
    pub result: JobResult,
    /// Empty if there is nothing to explain.
    pub reason: String,
}

impl JobResult {
    /// Returns the cause with which the remaining tasks of the job are stopped.
    pub(crate) fn stop_cause(self) -> StopCause {
        match self {
            Self::Stopped => StopCause::JobStopped,
            Self::Succeeded | Self::Failed => StopCause::JobEnded,
        }
    }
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
    pub(crate) limit: RestartCount,
}

api::share_defaults!(ChosenPorts, Tally, Timetable);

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
    pub(crate) cut_short: CutShort,
}

/// The tasks of a batch job that its final message mentions besides the failed ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct CutShort {
    /// Number of cancelled elements. [`Tally::failed`] includes them.
    pub(crate) cancelled: u64,
    /// The ranks that were killed after rank 0 had succeeded.
    pub(crate) stopped_ranks: Ranges,
    /// The ranks that have failed after rank 0 had succeeded.
    pub(crate) failed_ranks: Ranges,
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

/// The right with which a client adjusts, holds or releases a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Mandate {
    /// The client deploys in the job's team.
    Member,
    /// The client is an operator or an administrator, and can make exceptions from the team's limits.
    Operator,
}

/// A new time limit that not all running tasks have confirmed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LimitDelivery {
    /// The number of the version that has changed the limit.
    pub(crate) version: u64,
    pub(crate) limit: Duration,
    /// The serial number of the last task that was launched with another limit.
    pub(crate) last_task: u64,
    /// The time at which the messages are repeated.
    #[serde(skip)]
    pub(crate) repeat_at: Time,
}

/// The builds that the tasks of a version run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageDigests {
    /// Digests by the names of the images in the job file.
    pub by_name: BTreeMap<String, String>,
    /// Whether a task has started without all digests. Archives and the agents of Apache Mesos report none.
    pub is_incomplete: bool,
    /// Whether the images without a digest are pulled again, as with `force_pull`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bypasses_cache: bool,
}

/// A version's reference to its environment. No response may contain it, because the digests of release 0.3.0 confirm a guess.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnvironmentReference {
    pub(crate) digests: Vec<String>,
    pub(crate) umask: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) group: Option<u32>,
}

/// Sets a job aside until it gets a new version or is removed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PanicMark {
    /// The message of the first panic.
    pub(crate) message: String,
    /// Whether the event about the mark was published.
    pub(crate) is_reported: bool,
}

/// The inputs whose change replaces the tasks of a service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SeenInputs {
    /// The stamps of the secrets.
    pub(crate) secrets: BTreeMap<String, u64>,
    /// The hashes of the addresses, by the names of their services.
    pub(crate) addresses: BTreeMap<String, u64>,
    /// The serial number of the last task that was launched before the last change.
    pub(crate) outdated_until: u64,
    /// The last change, such as "the secret 'db' changed".
    pub(crate) cause: String,
    /// Whether the job's failure is that of a rewrite, which the next successful one clears.
    pub(crate) has_failed_rewrite: bool,
}

/// The part of a job's record that concerns one recovery.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct JobRecovery {
    /// The epoch to which the flags apply.
    pub(crate) epoch: Epoch,
    /// Whether a user has submitted the job in that epoch, so that its description is current.
    pub(crate) is_submitted: bool,
    /// Whether that submission has created the job, or started it again.
    pub(crate) is_fresh: bool,
    /// Whether the hold no longer applies to the job.
    pub(crate) is_exempt: bool,
    /// Whether the user was warned of volumes that may be incomplete. The next submission accepts them.
    pub(crate) has_doubtful_copies: bool,
    /// Whether the user was warned that a missing agent may have the job's volume. The next submission accepts a new one.
    #[serde(default)]
    pub(crate) may_lack_volume: bool,
    /// Whether the job has had all its volumes since the recovery, so that further ones are new.
    #[serde(default)]
    pub(crate) has_all_volumes: bool,
    /// The reason why the job is not reviewed before its next submission.
    pub(crate) blocker: Option<String>,
    /// The agent of an earlier run, if that run is the only reason for the blocker.
    pub(crate) awaited_agent: Option<protocol::AgentId>,
}

/// The reason why an instance does not start again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum InstanceEnd {
    /// It has exited with status 0, and restarts only after failures.
    Finished,
    /// It has failed after its last permitted restart.
    Exhausted,
}

/// The failures of an instance that count against its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct RestartCount {
    /// The time of the first failure in the present window.
    pub(crate) since: Time,
    pub(crate) failures: u32,
    pub(crate) end: Option<InstanceEnd>,
}

/// Returns the team whose members may see and stop a job. The job of a principal is in the team `default` if it is
/// older than the teams of the cluster.
pub fn responsible_team(name: &JobId, principal: Option<&str>) -> TeamName {
    let team = name.team();
    principal.filter(|_| team.is_default()).map_or(team, TeamName::personal)
}

/// Omits a field from the stored form. Each master has several copies of that form in memory.
pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
