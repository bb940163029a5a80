//! The schedules that run after another job, and that its removal would leave waiting.

use api::application::{MemberChange, MemberEffect};
use api::job_file::JobId;

use super::Admission;
use crate::answers::Refusal;

impl Admission<'_> {
    /// Checks that the removal of a job leaves no schedule waiting for it.
    ///
    /// # Errors
    /// An active job names it as a parent.
    pub fn require_no_children(&self, name: &JobId) -> Result<(), Refusal> {
        let Some(child) = self.children(name).into_iter().next() else { return Ok(()) };
        Err(Refusal::Conflict(format!(
            "'{}' runs after '{}', and would never run again; first remove that job, or change its parents",
            child.base(),
            name.base()
        )))
    }

    /// Returns a warning for each stopped or removed job of an application that a schedule still waits for.
    pub fn stranded_children(&self, changes: &[MemberChange]) -> Vec<String> {
        let ended = changes
            .iter()
            .filter(|change| matches!(change.effect, MemberEffect::Stopped | MemberEffect::Removed));
        let warnings = ended.filter_map(|change| {
            let child = self.children(&change.name).into_iter().next()?;
            Some(format!(
                "{child} runs after {}, so it will not run until that job is started again",
                change.name
            ))
        });
        warnings.collect()
    }

    /// Returns the active jobs whose schedule names this one as a parent.
    pub(crate) fn children(&self, name: &JobId) -> Vec<JobId> {
        let followers = self.retention.history_index.followers(name);
        let active = followers
            .filter(|other| self.tables.is_active(other) && !self.recovery.memory.is_unsettled(other));
        let children = active.filter(|other| {
            let schedule = self.tables.current(other).spec.schedule();
            schedule.is_some_and(|schedule| schedule.parents.iter().any(|parent| parent.job == *name))
        });
        children.cloned().collect()
    }
}
