//! The backups, restores and moves of volumes.

use api::events::EventKind;
use api::job_file::{JobId, JobKind};
use api::volumes::{ReplacementRequest, ReplacementStage, ReplacementStep, VolumeReplacement, VolumeSummary};

use crate::Jobs;
use crate::answers::Refusal;
use crate::store::{JobUse, StopCause};
use crate::volumes::{DueBackup, StoredBackups};

impl Jobs {
    /// Returns the backups that should start, the most neglected first. If jobs share a volume, one with a command precedes.
    pub fn due_backups(&mut self) -> Vec<DueBackup> {
        let mut due = Vec::new();
        for name in self.tables.jobs_with(JobUse::Backups) {
            let _focus = self.focus.on(name);
            if !self.tables.is_frozen(name) && !self.recovery().suspends(name) {
                due.extend(self.volume_view().due_backups(name, self.clock.now()));
            }
        }
        due.sort_by_key(|backup| {
            (
                backup.tried_at,
                backup.command.is_none(),
                self.current(&backup.job).spec.kind() != JobKind::Service,
            )
        });
        due
    }

    /// Records the end of a backup. The team is notified when the backups begin or cease to fail.
    pub fn record_backup(&mut self, backup: &DueBackup, problem: Option<&str>) {
        let has_changed = self.edit_volumes(|volumes| volumes.record_backup(backup, problem));
        let DueBackup { job, label, .. } = backup;
        if !self.tables.jobs.contains_key(job) {
            return;
        }
        self.touch_job(job);
        if !has_changed {
            return;
        }
        if let Some(problem) = problem {
            self.record_event_as(
                job,
                EventKind::Degraded,
                &format!("cannot back up the volume {label}: {problem:.500}"),
            );
        } else {
            self.record_event_as(
                job,
                EventKind::Recovered,
                &format!("has a new backup of the volume {label}"),
            );
        }
    }

    /// Corrects the records of backups that no longer exist. `None` means that the storage cannot be listed.
    pub fn verify_backups(&mut self, stored: Option<&StoredBackups>) {
        let corrections =
            stored.map(|stored| self.volume_view().backup_corrections(stored)).unwrap_or_default();
        let was_unreadable = std::mem::replace(&mut self.volumes.are_backups_unreadable, stored.is_none());
        if corrections.is_empty() && was_unreadable == stored.is_none() {
            return;
        }
        for correction in corrections {
            self.edit_volumes(|volumes| volumes.correct_backup(correction));
        }
        for name in Vec::from_iter(self.tables.jobs_with(JobUse::Backups).cloned()) {
            self.touch_job(&name);
        }
    }

    /// Describes the backups of the least protected volume of a job.
    pub(crate) fn backup_notice(&self, name: &JobId) -> Option<String> {
        self.volume_view().backup_notice(&self.volumes, name, self.clock.now())
    }

    /// Takes a step in the replacement of a volume.
    ///
    /// # Errors
    /// The volume cannot be replaced now, no agent has room, or the replacement has ended.
    pub fn replace_volume(
        &mut self,
        volume: &VolumeSummary,
        request: &ReplacementRequest,
    ) -> Result<VolumeReplacement, Refusal> {
        self.edit_volumes(|volumes| volumes.advance_replacements());
        let replacement = match (self.volumes.replacement(request), request.step) {
            (Some(started), _) => started.clone(),
            (None, ReplacementStep::Plan | ReplacementStep::Start) => {
                let salt = self.random.next_u64();
                let is_recovering = self.recovery().hold().is_some();
                self.sites().plan_replacement(volume, request, is_recovering, salt)?
            }
            (None, _) => {
                let problem = "the copy was cancelled by a timeout or a new leader; run the command again";
                return Err(Refusal::Conflict(problem.to_owned()));
            }
        };
        let state = self.volume_view().describe_replacement(&replacement);
        match request.step {
            ReplacementStep::Plan => {}
            ReplacementStep::Start | ReplacementStep::Continue => {
                if state.stage == ReplacementStage::Stopping {
                    for key in
                        self.volume_view().tasks_with(&replacement.bundle.agent_id, &replacement.bundle.keys)
                    {
                        self.stop_task(&key, StopCause::Move);
                    }
                }
                self.edit_volumes(|volumes| volumes.hold_replacement(&request.volume, replacement));
            }
            ReplacementStep::Finish if state.stage == ReplacementStage::Copying => {
                self.edit_volumes(|volumes| volumes.finish_replacement(&request.volume));
            }
            ReplacementStep::Finish => {
                return Err(Refusal::Conflict(
                    "the new volumes are not available, or the old ones are in use".to_owned(),
                ));
            }
            ReplacementStep::Cancel => {
                self.edit_volumes(|volumes| volumes.cancel_replacement(&request.volume))
            }
        }
        Ok(state)
    }
}
