//! Pools of workers. Their client chooses the tasks to release, so their size is a count, and their positions have holes.
//!
//! The Python package uses such pools. A pool of Rust's actors has a port named `actors`. A pool of workers has a
//! port named `meseta-workers` instead, and its tasks
//! get `$MESETA_PROGRAM`. If it is a service, `instances` is a count rather than a range of indices: the client
//! scales the job, and then gives up the tasks that it no longer wants. While the job has fewer tasks than that
//! count, including those that are stopping, the scheduler starts tasks at the lowest free indices. It never stops a
//! surplus task, and a drain stops a task before its replacement starts. Only a failure delays a replacement. Scaling
//! is complete at once, and the pool may be larger than the cluster, because only one task has to fit. Workers get
//! the default time, the grace period, the default size and the QOS of batch tasks, and a changed secret does not
//! restart them.

use super::JobView;
use super::plan::{Plan, PlanStep};
use crate::store::{StopCause, Wanted, free_positions};

impl JobView<'_> {
    /// Returns the number of tasks that a pool lacks. A task that is being stopped still counts.
    pub(super) fn missing_workers(&self) -> usize {
        let present = self.tables.count_ordinary(self.name, None) + self.exceptional_attempts().count();
        (self.size() as usize).saturating_sub(present)
    }

    /// Starts the missing tasks at the lowest free positions, and stops only those of an earlier template.
    pub(super) fn plan_workers(&self) -> Plan {
        let mut plan = Plan::default();
        if !self.record.released {
            return plan;
        }
        let template = self.version.template;
        if self.has_other_templates(template) {
            let tasks = self.tables.tasks.of(self.name);
            let outdated = tasks.filter(|(_, task)| task.template != template && !task.is_stopping());
            plan.steps.extend(outdated.map(|(key, _)| PlanStep::Stop(key.clone(), StopCause::Update)));
        }
        // A failed task counts until the end of its delay, or else its replacement would start in a hole at once.
        let delayed = self.idle_positions(template);
        let count = self.missing_workers().saturating_sub(delayed.len());
        let mut positions = free_positions(self.size(), delayed);
        positions.subtract(&self.tables.held_positions(self.name, None, |_| true));
        plan.wanted = Some(Wanted { version: self.version.clone(), positions, count });
        plan
    }
}
