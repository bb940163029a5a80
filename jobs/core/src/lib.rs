//! The scheduler as a machine: it compares what runs with what the job files ask for.
//!
//! ```text
//!   a change, a status update, a timer ──► plan for the job ───► kills, runs, results
//!                                                 │
//!                                              demand ──► queue ──► placement ──► new task records
//!
//!   changed records ──► Output::Persist ──► Input::Persisted ──► launches, kills, acknowledgements, responses
//! ```
//!
//! Start with `flows/decision.rs`, which follows one decision and explains the order of its steps.
//!
//! A review depends only on the records, so a new leader continues every update and schedule by reviewing all
//! jobs. No effect leaves the machine before its records are durable: a task is recorded before it is
//! launched, and its end before it is acknowledged.
//!
//! A part imports only the parts earlier in the table, and no part knows [`Jobs`].
//!
//! | part | content |
//! |---|---|
//! | `store` | the records, their queries, and the pending write |
//! | `answers` | the refusals and the reasons for a wait that all parts return |
//! | `clock`, `alarms` | the time of day, and the timers of all parts |
//! | `focus` | the job on which the scheduler is working, in case of a panic |
//! | `panics` | jobs that are frozen after a panic, or because of an unreadable record |
//! | `events` | the log of events, and notifications |
//! | `attempts` | status updates, the cause of each end, retries, and the quarantine of agents |
//! | `framework` | the subscription at the master, and its roles |
//! | `fleet` | the agents, and the resources that are booked on them |
//! | `routing` | the network `cluster`, and the reports of the ingress |
//! | `volumes` | persistent volumes, named volumes and network disks |
//! | `placement` | the test whether a task fits on an agent |
//! | `queue` | the order of waiting jobs, limits, reservations and preemption |
//! | `reconcile` | the plan of the attempts that a job should have |
//! | `recovery` | the comparison of restored records with the reports of the agents |
//! | `inputs` | the load, secrets and addresses on which tasks depend |
//! | `admission` | the checks of new versions, the indexes of jobs, and the retention of history |
//! | `deployments` | the unfinished deployments of Marathon's API |
//! | `actors` | the reports of pools about their actors |
//! | `status` | the reason why a job waits |
//!
//! [`Jobs`] has one field for the state of each part. Its methods are in `flows`, and carry out the changes that concern
//! several parts.
//!
//! The other modules convert or describe the records, and hold no state of the machine.
//!
//! | module | content |
//! |---|---|
//! | [`launch`] | the Mesos tasks for an instance of a job |
//! | [`storage`] | the records as transactions for the key-value store |
//! | `usage` | the accounting record of an ended task |
//! | [`views`], [`metrics`] | the jobs as the API and Prometheus show them |
//! | [`dns_names`], [`ingress`] | the names that the DNS server and the load balancers use too |
//! | [`limits`], [`time`] | all bounds, and the formats of times |
//! | `model` | with the feature `model`: a small cluster for tests |
//!
//! This crate does no I/O. The crate `jobs` connects it to the master, to the store and to HTTP clients.

#![warn(missing_docs)]

mod actors;
mod admission;
mod alarms;
mod answers;
mod attempts;
mod clock;
mod deployments;
pub mod dns_names;
mod events;
mod fleet;
mod flows;
mod focus;
mod framework;
#[cfg(test)]
#[path = "../../../libactor/tests/support/golden.rs"]
mod golden;
pub mod ingress;
mod inputs;
pub mod launch;
pub mod limits;
pub mod metrics;
#[cfg(any(test, feature = "model"))]
pub mod model;
mod panics;
mod placement;
mod queue;
mod reconcile;
mod recovery;
mod routing;
mod status;
pub mod storage;
mod store;
#[cfg(test)]
mod tests;
pub mod time;
mod usage;
pub mod views;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use access::{AccessPolicy, Acls};
use api::cluster::ClusterUpdate;
use api::job_file::JobId;
use libactor::{Machine, Random, RequestId, Time, Timers};
use protocol::messages::Call;
use protocol::rate_budget::RateBudgets;
use protocol::{FrameworkId, FrameworkInfo, TeamName};
use scheduler_driver::core::Callback;

pub use actors::ActorReports;
pub use admission::{
    Admission, ApplicationSubmission, DigestKey, EarlierJob, EnvironmentParts, InspectedUploads, JobCatalog,
    JobPart, Requester, Shelf, ShelfKey, Submission, is_scaling, merge,
};
pub use answers::{Refusal, Wait};
pub use events::{DeliveryAbilities, DeliveryFailure, Notification};
pub use fleet::Obstacle;
pub use flows::DeploymentStage;
pub use focus::JobFocus;
pub(crate) use focus::PanicSite;
pub use inputs::{MasterContact, SecretIndex, is_plain_script};
pub use limits::DEFAULT_OUTPUT_TIME;
pub use panics::{RecentPanics, SchedulerPanic};
pub use queue::{QueueView, ShareBalance, ShareSettings, UnfitAgent};
pub use reconcile::JobView;
pub use recovery::RecoveryView;
pub(crate) use routing::group_of;
pub use routing::{
    AccessLogs, CertificateCondition, CertificateNeed, CertificateNeeds, ClusterRange, InvalidClusterRange,
    PortSettings,
};
pub use status::Explainer;
pub use store::{
    AppGroup, Attempt, AttemptEnd, ClusterFault, Deployment, DiskClaim, DiskZone, EndCause, EnvironmentKey,
    EnvironmentReference, EventId, ImageDigests, JobOrigin, JobRecord, JobResult, JobVersion, LoggedEvent,
    Mandate, NoticeKey, NumberCounter, PanicMark, PluginVolume, Quarantine, ReceiverKey, ReceiverRecord,
    RecordChange, ShareKey, ShareRecord, Shortage, SidecarTask, StopCause, StopRequest, StoredRecord,
    SubnetLease, Tables, TaskEnd, TaskKey, VersionKey, VolumeKey, responsible_team,
};
pub use volumes::{
    BackupCommand, BackupSeries, DiskCall, DiskProfile, DiskReply, DiskStep, DueBackup, StoredBackups,
    VolumeView,
};

use crate::limits::MAX_CLOCK_SKEW;
use admission::JobIndexes;
use alarms::Alarm;
use attempts::LaunchFaults;
use clock::DayClock;
use deployments::DeploymentIndex;
use events::EventLog;
use fleet::Fleet;
use framework::Subscription;
use inputs::InputMemory;
use panics::PanicMemory;
use placement::Roster;
use queue::JobQueue;
use reconcile::{ReviewMemory, ReviewPacing};
use recovery::{RecoveryMemory, TaskOrigins};
use routing::{IngressMemory, RoutingMemory};
use store::{Revisions, WriteGate};
use volumes::VolumeMemory;

/// Facts for the scheduler. Users change jobs with methods such as [`Jobs::submit`].
#[derive(Clone, Debug)]
pub enum Input {
    /// The driver reports an event. Late events of a removed framework are ignored.
    Driver(FrameworkId, Callback),
    /// The changes of the agents and roles. The first update of a term must be complete, and one must follow at least
    /// every second.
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
    Task(Arc<JobVersion>, Attempt),
    /// The health check of a task has another result.
    Health(Arc<JobVersion>, Attempt),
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

/// The operator's choices that apply to all jobs.
#[derive(Debug, Default)]
pub struct CoreSettings {
    /// Time for which ended jobs and tasks are retained.
    history: Duration,
    /// Time for which the unread output of a batch task is kept.
    pub output_time: Duration,
    /// The settings by which new rules for notifications are checked.
    pub delivery_abilities: DeliveryAbilities,
    /// The settings that clients apply to their submissions.
    pub defaults: api::jobs::JobDefaults,
    /// The role of a job that names none, if its team has none either.
    pub default_role: Option<protocol::Role>,
    /// The user of a job that names none, unless its submitter is limited to the accounts of a team.
    pub default_user: Option<String>,
}

/// The scheduler of all jobs.
#[derive(Debug)]
pub struct Jobs {
    // The store, and the means that all parts use.
    tables: Tables,
    held: WriteGate<Output>,
    /// The counter by which clients follow changes.
    pub revisions: Revisions,
    clock: DayClock,
    timers: Timers<Alarm>,
    random: Random,
    policy: AccessPolicy,
    /// The job on which the scheduler is working, in case of a panic.
    pub focus: JobFocus,
    /// The operator's choices that apply to all jobs.
    pub settings: CoreSettings,
    /// The key that names private records. It is empty in simulations and in an open cluster.
    pub digest_key: DigestKey,

    // The state of each part, in the order of the table above.
    /// The recent panics, and the deferred ends of frozen jobs.
    pub panics: PanicMemory,
    events: EventLog,
    faults: LaunchFaults,
    subscription: Subscription,
    fleet: Fleet,
    /// The network `cluster`, and the reports of the ingress.
    pub routing: RoutingMemory,
    volumes: VolumeMemory,
    /// The posts of the active services that run on every agent.
    rosters: BTreeMap<JobId, Roster>,
    queue: JobQueue,
    reviews: ReviewMemory,
    pacing: ReviewPacing,
    recovery: RecoveryMemory,
    origins: TaskOrigins,
    /// The load, secrets and credentials on which tasks depend.
    pub inputs: InputMemory,
    indexes: JobIndexes,
    deployments: DeploymentIndex,
    /// The reports of pools about their actors.
    pub actors: ActorReports,

    // The state of the flows.
    /// Jobs that need a review. The tables report those whose stored records have changed. Code adds a job only for
    /// another cause: a timer, an agent, another job, or a report that is not stored.
    stale: BTreeSet<JobId>,
    /// Whether an input has arrived since the last tick.
    is_due: bool,
    /// The schedules of each team that the runs of their parents have notified.
    dependent_runs: RateBudgets<TeamName>,
    stored_bytes: u64,
}

impl Jobs {
    /// Returns a scheduler that continues with stored records. `history` is the time for which ended jobs are
    /// retained. It separates no teams before [`Self::set_policy`].
    pub fn recover(tables: Tables, history: Duration, seed: u64, reading: Time) -> Self {
        Self::recover_with(tables, history, seed, reading, JobFocus::default())
    }

    /// As [`Self::recover`]. After a panic, also one in this function, `focus` names the job that has caused it.
    pub fn recover_with(
        mut tables: Tables,
        history: Duration,
        seed: u64,
        reading: Time,
        focus: JobFocus,
    ) -> Self {
        tables.index_tasks();
        tables.apply_marks();
        tables.track_unreviewed();
        let now = reading.time_of_day();
        let mut jobs = Self {
            held: WriteGate::new(),
            revisions: Revisions::new(now.as_nanos()),
            clock: DayClock::new(reading),
            timers: Timers::default(),
            random: Random::new(seed),
            policy: AccessPolicy::mesos(Acls::default()),
            focus,
            digest_key: DigestKey::default(),
            settings: CoreSettings { history, output_time: DEFAULT_OUTPUT_TIME, ..CoreSettings::default() },
            panics: PanicMemory::default(),
            events: EventLog::default(),
            faults: LaunchFaults::default(),
            subscription: Subscription::default(),
            fleet: Fleet::default(),
            routing: RoutingMemory { network: Default::default(), ingress: IngressMemory::new(reading) },
            volumes: VolumeMemory::default(),
            rosters: BTreeMap::new(),
            queue: JobQueue::new(now, !tables.numbers.is_empty()),
            reviews: ReviewMemory::default(),
            pacing: ReviewPacing::default(),
            recovery: RecoveryMemory::default(),
            origins: TaskOrigins::default(),
            inputs: InputMemory::default(),
            indexes: JobIndexes::default(),
            deployments: DeploymentIndex::default(),
            actors: ActorReports::default(),
            stale: BTreeSet::new(),
            is_due: true,
            dependent_runs: RateBudgets::default(),
            stored_bytes: 0,
            tables,
        };
        jobs.derive_from_records();
        jobs
    }

    /// Builds the indexes, the queue and the alarms.
    fn derive_from_records(&mut self) {
        self.tables.finish_disk_releases();
        self.event_writer().index_events();
        self.routing.network.index_network(&self.tables);
        self.deployments.load(&self.tables);
        self.check_stored_times(MAX_CLOCK_SKEW);
        self.rebuild_queue();
        self.extend_deadlines();
        for name in self.tables.jobs.keys_where(|_| true) {
            self.load_job(&name);
        }
        for id in self.tables.quarantines.keys_where(|_| true) {
            self.apply_quarantine(&id);
        }
        for team in self.tables.environments.teams() {
            self.indexes.history.note_removal(team.clone());
        }
        self.schedule_sweep();
    }

    /// Adds a stored job to the indexes, and plans its first review.
    pub(crate) fn load_job(&mut self, name: &JobId) {
        let job = &self.tables.jobs[name];
        let version = self.tables.version(name, job.version).clone();
        let is_active = job.is_active();
        let is_scaled = job.scaled_to.is_some();
        self.indexes.history.note_history(name.team(), version.lease, self.clock.now());
        if job.ended_at.is_none() {
            self.work_on(name, |jobs| jobs.indexes.claims.update_claims(&jobs.tables, &version));
        }
        self.work_on(name, |jobs| jobs.indexes.history.index_job(&jobs.tables, name));
        if is_active && version.lease.is_some() {
            self.work_on(name, |jobs| jobs.grant_lease(name));
        }
        if is_scaled {
            self.work_on(name, |jobs| jobs.start_autoscaler(name));
        }
        self.work_on(name, |jobs| jobs.panic_if_planted(name, PanicSite::Load));
        self.work_on(name, |jobs| jobs.update_catalog(name));
        self.review_in_portion(name.clone());
    }

    /// Sets the time for the following changes and questions.
    pub fn at(&mut self, now: Time) -> &mut Self {
        self.read_clock(now);
        self.queue.expire_forecast(self.clock.now());
        self.is_due = true;
        self
    }

    /// Returns the time of day of the last input.
    pub fn now(&self) -> Time {
        self.clock.now()
    }

    /// Returns the records, including those that are not durable yet. See [`Tables::have_all_jobs`].
    pub fn tables(&self) -> &Tables {
        &self.tables
    }
}

impl Machine for Jobs {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input, out: &mut Vec<Output>) {
        self.at(now);
        match input {
            Input::Driver(id, callback) => self.callback(&id, callback, out),
            Input::Cluster(mut update) => {
                let silences = std::mem::take(&mut update.silent_agents);
                self.follow_cluster(update);
                self.follow_silences(silences, out);
            }
            Input::Persisted { bytes } => {
                self.stored_bytes = bytes;
                out.extend(self.held.finish_write());
            }
            Input::Delivered(key, result) => self.event_writer().finish_delivery(&key, result),
            Input::Disk(call, reply) => self.finish_disk_call(&call, reply),
            Input::Confirm(request_id) => self.held.push(Output::Durable(request_id)),
        }
    }

    fn deadline(&self) -> Option<Time> {
        if self.is_due || (self.pacing.has_deferred() && self.tables.have_all_jobs()) {
            Some(Time::default())
        } else {
            self.timers.next().map(|alarm| self.clock.wake_time(alarm))
        }
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        self.read_clock(now);
        self.is_due = false;
        while let Some(alarm) = self.timers.pop(self.clock.now()) {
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
                Alarm::Delivery(key) => self.event_writer().end_delivery_pause(&key),
                Alarm::Mailbox(mailbox) => self.events.release_mailbox(&mailbox),
                Alarm::Disk(key) => self.volumes.disks.resume_disk(key),
                Alarm::Directory => self.routing.network.start_round(),
                Alarm::Subnets => self.routing.network.reconsider_agents(),
                Alarm::Inputs(name) => {
                    self.inputs.configuration.repeat_orders(&name);
                    self.stale.insert(name);
                }
                Alarm::Pass => self.queue.request_pass(),
                Alarm::Quarantine(id) => self.apply_quarantine(&id),
                Alarm::Reconcile => {
                    self.apply_deferred_ends(out);
                    self.reconcile();
                }
                Alarm::Subscribe => self.subscribe(),
                Alarm::Sweep => self.sweep(),
            }
        }
        self.make_decisions(out);
    }

    fn check(&self) {
        assert_eq!(self.tables.task_keys().len(), self.tables.tasks.len(), "each task must have one key");
        self.tables.check_indexes();
        self.queue_view().check_queue();
        for (name, job) in self.tables.jobs.iter().filter(|(name, _)| !self.tables.is_marked(name)) {
            self.job(name).check_steady_plan();
            if self.tables.tasks.has_any(name) {
                let ready = self.tasks(name).filter(|task| self.fleet.is_ready(task));
                assert_eq!(
                    self.job(name).count_ready(),
                    ready.count(),
                    "the ready tasks of {name} must be counted"
                );
            }
            let needs_lease = job.is_active() && self.current(name).lease.is_some();
            assert_eq!(
                job.lease_ends_at.is_some(),
                needs_lease,
                "{name} must have a lease while it is attached"
            );
        }
        self.indexes.catalog.check_catalog(&self.tables);
        self.inputs.check_autoscalers(&self.tables);
        self.indexes.catalog.check_numbers(&self.tables);
        self.routing.network.check_network(&self.tables);
        // During a hold, the records still have the tasks that have ended before their volume was moved.
        if self.recovery().hold().is_none() {
            self.volume_view().check_volume_hosts();
        }
        self.snapshot().check_posts(|name| self.awaits_review(name));
        self.pacing.check_pauses(self.timers.next());
        self.deployments.check(&self.tables, |name| self.awaits_review(name));
        self.tables.check_elements();
        self.events.check_events(&self.tables);
        self.tables.check_environments();
        self.indexes.history.check_history_index(&self.tables);
        let mut positions = BTreeSet::new();
        for (key, task) in self.tables.tasks.iter() {
            let name = &key.job;
            assert!(self.tables.jobs[name].ended_at.is_none(), "an ended job has the task {key}");
            assert!(self.tables.frameworks.contains_key(&task.framework_id), "{key} has no framework");
            let is_exclusive = self.tables.version(name, task.version).spec.is_exclusive();
            assert!(!is_exclusive || positions.insert((name, task.position)), "{key} is a second copy");
        }
    }
}
