//! Decides the results of jobs, stops their tasks, and sends the kills.

use std::time::Duration;

use api::events::EventKind;
use api::job_file::JobId;
use protocol::KillPolicy;
use protocol::messages::Call;
use protocol::task::TaskOrder;

use crate::focus::PanicSite;
use crate::limits::{KILL_INTERVAL, STREAM_CHECK_INTERVAL};
use crate::store::{Attempt, JobResult, Outcome, StopCause, StopRequest, TaskKey};
use crate::{JobEvent, Jobs, Output};

impl Attempt {
    /// Returns the calls that kill the task with its sidecars. `grace` replaces the one of its job.
    pub(crate) fn kills(&self, grace: Option<Duration>) -> impl Iterator<Item = Output> {
        let is_interruption =
            self.element.result.is_none() && self.stop.is_some_and(|stop| stop.cause.is_interruption());
        let policy = KillPolicy { grace_period: grace, is_interruption };
        let kill = move |task_id| Call::Kill {
            task_id,
            agent_id: Some(self.agent_id.clone()),
            kill_policy: (policy != KillPolicy::default()).then_some(policy),
        };
        self.live_ids().into_iter().map(kill).map(Output::Call)
    }
}

impl Jobs {
    /// Sets the result of a job, unless it has one.
    pub(crate) fn decide(&mut self, name: &JobId, result: JobResult, reason: String) {
        let _focus = self.focus.on(name);
        if result == JobResult::Stopped {
            self.thaw_for_stop(name);
            if self.is_active(name) && !self.tables.is_marked(name) {
                self.count_pending_failures(&name.clone().into());
            }
        } else if self.tables.is_marked(name) {
            return;
        }
        if !self.is_active(name) {
            return;
        }
        // After this edit, a panic in a request marks the job, so that the repeated request succeeds.
        self.tables.jobs.persist(name);
        let (kind, event) = match result {
            JobResult::Succeeded => (EventKind::Succeeded, "succeeded".to_owned()),
            JobResult::Failed => (EventKind::Failed, format!("failed: {reason}")),
            JobResult::Stopped if reason.is_empty() => (EventKind::Stopped, "stopped".to_owned()),
            JobResult::Stopped => (EventKind::Stopped, format!("stopped: {reason}")),
        };
        self.work_on(name, |jobs| jobs.record_event_as(name, kind, &event));
        self.work_on(name, |jobs| jobs.end_open_elements(name, result, &reason));
        let job = self.tables.jobs.edit(name);
        job.outcome = Some(Outcome { result, reason });
        job.rollout = None;
        job.hold = None;
        job.timetable.next = None;
        job.timetable.queued = None;
        job.lease_ends_at = None;
        job.clear_delays();
        self.work_on(name, |jobs| {
            jobs.panic_if_planted(name, PanicSite::Stop);
            jobs.stop_tasks(name, result.stop_cause());
        });
        self.stop_runs(name);
    }

    pub(super) fn wind_down(&mut self, name: &JobId) {
        let Some(result) = self.tables.jobs[name].result() else { return };
        self.stop_tasks(name, result.stop_cause());
        if self.tables.jobs[name].ended_at.is_none()
            && self.tasks(name).next().is_none()
            && self.tables.active_runs(name).is_empty()
            // The end of a run can start further runs, whose admission counts the waiting jobs.
            && (self.tables.have_all_jobs() || !name.is_run())
        {
            self.tables.jobs.edit(name).ended_at = Some(self.clock.now());
            self.work_on(name, |jobs| {
                if let Some(note) = jobs.tables.jobs.edit(name).report_late_members() {
                    jobs.record_event(name, note);
                }
            });
            self.note_history(name);
            self.indexes.claims.release(name);
            self.actors.remove(name);
            self.work_on(name, |jobs| jobs.indexes.history.index_job(&jobs.tables, name));
            self.held.push(Output::Notify(JobEvent::Ended(self.current(name).clone())));
            self.stale.extend(self.reviews.take_followers(name));
            self.run_ended(name);
        }
    }

    pub(super) fn stop_tasks(&mut self, name: &JobId, cause: StopCause) {
        for key in self.tables.tasks.keys_of(name) {
            self.stop_task(&key, cause);
        }
    }

    /// Removes a task from discovery, and kills it after the shutdown delay.
    pub(super) fn stop_task(&mut self, key: &TaskKey, cause: StopCause) {
        self.stop_task_after(key, cause, self.job(&key.job).shutdown_delay(&self.tables.tasks[key], cause));
    }

    pub(super) fn stop_task_after(&mut self, key: &TaskKey, cause: StopCause, delay: Duration) {
        let _focus = self.focus.on(&key.job);
        let task = &self.tables.tasks[key];
        if task.is_stopping() || self.tables.is_frozen(&key.job) {
            return;
        }
        let version = self.tables.version(&key.job, task.version).clone();
        let task = self.tables.tasks.edit(key);
        task.stop = Some(StopRequest { cause, kill_at: self.clock.now() + delay });
        // If this message is lost, the executor withdraws the task together with its SIGTERM.
        if version.spec.task.joins_cluster_network() && !delay.is_zero() && self.subscription.reaches(task) {
            self.held.push(Output::Call(task.message_to_executor(&TaskOrder::Withdraw)));
        }
        self.held.push(Output::Notify(JobEvent::Task(version, task.clone())));
        self.book_task(key);
        self.touch_task(key);
    }

    /// Sends the kills that are due. Those of a marked job depend on nothing but the records of its tasks.
    pub(super) fn send_kills(&mut self, name: &JobId) {
        let is_marked = self.tables.is_marked(name);
        let is_due = |task: &Attempt| task.stop.is_some_and(|stop| stop.kill_at <= self.clock.now());
        for key in self.tables.exceptional_keys(name, is_due) {
            let pause = if !is_marked && self.finishes_streams(&key) {
                STREAM_CHECK_INTERVAL
            } else if self.subscription.reaches(&self.tables.tasks[&key]) {
                let grace = if is_marked { None } else { self.queue_view().grace_of_victim(&key) };
                self.held.extend(self.tables.tasks[&key].kills(grace));
                KILL_INTERVAL
            } else {
                continue;
            };
            if let Some(stop) = &mut self.tables.tasks.edit_in_memory(&key).stop {
                stop.kill_at = self.clock.now() + pause;
            }
        }
    }
}
