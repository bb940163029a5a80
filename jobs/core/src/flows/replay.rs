//! Passes the ends that have happened before a recovery to the code that handles every end.
//!
//! This module turns each task of a ledger into an attempt, and ends it like any other one, launch by launch.
//! Retries, gangs, results and accounting follow from that. Only two facts are added. A kill whose reason was lost is
//! a fault of the cluster, also if its grace period ends only after the restore. A launch gives its element no result
//! if the element was launched again, or if a member has left no trace. A recorded task that is missing from a
//! complete ledger has never reached its agent, so it starts again without a hold of its job.

use api::job_file::{JobId, JobKind};
use libactor::Time;
use protocol::{Source, TaskState, TaskStatus};

use crate::Jobs;
use crate::alarms::Alarm;
use crate::attempts::has_ended;
use crate::launch::fingerprint;
use crate::limits::MAX_RETRYING;
use crate::recovery::{JobFindings, PastLaunch, PastTask};
use crate::store::{ClusterFault, StopCause};

impl Jobs {
    /// Adds the starts that agents report to the precedents. This precedes the replay, which may begin with failed launches.
    pub(super) fn note_past_starts(&mut self, name: &JobId, findings: &JobFindings) {
        let mut entries = findings.past.iter().flat_map(|launch| &launch.ended).filter_map(|task| task.entry);
        // The instances of a service may predate an update.
        let current = fingerprint(&self.current(name).spec);
        let mut started =
            findings.adoptable.iter().map(|stray| &stray.task).filter(|task| task.since.is_some());
        let is_running =
            started.any(|task| !task.origin.work.is_service || task.origin.work.fingerprint == current);
        if is_running || entries.any(|entry| entry.started_at.is_some()) {
            self.faults.note_earlier_start(self.tables.current(name));
        }
    }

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
                self.tables.note_earlier_start(name, attempt.launched_at);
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
        let version = self.tables.version(&key.job, self.tables.tasks[&key].version).clone();
        let working = self.recovery.working_sidecars(&self.tables.tasks[&key], &version.spec);
        let task = self.tables.tasks.edit(&key);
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
        // A ledger has no sidecars. One that is a part of the work may still run, and then reports its end.
        for sidecar in &mut task.sidecars {
            let is_awaited = working.contains(&sidecar.name) && status.state == TaskState::Finished;
            if !has_ended(sidecar.state) && !is_awaited {
                sidecar.state = status.state;
            }
        }
        if task.awaits_sidecars() {
            task.confirmed = false;
            self.timers.set(Alarm::Reconcile, now);
            self.book_task(&key);
        } else {
            self.end_task(&key);
        }
    }
}
