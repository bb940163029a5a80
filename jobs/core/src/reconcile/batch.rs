//! Batch jobs: arrays, gangs and retries.

use api::job_file::BatchSpec;
use protocol::{Ranges, TaskState};

use super::JobView;
use super::plan::{AwaitedChange, Plan, PlanStep};
use crate::limits::MAX_RETRYING;
use crate::store::{JobResult, Outcome, Wanted, elements_at, max_active, positions_of};

impl JobView<'_> {
    /// Plans a batch job.
    pub(crate) fn plan_batch(&self, batch: &BatchSpec) -> Plan {
        let mut plan = Plan::default();
        if self.start_deadline().is_some_and(|deadline| deadline <= self.now) {
            plan.steps.push(PlanStep::fail(
                "it could not start within the time that its schedule allows".to_owned(),
            ));
            return plan;
        }
        if !self.record.released {
            return plan;
        }
        let startable = self.follow_same_indices(&mut plan);
        plan.steps.extend(self.batch_outcome().map(PlanStep::Conclude));
        let is_paused = self.record.pause.as_ref().is_some_and(|pause| pause.at > self.now);
        if is_paused || self.record.hold.is_some() {
            return plan;
        }
        let wanted = self.wanted_elements(batch, startable);
        if wanted.count == 0 {
            return plan;
        }
        // A backup whose lender is gone must not wait unnoticed.
        if let Err(refusal) = self.sites.volumes.lent_numbers(self.spec) {
            plan.steps.push(PlanStep::fail(refusal.to_string()));
            return plan;
        }
        plan.steps.extend(self.spec.lender().map(|lender| PlanStep::Await(AwaitedChange::Lender(lender))));
        // A record of the environment may be damaged, or may have left the history before a restart.
        if self.version.required_environment_keys().all(|key| self.tables.environments.contains_key(&key)) {
            plan.wanted = Some(wanted);
        } else if !self.has_attempts() {
            plan.steps.push(PlanStep::fail(MISSING_ENVIRONMENT.to_owned()));
        }
        plan
    }

    /// Returns the tasks of these open elements that can start now.
    fn wanted_elements(&self, batch: &BatchSpec, mut elements: Ranges) -> Wanted {
        let spec = self.spec;
        // A gang starts again only after all its members have ended.
        let held =
            self.tables.held_positions(self.name, None, |task| batch.gang.is_some() || !self.is_lost(task));
        let present = elements_at(spec, &held);
        let delayed = self.record.retries.iter().filter(|(_, retry)| retry.at > self.now);
        elements.subtract(&present);
        elements.subtract(&delayed.map(|(element, _)| (*element, *element)).collect());
        if self.record.retries.len() >= MAX_RETRYING {
            let retrying = self.record.retries.keys().map(|element| (*element, *element)).collect();
            elements = elements.intersection(&retrying);
        }
        let members = spec.members() as usize;
        let mut limit = max_active(spec) / members;
        if batch.retry.retries > 0 {
            // Each active task may add a retry to the job's record, which must fit into a value of the store.
            limit = limit.min(8 * MAX_RETRYING);
        }
        let starts = limit.saturating_sub(present.count() as usize).min(elements.count() as usize);
        let positions = positions_of(spec, &elements);
        Wanted { version: self.version.clone(), positions, count: starts * members }
    }

    /// Returns the result of an active job that needs no further task.
    pub(crate) fn batch_outcome(&self) -> Option<Outcome> {
        let tally = &self.record.tally;
        if tally.done.count() != u64::from(self.spec.size()) || !self.record.is_active() {
            return None;
        }
        let failed = tally.failed.saturating_sub(tally.cut_short.cancelled);
        let mut reasons = Vec::new();
        if tally.cut_short.cancelled > 0 {
            reasons.push(format!(
                "{} of {} tasks were cancelled",
                tally.cut_short.cancelled,
                self.spec.elements()
            ));
        }
        let result = if failed > 0 {
            reasons.push(self.describe_failures(failed));
            JobResult::Failed
        } else if reasons.is_empty() {
            JobResult::Succeeded
        } else {
            JobResult::Stopped
        };
        Some(Outcome { result, reason: reasons.join(", and ") })
    }

    fn describe_failures(&self, failed: u64) -> String {
        let ended = || self.tables.ended.of(self.name).rev().map(|(_, task)| task);
        let submitted_at = self.record.submitted_at;
        let last = ended()
            .find(|task| task.has_failed() && task.launched_at >= submitted_at)
            .or_else(|| ended().find(|task| task.state != TaskState::Finished));
        let reason = last.map(|task| task.verdict(self.spec).message).unwrap_or_default();
        if self.spec.elements() > 1 {
            format!("{failed} of {} tasks failed, the last with: {reason}", self.spec.elements())
        } else {
            reason
        }
    }
}

const MISSING_ENVIRONMENT: &str =
    "the environment of its submitter is no longer stored; submit the job again";
