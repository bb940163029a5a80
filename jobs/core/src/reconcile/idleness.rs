//! Stops idle sessions, and batch jobs that leave their GPUs idle.
//!
//! Nothing here is stored: agents repeat their reports, and a new leader warns again before it stops a job.
//!
//! Once a task has been idle for half of a limit, its agent reports the idle times as framework messages. The
//! scheduler combines the reports of a gang, warns, and stops the job as a user would. A lost message, a restart or a
//! failover can only delay a stop.

use std::time::Duration;

use api::job_file::JobKind;
use protocol::idle::IdleReport;
use protocol::notation::Span;

use super::JobView;
use crate::limits::{IDLE_REPORT_LIFETIME, MAX_IDLE_NOTICE};
use crate::store::{IdleRule, JobVersion, TaskCondition, TaskIdleness, TaskKey};

impl IdleRule {
    /// Returns the time between the warning and the stop.
    pub(crate) fn notice(self) -> Duration {
        let (Self::Session(limit) | Self::Gpus(limit)) = self;
        (limit / 4).min(MAX_IDLE_NOTICE)
    }

    pub(crate) fn remaining(self, report: IdleReport) -> Duration {
        match self {
            Self::Session(limit) => limit.saturating_sub(report.session),
            Self::Gpus(limit) => limit.saturating_sub(report.gpus),
        }
    }

    pub(crate) fn warning(self) -> String {
        let notice = Span(self.notice());
        match self {
            Self::Session(_) => format!("is idle, and will be stopped within {notice} unless you use it"),
            Self::Gpus(_) => {
                format!("leaves its GPUs idle, and will be stopped within {notice} unless it uses them")
            }
        }
    }

    pub(crate) fn reason(self) -> String {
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
        spec.kind() == JobKind::Batch && (spec.task.tty || spec.task.holds_for_client())
    }
}

impl JobView<'_> {
    /// Returns the warning of a job that is about to be stopped, as the rest of a sentence about the job.
    pub(crate) fn idle_warning(&self) -> Option<String> {
        let warned = self.tables.tasks_with(self.name, TaskCondition::Warned);
        let states = warned.filter(|task| !task.is_stopping()).filter_map(|task| task.idleness.as_deref());
        Some(states.filter(|state| self.is_recent(state)).find_map(|state| state.warning)?.rule.warning())
    }

    pub(crate) fn is_recent(&self, state: &TaskIdleness) -> bool {
        self.now.since(state.reported_at) <= IDLE_REPORT_LIFETIME
    }

    /// Returns the times for which all members have been idle. A member without a recent report is not idle.
    pub(crate) fn common_idleness(&self, members: &[TaskKey]) -> IdleReport {
        let mut common = IdleReport { session: Duration::MAX, gpus: Duration::MAX };
        for key in members {
            let state = self.tables.tasks[key].idleness.as_deref().filter(|state| self.is_recent(state));
            let report = state.map(|state| state.report).unwrap_or_default();
            common.session = common.session.min(report.session);
            common.gpus = common.gpus.min(report.gpus);
        }
        common
    }
}
