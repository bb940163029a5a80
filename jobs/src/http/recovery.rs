//! The review of a restored cluster. It shows the jobs of all teams.

use api::recovery::{Confirmation, RecoveryReport};

use super::Caller;
use crate::core::Refusal;

impl Caller<'_> {
    /// Returns the differences, after the confirmation if there is one.
    pub(super) fn review_recovery(
        &mut self,
        confirmation: Option<Confirmation>,
    ) -> Result<RecoveryReport, Refusal> {
        if !self.subject.is_admin() {
            return Err(Refusal::Forbidden("only administrators can review a recovery".to_owned()));
        }
        if let Some(choice) = confirmation {
            self.jobs.confirm_recovery(choice, &self.requester)?;
        }
        let mut report = self.jobs.recovery().report();
        if confirmation.is_some_and(|choice| choice.kill_unknown) {
            report.differences.extend(self.jobs.recovery().strays_out_of_reach());
            report.differences.sort();
        }
        Ok(report)
    }
}
