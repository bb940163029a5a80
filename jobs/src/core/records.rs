//! The durable state of the scheduler. A new field needs a default, so that older records stay readable.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use libactor::Time;
use protocol::{AgentId, FrameworkId, Ranges, Role, TaskId, TaskState};
use serde::{Deserialize, Serialize};

use super::ImageDigests;
use super::table::{Table, job_of, key};
use crate::spec::JobSpec;

/// Declares the tables, in the order in which their records are written: a record refers only to earlier ones.
macro_rules! tables {
    ($($(#[$doc:meta])* $table:ident: $variant:ident($value:ty),)*) => {
        /// A record of any table.
        #[derive(Clone, Debug, Serialize, Deserialize)]
        pub enum StoredRecord {
            $($variant($value),)*
        }

        /// All durable state.
        #[derive(Debug, Default)]
        pub struct Tables {
            $($(#[$doc])* pub $table: Table<$value>,)*
        }

        impl Tables {
            /// Adds a record under the key with which it was written.
            pub fn restore(&mut self, key: &str, record: StoredRecord) {
                let key = key.split_once('/').map_or(key, |(_, key)| key).to_owned();
                match record {
                    $(StoredRecord::$variant(value) => self.$table.restore(key, value),)*
                }
            }

            pub(super) fn have_changed(&self) -> bool {
                $(self.$table.has_changed())||*
            }

            /// Returns the changed records, and then the removed ones in reverse order. Every prefix of the list is consistent.
            pub(super) fn take_changes(&mut self) -> Vec<(String, Option<StoredRecord>)> {
                let (mut written, mut removed) = (Vec::new(), Vec::new());
                $(for (key, value) in self.$table.take_changes() {
                    let list = if value.is_some() { &mut written } else { &mut removed };
                    list.push((format!("{}/{key}", stringify!($table)), value.map(StoredRecord::$variant)));
                })*
                written.extend(removed.into_iter().rev());
                written
            }
        }
    };
}

tables! {
    /// Frameworks by ID.
    frameworks: Framework(Tenant),
    /// Versions by job and number.
    versions: Version(Arc<JobVersion>),
    /// Jobs by name.
    jobs: Job(JobRecord),
    /// Volumes by job and position; those that wait for their destruction by ID.
    volumes: Volume(VolumeClaim),
    /// Unreachable tasks that were replaced, by task ID. They are killed if they return.
    abandoned: Abandoned(Instance),
    /// Recently ended tasks by job and serial number.
    ended: Ended(Instance),
    /// Active tasks by job and serial number.
    tasks: Task(Instance),
    /// Marathon's unfinished deployments by ID.
    deployments: Deployment(Deployment),
    /// Marathon's groups by name.
    groups: Group(AppGroup),
}

impl Tables {
    /// Returns the key of a record that refers to a missing one.
    pub(crate) fn dangling(&self) -> Option<String> {
        let has_version = |name: &str, number| {
            self.versions.contains_key(&key(name, number)) && self.jobs.contains_key(name)
        };
        let job = self.jobs.iter().find(|(name, job)| {
            !job.stable.into_iter().chain([job.version]).all(|number| has_version(name, number))
        });
        let task = self.tasks.iter().find(|(key, task)| {
            !has_version(job_of(key), task.version)
                || !self.frameworks.contains_key(task.framework_id.as_str())
        });
        job.map(|(name, _)| format!("jobs/{name}")).or(task.map(|(key, _)| format!("tasks/{key}")))
    }
}

/// The identity under which tasks are launched. Each one is a framework, so that the master applies shares, quotas and permissions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Tenant {
    /// The name of the framework.
    pub name: String,
    /// Absent for administrators.
    pub principal: Option<String>,
    pub user: String,
    pub role: Role,
    /// Whether the framework launches gangs, one at a time.
    pub gangs: bool,
}

/// The API through which a job was submitted, with the JSON that it shows for the job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobOrigin {
    #[default]
    Native,
    App(String),
    Pod(String),
    Chronos(String),
}

impl JobOrigin {
    /// Returns the JSON of another API; empty for Meseta's own.
    pub fn document(&self) -> &str {
        match self {
            Self::Native => "",
            Self::App(json) | Self::Pod(json) | Self::Chronos(json) => json,
        }
    }

    /// Returns the name of the framework, which is a part of the tasks' names in DNS.
    pub fn framework(&self) -> &'static str {
        match self {
            Self::Native => "jobs",
            Self::App(_) | Self::Pod(_) => "marathon",
            Self::Chronos(_) => "chronos",
        }
    }
}

/// A description of a job. Only its digests are added later.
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
    pub spec: JobSpec,
    pub origin: JobOrigin,
    /// The principal whose rights the tasks have; absent for administrators.
    pub principal: Option<String>,
    /// The service port for each port of a service.
    pub service_ports: Vec<u16>,
    /// The kind of the change, such as "scaled to 3".
    pub note: String,
    /// Whether `spec.user` replaces the user of the job's images. The default, which is the submitter, does not.
    #[serde(default)]
    pub sets_image_user: bool,
    #[serde(default)]
    pub digests: ImageDigests,
}

impl JobVersion {
    pub(crate) fn tenant(&self) -> Tenant {
        let (name, principal) = (self.origin.framework().to_owned(), self.principal.clone());
        Tenant {
            name,
            principal,
            user: protocol::container::host_account(&self.spec.user).to_owned(),
            role: self.spec.role(),
            gangs: self.spec.nodes.is_some(),
        }
    }
}

/// The state of a job.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct JobRecord {
    /// Distinguishes the task IDs from those of a removed job with the same name.
    pub tag: String,
    /// The principal that has created the job; absent for administrators.
    pub owner: Option<String>,
    /// The number of the current version.
    pub version: u64,
    /// The serial number of the last task.
    pub launched: u64,
    pub submitted_at: Time,
    /// The client's token of the last change, by which a repeated request is recognized.
    pub token: Option<String>,
    /// Whether the dependencies were met.
    pub released: bool,
    /// Set as soon as it is decided. The remaining tasks are killed.
    pub result: Option<(JobResult, String)>,
    /// The time at which the job had a result and no task.
    pub ended_at: Option<Time>,
    /// Remove the job as soon as it has ended.
    pub purge: bool,
    /// Recent events, the oldest first.
    pub events: VecDeque<(Time, String)>,
    /// Services: the last version whose instances all became ready.
    pub stable: Option<u64>,
    /// Services: present until all instances of the current version are ready.
    pub rollout: Option<Rollout>,
    /// Services: why the last update has failed. An automatic rollback retains it.
    pub update_failure: Option<String>,
    /// Delays after failures: by template for a service, by position for a batch job, and under 0 for a gang.
    pub retries: BTreeMap<u64, Retry>,
    /// Batch jobs: the delay of all launches after one has failed.
    pub pause: Option<Retry>,
    pub tally: Tally,
    pub timetable: Timetable,
}

/// The ways in which a job ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobResult {
    Succeeded,
    Failed,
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
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Retry {
    pub failures: u32,
    pub delay: Duration,
    pub at: Time,
}

/// The results of a batch job's tasks, or of a scheduled job's runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Tally {
    /// Positions that need no further task. Waiting tasks have no records: they are the remaining positions.
    pub done: Ranges,
    pub succeeded: u64,
    pub failed: u64,
    /// The first ranges of failed indices.
    pub failed_indices: Ranges,
    /// The highest exit status of a failed task.
    pub exit_status: i32,
}

/// The state of a schedule.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Timetable {
    /// The time at which the schedule was set.
    pub origin: Time,
    pub next: Option<Time>,
    /// Number of runs that count against the repetitions of an interval.
    pub repetitions: u64,
    /// The scheduled time of a run that waits for the active one.
    pub queued: Option<Time>,
    /// The parents that have had a run since the last run of this job.
    pub parents_done: BTreeSet<String>,
    pub last_success: Option<Time>,
    pub last_failure: Option<Time>,
    pub consecutive_failures: u64,
}

/// A task of a job, together with its sidecars.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Instance {
    pub id: TaskId,
    pub framework_id: FrameworkId,
    pub agent_id: AgentId,
    pub host: String,
    /// The IP address of the agent.
    pub ip: String,
    /// The host port for each port of the job.
    pub ports: Vec<u16>,
    /// The number of the instance, the position in the array, or the rank.
    pub position: u32,
    pub version: u64,
    pub template: u64,
    pub state: TaskState,
    pub healthy: Option<bool>,
    /// The last result of the readiness check.
    pub passes_check: bool,
    pub launched_at: Time,
    pub started_at: Option<Time>,
    /// Since when the task runs and passes all checks.
    pub ready_since: Option<Time>,
    pub unreachable_since: Option<Time>,
    /// The time of the next kill, for a task that is being stopped.
    pub kill_at: Option<Time>,
    pub ended_at: Option<Time>,
    pub exit_status: Option<i32>,
    /// Whether the task has ended by a fault of its own.
    pub failed: bool,
    /// Whether the task has ended before it ran, or was lost right afterwards.
    #[serde(default)]
    pub launch_failed: bool,
    pub message: String,
    /// Whether the state was reported since the last subscription.
    #[serde(skip)]
    pub confirmed: bool,
}

impl Instance {
    pub(crate) fn new(
        id: TaskId,
        framework_id: FrameworkId,
        agent_id: AgentId,
        version: &JobVersion,
    ) -> Self {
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
    pub agent_id: AgentId,
    pub host: String,
    pub tenant: Tenant,
    /// Whether a task has used the volumes. They are never created again then.
    pub created: bool,
    /// Since when the volumes wait for their destruction.
    pub released_at: Option<Time>,
}

/// A change of several services that clients of Marathon wait for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Deployment {
    pub at: Time,
    /// The changed services, with their versions before the change.
    pub jobs: BTreeMap<String, Option<u64>>,
}

/// A group that was created through Marathon's API.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AppGroup {
    pub at: Time,
    pub owner: Option<String>,
    /// Names of apps and groups.
    pub dependencies: Vec<String>,
}
