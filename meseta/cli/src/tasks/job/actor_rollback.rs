//! The rollback of an actor service, whose earlier version may be unable to read the present state.

use anyhow::bail;
use api::actors::{AWAITS_STOP_STATUS, UNSUITABLE_STATUS};
use api::jobs::{JobAction, JobId, JobReceipt, JobState, JobSummary};
use client::{Client, if_found};
use protocol::TaskId;

use super::exit_status;
use crate::output::{REFRESH_INTERVAL, print_note, single_line};
use crate::tasks::scheduler::JobWatch;

/// An actor service before its rollback.
pub(super) struct ActorRollback {
    before: JobSummary,
    /// The rollback can adopt these tasks, which do not read the state again.
    earlier_tasks: Vec<TaskId>,
}

impl ActorRollback {
    /// Returns `None` for other actions and other jobs.
    pub(super) fn of(client: &Client, name: &JobId, action: JobAction) -> anyhow::Result<Option<Self>> {
        if !matches!(action, JobAction::Rollback { .. }) {
            return Ok(None);
        }
        let service = if_found(client.job(name))?.filter(|job| job.spec.task.serves_actors());
        Ok(service.map(|job| Self {
            before: job.summary,
            earlier_tasks: job.tasks.into_iter().map(|task| task.id).collect(),
        }))
    }

    /// Waits until a task of the earlier version has read the state. If that version refuses it, this fails with the reason
    /// once the rollback is undone.
    pub(super) fn confirm(self, client: &Client, receipt: &JobReceipt) -> anyhow::Result<()> {
        let name = receipt.name.exact();
        print_note("waiting until the earlier version has read the state of the actors");
        let mut watch = JobWatch::new(client.clone(), name.clone(), REFRESH_INTERVAL).with_tasks();
        let (status, mut summary) = loop {
            let update = watch.next()?;
            let of_version = || update.tasks.iter().filter(|task| task.version == receipt.version);
            let tasks = || of_version().filter(|task| !self.earlier_tasks.contains(&task.id));
            let mut statuses = tasks().filter_map(|task| task.exit_status);
            if let Some(status) =
                statuses.find(|status| matches!(*status, UNSUITABLE_STATUS | AWAITS_STOP_STATUS))
            {
                break (status, update.summary);
            }
            let status = exit_status(&update.summary);
            let is_replaced = update.summary.version != receipt.version;
            if !is_replaced && (status == Some(0) || tasks().any(|task| task.healthy == Some(true))) {
                if tasks().next().is_none() {
                    print_note(&format!(
                        "the rollback has started no task, so the state was not checked; if calls fail or 'meseta status {}' \
                         shows retained messages, deploy the later version again",
                        receipt.name
                    ));
                }
                return Ok(());
            }
            if is_replaced || status.is_some() {
                bail!("the earlier version has not started; see 'meseta job history {}'", receipt.name);
            }
        };
        // The scheduler fails the update after this status, but perhaps only in its next review.
        while status == UNSUITABLE_STATUS
            && summary.version == receipt.version
            && exit_status(&summary).is_none()
        {
            summary = watch.next()?.summary;
        }
        let outcome = self.undo_if_needed(client, receipt, &summary)?;
        let advice = format!("'meseta logs {}' shows why", receipt.name);
        let reason = match client.actor_service_failure(&name, receipt.version) {
            Ok(reason) => reason.unwrap_or(advice),
            Err(error) => format!("{advice} (cannot read the stored reason: {error})"),
        };
        bail!("cannot roll back {}, so {outcome}: {}", receipt.name, single_line(&reason))
    }

    /// Undoes a refused rollback that the scheduler leaves in place, such as that of a stopped service. Describes the result.
    fn undo_if_needed(
        &self,
        client: &Client,
        receipt: &JobReceipt,
        summary: &JobSummary,
    ) -> anyhow::Result<&'static str> {
        if summary.state == JobState::Stopping || summary.state.has_ended() {
            return Ok("it is stopped");
        }
        if summary.version != receipt.version {
            return Ok(if summary.update_failure.is_some() {
                "it returns to its last working version"
            } else {
                "it continues with a later change"
            });
        }
        if summary.overdue && summary.state == JobState::Paused {
            return Ok("its update is paused");
        }
        let name = receipt.name.exact();
        client.change_job(&name, JobAction::Rollback { version: Some(self.before.version) })?;
        if self.before.state.has_ended() {
            client.change_job(&name, JobAction::Stop)?;
        }
        Ok("it stays as it was")
    }
}
