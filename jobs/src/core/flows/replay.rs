//! Passes the ends that have happened before a recovery to the code that handles every end.

use api::job_file::{JobId, JobKind};
use api::jobs::RowState;
use libactor::Time;
use protocol::{Source, TaskState, TaskStatus};

use crate::core::Jobs;
use crate::core::alarms::Alarm;
use crate::core::attempts::has_ended;
use crate::core::recovery::{JobFate, PastLaunch, PastTask};
use crate::core::store::{ClusterFault, ElementResult, StopCause, TaskKey, only};
use crate::limits::MAX_RETRYING;

impl Jobs {
    pub(super) fn replay(&mut self, name: &JobId, launches: Vec<PastLaunch>) {
        for mut launch in launches {
            self.replay_start(name, &mut launch);
            self.replay_ends(launch);
        }
    }

    /// Records the ended tasks of a launch as active attempts.
    pub(super) fn replay_start(&mut self, name: &JobId, launch: &mut PastLaunch) {
        let is_service = self.current(name).spec.kind() == JobKind::Service;
        // No scheduler has this many retries at once, and the job's record must fit into a value of the store.
        if self.tables.jobs[name].retries.len() > 9 * MAX_RETRYING {
            launch.ended.retain(|task| task.attempt.is_none());
        }
        for task in &mut launch.ended {
            if let Some(attempt) = task.attempt.take() {
                task.key = self.recovery().free_key(task.key.clone());
                self.note_earlier_start(name, attempt.launched_at);
                self.tables.add_task(task.key.clone(), *attempt);
            }
        }
        for task in launch.abandoned.drain(..) {
            self.tables.abandoned.insert(task.id.clone(), task);
            self.timers.set(Alarm::Reconcile, self.clock.now());
        }
        let Some(first) = launch.ended.first().or(launch.running.first()) else { return };
        if is_service && launch.is_followed {
            self.stop_task(&first.key, StopCause::Update);
        } else if launch.is_followed || launch.has_gap {
            for member in self.tables.members_beside(&first.key, first.position) {
                self.tables.tasks.edit(&member).element.is_repeated = true;
            }
            // Otherwise an end stops the members that still run.
            if launch.ended.is_empty() {
                self.abort_gang(&first.key, first.position);
            }
        }
    }

    pub(super) fn replay_ends(&mut self, launch: PastLaunch) {
        for task in launch.ended {
            self.replay_end(task, launch.has_gap);
        }
    }

    /// `has_gap`: another member was lost, which excuses a failure.
    fn replay_end(&mut self, PastTask { key, entry, .. }: PastTask, has_gap: bool) {
        let now = self.clock.now();
        let version = self.current(&key.job).clone();
        let task = self.tables.tasks.edit_in_memory(&key);
        let mut status = match entry {
            Some(entry) => entry.status(task.id.clone()),
            None => TaskStatus::new(task.id.clone(), TaskState::Gone, Source::Master),
        };
        let exit = status.exit_status.map(|code| format!(" with status {code}")).unwrap_or_default();
        status.message = Some(format!("ended{exit} before the recovery of the cluster"));
        let started_at = entry.and_then(|entry| entry.started_at);
        task.started_at = task.started_at.or(started_at.map(|at| Time::from_nanos(at.0).min(now)));
        task.note_end(&status);
        task.update(&version.spec, &status, now);
        if has_gap || entry.is_none_or(|entry| entry.is_ordered_kill() && !task.is_stopping()) {
            task.final_report.get_or_insert_default().fault = Some(ClusterFault::Restore);
        }
        // A ledger has no sidecars.
        for sidecar in task.sidecars.iter_mut().filter(|sidecar| !has_ended(sidecar.state)) {
            sidecar.state = status.state;
        }
        self.end_task(&key);
    }

    /// Stops the work of a task whose grace period has outlasted the confirmation, if the lost scheduler had stopped it.
    pub(super) fn repeat_lost_stop(&mut self, key: &TaskKey) {
        let name = &key.job;
        let Some(task) = self.tables.tasks.get(key) else { return };
        let is_stop = task.final_report.as_ref().is_some_and(|report| report.is_lost_stop);
        if !is_stop || task.has_failed_sidecar() || task.is_stopping() || self.tables.is_frozen(name) {
            return;
        }
        let spec = &self.current(name).spec;
        if spec.array().is_none() {
            return self.apply_fate(name, JobFate::Stopped);
        }
        let element = only(spec.element(task.position)).intersection(&self.tables.open_elements(name));
        self.cancel_elements(
            name,
            &element,
            &ElementResult::new(RowState::Cancelled, ""),
            StopCause::JobStopped,
        );
    }

    /// Records that the current version of a job has had a task, so that it had met its conditions.
    pub(super) fn note_earlier_start(&mut self, name: &JobId, launched_at: Time) {
        let is_batch = self.current(name).spec.kind() == JobKind::Batch;
        let job = self.tables.jobs.edit(name);
        job.released = true;
        if is_batch {
            job.tally.has_started = true;
            // Attempts from before the submission belong to an earlier job, so neither their files nor their late results count.
            job.submitted_at = job.submitted_at.min(launched_at);
        }
    }
}
