//! The sidecars of batch tasks.
//!
//! Each container reports its states in a stream of its own, so the kill of the job's own container can
//! arrive before the failure that has caused it. A batch task therefore ends only when all its containers
//! have, and then counts with the state of the container that has failed. A service needs neither, and
//! notes only whether a sidecar has failed.

use api::job_file::JobSpec;
use api::jobs::exit_status;
use protocol::{Reason, TaskId, TaskState, TaskStatus};

use super::status::{has_ended, has_exited, message_of};
use crate::launch::sidecar_id;
use crate::store::{Attempt, SidecarTask};

/// The end of the container that decides the result of a task.
#[derive(Clone, Debug)]
pub(crate) struct DecidingEnd {
    pub(crate) state: TaskState,
    pub(crate) reason: Option<Reason>,
    pub(crate) exit_status: Option<i32>,
    /// Whether the command of that container was reported as running.
    pub(crate) has_started: bool,
    pub(crate) message: String,
}

impl DecidingEnd {
    /// Returns the exit status with which a task that has not succeeded counts for its job.
    pub(super) fn failure_status(&self) -> i32 {
        exit_status::of_failed_task(self.state, self.reason, self.exit_status, self.has_started)
    }
}

fn is_fault(state: TaskState) -> bool {
    matches!(state, TaskState::Failed | TaskState::Error)
}

impl Attempt {
    /// Reports whether the job's own container has exited, while sidecars have not reported their ends.
    pub(crate) fn awaits_sidecars(&self) -> bool {
        has_exited(self.state) && self.sidecars.iter().any(|sidecar| !has_ended(sidecar.state))
    }

    /// Returns the IDs to kill or to reconcile: that of the job's own container, or else those of the awaited
    /// sidecars.
    pub(crate) fn live_ids(&self) -> Vec<TaskId> {
        if !self.awaits_sidecars() {
            return vec![self.id.clone()];
        }
        let awaited = self.sidecars.iter().filter(|sidecar| !has_ended(sidecar.state));
        awaited.map(|sidecar| sidecar_id(&self.id, &sidecar.name)).collect()
    }

    /// Returns the end of the first sidecar that has spoiled the task, or else that of the job's own
    /// container.
    pub(crate) fn verdict(&self, spec: &JobSpec) -> DecidingEnd {
        let culprit = self.sidecars.iter().zip(&spec.task.sidecars).find(|(sidecar, described)| {
            let is_incomplete =
                described.main && self.state == TaskState::Finished && sidecar.state != TaskState::Finished;
            !described.may_fail && (is_fault(sidecar.state) || is_incomplete)
        });
        match culprit {
            Some((sidecar, _)) if !is_fault(self.state) => DecidingEnd {
                state: sidecar.state,
                reason: sidecar.reason,
                exit_status: sidecar.exit_status,
                has_started: sidecar.started,
                message: format!("{}: {}", sidecar.name, sidecar.message),
            },
            _ => DecidingEnd {
                state: self.state,
                reason: self.reason,
                exit_status: self.exit_status,
                has_started: self.started_at.is_some(),
                message: self.message.clone(),
            },
        }
    }

    /// Notes an update of a sidecar that ends the whole task. Returns whether it was such an update.
    pub(crate) fn note_sidecar_failure(&mut self, spec: &JobSpec, name: &str, status: &TaskStatus) -> bool {
        let is_needed = spec.task.sidecars.iter().any(|sidecar| sidecar.name == name && !sidecar.may_fail);
        let is_unhealthy = status.state == TaskState::Killed && status.healthy == Some(false);
        let has_failed = is_needed && (is_fault(status.state) || is_unhealthy);
        if has_failed {
            self.final_report.get_or_insert_default().has_failed_sidecar = true;
        }
        has_failed
    }

    /// Reports whether a sidecar explains the kill of the job's own container.
    pub(super) fn blames_sidecar(&self, spec: &JobSpec) -> bool {
        // A container that has not started has fewer updates, so its kill overtakes the failure of a service's sidecar.
        let is_overtaken =
            self.started_at.is_none() && spec.service().is_some() && !spec.task.sidecars.is_empty();
        is_overtaken || self.has_failed_sidecar()
    }

    pub(crate) fn has_failed_sidecar(&self) -> bool {
        self.final_report.as_ref().is_some_and(|report| report.has_failed_sidecar)
    }

    /// Gives the sidecars of a task that was lost or never launched the state of that task.
    pub(crate) fn end_sidecars(&mut self) {
        if has_exited(self.state) {
            return;
        }
        for sidecar in self.sidecars.iter_mut().filter(|sidecar| !has_ended(sidecar.state)) {
            sidecar.state = self.state;
            sidecar.reason = self.reason;
        }
    }

    /// Applies an update to a sidecar. Returns whether that sidecar exists, and was active.
    pub(crate) fn update_sidecar(&mut self, name: &str, status: &TaskStatus) -> bool {
        let is_updated = |sidecar: &&mut SidecarTask| sidecar.name == name && !has_ended(sidecar.state);
        let Some(sidecar) = self.sidecars.iter_mut().find(is_updated) else { return false };
        sidecar.state = status.state;
        sidecar.started |= status.state == TaskState::Running;
        sidecar.exit_status = status.exit_status;
        if status.reason != Some(Reason::Reconciliation) || has_ended(status.state) {
            sidecar.reason = status.reason;
            sidecar.message = message_of(status);
        }
        true
    }
}
