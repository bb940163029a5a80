//! Pools of workers. Their client chooses the tasks to release, so their size is a count, and their positions have holes.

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
