//! Changes of an active job's priority, class and time limit, and holds.
//!
//! Executors enforce time limits, so that these also hold while no master leads. The scheduler therefore repeats a
//! new limit to each executor until that executor confirms it.

use api::job_file::{JobId, JobKind};
use api::jobs::JobAdjustment;
use protocol::task::TaskOrder;
use protocol::time_limit::NewTimeLimit;
use protocol::{ExecutorId, TaskState};

use crate::admission::Requester;
use crate::answers::Refusal;
use crate::limits::{RETRY_INTERVAL, TASKS_PER_TURN};
use crate::store::Mandate;
use crate::{Jobs, Output};

impl Jobs {
    /// Changes settings of a job or a run, whose tasks continue.
    ///
    /// # Errors
    /// The job has ended, a setting does not suit its type, or its team may not have that setting.
    pub fn adjust(
        &mut self,
        name: &JobId,
        adjustment: JobAdjustment,
        mandate: Mandate,
        requester: &Requester,
    ) -> Result<(), Refusal> {
        self.install(self.admission(requester).adjusted(name, adjustment, mandate)?, requester);
        Ok(())
    }

    /// Lets a batch job start no further tasks.
    ///
    /// # Errors
    /// The job has ended, or has another type.
    pub fn hold_job(&mut self, name: &JobId, mandate: Mandate) -> Result<(), Refusal> {
        self.tables.require_active(name)?;
        if self.current(name).spec.kind() != JobKind::Batch {
            let advice = "scale a service to 0, or set 'paused' in a schedule";
            return Err(Refusal::Invalid(format!("only a batch job can be held; {advice}")));
        }
        if self.tables.jobs[name].hold < Some(mandate) {
            self.tables.jobs.edit(name).hold = Some(mandate);
            self.record_event(name, "held".to_owned());
            self.set_demand(name, None);
        }
        Ok(())
    }

    /// Returns a held job to the queue, where it ages from now on.
    ///
    /// # Errors
    /// The job is not held, or an operator has held it and the client is none.
    pub fn release_hold(&mut self, name: &JobId, mandate: Mandate) -> Result<(), Refusal> {
        self.tables.require_active(name)?;
        let Some(hold) = self.tables.jobs[name].hold else {
            return Err(Refusal::Conflict(format!(
                "the job '{name}' is not held; see 'meseta job why {name}'"
            )));
        };
        if mandate < hold {
            return Err(Refusal::Forbidden(format!(
                "an operator has held the job '{name}'; ask one to release it"
            )));
        }
        let job = self.tables.jobs.edit(name);
        job.hold = None;
        job.queued_at = Some(self.clock.now());
        self.record_event(name, "released".to_owned());
        Ok(())
    }

    /// Sends the time limit of a job to the tasks that have not confirmed it.
    pub(super) fn deliver_limit(&mut self, name: &JobId) {
        let Some(delivery) = &mut self.tables.jobs.edit_in_memory(name).limit_delivery else { return };
        let change = NewTimeLimit { serial: delivery.version, limit: delivery.limit };
        let last_task = delivery.last_task;
        let older =
            self.tables.tasks.of(name).filter(|(key, _)| key.serial <= last_task).map(|(_, task)| task);
        let mut open = older.filter(|task| task.confirmed_limit < change.serial).peekable();
        if open.peek().is_none() {
            drop(open);
            self.tables.jobs.edit(name).limit_delivery = None;
            if self.tables.tasks.has_any(name) {
                self.record_event(name, "has its new time limit in all running tasks".to_owned());
            }
            return;
        }
        // A time beyond the interval is from before the clock was set back.
        if delivery.repeat_at > self.clock.now() && delivery.repeat_at <= self.clock.now() + RETRY_INTERVAL {
            return;
        }
        delivery.repeat_at = self.clock.now() + RETRY_INTERVAL;
        let has_executor = |state| matches!(state, TaskState::Starting | TaskState::Running);
        let reachable = open.filter(|task| {
            self.subscription.reaches(task) && (has_executor(task.state) || task.awaits_sidecars())
        });
        for task in reachable.take(TASKS_PER_TURN) {
            self.held.push(Output::Call(task.message_to_executor(&TaskOrder::TimeLimit(change))));
        }
    }

    /// Handles the message with which an executor confirms a time limit.
    pub(super) fn confirm_limit(&mut self, executor_id: &ExecutorId, change: NewTimeLimit) {
        let Some(key) = self.tables.task_of_executor(executor_id) else {
            return;
        };
        let task = self.tables.tasks.edit_in_memory(&key);
        task.confirmed_limit = task.confirmed_limit.max(change.serial);
        self.stale.insert(key.job);
    }
}
