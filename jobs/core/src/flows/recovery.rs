//! Follows a recovery of the cluster, from the first reports of the agents to its confirmation.

use std::collections::BTreeSet;

use api::cluster::ClusterUpdate;
use api::events::EventKind;
use api::job_file::{JobId, JobKind};
use api::recovery::Confirmation;
use protocol::messages::Call;
use protocol::recovery::HoldCause;
use protocol::{Reason, TaskState, TaskStatus, stable_hash};

use crate::admission::Requester;
use crate::answers::Refusal;
use crate::recovery::RecoveryMemory;
use crate::store::{FrameworkRecord, JobRecovery, TaskKey};
use crate::volumes::claim_of;
use crate::{Jobs, Output};

impl Jobs {
    /// Applies the changes of the cluster together with the master's findings.
    pub(crate) fn follow_cluster(&mut self, mut update: ClusterUpdate) {
        let Some(mut found) = update.recovery.take() else {
            self.recovery = RecoveryMemory::default();
            return self.update_cluster(update);
        };
        if update.is_complete {
            for id in self.recovery.reporting_agents() {
                update.agents.entry(id.clone()).or_default();
            }
        }
        let is_new_epoch = self.recovery.follow(&found);
        if self.recovery().hold().is_some() {
            // Agents may report tasks of jobs that were still waiting in the backup.
            self.decode_all_jobs();
        }
        if is_new_epoch {
            self.enter_epoch();
        }
        let mut named: BTreeSet<JobId> = BTreeSet::new();
        let mut arrived = Vec::new();
        let mut released = BTreeSet::new();
        for (id, capacity) in &mut update.agents {
            if let Some((capacity, inventory)) = capacity.as_mut().zip(found.inventories.remove(id)) {
                named.extend(inventory.tasks.iter().map(|task| task.origin.work.job.as_str().into()));
                named.extend(self.fleet.tasks_on(id).map(|key| key.job.clone()));
                if !self.recovery.has_reported(id) {
                    arrived.push(id.clone());
                }
                let has =
                    |claim: &str| capacity.info.resources.iter().any(|one| claim_of(one) == Some(claim));
                self.tables.unowned_volumes.retain(|one| one.claim.agent_id != *id || has(&one.claim.id));
                if self.recovery.insert(id, capacity.clone(), inventory) {
                    released.extend(self.recovery().jobs_released_by(id));
                }
                *capacity = self.recovery().capacity_with_strays(id);
            } else {
                self.recovery.remove_agent(id);
            }
        }
        self.update_cluster(update);
        self.adopt_framework();
        if self.recovery().hold().is_some() {
            for name in named {
                self.adopt_early(&name);
            }
        } else if self.recovery.last_recovery().is_some() {
            for name in released {
                self.unblock(&name);
                self.settle(&name, None, Requester::SCHEDULER);
            }
            for name in self.recovery().owners_of_volumes_on(&arrived) {
                self.settle(&name, None, Requester::SCHEDULER);
            }
            for id in &arrived {
                for (name, warning) in self.recovery().displaced_volumes_on(id) {
                    if !self.tables.is_frozen(&name) {
                        self.record_event_as(&name, EventKind::Degraded, &warning);
                    }
                }
            }
        }
    }

    /// Continues as the framework with the most surviving tasks, unless the present one has any: a task cannot move to
    /// another framework. The present one is not torn down, because a missing agent may run tasks of it.
    fn adopt_framework(&mut self) {
        let Some(id) = self.recovery().surviving_framework() else { return };
        tracing::info!(framework_id = %id, "framework of jobs adopted from the agents");
        self.tables.frameworks.retain(|_| false);
        self.tables.frameworks.insert(id, FrameworkRecord::default());
        self.subscription = Default::default();
    }

    /// Leaves a task that the master does not know to the confirmation: it may have succeeded long ago. Returns whether
    /// the update is such a one.
    pub(super) fn defer_loss(&mut self, key: &TaskKey, status: &TaskStatus) -> bool {
        let is_unknown = matches!(status.state, TaskState::Gone | TaskState::Unknown)
            && status.reason == Some(Reason::Reconciliation);
        // Earlier ends in the ledgers may explain a kill, so it is replayed after them.
        let is_deferred = (is_unknown || self.recovery().is_lost_kill(key, status))
            && self.recovery().hold().is_some()
            && self.recovery().suspends(&key.job);
        if is_deferred {
            if !is_unknown {
                self.recovery.defer_kill(status);
            }
            let task = self.tables.tasks.edit_in_memory(key);
            task.state = TaskState::Unknown;
            task.confirmed = true;
            task.ready_since = None;
            self.touch_task(key);
        }
        is_deferred
    }

    pub(super) fn edit_recovery(&mut self, name: &JobId) -> &mut JobRecovery {
        let epoch = self.recovery.epoch();
        let is_fresh = self.recovery().is_fresh(name);
        let own = self.tables.jobs.edit(name).recovery.get_or_insert_default();
        if own.epoch != epoch {
            **own = JobRecovery {
                epoch,
                is_fresh,
                blocker: own.blocker.take(),
                awaited_agent: own.awaited_agent.take(),
                ..JobRecovery::default()
            };
        }
        own
    }

    pub(super) fn unblock(&mut self, name: &JobId) {
        self.edit_recovery(name).blocker = None;
        self.rebook_job(name);
    }

    /// Lets a user stop a job during the hold, with the tasks that it would have adopted.
    pub(super) fn stop_despite_hold(&mut self, name: &JobId) {
        if self.recovery().hold().is_some() {
            self.edit_recovery(name).is_exempt = true;
            for own in self.recovery.runs_of(name).iter().chain([name]) {
                self.kill_strays(own);
            }
        }
    }

    /// Reviews all jobs under a new epoch. On new masters, even those from before the hold were submitted again.
    fn enter_epoch(&mut self) {
        let are_resubmitted = self.recovery().hold().is_some_and(|hold| hold.cause == HoldCause::NoState);
        for name in self.tables.jobs.keys_where(|_| true) {
            if are_resubmitted && self.tables.jobs[&name].recovery.is_none() {
                let epoch = self.recovery.epoch();
                let own = JobRecovery { epoch, is_submitted: true, is_fresh: true, ..JobRecovery::default() };
                // A mark would cause the reviews of all jobs in one turn.
                self.tables.jobs.edit_without_review(&name).recovery = Some(Box::new(own));
            }
            self.review_in_portion(name);
        }
    }

    /// Lets a job that a user has submitted adopt its tasks and volumes. `is_fresh`: it was not active before.
    pub(super) fn adopt_at_submission(&mut self, name: &JobId, is_fresh: bool, requester: &Requester) {
        if self.recovery.last_recovery().is_none() || name.is_run() {
            return;
        }
        self.recovery.clear_adoptions();
        self.adopt_framework();
        let own = self.edit_recovery(name);
        let was_blocked = own.blocker.take().is_some();
        own.is_submitted = true;
        own.is_fresh |= is_fresh;
        own.is_exempt = false;
        self.rebook_job(name);
        if self.recovery().hold().is_some() {
            return self.adopt_early(name);
        }
        if is_fresh || was_blocked || self.current(name).spec.kind() == JobKind::Service {
            self.settle(name, None, requester);
        } else if let Some(problem) = self.adopt_volumes(name, &[], false) {
            self.block(name, problem);
        }
        self.tables.jobs.edit(name).recovery.take_if(|own| own.blocker.is_none());
    }

    /// Ends the hold, if there is one.
    ///
    /// # Errors
    /// Agents have not reported, or an active job is unreadable.
    pub fn confirm_recovery(&mut self, choice: Confirmation, requester: &Requester) -> Result<(), Refusal> {
        if let Some(hold) = self.recovery().hold() {
            self.recovery().check_confirmation(choice)?;
            self.tables.recoveries.insert(self.recovery.epoch().0, self.recovery.confirmed(hold));
            self.settle_all(choice, requester);
            for volume in self.recovery().unowned_volumes() {
                self.tables.unowned_volumes.insert(stable_hash(&volume.claim.id), volume);
            }
        }
        if choice.kill_unknown {
            // The client kills some tasks, so a replaced scheduler must not respond.
            self.held.require_write();
            for name in self.recovery.jobs().cloned().collect::<Vec<_>>() {
                self.kill_strays(&name);
            }
        }
        Ok(())
    }

    fn settle_all(&mut self, choice: Confirmation, requester: &Requester) {
        let released = self.recovery.reporting_agents().flat_map(|id| self.recovery().jobs_released_by(id));
        for name in released.collect::<Vec<_>>() {
            self.unblock(&name);
        }
        let all = self.tables.jobs.keys_where(|_| true);
        let (schedules, others): (BTreeSet<_>, BTreeSet<_>) =
            all.into_iter().partition(|name| self.current(name).spec.kind() == JobKind::Scheduled);
        // The stored runs must end before their successors are added. Neither may trigger a job that has run since.
        let (late, early): (BTreeSet<_>, BTreeSet<_>) =
            schedules.into_iter().partition(|name| self.recovery().has_run_since(name));
        self.recovery.replace_unsettled(late.clone());
        // A replay may begin with failed launches, whose blame depends on the starts of all jobs.
        for name in others.iter().filter(|name| !self.tables.is_frozen(name)).cloned().collect::<Vec<_>>() {
            let findings = self.recovery().findings(&name, true);
            self.note_past_starts(&name, &findings);
        }
        for name in others.iter().chain(&early) {
            self.settle(name, Some(choice), requester);
        }
        let mut kills = self.recovery.take_deferred_kills();
        kills.retain(|status| self.tables.task_keys().contains_key(&status.task_id));
        self.apply_overtaking_ends(kills);
        self.extend_deadlines();
        for name in self.tables.jobs.keys_where(|job| job.is_active()) {
            self.grant_lease(&name);
        }
        self.review_all();
        for name in &late {
            self.settle(name, Some(choice), requester);
        }
        self.review_all();
        self.stale.extend(self.recovery.replace_unsettled(BTreeSet::new()));
        self.reconcile_all();
    }

    fn kill_strays(&mut self, name: &JobId) {
        for stray in self.recovery().strays(name) {
            if self.subscription.id() == Some(&stray.task.framework_id) {
                let call =
                    Call::Kill { task_id: stray.task.id, agent_id: Some(stray.agent_id), kill_policy: None };
                self.held.require_write();
                self.held.push(Output::Call(call));
            }
        }
    }
}
