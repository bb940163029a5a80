//! The task before an update. It is a batch job with the name `SERVICE:VERSION`, like the run of a schedule, and its
//! success is the last condition for the release of the version. The service records the run in the same write that
//! creates it, so a failover does not repeat it.
//!
//! As a batch job, the task has a place in the queue, retries, logs and accounting without further code. Until it has
//! succeeded, the stable version fills any gaps.

use api::job_file::{JobId, ServiceSpec, UpdatePolicy};

use super::JobView;
use super::plan::{Plan, PlanStep, RolloutFailure};
use crate::store::JobResult;

impl JobView<'_> {
    /// Starts or follows the task before an update, and releases the version after its success.
    pub(super) fn plan_preparation(&self) -> Plan {
        let Some(ServiceSpec { before_update: Some(task), update, .. }) = self.spec.service() else {
            return Plan::from_iter([PlanStep::Release]);
        };
        if self.continues_rollback() {
            return Plan::from_iter([PlanStep::Release]);
        }
        if self.record.is_overdue() {
            return Plan::default();
        }
        let Some(run) = self.preparing_run() else {
            // Two migrations never run at once. The end of the earlier one causes another review.
            let may_start = self.tables.active_runs(self.name).is_empty();
            return Plan::from_iter(
                may_start.then(|| PlanStep::StartPreparation(task.job_for(self.spec, update).into())),
            );
        };
        if let Some(failure) = self.problem_of_preparation(&run, update) {
            return Plan::from_iter([PlanStep::FailRollout(failure)]);
        }
        if self.tables.is_active(&run) {
            return Plan::default();
        }
        // The instances run the build that has prepared them.
        let digests = &self.tables.current(&run).digests;
        let has_more = self.version.digests.by_name.len() < digests.by_name.len();
        let adoption = has_more.then(|| PlanStep::AdoptDigests(digests.clone()));
        adoption.into_iter().chain([PlanStep::Release]).collect()
    }

    /// Reports whether a service has returned to an older description, and has only been restarted since. Its
    /// migration would reject the newer database, and so no new secret could reach the service.
    fn continues_rollback(&self) -> bool {
        let mut first = self.version;
        if (first.spec.task.force_pull || first.digests.bypasses_cache) && first.digests.by_name.is_empty() {
            // The restart may bring a newer build.
            return false;
        }
        let fields = first.spec.task_fields();
        for (_, earlier) in self.tables.versions.of(self.name).rev() {
            if earlier.spec.task_fields() != fields || earlier.digests.contradict(&first.digests) {
                return first.template < earlier.template && self.record.stable >= Some(first.number);
            }
            first = earlier;
        }
        false
    }

    fn preparing_run(&self) -> Option<JobId> {
        self.record.preparing_run.map(|number| self.name.run(number.get()))
    }

    /// Returns the reason why a run will not succeed.
    fn problem_of_preparation(&self, run: &JobId, update: &UpdatePolicy) -> Option<RolloutFailure> {
        let failure = |problem: &str| Some(RolloutFailure::Preparation(problem.to_owned()));
        let Some(record) = self.tables.jobs.get(run) else { return failure("was removed") };
        match record.result() {
            Some(JobResult::Succeeded) => None,
            Some(JobResult::Stopped) => failure("was stopped"),
            Some(JobResult::Failed) => {
                failure(&format!("failed ({}); 'meseta logs {run}' shows its output", record.result_reason()))
            }
            None => {
                let is_late = self.record.rollout.as_ref()?.progress_at + update.deadline.0 <= self.now;
                (is_late && !self.tables.tasks.has_any(run))
                    .then(|| RolloutFailure::LatePreparation(run.clone()))
            }
        }
    }

    /// Returns the runs for replaced versions that have not started. A migration is not interrupted halfway.
    pub(super) fn obsolete_preparations(&self) -> impl Iterator<Item = JobId> {
        self.tables.active_runs(self.name).into_iter().filter(|run| {
            self.preparing_run().as_ref() != Some(run)
                && self.tables.is_active(run)
                && !self.tables.tasks.has_any(run)
        })
    }
}
