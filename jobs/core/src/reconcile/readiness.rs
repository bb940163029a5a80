//! Counts the ready tasks of a job without visiting the ordinary ones.

use super::JobView;
use crate::store::{Attempt, TaskCondition};

impl JobView<'_> {
    /// Reports whether users see a task of this job as ready.
    pub fn is_ready(&self, task: &Attempt) -> bool {
        self.sites.fleet.is_ready(task)
    }

    /// Returns the number of a job's tasks that users see as ready.
    pub(crate) fn count_ready(&self) -> usize {
        let unconfirmed = self.tables.tasks_with(self.name, TaskCondition::Unconfirmed);
        let absent = unconfirmed.filter(|task| self.sites.fleet.may_be_ready(task) && !self.is_ready(task));
        self.count_possibly_ready() - absent.count()
    }

    /// Returns the number of a job's tasks that were ready at their last reports, on hosts that are not suspected.
    pub(crate) fn count_possibly_ready(&self) -> usize {
        let endangered = self.endangered_attempts();
        let silent = endangered.filter(|task| task.is_serving() && !self.sites.fleet.may_be_ready(task));
        self.tables.count_serving(self.name) - silent.count()
    }
}
