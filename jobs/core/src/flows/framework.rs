//! Passes the events of the driver to the parts, and the needs of the parts to the subscription.

use std::collections::BTreeSet;

use api::events::EventKind;
use protocol::messages::FRAMEWORK_REMOVED;
use protocol::task::ExecutorReport;
use protocol::{FrameworkId, TaskState};
use scheduler_driver::core::Callback;

use crate::alarms::Alarm;
use crate::framework::{Subscription, new_framework_id};
use crate::limits::RETRY_INTERVAL;
use crate::store::{FrameworkRecord, JobResult};
use crate::{Jobs, Output};

impl Jobs {
    /// Returns the ID of the framework, once the master has accepted it. A client that learned the ID earlier could
    /// subscribe with it first.
    pub fn framework_id(&self) -> Option<&FrameworkId> {
        self.subscription.accepted_id()
    }

    /// Returns the framework whose tasks the scheduler books itself. Clients must not learn this ID.
    pub fn own_framework(&self) -> Option<&FrameworkId> {
        self.subscription.id().or(self.tables.frameworks.keys().next())
    }

    /// Reports whether any record needs the framework. The master shows ended tasks, and thus their logs, only as long
    /// as their framework exists.
    fn needs_framework(&self) -> bool {
        !self.tables.jobs.is_empty() || !self.tables.have_all_jobs() || self.volumes.has_storage(&self.tables)
    }

    /// Subscribes as the stored framework, or as a new one if that is needed. The scheduler chooses the ID itself, so
    /// that it can store the ID before it subscribes.
    pub(crate) fn ensure_framework(&mut self) {
        if self.subscription.id().is_some() {
            return;
        }
        if self.tables.frameworks.is_empty() && self.needs_framework() {
            let id = new_framework_id(self.random.next_u64());
            self.tables.frameworks.insert(id, FrameworkRecord::default());
        }
        self.subscription = Subscription::new(self.tables.frameworks.keys().next().cloned());
        self.subscribe();
    }

    pub(crate) fn subscribe(&mut self) {
        let Some(id) = self.subscription.id().cloned() else { return };
        self.subscription.clear_roles();
        self.choose_roles();
        self.held.require_write();
        self.held.push(Output::Subscribe(self.subscription.description(&id)));
    }

    pub(crate) fn callback(&mut self, id: &FrameworkId, callback: Callback, out: &mut Vec<Output>) {
        if self.subscription.id() != Some(id) {
            return;
        }
        match callback {
            Callback::Registered { .. } | Callback::Reregistered { .. } => {
                self.subscription.connect();
                self.queue.reset_competition();
                self.reconcile_all();
            }
            Callback::AgentLost(agent_id) => {
                self.publish_about_agent(&agent_id, EventKind::AgentLost, "is unreachable, or was removed");
                let probes = self.volume_view().agent_probes(Some(&agent_id));
                if !probes.is_empty() {
                    self.subscription.add_probes(probes);
                    self.reconcile();
                }
            }
            Callback::Disconnected => self.disconnected(),
            Callback::Offers(offers) => {
                for offer in &offers {
                    self.subscription.note_offer(&offer.role, self.clock.now());
                }
                self.queue.receive_offers(self.clock.now(), offers);
            }
            Callback::Update(status) => self.status_update(status, out),
            Callback::Message { executor_id, agent_id, data } => {
                let _focus =
                    self.tables.task(&executor_id.as_str().into()).map(|(name, _)| self.focus.on(name));
                if executor_id.as_str() == protocol::directory::DIRECTORY_EXECUTOR {
                    self.routing.network.record_receipt(&agent_id, &data);
                } else if let Ok(report) = serde_json::from_slice(&data) {
                    match report {
                        ExecutorReport::TimeLimit(change) => self.confirm_limit(&executor_id, change),
                        ExecutorReport::Files(receipt) => self.files_reported(&executor_id, receipt),
                        ExecutorReport::Idle(idle) => self.idleness_reported(&agent_id, &executor_id, idle),
                        ExecutorReport::Paused(pause) => self.pause_reported(&agent_id, &executor_id, pause),
                        ExecutorReport::Load(load) => self.load_reported(&agent_id, &executor_id, load),
                    }
                }
            }
            // Mesos's ERROR event has no code, so its sentence is the only sign of a removal.
            Callback::Error(message) if message == FRAMEWORK_REMOVED => self.handle_teardown(),
            Callback::Error(message) => {
                self.subscription.note_rejection(message);
                self.disconnected();
                self.timers.set(Alarm::Subscribe, self.clock.now() + RETRY_INTERVAL);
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
        self.subscription.disconnect();
        for task in self.tables.tasks.edit_all_in_memory() {
            task.confirmed = false;
        }
    }

    /// Stops the running and the waiting jobs after an administrator has removed their framework.
    fn handle_teardown(&mut self) {
        self.review_all();
        for name in self.queue.waiting_jobs() {
            self.decide(&name, JobResult::Stopped, FRAMEWORK_REMOVED.to_owned());
        }
        self.remove_framework();
    }

    /// Removes the framework. Jobs with tasks in it are stopped: the tasks may still be running, and
    /// nothing reports their end.
    fn remove_framework(&mut self) {
        let Some(id) = std::mem::take(&mut self.subscription).id().cloned() else { return };
        for key in self.tables.tasks.keys_where(|task| task.framework_id == id) {
            self.decide(&key.job, JobResult::Stopped, FRAMEWORK_REMOVED.to_owned());
            let task = self.tables.tasks.edit(&key);
            task.state = TaskState::Gone;
            task.reason = None;
            task.message = FRAMEWORK_REMOVED.to_owned();
            self.end_task(&key);
        }
        self.tables.frameworks.remove(&id);
        self.timers.cancel(&Alarm::Subscribe);
        self.held.push(Output::Teardown);
    }

    /// Removes the framework if nothing needs it. Otherwise drops its unused roles, and repairs lost messages.
    pub(super) fn sweep_framework(&mut self) {
        // After a recovery, the framework may have tasks without records.
        if self.subscription.is_connected()
            && !self.needs_framework()
            && self.recovery.last_recovery().is_none()
        {
            self.remove_framework();
        }
        if self.clock.is_trusted() {
            self.queue_editor().forget_old_shares();
        }
        self.queue.sweep_queue(self.clock.now());
        self.stale.extend(self.inputs.configuration.take_all_followers());
        self.subscription.reconsider_roles();
        if self.queue.queue_len() > 0 {
            self.subscription.repeat_description();
        }
        self.subscription.continue_reconciliation(&self.tables);
        self.repair_lost_calls();
    }

    /// Asks for the state of all tasks, in case a message was lost.
    pub(super) fn reconcile_all(&mut self) {
        self.subscription.restart_reconciliation(&self.tables);
        self.repair_lost_calls();
    }

    /// Repeats the kills, and the questions about agents and tasks.
    fn repair_lost_calls(&mut self) {
        self.search_thawed_tasks();
        self.subscription.add_probes(self.volume_view().agent_probes(None));
        let stopping = self.tables.tasks.iter().filter(|(_, task)| task.is_stopping());
        self.stale.extend(stopping.map(|(key, _)| key.job.clone()));
        self.reconcile();
    }

    /// Sends the description of the framework, if the master lacks the present one. It precedes the held outputs from
    /// `position` on, which may need its roles.
    pub(crate) fn update_roles(&mut self, position: usize, has_passed: bool) {
        if !self.subscription.is_connected() {
            return;
        }
        // The master stores each change, and limits those that wait for that. One change for each write stays below
        // that limit. Each description goes to all agents with jobs, so an incomplete queue changes it only for a pass.
        let is_needed = has_passed || !self.pacing.is_queue_incomplete(&self.tables);
        if !self.held.is_writing() && is_needed && self.revise_roles() {
            self.held.require_write();
            self.subscription.repeat_description();
        }
        if let Some(description) = self.subscription.next_description() {
            self.held.insert(position, Output::Call(description));
        }
    }

    pub(crate) fn reconcile(&mut self) {
        if let Some(call) = self.subscription.next_reconciliation(&self.tables) {
            self.held.push(Output::Call(call));
            self.timers.set(Alarm::Reconcile, self.clock.now() + RETRY_INTERVAL);
        }
    }

    /// Changes the roles of the framework if they are outdated. Returns whether they have changed.
    fn revise_roles(&mut self) -> bool {
        if self.subscription.has_stale_roles() {
            return self.choose_roles();
        }
        self.subscription.lacks_room_for(self.queue.required_roles())
            && self.subscription.exchange_roles(
                &self.queue_view().required_roles(),
                &self.queue_view().with_storage_uses(BTreeSet::new(), &self.volumes),
            )
    }

    /// Chooses the roles of the framework. Returns whether they have changed.
    fn choose_roles(&mut self) -> bool {
        let uses =
            self.queue_view().with_storage_uses(self.queue.role_uses(&self.subscription), &self.volumes);
        self.fleet.count_steps(uses.len());
        self.subscription.choose_roles(&self.queue_view().required_roles(), uses)
    }
}
