//! Explains why a job waits. Each lower part knows some reasons, and this part chooses the one that users see.
//!
//! The reasons that stop all work on a job come first, such as an unreadable record or a recovery. The conditions of
//! the job itself follow, then the obstacles in the queue, and last the delays of single tasks. This part has no state.

use access::AccessPolicy;
use api::job_file::JobId;
use api::job_file::limits::MAX_LIST_ITEMS;
use api::jobs::{JobRow, WaitReason};
use protocol::Ranges;

use super::admission::JobCatalog;
use super::answers::Wait;
use super::focus::JobFocus;
use super::queue::QueueView;
use super::reconcile::{RolloutFailure, StateSnapshot};
use super::recovery::RecoveryView;
use super::store::{Tables, elements_of};

/// Joins the reasons that the parts give for the wait of a job.
pub struct Explainer<'v> {
    pub(super) tables: &'v Tables,
    pub(super) snapshot: StateSnapshot<'v>,
    pub(super) queue: QueueView<'v>,
    pub(super) recovery: RecoveryView<'v>,
    pub(super) catalog: &'v JobCatalog,
    pub(super) policy: &'v AccessPolicy,
    pub(super) focus: &'v JobFocus,
}

impl Explainer<'_> {
    /// Returns the reason why a job that was just accepted will not start.
    pub fn submission_warning(&self, name: &JobId) -> Option<String> {
        self.recovery
            .notice(name)
            .or_else(|| self.queue.why_impossible(name))
            .or_else(|| self.queue.sites.explain_unserved_port(&self.tables.current(name).spec))
    }

    /// Explains why a job does not have all its tasks, or why it has failed. Empty if there is nothing to
    /// explain.
    pub fn explain(&self, name: &JobId) -> String {
        match self.why_waiting(name) {
            Some(wait) => wait.message,
            None => self.tables.jobs[name].result_reason().to_owned(),
        }
    }

    /// Returns the reason why a job does not have all its tasks.
    pub fn why_waiting(&self, name: &JobId) -> Option<Wait> {
        let _focus = self.focus.on(name);
        let job = self.snapshot.job(name);
        if let Some(wait) = self
            .tables
            .explain_unreadable(name)
            .or_else(|| self.recovery.explain_recovery(name))
            .or_else(|| job.explain_unreachable())
            .or_else(|| job.explain_silence())
            .or_else(|| job.explain_stuck_instance())
        {
            return Some(wait);
        }
        if !job.record.is_active() {
            return None;
        }
        if let Some(message) = job.version.why_disowned(self.policy) {
            return Some(Wait::new(WaitReason::SubmitterLeft, message));
        }
        if let Some(schedule) = job.spec.schedule() {
            return Some(Wait::new(WaitReason::Schedule, job.explain_schedule(schedule)));
        }
        let hung = job.explain_hung_launch();
        let wait = job
            .explain_hold()
            .or_else(|| job.explain_dependencies(self.catalog.earlier_namesake(name)))
            .or_else(|| job.explain_pause())
            .or_else(|| self.explain_preparation(name))
            .or_else(|| job.explain_exhaustion())
            .or_else(|| job.explain_posts())
            .or_else(|| self.queue.sites.faults.explain_outage(name).filter(|_| job.spec.batch().is_some()))
            .or_else(|| self.queue.explain_demand(name))
            .or_else(|| job.explain_digest())
            .or_else(|| job.explain_backoff())
            .or_else(|| job.explain_array_limit())
            .or_else(|| job.explain_start().filter(|_| job.awaits_readiness() && hung.is_none()));
        match (wait, job.explain_slow_start().or(hung)) {
            (Some(wait), Some(slow)) if wait.reason != WaitReason::Starting => {
                Some(Wait::new(wait.reason, format!("{}; {}", wait.message, slow.message)))
            }
            (wait, slow) => wait.or(slow),
        }
    }

    fn explain_preparation(&self, name: &JobId) -> Option<Wait> {
        let job = &self.tables.jobs[name];
        if job.released || self.tables.current(name).spec.service()?.before_update.is_none() {
            return None;
        }
        if let Some(failure) = &job.rollout.as_ref()?.failure {
            let message = format!("{failure}; submit the job again to retry");
            return Some(Wait::new(WaitReason::Promotion, message));
        }
        let run = self.tables.active_runs(name).pop()?;
        let wait = self.why_waiting(&run);
        // The volumes of the run are those of the service, whose team may have to restore them.
        let of_volume =
            wait.as_ref().map(|wait| wait.reason).filter(|reason| *reason == WaitReason::VolumeAgent);
        let cause = wait.map(|wait| format!(", which {}", wait.message)).unwrap_or_default();
        Some(Wait::new(
            of_volume.unwrap_or(WaitReason::Dependency),
            format!("waits for {run}, its task before the update{cause}"),
        ))
    }

    /// Returns the likely reason why an update has made no progress.
    pub(super) fn cause_of_stall(&self, name: &JobId) -> String {
        let job = self.snapshot.job(name);
        let failure = self.tables.last_failure(name).filter(|task| task.template == job.version.template);
        let start = job.explain_start();
        // A launch that was lost on its way says less about a version than a task that does not become ready.
        if let Some(task) = failure
            && (start.is_none() || !task.was_never_delivered())
        {
            return format!("{} failed: {}", task.id, task.message);
        }
        match start.or_else(|| self.queue.explain_demand(name)).or_else(|| job.explain_posts()) {
            Some(wait) => wait.message,
            None => "hosts are not responding".to_owned(),
        }
    }

    /// Returns the rows of the elements in a selection that wait for a start.
    pub fn pending_rows(&self, name: &JobId, common: &JobRow, selected: &Ranges) -> Vec<JobRow> {
        let job = self.snapshot.job(name);
        let spec = job.spec;
        let mut elements = self.tables.open_elements(name).intersection(selected);
        elements.subtract(&elements_of(spec, job.attempts()));
        if elements.is_empty() || !self.tables.is_active(name) {
            return Vec::new();
        }
        let mut row = common.clone();
        row.waiting = self.queue.reason_in_queue(name).or_else(|| Some(self.why_waiting(name)?.reason));
        row.awaits_outage = self.queue.sites.faults.outage_symptom(name).is_some();
        row.queue = self.queue.queue_place(name);
        row.dependencies.extend(job.unmet_dependencies().take(MAX_LIST_ITEMS).map(|one| job.by_number(one)));
        if spec.placement.queue.singleton && !job.record.released {
            row.dependencies.push("singleton".to_owned());
        }
        job.waiting_rows(&row, elements)
    }

    /// Returns the end of a sentence about a version whose update fails.
    pub(super) fn describe_failure(&self, name: &JobId, failure: &RolloutFailure) -> String {
        let service = self.tables.current(name).spec.service();
        let deadline = service.map(|service| service.update.deadline.to_string()).unwrap_or_default();
        match failure {
            RolloutFailure::Stalled => {
                format!("no further instance became ready in {deadline} ({})", self.cause_of_stall(name))
            }
            RolloutFailure::Exhausted(cause) | RolloutFailure::Unmountable(cause) => cause.clone(),
            RolloutFailure::Unsuitable => {
                format!("its task has refused to start; 'meseta logs {name}' shows why")
            }
            RolloutFailure::Preparation(problem) => format!("its task before the update {problem}"),
            RolloutFailure::LatePreparation(run) => {
                format!("its task before the update did not start in {deadline}: it {}", self.explain(run))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Mandate;
    use crate::tests::sample::SampleState;

    #[test]
    fn hold_is_named_before_a_dependency() {
        for (hold, reason) in [(None, WaitReason::Dependency), (Some(Mandate::Member), WaitReason::Held)] {
            let mut state = SampleState::new("type='batch';after=['first']");
            let job = state.tables.jobs.edit(&"sample".into());
            job.released = false;
            job.hold = hold;
            let memory = Default::default();
            let wait = state.with_queue(|queue, inputs| {
                let explainer = Explainer {
                    tables: &state.tables,
                    snapshot: state.snapshot(),
                    queue,
                    recovery: RecoveryView::sample(&memory, queue.sites, inputs),
                    catalog: &JobCatalog::default(),
                    policy: inputs.policy,
                    focus: inputs.focus,
                };
                explainer.why_waiting(&"sample".into())
            });
            assert_eq!(wait.unwrap().reason, reason);
        }
    }
}
