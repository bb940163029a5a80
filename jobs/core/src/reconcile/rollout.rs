//! The progress of an update.
//!
//! ```text
//!   new version ──► canaries ── promoted ──► rolling ── all ready ──► stable
//!                      └──────────┬─────────────┘
//!                      no progress until the deadline ──► rollback, or paused with the stable version as a substitute
//! ```

use api::actors::UNSUITABLE_STATUS;
use api::job_file::UpdatePolicy;

use super::JobView;
use super::plan::{Plan, PlanStep, RolloutFailure};

/// The progress of an update.
pub(super) struct RolloutProgress {
    /// Number of new instances that have been ready for long enough.
    pub(super) settled: usize,
    /// Number of such instances that the present stage of the update needs.
    pub(super) goal: usize,
    pub(super) is_complete: bool,
}

impl JobView<'_> {
    /// Plans the end of a service, or the progress of its update. `awaits_files`: tasks have yet to confirm new files.
    pub(crate) fn plan_rollout(&self, update: &UpdatePolicy, awaits_files: bool) -> Plan {
        if let Some(outcome) = self.service_outcome() {
            return Plan::from_iter([PlanStep::Conclude(outcome)]);
        }
        let mut plan: Plan = self.obsolete_preparations().map(PlanStep::StopRun).collect();
        plan.steps.extend(self.tables.has_started(self.name).then_some(PlanStep::AnnounceStart));
        self.track_rollout(update, &mut plan, awaits_files);
        plan
    }

    /// Records the progress of an update, and detects its end.
    fn track_rollout(&self, update: &UpdatePolicy, plan: &mut Plan, awaits_files: bool) {
        let Some(mut rollout) = self.record.rollout.clone().filter(|_| self.record.released) else { return };
        let RolloutProgress { settled, goal, is_complete } =
            if self.roster.is_some() { self.progress_of_posts() } else { self.progress_of_instances() };
        if is_complete && !awaits_files {
            plan.steps.push(PlanStep::CompleteRollout);
            return;
        }
        // The deadline also starts again when an instance fails after the goal was reached.
        if settled > rollout.ready || (rollout.ready >= goal && settled < goal) {
            rollout.ready = settled;
            rollout.progress_at = self.now;
        }
        rollout.promoted |= settled >= goal && update.auto_promote;
        let is_late = rollout.progress_at + update.deadline.0 <= self.now;
        let can_fail = rollout.failure.is_none();
        if self.record.rollout.as_ref() != Some(&rollout) {
            plan.steps.push(PlanStep::AdvanceRollout(rollout));
        }
        if can_fail && self.has_refused_state() {
            plan.steps.push(PlanStep::FailRollout(RolloutFailure::Unsuitable));
        } else if can_fail && let Some(cause) = self.describe_exhaustion() {
            plan.steps.push(PlanStep::FailRollout(RolloutFailure::Exhausted(cause)));
        } else if can_fail && settled < goal && is_late {
            plan.steps.push(PlanStep::FailRollout(RolloutFailure::Stalled));
        }
    }

    /// Reports whether a new task of an actor service has refused the stored state. Retries would not help, and the old
    /// task may have stopped to make room. Refusals from before a promotion do not count.
    fn has_refused_state(&self) -> bool {
        let Some(rollout) = &self.record.rollout else { return false };
        self.spec.task.serves_actors()
            && self.tables.ended.of(self.name).any(|(_, task)| {
                task.template == self.version.template
                    && task.exit_status == Some(UNSUITABLE_STATUS)
                    && task.has_failed()
                    && task.ended_at().is_some_and(|at| at >= rollout.progress_at)
            })
    }

    /// Returns the number of canaries of an update that has not been promoted.
    pub(crate) fn canaries(&self) -> Option<usize> {
        let rollout = self.record.rollout.as_ref()?;
        let count = self.spec.service()?.update.canaries.min(self.size()) as usize;
        (count > 0 && !rollout.promoted && self.fallback().is_some()).then_some(count)
    }

    /// Reports whether an update waits for a decision of the user.
    pub(crate) fn is_paused(&self) -> bool {
        self.record.rollout.as_ref().is_some_and(|rollout| {
            (rollout.failure.is_some() && self.fallback().is_some())
                || self.canaries().is_some_and(|count| rollout.ready >= count)
        })
    }

    /// Reports whether an update is replacing instances. A moving goal could make a good version miss its deadline.
    pub(crate) fn is_rolling(&self) -> bool {
        self.record.rollout.is_some()
            && self.record.released
            && !self.record.is_overdue()
            && !self.is_paused()
    }

    /// Reports whether a service can scale to zero at present.
    pub(crate) fn may_sleep(&self) -> bool {
        let rules = self.spec.autoscale();
        self.record.is_active() && self.record.rollout.is_none() && rules.is_some_and(|rules| rules.min == 0)
    }
}
