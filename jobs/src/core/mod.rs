//! The scheduler as a machine: it compares what runs with what the job files ask for.
//!
//! ```text
//!   a change, a status update, a timer ──► review of the job ──► kills, runs, results
//!                                                 │
//!                                              demand ──► queue ──► placement ──► new task records
//!
//!   changed records ──► Output::Persist ──► Input::Persisted ──► launches, kills, acknowledgements, responses
//! ```
//!
//! A review depends only on the records, so a new leader continues every update and schedule by reviewing all
//! jobs. No effect leaves the machine before its records are durable: a task is recorded before it is
//! launched, and its end before it is acknowledged.
//!
//! | module | content |
//! |---|---|
//! | `records`, `keys`, `table` | the durable state |
//! | `loader`, `unreadable` | records that are damaged, or of a newer release |
//! | `panics` | jobs that have made the scheduler panic |
//! | `submissions`, `changes`, `deployments` | requests of users |
//! | `adjustments`, `allowances` | holds and new time limits; the classes and times that teams may use |
//! | `applications` | groups of jobs that change together |
//! | `catalog` | indexes for lists and lookups |
//! | `teams`, `claims`, `room` | the policy, the host names and ports of teams, and their limits |
//! | `review`, `service`, `batch`, `scheduled` | decisions about a job |
//! | `every_agent`, `before_update`, `restarts` | services on all agents, migrations, and limits for restarts |
//! | `dependencies` | the conditions for a job's entry into the queue |
//! | `numbers`, `elements`, `rows` | job numbers; results, requeues and lists of single array tasks |
//! | `backoff`, `faults` | delays after failures; faults of the cluster, and the quarantine of agents |
//! | `leases`, `revisions` | clients that follow a job |
//! | `framework`, `roles`, `updates`, `pods` | the subscription, reconciliation and status updates |
//! | `queue` | the order of waiting jobs, the choice of agents, reservations and launches |
//! | `recovery` | the hold after a restore, and the adoption of tasks and volumes |
//! | `volumes` | the creation and destruction of persistent volumes |
//! | `inventory`, `volume_orders`, `borrowing` | the list of all volumes, their growth and removal, and their use by other jobs |
//! | `disks` | network disks, which follow their instances |
//! | `environments` | the variables that tasks inherit from their submitters |
//! | `credentials` | the keys and tokens of jobs with steps |
//! | `ingress` | the reports of load balancers, conflicts of routes, and the states of addresses |
//! | `idleness` | the end of idle sessions, and of jobs with idle GPUs |
//! | `autoscaler` | the number of instances that the load of a service needs |
//! | `network` | subnets, virtual addresses, and the directory of the network `cluster` |
//! | `configuration` | updates and new files after a change of secrets or addresses |
//! | `digests` | the builds of images that versions record |
//! | `explain` | reasons for waiting |
//! | `events` | the log of events, and notifications |
//! | `clock` | clocks that were wrong, or are set |
//! | `history` | removal of old records |

mod adjustments;
mod allowances;
mod applications;
mod autoscaler;
mod backoff;
mod batch;
mod before_update;
mod borrowing;
mod catalog;
mod changes;
mod claims;
mod clock;
mod configuration;
mod credentials;
mod dependencies;
mod deployments;
mod digests;
mod disks;
mod elements;
mod environments;
mod events;
mod every_agent;
mod explain;
mod faults;
mod framework;
mod history;
mod idleness;
mod ingress;
mod inventory;
mod keys;
mod leases;
mod loader;
mod named_volumes;
mod network;
mod numbers;
mod panics;
mod pods;
mod queue;
mod records;
mod recovery;
mod restarts;
mod review;
mod revisions;
mod roles;
mod room;
mod rows;
mod scheduled;
mod service;
mod submissions;
mod table;
mod teams;
#[cfg(test)]
mod tests;
mod unreadable;
mod updates;
mod volume_orders;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use access::{AccessPolicy, Acls};
use api::events::EventKind;
use api::job_file::JobId;
use libactor::{Machine, Random, RequestId, Time, Timers};
use protocol::messages::Call;
use protocol::planning::ClusterUpdate;
use protocol::{FrameworkId, FrameworkInfo, TaskId, TaskStatus};
use scheduler_driver::core::Callback;

pub use adjustments::Mandate;
pub use catalog::JobCatalog;
pub(crate) use catalog::{merge, responsible_team};
pub use changes::Refusal;
pub use configuration::SecretIndex;
pub use credentials::MasterContact;
pub(crate) use credentials::is_plain_script;
pub use deployments::DeploymentStage;
pub use digests::ImageDigests;
pub(crate) use disks::DiskStep;
pub use disks::{DiskCall, DiskClaim, DiskProfile, DiskReply, DiskZone, PluginVolume};
pub use environments::{EnvironmentKey, EnvironmentParts, EnvironmentReference};
pub(crate) use events::TeamActivity;
pub use events::{
    DeliveryAbilities, DeliveryFailure, EventId, LoggedEvent, NoticeKey, Notification, ReceiverKey,
    ReceiverRecord, Shortage,
};
pub use explain::Wait;
pub use faults::Quarantine;
pub(crate) use ingress::{CertificateCondition, CertificateNeed, CertificateNeeds};
pub use keys::{TaskKey, VersionKey, VolumeKey};
pub(crate) use loader::TableLoader;
pub(crate) use network::group_of;
pub use network::{ClusterRange, InvalidClusterRange, SubnetLease};
pub use numbers::{JobPart, NumberCounter};
pub use panics::PanicMark;
pub(crate) use panics::{JobFocus, PanicSite, RecentPanics, SchedulerPanic};
pub(crate) use queue::ShareBalance;
pub use queue::{Obstacle, ShareKey, ShareRecord, ShareSettings, UnfitAgent};
pub use records::{
    AppGroup, Deployment, Instance, JobOrigin, JobRecord, JobResult, JobVersion, RecordChange, SidecarTask,
    StoredRecord, Tables,
};
pub use submissions::Submission;

use crate::limits::{MAX_CLOCK_SKEW, MAX_EVENTS, MAX_MESSAGE_CHARS};
use framework::Subscription;
use queue::JobQueue;
use records::RecordedEvent;
use revisions::Revisions;

/// Facts for the scheduler. Users change jobs with methods such as [`Jobs::submit`].
#[derive(Clone, Debug)]
pub enum Input {
    /// The driver reports an event. Late events of a removed framework are ignored.
    Driver(FrameworkId, Callback),
    /// The changes of the agents and roles. The first update of a term must be complete, and one must follow at least
    /// every second while [`Jobs::needs_agents`] holds.
    Cluster(ClusterUpdate),
    /// The last [`Output::Persist`] is durable. If it fails instead, the machine must be recovered from the
    /// store.
    Persisted {
        /// Size of all stored records.
        bytes: u64,
    },
    /// Requests [`Output::Durable`] for all changes so far.
    Confirm(RequestId),
    /// The result of an [`Output::Deliver`].
    Delivered(ReceiverKey, Result<(), DeliveryFailure>),
    /// The result of an [`Output::Disk`].
    Disk(Box<DiskCall>, DiskReply),
}

/// Instructions for the edge, to be executed in order.
#[derive(Clone, Debug)]
pub enum Output {
    /// Write and remove records, unless another scheduler has written any. One such output is pending at a
    /// time.
    Persist(Vec<RecordChange>),
    /// Start a driver with explicit acknowledgements and suppressed roles, in place of any earlier one. The
    /// description has an ID.
    Subscribe(FrameworkInfo),
    /// Stop the driver, and remove its framework.
    Teardown,
    /// Send a call through the driver.
    Call(Call),
    /// The response to [`Input::Confirm`].
    Durable(RequestId),
    /// Inform the subscribers of events.
    Notify(JobEvent),
    /// Try once to send a webhook or a mail, and report [`Input::Delivered`].
    Deliver(Notification),
    /// Try once to call the controller of a CSI plugin, and report [`Input::Disk`].
    Disk(Box<DiskCall>),
}

/// A change that clients can subscribe to.
#[derive(Clone, Debug)]
pub enum JobEvent {
    /// A version has become the current one.
    Submitted(Arc<JobVersion>),
    /// The job has a result, and no task left.
    Ended(Arc<JobVersion>),
    /// A task has another state, or is being stopped.
    Task(Arc<JobVersion>, Instance),
    /// The health check of a task has another result.
    Health(Arc<JobVersion>, Instance),
    /// A deployment has started or ended.
    Deployment {
        /// The ID of the deployment, with its team.
        id: JobId,
        /// The services that it changes.
        deployment: Deployment,
        /// The moment that it has reached.
        stage: DeploymentStage,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Alarm {
    Review(JobId),
    Shortage(JobId),
    Autoscale(JobId),
    Delivery(ReceiverKey),
    Mailbox(events::TeamMailbox),
    Disk(VolumeKey),
    Directory,
    Subnets,
    Inputs(JobId),
    Pass,
    Quarantine(protocol::AgentId),
    Reconcile,
    Subscribe,
    Sweep,
}

/// The scheduler of all jobs.
#[derive(Debug)]
pub struct Jobs {
    tables: Tables,
    policy: AccessPolicy,
    focus: JobFocus,
    pub(crate) recent_panics: RecentPanics,
    /// The unacknowledged ends of the tasks of marked jobs, until the thaw. Agents repeat them after a failover.
    deferred_ends: BTreeMap<JobId, BTreeMap<TaskId, TaskStatus>>,
    /// Whether an administrator requests the present change, so that no limit of a team applies to it.
    serves_admin: bool,
    /// Whether an operator is adjusting a job, so that it may exceed the classes and times of its team.
    grants_exception: bool,
    /// The jobs that the present request removes from their application. Its other jobs may take their ports and names.
    leaving: BTreeSet<JobId>,
    catalog: JobCatalog,
    claims: claims::ClaimIndex,
    pub(crate) ingress: ingress::IngressMemory,
    activity: BTreeMap<protocol::TeamName, TeamActivity>,
    deliveries: events::DeliveryQueue,
    /// The settings by which new rules for notifications are checked.
    pub(crate) delivery_abilities: DeliveryAbilities,
    /// The settings that clients apply to their submissions.
    pub(crate) defaults: api::jobs::JobDefaults,
    /// Teams that have got further records since the last tick.
    grown: BTreeSet<protocol::TeamName>,
    /// The unfinished deployment of each service that has one.
    deployment_ids: BTreeMap<JobId, JobId>,
    /// Time for which ended jobs and tasks are retained.
    history: Duration,
    history_index: history::HistoryIndex,
    /// The time of day. All times of records and alarms are on this scale.
    now: Time,
    /// The time of the last input, with its monotonic reading.
    reading: Time,
    /// The time from which history expires.
    clock_trusted_from: Time,
    random: Random,
    pub(crate) issuer: credentials::CredentialIssuer,
    timers: Timers<Alarm>,
    subscription: Subscription,
    faults: faults::FaultMemory,
    autoscalers: BTreeMap<JobId, autoscaler::Autoscaler>,
    queue: JobQueue,
    /// The posts of the active services that run on every agent.
    rosters: BTreeMap<JobId, every_agent::Roster>,
    /// The changes of volumes that users wait for.
    volume_orders: BTreeMap<api::volumes::VolumeAddress, volume_orders::VolumeOrder>,
    disks: disks::DiskMemory,
    network: network::NetworkMemory,
    configuration: configuration::ConfigurationMemory,
    recovery: recovery::RecoveryMemory,
    /// The key of each active task.
    task_keys: BTreeMap<TaskId, TaskKey>,
    /// Jobs that need a review.
    stale: BTreeSet<JobId>,
    /// Jobs that wait for another job, by its name.
    dependents: BTreeMap<JobId, BTreeSet<JobId>>,
    /// Jobs that wait for the start or the end of a task, by the name of that task's job.
    task_followers: BTreeMap<JobId, BTreeSet<JobId>>,
    /// Whether an input has arrived since the last tick.
    is_due: bool,
    stored_bytes: u64,
    /// The newest protocol version that all masters understand.
    masters_protocol: u32,
    revisions: Revisions,
    /// Outputs that wait for changes which are not being written yet.
    held: Vec<Output>,
    /// Outputs that wait for the pending write.
    writing: Option<Vec<Output>>,
    /// Write even without changes, to prove that no other scheduler has taken over.
    must_write: bool,
}

impl Jobs {
    /// Returns a scheduler that continues with stored records. `history` is the time for which ended jobs are
    /// retained. It separates no teams before [`Self::set_policy`].
    pub fn recover(tables: Tables, history: Duration, seed: u64, reading: Time) -> Self {
        Self::recover_with(tables, history, seed, reading, JobFocus::default())
    }

    /// As [`Self::recover`]. After a panic, also one in this function, `focus` names the job that has caused it.
    pub(crate) fn recover_with(
        mut tables: Tables,
        history: Duration,
        seed: u64,
        reading: Time,
        focus: JobFocus,
    ) -> Self {
        tables.apply_marks();
        let now = reading.time_of_day();
        let mut jobs = Self {
            subscription: Subscription::default(),
            faults: faults::FaultMemory::default(),
            autoscalers: BTreeMap::new(),
            queue: JobQueue::new(now, !tables.numbers.is_empty()),
            rosters: BTreeMap::new(),
            volume_orders: BTreeMap::new(),
            disks: disks::DiskMemory::default(),
            network: network::NetworkMemory::default(),
            configuration: configuration::ConfigurationMemory::default(),
            recovery: recovery::RecoveryMemory::default(),
            task_keys: tables.tasks.iter().map(|(key, task)| (task.id.clone(), key.clone())).collect(),
            stale: tables.jobs.keys().cloned().collect(),
            tables,
            focus,
            recent_panics: RecentPanics::default(),
            deferred_ends: BTreeMap::new(),
            policy: AccessPolicy::mesos(Acls::default()),
            serves_admin: false,
            grants_exception: false,
            leaving: BTreeSet::new(),
            catalog: JobCatalog::default(),
            claims: claims::ClaimIndex::default(),
            ingress: ingress::IngressMemory::new(reading),
            activity: BTreeMap::new(),
            deliveries: events::DeliveryQueue::default(),
            delivery_abilities: DeliveryAbilities::default(),
            defaults: api::jobs::JobDefaults::default(),
            grown: BTreeSet::new(),
            deployment_ids: BTreeMap::new(),
            history,
            history_index: history::HistoryIndex::default(),
            now,
            reading,
            clock_trusted_from: now,
            random: Random::new(seed),
            issuer: credentials::CredentialIssuer::default(),
            timers: Timers::default(),
            dependents: BTreeMap::new(),
            task_followers: BTreeMap::new(),
            is_due: true,
            stored_bytes: 0,
            masters_protocol: protocol::version::PROTOCOL,
            revisions: Revisions::new(now.as_nanos()),
            held: Vec::new(),
            writing: None,
            must_write: false,
        };
        jobs.derive_from_records();
        jobs
    }

    /// Builds the indexes, the queue and the alarms.
    fn derive_from_records(&mut self) {
        for name in self.tables.jobs.keys_where(|job| job.ended_at.is_none()) {
            self.work_on(&name, |jobs| jobs.update_claims(&name));
        }
        self.finish_disk_releases();
        self.index_events();
        self.index_network();
        self.index_deployments();
        self.index_history();
        self.check_stored_times(MAX_CLOCK_SKEW);
        self.rebuild_queue();
        self.extend_deadlines();
        for name in self.tables.jobs.keys_where(JobRecord::is_active) {
            self.work_on(&name, |jobs| jobs.grant_lease(&name));
            self.work_on(&name, |jobs| jobs.start_autoscaler(&name));
        }
        for name in self.stale.clone() {
            self.work_on(&name, |jobs| jobs.panic_if_planted(&name, PanicSite::Load));
            self.work_on(&name, |jobs| jobs.update_catalog(&name));
        }
        for id in self.tables.quarantines.keys_where(|_| true) {
            self.apply_quarantine(&id);
        }
        self.schedule_sweep();
    }

    /// Sets the time for the following changes and questions.
    pub fn at(&mut self, now: Time) -> &mut Self {
        self.read_clock(now);
        self.expire_forecast();
        self.is_due = true;
        // A request that has panicked has not reset these fields.
        self.grants_exception = false;
        self.leaving.clear();
        self.serves_admin = false;
        self
    }

    /// Returns the time of day of the last input.
    pub fn now(&self) -> Time {
        self.now
    }

    /// Returns all records, including those that are not durable yet.
    pub fn tables(&self) -> &Tables {
        &self.tables
    }

    /// Returns the current version of an existing job.
    pub fn current(&self, name: &JobId) -> &Arc<JobVersion> {
        self.version(name, self.tables.jobs[name].version)
    }

    /// Returns a version that an existing job or one of its active tasks refers to.
    pub fn version(&self, name: &JobId, number: u64) -> &Arc<JobVersion> {
        &self.tables.versions[&VersionKey::new(name, number)]
    }

    /// Returns the current version of a job, unless there is no job with this name.
    pub fn find_current(&self, name: &JobId) -> Option<&Arc<JobVersion>> {
        self.tables.jobs.get(name).map(|job| self.version(name, job.version))
    }

    /// Returns a version of a job, unless it has left the history.
    pub fn find_version(&self, name: &JobId, number: u64) -> Option<&Arc<JobVersion>> {
        self.tables.versions.get(&VersionKey::new(name, number))
    }

    /// Reports whether a job exists, and has no result yet.
    pub fn is_active(&self, name: &JobId) -> bool {
        self.tables.jobs.get(name).is_some_and(JobRecord::is_active)
    }

    /// Returns the active tasks of a job, the oldest first.
    pub fn tasks(&self, name: &JobId) -> impl DoubleEndedIterator<Item = &Instance> + Clone + use<'_> {
        self.tables.tasks.of(name).map(|(_, task)| task)
    }

    /// Returns an active task with the name of its job.
    pub fn task(&self, id: &TaskId) -> Option<(&JobId, &Instance)> {
        self.task_keys.get(id).map(|key| (&key.job, &self.tables.tasks[key]))
    }

    /// Reports whether decisions depend on [`Input::Cluster`] at present.
    pub fn needs_agents(&self) -> bool {
        !self.queue.is_idle()
            || !self.rosters.is_empty()
            || self.has_storage()
            || self.recovery_hold().is_some()
    }

    /// Reports whether any volume or network disk exists or has been ordered.
    fn has_storage(&self) -> bool {
        !(self.tables.volumes.is_empty() && self.volume_orders.is_empty() && self.tables.disks.is_empty())
    }

    fn record_event(&mut self, name: &JobId, message: String) {
        self.record_event_as(name, EventKind::Info, &message);
    }

    /// Adds an event to the history of a job, and to the log of the cluster.
    fn record_event_as(&mut self, name: &JobId, kind: EventKind, message: &str) {
        self.publish(name, kind, message);
        tracing::info!(job = name.as_str(), "job {message}");
        let events = &mut self.tables.jobs.edit(name).events;
        if events.len() >= MAX_EVENTS {
            events.pop_front();
        }
        let message = message.chars().take(2 * MAX_MESSAGE_CHARS).collect();
        // Most jobs have only one or two events.
        events.reserve_exact(1);
        events.push_back(RecordedEvent { at: self.now, message });
    }

    /// Starts the next write, or releases the held outputs if there is nothing to write.
    fn flush(&mut self, out: &mut Vec<Output>) {
        if self.must_write || self.tables.have_changed() {
            if self.writing.is_none() {
                self.must_write = false;
                self.writing = Some(std::mem::take(&mut self.held));
                out.push(Output::Persist(self.tables.take_changes()));
            }
        } else {
            self.writing.as_mut().unwrap_or(out).append(&mut self.held);
        }
    }
}

impl Machine for Jobs {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input, out: &mut Vec<Output>) {
        self.at(now);
        match input {
            Input::Driver(id, callback) => self.callback(&id, callback, out),
            Input::Cluster(update) => self.follow_cluster(update),
            Input::Persisted { bytes } => {
                self.stored_bytes = bytes;
                out.extend(self.writing.take().unwrap_or_default());
            }
            Input::Delivered(key, result) => self.finish_delivery(&key, result),
            Input::Disk(call, reply) => self.finish_disk_call(&call, reply),
            Input::Confirm(request_id) => self.held.push(Output::Durable(request_id)),
        }
    }

    fn deadline(&self) -> Option<Time> {
        if self.is_due {
            Some(Time::default())
        } else {
            self.timers.next().map(|alarm| self.wake_time(alarm))
        }
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        self.read_clock(now);
        self.is_due = false;
        self.serves_admin = false;
        while let Some(alarm) = self.timers.pop(self.now) {
            match alarm {
                Alarm::Review(name) => {
                    self.stale.insert(name);
                }
                Alarm::Shortage(name) => {
                    self.work_on(&name, |jobs| jobs.track_shortage(&name));
                }
                Alarm::Autoscale(name) => {
                    self.work_on(&name, |jobs| jobs.autoscale(&name));
                }
                Alarm::Delivery(key) => self.end_delivery_pause(&key),
                Alarm::Mailbox(mailbox) => self.deliveries.release_mailbox(&mailbox),
                Alarm::Disk(key) => self.resume_disk(key),
                Alarm::Directory => self.network.publication.start_round(),
                Alarm::Subnets => self.network.is_outdated = true,
                Alarm::Inputs(name) => self.retry_inputs(name),
                Alarm::Pass => self.queue.needs_pass = true,
                Alarm::Quarantine(id) => self.apply_quarantine(&id),
                Alarm::Reconcile => {
                    self.apply_deferred_ends(out);
                    self.reconcile();
                }
                Alarm::Subscribe => self.subscribe(),
                Alarm::Sweep => self.sweep(),
            }
        }
        self.review_stale();
        self.ensure_framework();
        self.update_roles();
        self.advance_network();
        self.run_queue();
        self.decline_offers();
        self.review_stale();
        self.advance_network();
        self.advance_disks();
        self.request_offers();
        self.finish_deployments();
        self.trim_grown_teams();
        self.start_deliveries();
        self.expire_forecast();
        self.flush(out);
    }

    fn check(&self) {
        assert_eq!(self.task_keys.len(), self.tables.tasks.len(), "each task must have one key");
        self.check_queue();
        for (name, job) in self.tables.jobs.iter().filter(|(name, _)| !self.is_marked(name)) {
            let needs_lease = job.is_active() && self.current(name).lease.is_some();
            assert_eq!(
                job.lease_ends_at.is_some(),
                needs_lease,
                "{name} must have a lease while it is attached"
            );
        }
        self.check_catalog();
        self.check_autoscalers();
        self.check_numbers();
        self.check_network();
        self.check_volume_hosts();
        self.check_posts();
        self.check_elements();
        self.check_events();
        self.check_environments();
        self.check_history_index();
        let mut positions = BTreeSet::new();
        for (key, task) in self.tables.tasks.iter() {
            let name = &key.job;
            assert!(self.tables.jobs[name].ended_at.is_none(), "an ended job has the task {key}");
            assert!(self.tables.frameworks.contains_key(&task.framework_id), "{key} has no framework");
            let is_exclusive = self.version(name, task.version).spec.is_exclusive();
            assert!(!is_exclusive || positions.insert((name, task.position)), "{key} is a second copy");
        }
    }
}
