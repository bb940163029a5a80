//! The durable state of the scheduler. Later releases read these records: `docs/internals/upgrades.md` explains how to add a field.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::job_file::JobId;
use api::jobs::JobRow;
use api::usage::{EndedTask, JOB_OUTBOX, OUTBOX};
use libactor::Time;
use protocol::{AgentId, FrameworkId, TaskId};
use serde::{Deserialize, Serialize};

use super::attempt::Attempt;
use super::cluster::{
    AppGroup, Deployment, EnvironmentKey, FrameworkRecord, NumberCounter, Quarantine, ShareKey, ShareRecord,
    SubnetLease,
};
use super::events::{EventId, LoggedEvent, NoticeKey, ReceiverKey, ReceiverRecord, Shortage};
use super::hosts::HostRecord;
use super::indexes::KeyIndex;
use super::job::{JobRecord, JobVersion, PanicMark};
use super::keys::{RecordKey, TaskKey, VersionKey, VolumeKey};
use super::table::{ChargedRecord, Table};
use super::task_index::TaskIndex;
use super::unreadable::UnreadableJobs;
use super::version_index::VersionIndex;
use super::volumes::{DiskClaim, UnownedVolume, VolumeClaim};
use crate::limits::PATTERN_BYTES_PER_STORED_BYTE;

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
    ($($(#[$doc:meta])* $table:ident: $variant:ident($key:ty => $value:ty $(, $index:ty)?),)*) => {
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
            $($(#[$doc])* pub $table: Table<$key, $value $(, $index)?>,)*
            /// The key of each active task.
            pub(super) task_keys: BTreeMap<TaskId, TaskKey>,
            /// The accounting records for the next write.
            pub(crate) outbox: Vec<EndedTask>,
            /// The rows of ended elements for the next write.
            pub(crate) ended_rows: Vec<JobRow>,
            /// Limits the steps in those rows.
            pub(crate) step_budget: super::step_budget::StepBudget,
            /// The jobs with records that cannot be read.
            pub(crate) unreadable: UnreadableJobs,
            /// The stored jobs that are not in the tables yet.
            pub(super) encoded: super::encoded::EncodedJobs,
        }

        impl Tables {
            /// The names of all tables.
            pub const NAMES: &[&str] = &[$(stringify!($table)),*];

            /// Collects a record under the key with which it was written. Returns whether that key is
            /// well-formed. `json_bytes` is the length of its JSON, including the name of its kind.
            #[must_use]
            pub fn restore(&mut self, key: &str, record: StoredRecord, json_bytes: usize) -> bool {
                let Some((table, key)) = key.split_once('/') else { return false };
                match record {
                    $(StoredRecord::$variant(value) => {
                        let wrapping = concat!("{\"", stringify!($variant), "\":}").len();
                        table == stringify!($table) && self.$table.restore(key, value, json_bytes.saturating_sub(wrapping))
                    })*
                    StoredRecord::Accounting(_) | StoredRecord::EndedRow(_) => false,
                }
            }

            /// Adds the records that [`Self::restore`] has collected.
            pub fn finish_restore(&mut self) {
                $(self.$table.finish_restore();)*
            }

            /// Adds a key to the next write, which stores the present record or removes the key.
            pub(crate) fn rewrite(&mut self, key: &str) {
                $(if let Some(key) = key.strip_prefix(concat!(stringify!($table), "/")).and_then(RecordKey::parse) {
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

            /// Returns the number of records that scans have visited so far. It measures their cost without a clock.
            pub fn visits(&self) -> u64 {
                [$(self.$table.visits()),*].into_iter().sum()
            }

            pub(crate) fn check_indexes(&self) {
                $(self.$table.check_index();)*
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
    /// The parts of the submitters' environments. Only launches may read them, and they are stored with a seal.
    environments: Environment(EnvironmentKey => api::jobs::SubmitterEnvironment),
    /// The retained versions of all jobs.
    versions: Version(VersionKey => Arc<JobVersion>, VersionIndex),
    /// The jobs, including the runs of scheduled jobs. They are boxed, because about half of the slots in a map are empty.
    jobs: Job(JobId => Box<JobRecord>, KeyIndex<Time, JobId>),
    /// The persistent volumes of instances, and those that wait for their destruction.
    volumes: Volume(VolumeKey => VolumeClaim, KeyIndex<AgentId, VolumeKey>),
    /// Unreachable tasks that were replaced. They are killed if they return.
    abandoned: Abandoned(TaskId => Attempt, KeyIndex<AgentId, TaskId>),
    /// Tasks that have recently ended.
    ended: Ended(TaskKey => Attempt, KeyIndex<Time, TaskKey>),
    /// Tasks that have not ended.
    tasks: Task(TaskKey => Attempt, TaskIndex),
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
    recoveries: Recovery(u64 => super::ConfirmedRecovery),
    /// The volumes that wait for their jobs, by the hashes of their IDs. Their agents may be away at the submission.
    unowned_volumes: UnownedVolume(u64 => UnownedVolume),
    /// The times at which disks were released, by the hashes of their IDs. The ledgers of agents may still name them.
    disk_releases: DiskRelease(u64 => Time),
    /// The network disks of instances, and those that wait for their deletion.
    disks: Disk(VolumeKey => DiskClaim),
    /// The counter of job numbers.
    numbers: Numbers(u64 => NumberCounter),
    /// The subnets of the agents in the network `cluster`.
    subnets: Subnet(AgentId => SubnetLease),
    /// The virtual addresses of services and of named VIPs.
    addresses: VirtualAddress(JobId => std::net::Ipv4Addr),
    /// The jobs that have made the scheduler panic.
    panics: Panic(JobId => PanicMark),
    /// The hosts that are away, closed or broken.
    hosts: Host(AgentId => HostRecord),
}

impl ChargedRecord for LoggedEvent {}
impl ChargedRecord for Time {}
impl ChargedRecord for ReceiverRecord {}
impl ChargedRecord for FrameworkRecord {}
impl ChargedRecord for api::jobs::SubmitterEnvironment {}
impl ChargedRecord for VolumeClaim {}
impl ChargedRecord for UnownedVolume {}
impl ChargedRecord for Deployment {}
impl ChargedRecord for AppGroup {}
impl ChargedRecord for Shortage {}
impl ChargedRecord for Quarantine {}
impl ChargedRecord for ShareRecord {}
impl ChargedRecord for super::ConfirmedRecovery {}
impl ChargedRecord for DiskClaim {}
impl ChargedRecord for NumberCounter {}
impl ChargedRecord for SubnetLease {}
impl ChargedRecord for std::net::Ipv4Addr {}
impl ChargedRecord for PanicMark {}
impl ChargedRecord for HostRecord {}

impl ChargedRecord for JobVersion {
    const IS_NUMEROUS: bool = true;

    fn memory_charge(&self) -> u64 {
        let constraints = self.spec.placement.constraints.iter().chain(&self.spec.placement.prefer);
        let bytes: usize = constraints.map(|constraint| constraint.pattern_bytes()).sum();
        bytes as u64 / PATTERN_BYTES_PER_STORED_BYTE
    }
}

impl ChargedRecord for Box<JobRecord> {
    const IS_NUMEROUS: bool = true;
}

impl ChargedRecord for Attempt {
    const IS_NUMEROUS: bool = true;
}
