//! The remaining work on a marked job: its routes, the updates of its tasks, and its end after a stop.

use api::job_file::JobId;
use libactor::panics::contain;
use protocol::{TaskState, TaskStatus};

use crate::core::alarms::Alarm;
use crate::core::attempts::{has_ended, message_of};
use crate::core::focus::PanicSite;
use crate::core::store::{StopCause, StopRequest, TaskKey};
use crate::core::{Jobs, Output};
use crate::limits::KILL_INTERVAL;

impl Jobs {
    pub(in crate::core) fn review_marked(&mut self, name: &JobId) {
        self.report_mark(name);
        if !self.is_active(name) && !self.tables.is_frozen(name) && !self.waits_for_recovery(name) {
            self.work_on(name, |jobs| jobs.abandon_lost(name));
            self.kill_marked_tasks(name);
            self.work_on(name, |jobs| jobs.wind_down(name));
        }
        self.work_on(name, |jobs| jobs.wake_disks(name));
        self.work_on(name, |jobs| {
            jobs.network.update_listing(&mut jobs.tables, &jobs.issuer.contact.masters, name)
        });
        self.work_on(name, |jobs| jobs.wake_address_followers(name));
        self.work_on(name, |jobs| jobs.track_shortage(name));
        self.work_on(name, |jobs| jobs.update_catalog(name));
        self.touch_job(name);
        let job = &self.tables.jobs[name];
        if job.purge && job.ended_at.is_some() {
            self.forget(name);
        }
    }

    fn kill_marked_tasks(&mut self, name: &JobId) {
        // A panic may have interrupted the ordinary requests.
        for key in self.tables.tasks.keys_of_where(name, |task| !task.is_stopping()) {
            self.tables.tasks.edit(&key).stop =
                Some(StopRequest { cause: StopCause::JobStopped, kill_at: self.now });
        }
        self.send_kills(name);
        if self.tables.tasks.has_any(name) {
            let next = self
                .tasks(name)
                .filter_map(|task| Some(task.stop?.kill_at))
                .filter(|at| *at > self.now)
                .min();
            self.timers.set(Alarm::Review(name.clone()), next.unwrap_or(self.now + KILL_INTERVAL));
        }
    }

    /// Follows the readiness of a task. Its end is applied only if the job is stopping.
    pub(in crate::core) fn update_marked_task(
        &mut self,
        key: &TaskKey,
        sidecar: Option<&str>,
        status: &TaskStatus,
    ) {
        let name = &key.job;
        self.stale.insert(name.clone());
        self.touch_task(key);
        self.tables.tasks.edit_in_memory(key).confirmed = true;
        self.work_on(name, |jobs| jobs.tables.tasks.edit_in_memory(key).note_end(status));
        if has_ended(status.state) && self.tables.is_frozen(name) {
            if status.uuid.is_some() {
                let ends = self.deferred_ends.entry(name.clone()).or_default();
                ends.insert(status.task_id.clone(), status.clone());
            }
            if sidecar.is_none() {
                self.tables.tasks.edit_in_memory(key).ready_since = None;
            }
        } else if let Some(sidecar) = sidecar {
            self.work_on(name, |jobs| jobs.update_sidecar(key, sidecar, status));
        } else if !self.tables.tasks[key].awaits_sidecars() {
            self.update_main_container(key, status);
        }
    }

    fn update_main_container(&mut self, key: &TaskKey, status: &TaskStatus) {
        let name = &key.job;
        if !has_ended(status.state) {
            let version = self.version(name, self.tables.tasks[key].version).clone();
            let now = self.now;
            self.work_on(name, |jobs| {
                jobs.tables.tasks.edit_in_memory(key).update(&version.spec, status, now)
            });
            if status.state == TaskState::Running {
                self.work_on(name, |jobs| jobs.note_used_volumes(key));
            }
        } else if self.work_on(name, |jobs| jobs.defer_loss(key, status)) != Some(true) {
            let task = self.tables.tasks.edit(key);
            task.state = status.state;
            task.exit_status = status.exit_status;
            task.message = message_of(status);
            if !task.awaits_sidecars() {
                self.end_task(key);
            }
        }
    }

    /// Applies the deferred ends of thawed jobs. Their agents may not repeat them for ten minutes.
    pub(in crate::core) fn apply_deferred_ends(&mut self, out: &mut Vec<Output>) {
        for (name, ends) in std::mem::take(&mut self.deferred_ends) {
            if self.tables.is_frozen(&name) {
                self.deferred_ends.insert(name, ends);
                continue;
            }
            for status in ends.into_values() {
                self.status_update(status, out);
            }
        }
    }

    /// Requests the states of a job's tasks after its thaw. Agents repeat the ends that were not applied, but the master
    /// reports a loss only once.
    pub(super) fn reconcile_job(&mut self, name: &JobId) {
        for key in self.tables.tasks.keys_of(name) {
            self.tables.tasks.edit_in_memory(&key).confirmed = false;
        }
        self.timers.set(Alarm::Reconcile, self.now);
    }

    /// Runs a step for one job. A panic sets the job aside. If the job is marked already, a restart would change nothing,
    /// so the rest of the step is skipped. The step must therefore compute first, and change shared state last.
    pub(in crate::core) fn work_on<T>(
        &mut self,
        name: &JobId,
        step: impl FnOnce(&mut Self) -> T,
    ) -> Option<T> {
        if !self.tables.is_marked(name) {
            let _focus = self.focus.on(name);
            return Some(step(self));
        }
        let result = contain(|| step(self));
        // The step may have changed another job halfway, which must not be stored.
        if let Some(other) = self.focus.take_interrupted()
            && !self.tables.is_marked(&other)
            && let Err(panic) = &result
        {
            let _focus = self.focus.on(&other);
            std::panic::resume_unwind(Box::new(panic.message.clone()));
        }
        result.ok()
    }

    /// Returns the result of code that only reads the machine, unless it panics. No job is marked for that.
    pub(crate) fn try_view<T>(&self, view: impl FnOnce() -> T) -> Option<T> {
        let result = contain(view);
        self.focus.take_interrupted();
        result.ok()
    }

    pub(crate) fn panic_if_planted(&self, name: &JobId, site: PanicSite) {
        self.focus.panic_if_planted(&self.tables, name, site);
    }
}
