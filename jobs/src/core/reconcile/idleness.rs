//! Stops idle sessions, and batch jobs that leave their GPUs idle.
//!
//! Nothing here is stored: agents repeat their reports, and a new leader warns again before it stops a job.

use std::time::Duration;

use access::IdleLimits;
use api::job_file::{JobId, JobKind};
use api::jobs::RowState;
use protocol::idle::{IdleReport, NOTICE_PREFIX};
use protocol::messages::Call;
use protocol::notation::Span;
use protocol::{AgentId, ExecutorId, TaskId};

use crate::core::store::{
    ElementResult, IdleRule, IdleWarning, JobResult, JobVersion, StopCause, TaskIdleness, TaskKey, only,
};
use crate::core::{Jobs, Output};
use crate::limits::{IDLE_REPORT_LIFETIME, MAX_IDLE_NOTICE};

impl IdleRule {
    /// Returns the time between the warning and the stop.
    fn notice(self) -> Duration {
        let (Self::Session(limit) | Self::Gpus(limit)) = self;
        (limit / 4).min(MAX_IDLE_NOTICE)
    }

    fn remaining(self, report: IdleReport) -> Duration {
        match self {
            Self::Session(limit) => limit.saturating_sub(report.session),
            Self::Gpus(limit) => limit.saturating_sub(report.gpus),
        }
    }

    fn warning(self) -> String {
        let notice = Span(self.notice());
        match self {
            Self::Session(_) => format!("is idle, and will be stopped within {notice} unless you use it"),
            Self::Gpus(_) => {
                format!("leaves its GPUs idle, and will be stopped within {notice} unless it uses them")
            }
        }
    }

    fn reason(self) -> String {
        match self {
            Self::Session(limit) => format!("the session was idle for {} (--max_session_idle)", Span(limit)),
            Self::Gpus(limit) => format!("its GPUs were idle for {} (--max_gpu_idle)", Span(limit)),
        }
    }
}

impl JobVersion {
    /// Reports whether the job is an interactive session: it has a terminal, or it only waits for the end of its
    /// client's input, as that of `salloc` does. Other commands with an input end by themselves.
    pub(crate) fn is_session(&self) -> bool {
        let spec = &self.spec;
        spec.kind() == JobKind::Batch && (spec.tty || spec.holds_for_client())
    }
}

impl Jobs {
    /// Returns the warning of a job that is about to be stopped, as the rest of a sentence about the job.
    pub(crate) fn idle_warning(&self, name: &JobId) -> Option<String> {
        let states =
            self.tasks(name).filter(|task| !task.is_stopping()).filter_map(|task| task.idleness.as_deref());
        Some(states.filter(|state| self.is_recent(state)).find_map(|state| state.warning)?.rule.warning())
    }

    fn is_recent(&self, state: &TaskIdleness) -> bool {
        self.now.since(state.reported_at) <= IDLE_REPORT_LIFETIME
    }

    /// Handles the measurement of an agent. Services wait for requests by design, so they are never stopped.
    pub(in crate::core) fn idleness_reported(
        &mut self,
        agent_id: &AgentId,
        executor_id: &ExecutorId,
        report: IdleReport,
    ) {
        let Some(key) = self.tables.task_keys().get(&TaskId::from(executor_id.as_str())).cloned() else {
            return;
        };
        let task = &self.tables.tasks[&key];
        if task.agent_id != *agent_id
            || task.is_stopping()
            || self.current(&key.job).spec.kind() != JobKind::Batch
            || self.tables.is_frozen(&key.job)
            || self.require_recovered(&key.job).is_err()
        {
            return;
        }
        let members = self.tables.members_beside(&key, task.position);
        let warning =
            task.idleness.as_deref().filter(|state| self.is_recent(state)).and_then(|state| state.warning);
        let state = TaskIdleness { report, reported_at: self.now, warning };
        self.tables.tasks.edit_in_memory(&key).idleness = Some(Box::new(state));
        if members.first() == Some(&key) {
            self.review_idleness(&key, self.common_idleness(&members), warning);
        }
    }

    /// Returns the times for which all members have been idle. A member without a recent report is not idle.
    fn common_idleness(&self, members: &[TaskKey]) -> IdleReport {
        let mut common = IdleReport { session: Duration::MAX, gpus: Duration::MAX };
        for key in members {
            let state = self.tables.tasks[key].idleness.as_deref().filter(|state| self.is_recent(state));
            let report = state.map(|state| state.report).unwrap_or_default();
            common.session = common.session.min(report.session);
            common.gpus = common.gpus.min(report.gpus);
        }
        common
    }

    fn review_idleness(&mut self, key: &TaskKey, idle: IdleReport, warning: Option<IdleWarning>) {
        let version = self.current(&key.job);
        let limits = IdleLimits::of(&self.policy.directory, &version.owner());
        let of_session = limits.session.filter(|_| version.is_session()).map(IdleRule::Session);
        let rules = limits.gpus.map(IdleRule::Gpus).into_iter().chain(of_session);
        let near: Vec<IdleRule> = rules.filter(|rule| rule.remaining(idle) <= rule.notice()).collect();
        if let Some(IdleWarning { rule, at }) = warning.filter(|warning| near.contains(&warning.rule)) {
            if rule.remaining(idle).is_zero() && self.now >= at + rule.notice() {
                self.stop_idle(key, rule.reason());
            }
            return;
        }
        let new = near.first().map(|rule| IdleWarning { rule: *rule, at: self.now });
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
        if spec.array.is_none() {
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
        if spec.array.is_some() {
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
        self.held.push(Output::Call(Call::Message {
            agent_id: task.agent_id.clone(),
            executor_id: task.id.as_str().into(),
            data: format!("{NOTICE_PREFIX}this job {event}\n").into(),
        }));
    }
}
