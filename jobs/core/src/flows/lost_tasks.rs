//! Gives up the tasks on unreachable agents, and counts their late results.

use api::job_file::{JobId, JobKind};
use api::jobs::RowState;
use protocol::{TaskState, TaskStatus};

use crate::Jobs;
use crate::attempts::message_of;
use crate::reconcile::LostTask;
use crate::store::{Attempt, ElementResult, RecordKey, StopCause, TaskKey};

impl Jobs {
    /// Gives up the lost tasks that have replacements, or need none.
    pub(super) fn abandon_lost(&mut self, name: &JobId) {
        // A new leader reviews very many jobs without tasks, for which the lookups below would add up.
        if !self.tables.tasks.has_any(name) {
            self.reviews.replace_lost(name, Default::default());
            return;
        }
        for key in self.tables.exceptional_keys(name, |task| task.unreachable_since.is_some()) {
            let is_back = self.fleet.is_connected(&self.tables.tasks[&key].agent_id);
            let task = self.tables.tasks.edit_in_memory(&key);
            task.agent_returned_at = is_back
                .then(|| task.agent_returned_at.map_or(self.clock.now(), |at| at.min(self.clock.now())));
        }
        for key in self.job(name).replaced_tasks(|| self.queue_view().fits_without(name, Vec::new())) {
            let mut task = self.tables.tasks[&key].clone();
            task.record_key = Some(key.to_string());
            self.tables.abandoned.insert(task.id.clone(), task);
            self.end_task(&key);
        }
        let job = self.job(name);
        let keys = self.tables.exceptional_keys(name, |task| job.is_lost(task));
        let lost =
            keys.iter().map(|key| LostTask { position: self.tables.tasks[key].position, serial: key.serial });
        for LostTask { serial, .. } in self.reviews.replace_lost(name, lost.collect()) {
            let key = TaskKey { job: name.clone(), serial };
            if self.tables.tasks.contains_key(&key) {
                self.book_task(&key);
            }
        }
    }

    /// Counts the success of an abandoned batch task, and stops its replacement.
    pub(super) fn count_late_result(&mut self, mut task: Attempt, status: &TaskStatus) {
        let Some(key) = task.record_key.take().and_then(|key| TaskKey::parse(&key)) else { return };
        let name = &key.job;
        if status.state != TaskState::Finished || task.is_stopping() || !self.is_active(name) {
            return;
        }
        let version = self.current(name).clone();
        let spec = &version.spec;
        let is_whole_result = spec.members() == 1 && spec.task.sidecars.iter().all(|sidecar| !sidecar.main);
        let is_same_job =
            task.template == version.template && task.launched_at >= self.tables.jobs[name].submitted_at;
        if spec.kind() != JobKind::Batch
            || !is_whole_result
            || !is_same_job
            || self.tables.jobs[name].tally.has_result(task.position)
        {
            return;
        }
        self.record_event(name, format!("counts the late result of {} from {}", task.id, task.host));
        for replacement in self.tables.tasks.keys_of_where(name, |other| other.position == task.position) {
            self.stop_task(&replacement, StopCause::Duplicate);
        }
        task.note_end(status);
        task.end_sidecars();
        task.state = status.state;
        task.reason = None;
        task.exit_status = status.exit_status;
        task.message = message_of(status);
        task.unreachable_since = None;
        self.close_attempt(name, &mut task);
        self.tables.jobs.edit(name).tally.add_success(task.position);
        self.conclude_element(&key, &mut task, ElementResult::new(RowState::Completed, ""));
        self.retire_member(&key, &task);
        self.tables.archive(self.clock.now(), &key, task);
        self.conclude_if_complete(name);
    }
}
