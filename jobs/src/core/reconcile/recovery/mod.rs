//! Jobs after the state of the cluster was restored. `docs/internals/recovery.md` has the design.
//!
//! During the *hold*, jobs are not reviewed, so that they launch and kill nothing. The confirmation *settles* each job:
//! it corrects the records by the reports of the agents. A *stray* is a running task without a record.
//!
//! | module | content |
//! |---|---|
//! | `evidence` | the reports of the agents, by job |
//! | `findings` | their comparison with the records; changes nothing |
//! | `settlement` | the adoption of tasks and results |
//! | `found_volumes` | volumes without a record |
//! | `report` | the sentences for operators and users |

mod evidence;
mod findings;
mod found_volumes;
mod report;
mod settlement;

use std::collections::BTreeSet;

use api::job_file::{JobId, JobKind};
use api::recovery::Confirmation;
use protocol::messages::Call;
use protocol::recovery::{HoldCause, RecoveryHold};

pub(in crate::core) use evidence::RecoveryMemory;

use crate::core::answers::Refusal;
use crate::core::store::{JobRecord, JobRecovery};
use crate::core::{Jobs, Output};

impl Jobs {
    /// Returns the recovery that waits for its confirmation.
    pub fn recovery_hold(&self) -> Option<RecoveryHold> {
        self.recovery.last.filter(|_| !self.tables.recoveries.contains_key(&self.recovery.epoch.0))
    }

    fn has_flag(&self, name: &JobId, flag: fn(&JobRecovery) -> bool) -> bool {
        let own = self.tables.jobs[name].recovery.as_ref();
        own.is_some_and(|own| own.epoch == self.recovery.epoch && flag(own))
    }

    fn edit_recovery(&mut self, name: &JobId) -> &mut JobRecovery {
        let epoch = self.recovery.epoch;
        let own = self.tables.jobs.edit(name).recovery.get_or_insert_default();
        if own.epoch != epoch {
            **own = JobRecovery { epoch, blocker: own.blocker.take(), ..JobRecovery::default() };
        }
        own
    }

    pub(in crate::core) fn recovery_blocker(&self, name: &JobId) -> Option<&str> {
        self.tables.jobs[name].recovery.as_ref()?.blocker.as_deref().filter(|_| self.is_active(name))
    }

    /// Reports whether a job must neither launch nor kill tasks.
    pub(in crate::core) fn waits_for_recovery(&self, name: &JobId) -> bool {
        (self.recovery_hold().is_some() && !self.has_flag(name, |own| own.is_exempt))
            || self.recovery_blocker(name).is_some()
            || self.recovery.unsettled.contains(name)
    }

    /// Refuses a change that would build on a description which may be outdated.
    pub(in crate::core) fn require_recovered(&self, name: &JobId) -> Result<(), Refusal> {
        match self.explain_recovery(name) {
            Some(wait) => Err(Refusal::Conflict(format!("the job '{name}' {}", wait.message))),
            None => Ok(()),
        }
    }

    /// Lets a user stop a job during the hold, with the tasks that it would have adopted.
    pub(in crate::core) fn stop_despite_hold(&mut self, name: &JobId) {
        if self.recovery_hold().is_some() {
            self.edit_recovery(name).is_exempt = true;
            for own in self.recovery.runs_of(name).iter().chain([name]) {
                self.kill_strays(own);
            }
        }
    }

    /// Reviews all jobs under a new epoch. On new masters, even those from before the hold were submitted again.
    fn enter_epoch(&mut self) {
        let are_resubmitted = self.recovery_hold().is_some_and(|hold| hold.cause == HoldCause::NoState);
        for name in self.tables.jobs.keys_where(|_| true) {
            if are_resubmitted && self.tables.jobs[&name].recovery.is_none() {
                let own = self.edit_recovery(&name);
                own.is_submitted = true;
                own.is_fresh = true;
            }
            self.stale.insert(name);
        }
    }

    /// Lets a job that a user has submitted adopt its tasks and volumes. `is_fresh`: it was not active before.
    pub(in crate::core) fn adopt_at_submission(&mut self, name: &JobId, is_fresh: bool) {
        if self.recovery.last.is_none() || name.is_run() {
            return;
        }
        self.recovery.adoptions.clear();
        self.adopt_framework();
        let own = self.edit_recovery(name);
        let was_blocked = own.blocker.take().is_some();
        own.is_submitted = true;
        own.is_fresh |= is_fresh;
        own.is_exempt = false;
        self.rebook_job(name);
        self.stale.insert(name.clone());
        if self.recovery_hold().is_some() {
            return self.adopt_early(name);
        }
        if is_fresh || was_blocked || self.current(name).spec.kind() == JobKind::Service {
            self.settle(name, None);
        }
        self.tables.jobs.edit(name).recovery.take_if(|own| own.blocker.is_none());
    }

    /// Ends the hold, if there is one.
    ///
    /// # Errors
    /// Agents have not reported, or an active job is unreadable.
    pub fn confirm_recovery(&mut self, choice: Confirmation) -> Result<(), Refusal> {
        if let Some(hold) = self.recovery_hold() {
            if let Some(reason) = choice.objection(self.recovery.missing_agents) {
                return Err(Refusal::Conflict(reason));
            }
            // A frozen job cannot be corrected, and would act on its outdated records once it is readable.
            for name in self
                .tables
                .unreadable
                .jobs
                .keys()
                .filter(|name| self.tables.is_frozen(name) && self.is_active(name))
            {
                self.check_readable(name)?;
            }
            self.tables.recoveries.insert(self.recovery.epoch.0, hold);
            self.settle_all(choice);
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

    fn settle_all(&mut self, choice: Confirmation) {
        let all = self.tables.jobs.keys_where(|_| true);
        let (schedules, others): (BTreeSet<_>, BTreeSet<_>) =
            all.into_iter().partition(|name| self.current(name).spec.kind() == JobKind::Scheduled);
        // The stored runs must end before their successors are added. Neither may trigger a job that has run since.
        self.recovery.unsettled = schedules.iter().filter(|name| self.has_run_since(name)).cloned().collect();
        let (late, early): (Vec<_>, Vec<_>) =
            schedules.iter().partition(|name| self.recovery.unsettled.contains(*name));
        for name in others.iter().chain(early) {
            self.settle(name, Some(choice));
        }
        self.extend_deadlines();
        for name in self.tables.jobs.keys_where(JobRecord::is_active) {
            self.grant_lease(&name);
        }
        self.review_stale();
        for name in late {
            self.settle(name, Some(choice));
        }
        self.review_stale();
        self.stale.append(&mut self.recovery.unsettled);
        self.reconcile_all();
    }

    fn kill_strays(&mut self, name: &JobId) {
        for stray in self.strays(name) {
            if self.subscription.id() == Some(&stray.task.framework_id) {
                let call =
                    Call::Kill { task_id: stray.task.id, agent_id: Some(stray.agent_id), kill_policy: None };
                self.held.require_write();
                self.held.push(Output::Call(call));
            }
        }
    }
}
