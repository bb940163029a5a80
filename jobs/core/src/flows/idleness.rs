//! Warns idle jobs, and stops them.

use access::IdleLimits;
use api::jobs::RowState;
use protocol::idle::IdleReport;
use protocol::task::{CommandRequest, TaskOrder};
use protocol::{AgentId, ExecutorId};

use crate::store::{ElementResult, IdleRule, IdleWarning, JobResult, StopCause, TaskIdleness, TaskKey, only};
use crate::{Jobs, Output};

impl Jobs {
    /// Handles the measurement of an agent. Services wait for requests by design, so they are never stopped.
    pub(super) fn idleness_reported(
        &mut self,
        agent_id: &AgentId,
        executor_id: &ExecutorId,
        report: IdleReport,
    ) {
        let Some(key) = self.tables.task_of_executor(executor_id) else {
            return;
        };
        let task = &self.tables.tasks[&key];
        if task.agent_id != *agent_id
            || task.is_stopping()
            || !self.current(&key.job).is_finite()
            || self.tables.is_frozen(&key.job)
            || self.recovery().require_recovered(&key.job).is_err()
        {
            return;
        }
        // A pool would replace a single task, so it is idle only as a whole.
        let members = if self.current(&key.job).is_pool() {
            self.tables.tasks.keys_of_where(&key.job, |task| !task.is_stopping())
        } else if self.tables.members(&key, task.position).next().is_some_and(|(first, _)| *first == key) {
            self.tables.members_beside(&key, task.position)
        } else {
            Vec::new()
        };
        let idleness = task.idleness.as_deref();
        let warning =
            idleness.filter(|state| self.job(&key.job).is_recent(state)).and_then(|state| state.warning);
        let state = TaskIdleness { report, reported_at: self.clock.now(), warning };
        self.tables.tasks.edit_in_memory(&key).idleness = Some(Box::new(state));
        if members.first() == Some(&key) {
            self.review_idleness(&key, self.job(&key.job).common_idleness(&members), warning);
        }
    }

    fn review_idleness(&mut self, key: &TaskKey, idle: IdleReport, warning: Option<IdleWarning>) {
        let version = self.current(&key.job);
        let limits = IdleLimits::of(&self.policy.directory, &version.owner());
        let of_session = limits.session.filter(|_| version.is_session()).map(IdleRule::Session);
        let rules = limits.gpus.map(IdleRule::Gpus).into_iter().chain(of_session);
        let near: Vec<IdleRule> = rules.filter(|rule| rule.remaining(idle) <= rule.notice()).collect();
        if let Some(IdleWarning { rule, at }) = warning.filter(|warning| near.contains(&warning.rule)) {
            if rule.remaining(idle).is_zero() && self.clock.now() >= at + rule.notice() {
                self.stop_idle(key, rule.reason());
            }
            return;
        }
        let new = near.first().map(|rule| IdleWarning { rule: *rule, at: self.clock.now() });
        self.tables.tasks.edit_in_memory(key).idleness.get_or_insert_default().warning = new;
        if let Some(IdleWarning { rule, .. }) = new {
            self.record_task_event(key, rule.warning());
            self.write_to_output(key, &rule.warning());
        }
        if new != warning {
            self.touch_task(key);
        }
    }

    /// Stops a job, or only one task of an array. Neither is retried.
    fn stop_idle(&mut self, key: &TaskKey, reason: String) {
        let event = format!("is stopped, because {reason}");
        self.write_to_output(key, &event);
        let spec = &self.current(&key.job).spec;
        if spec.array().is_none() {
            self.stop_tasks(&key.job, StopCause::Idle);
            return self.decide(&key.job, JobResult::Stopped, reason);
        }
        let element = only(spec.element(self.tables.tasks[key].position))
            .intersection(&self.tables.open_elements(&key.job));
        self.record_task_event(key, event);
        self.cancel_elements(
            &key.job,
            &element,
            &ElementResult::new(RowState::Cancelled, &reason),
            StopCause::Idle,
        );
    }

    fn record_task_event(&mut self, key: &TaskKey, mut event: String) {
        let spec = &self.current(&key.job).spec;
        if spec.array().is_some() {
            event = format!("task {} {event}", spec.index(self.tables.tasks[key].position));
        }
        self.record_event(&key.job, event);
    }

    /// Adds a line to the output of a task. The client of an attached job prints the job's message instead.
    fn write_to_output(&mut self, key: &TaskKey, event: &str) {
        if self.current(&key.job).lease.is_some() {
            return;
        }
        let task = &self.tables.tasks[key];
        let order = TaskOrder::Command(CommandRequest::Notice(format!("this job {event}")));
        self.held.push(Output::Call(task.message_to_executor(&order)));
    }
}
