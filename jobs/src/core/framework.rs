//! The framework of the scheduler: its subscription, its removal, and reconciliation.

use std::collections::BTreeMap;
use std::time::Duration;

use api::events::EventKind;
use libactor::Time;
use protocol::idle::{IdleReport, LoadSample};
use protocol::messages::{Call, ReconcileTask};
use protocol::planning::PLANNING_LABEL;
use protocol::{Capability, FrameworkId, FrameworkInfo, Label, Role, TaskState};
use scheduler_driver::core::Callback;

use super::records::FrameworkRecord;
use super::roles::SubscribedRole;
use super::{Alarm, Instance, JobResult, Jobs, Output};
use crate::limits::{RETRY_INTERVAL, TASKS_PER_TURN};

/// The name of the framework.
const NAME: &str = "jobs";
/// Time for which tasks continue without a scheduler.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(365 * 86_400);
/// The error for a framework that an administrator has removed. Source: Mesos.
const REMOVED: &str = "Framework has been removed";

/// The state of the framework that a failover discards.
#[derive(Debug, Default)]
pub(super) struct Subscription {
    /// Absent while there are no jobs.
    pub(super) id: Option<FrameworkId>,
    /// Whether the master has accepted the ID.
    is_accepted: bool,
    pub(super) connected: bool,
    /// The reason why the master has rejected the framework.
    pub(super) error: Option<String>,
    pub(super) roles: BTreeMap<Role, SubscribedRole>,
    /// Whether the roles must be chosen again.
    pub(super) has_stale_roles: bool,
    /// Whether a limit has left out a role that jobs use.
    pub(super) lacks_roles: bool,
    /// Whether the master may have missed the last description.
    pub(super) must_describe: bool,
    /// The time of the last attempt to destroy released volumes.
    pub(super) destroyed_at: Time,
    to_reconcile: Vec<ReconcileTask>,
}

impl Subscription {
    /// Reports whether calls about a task reach its framework.
    pub(super) fn reaches(&self, task: &Instance) -> bool {
        self.connected && self.id.as_ref() == Some(&task.framework_id) && !task.awaits_disk
    }
}

impl Jobs {
    /// Returns the ID of the framework, once the master has accepted it. A client that learned the ID earlier could
    /// subscribe with it first.
    pub fn framework_id(&self) -> Option<&FrameworkId> {
        self.subscription.id.as_ref().filter(|_| self.subscription.is_accepted)
    }

    /// Returns the framework whose tasks the scheduler books itself. Clients must not learn this ID.
    pub fn own_framework(&self) -> Option<&FrameworkId> {
        self.subscription.id.as_ref().or(self.tables.frameworks.keys().next())
    }

    /// Returns the description of the framework. It has no user and no principal, because each task names its own.
    pub(super) fn description(&self, id: &FrameworkId) -> FrameworkInfo {
        use Capability::{GpuResources, MultiRole, PartitionAware, ReservationRefinement, TaskKillingState};
        FrameworkInfo {
            id: Some(id.clone()),
            roles: self.subscription.roles.keys().cloned().collect(),
            failover_timeout: FAILOVER_TIMEOUT,
            checkpoint: true,
            capabilities: [GpuResources, MultiRole, PartitionAware, ReservationRefinement, TaskKillingState]
                .into(),
            labels: vec![Label { key: PLANNING_LABEL.to_owned(), value: Some("true".to_owned()) }],
            ..FrameworkInfo::new(NAME)
        }
    }

    /// Reports whether any record needs the framework. The master shows ended tasks, and thus their logs, only as long
    /// as their framework exists.
    fn needs_framework(&self) -> bool {
        !self.tables.jobs.is_empty() || self.has_storage()
    }

    /// Subscribes as the stored framework, or as a new one if that is needed. The scheduler chooses the ID itself, so
    /// that it can store the ID before it subscribes.
    pub(super) fn ensure_framework(&mut self) {
        if self.subscription.id.is_some() {
            return;
        }
        if self.tables.frameworks.is_empty() && self.needs_framework() {
            let id = FrameworkId::from(format!("{NAME}-{:016x}", self.random.next_u64()));
            self.tables.frameworks.insert(id, FrameworkRecord::default());
        }
        self.subscription.id = self.tables.frameworks.keys().next().cloned();
        self.subscribe();
    }

    pub(super) fn subscribe(&mut self) {
        let Some(id) = self.subscription.id.clone() else { return };
        self.subscription.roles.clear();
        self.choose_roles();
        self.must_write = true;
        self.held.push(Output::Subscribe(self.description(&id)));
    }

    pub(super) fn callback(&mut self, id: &FrameworkId, callback: Callback, out: &mut Vec<Output>) {
        let subscription = &mut self.subscription;
        if subscription.id.as_ref() != Some(id) {
            return;
        }
        match callback {
            Callback::Registered { .. } | Callback::Reregistered { .. } => {
                subscription.is_accepted = true;
                subscription.connected = true;
                subscription.error = None;
                self.reset_rivalry();
                self.reconcile_all();
            }
            Callback::AgentLost(agent_id) => {
                self.publish_about_agent(&agent_id, EventKind::AgentLost, "is unreachable, or was removed");
                let probes = self.agent_probes(Some(&agent_id));
                if !probes.is_empty() {
                    self.subscription.to_reconcile.extend(probes);
                    self.reconcile();
                }
            }
            Callback::Disconnected => self.disconnected(),
            Callback::Offers(offers) => self.receive_offers(offers),
            Callback::Update(status) => self.status_update(status, out),
            Callback::Message { executor_id, agent_id, data } => {
                let _focus = self.task(&executor_id.as_str().into()).map(|(name, _)| self.focus_on(name));
                if executor_id.as_str() == protocol::directory::DIRECTORY_EXECUTOR {
                    self.network.publication.record_receipt(&agent_id, &data);
                } else if let Ok(receipt) = serde_json::from_slice(&data) {
                    self.files_reported(&executor_id, receipt);
                } else if let Some(report) = IdleReport::from_message(&data) {
                    self.idleness_reported(&agent_id, &executor_id, report);
                } else if let Some(sample) = LoadSample::from_message(&data) {
                    self.load_reported(&agent_id, &executor_id, sample);
                } else {
                    self.confirm_limit(&executor_id, &data);
                }
            }
            // Mesos's ERROR event has no code, so its sentence is the only sign of a removal.
            Callback::Error(message) if message == REMOVED => self.handle_teardown(),
            Callback::Error(message) => {
                if subscription.error.replace(message.clone()).as_ref() != Some(&message) {
                    tracing::warn!(framework_id = %id, reason = message, "framework of jobs rejected; retrying");
                }
                self.disconnected();
                self.timers.set(Alarm::Subscribe, self.now + RETRY_INTERVAL);
            }
            // Status updates report the effects of these on tasks.
            Callback::Rescinded(_)
            | Callback::InverseOffers(_)
            | Callback::InverseOfferRescinded(_)
            | Callback::OperationUpdate(_)
            | Callback::ExecutorLost { .. } => {}
        }
    }

    fn disconnected(&mut self) {
        self.subscription.connected = false;
        self.subscription.must_describe = true;
        for task in self.tables.tasks.edit_all_in_memory() {
            task.confirmed = false;
        }
    }

    /// Stops the running and the waiting jobs after an administrator has removed their framework.
    fn handle_teardown(&mut self) {
        for name in self.waiting_jobs() {
            self.decide(&name, JobResult::Stopped, REMOVED.to_owned());
        }
        self.remove_framework();
    }

    /// Removes the framework. Jobs with tasks in it are stopped: the tasks may still be running, and
    /// nothing reports their end.
    fn remove_framework(&mut self) {
        let Some(id) = std::mem::take(&mut self.subscription).id else { return };
        for key in self.tables.tasks.keys_where(|task| task.framework_id == id) {
            self.decide(&key.job, JobResult::Stopped, REMOVED.to_owned());
            let task = self.tables.tasks.edit(&key);
            task.state = TaskState::Gone;
            task.reason = None;
            task.message = REMOVED.to_owned();
            self.end_task(&key);
        }
        self.tables.frameworks.remove(&id);
        self.timers.cancel(&Alarm::Subscribe);
        self.held.push(Output::Teardown);
    }

    /// Removes the framework if nothing needs it. Otherwise drops its unused roles, and repairs lost messages.
    pub(super) fn sweep_framework(&mut self) {
        // After a recovery, the framework may have tasks without records.
        if self.subscription.connected && !self.needs_framework() && self.recovery.last.is_none() {
            self.remove_framework();
        }
        self.sweep_queue();
        self.sweep_address_followers();
        self.subscription.has_stale_roles = true;
        self.subscription.must_describe |= self.queue_len() > 0;
        self.reconcile_all();
    }

    /// Asks for the state of all tasks, in case a message was lost.
    pub(super) fn reconcile_all(&mut self) {
        self.search_thawed_tasks();
        let tasks = self.tables.abandoned.values().chain(self.tables.tasks.values());
        self.subscription.to_reconcile = tasks
            .filter(|task| self.subscription.reaches(task))
            .flat_map(references)
            .chain(self.agent_probes(None))
            .collect();
        let stopping = self.tables.tasks.iter().filter(|(_, task)| task.kill_at.is_some());
        self.stale.extend(stopping.map(|(key, _)| key.job.clone()));
        self.reconcile();
    }

    /// Asks for the state of the next tasks, until each one is confirmed. The master is silent about agents
    /// that are recovering.
    pub(super) fn reconcile(&mut self) {
        let subscription = &mut self.subscription;
        if !subscription.connected {
            return;
        }
        if subscription.to_reconcile.is_empty() {
            let open =
                self.tables.tasks.values().filter(|task| subscription.reaches(task) && !task.confirmed);
            subscription.to_reconcile = open.flat_map(references).collect();
        }
        let remaining = subscription.to_reconcile.len().saturating_sub(TASKS_PER_TURN);
        let tasks = subscription.to_reconcile.split_off(remaining);
        if !tasks.is_empty() {
            self.held.push(Output::Call(Call::Reconcile { tasks }));
            self.timers.set(Alarm::Reconcile, self.now + RETRY_INTERVAL);
        }
    }
}

fn references(task: &Instance) -> impl Iterator<Item = ReconcileTask> {
    task.live_ids()
        .into_iter()
        .map(|task_id| ReconcileTask { task_id, agent_id: Some(task.agent_id.clone()) })
}
