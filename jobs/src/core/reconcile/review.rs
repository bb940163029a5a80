//! The parts of a review that all types of jobs share: kills, the end, and the demand for
//! resources.

use std::time::Duration;

use api::events::EventKind;
use api::job_file::{JobId, JobKind};
use protocol::KillPolicy;
use protocol::messages::Call;
use protocol::serving::WITHDRAW_MESSAGE;

use super::dependencies::begin_of;
use crate::core::alarms::Alarm;
use crate::core::focus::PanicSite;
use crate::core::store::{Attempt, JobResult, Outcome, StopCause, StopRequest, TaskKey, Wanted};
use crate::core::{JobEvent, Jobs, Output};
use crate::ingress::limits::STREAM_CHECK_INTERVAL;
use crate::limits::{KILL_INTERVAL, ROOM_DELAY, SHORT_RUN};

/// Time that load balancers get by default to remove a task.
const SHUTDOWN_DELAY: Duration = Duration::from_secs(2);

impl Attempt {
    /// Returns the calls that kill the task with its sidecars. `grace` replaces the one of its job.
    pub(super) fn kills(&self, grace: Option<Duration>) -> impl Iterator<Item = Output> {
        let kill = move |task_id| Call::Kill {
            task_id,
            agent_id: Some(self.agent_id.clone()),
            kill_policy: grace.map(|_| KillPolicy { grace_period: grace }),
        };
        self.live_ids().into_iter().map(kill).map(Output::Call)
    }
}

impl Jobs {
    pub(in crate::core) fn review_stale(&mut self) {
        while let Some(name) = self.stale.pop_first() {
            if !self.tables.jobs.contains_key(&name) {
                continue;
            }
            let _focus = self.focus.on(&name);
            if self.tables.is_marked(&name) {
                self.review_marked(&name);
                continue;
            }
            self.wake_disks(&name);
            if self.tables.is_frozen(&name) || self.waits_for_recovery(&name) {
                self.rosters.remove(&name);
                self.set_demand(&name, None);
                self.network.update_listing(&mut self.tables, &self.issuer.contact.masters, &name);
                self.track_shortage(&name);
                self.update_catalog(&name);
                self.touch_job(&name);
                continue;
            }
            let wanted = self.review(&name).map(|wanted| self.limit_until_resolved(wanted));
            self.set_demand(&name, wanted.filter(|wanted| wanted.count > 0));
            let places = self.kept_places(&name);
            self.queue_editor().keep_places(&name, places);
            self.send_kills(&name);
            self.deliver_limit(&name);
            self.network.update_listing(&mut self.tables, &self.issuer.contact.masters, &name);
            self.wake_address_followers(&name);
            self.update_catalog(&name);
            self.track_shortage(&name);
            self.set_alarm(&name);
            self.touch_job(&name);
            let job = &self.tables.jobs[&name];
            if job.purge && job.ended_at.is_some() {
                self.forget(&name);
            }
        }
    }

    fn review(&mut self, name: &JobId) -> Option<Wanted> {
        self.panic_if_planted(name, PanicSite::Review);
        self.expire_lease(name);
        self.abandon_lost(name);
        self.bar_agents(name);
        self.replacements.moving.remove(name);
        self.update_roster(name);
        if !self.is_active(name) {
            self.wind_down(name);
            return None;
        }
        if self.current(name).spec.kind() == JobKind::Service {
            self.review_inputs(name);
        }
        let is_released = self.release(name);
        match self.current(name).spec.kind() {
            JobKind::Service => self.review_service(name),
            JobKind::Batch if is_released => {
                self.settle_size(name);
                let wanted = self.review_batch(name).filter(|_| self.tables.jobs[name].hold.is_none());
                wanted.filter(|wanted| {
                    wanted.count == 0 || (self.follow_lender(name) && self.require_environment(name))
                })
            }
            JobKind::Batch => None,
            JobKind::Scheduled => {
                self.review_schedule(name);
                None
            }
        }
    }

    /// Schedules the next review for the first time at which a decision can change.
    fn set_alarm(&mut self, name: &JobId) {
        let job = &self.tables.jobs[name];
        let update = &self.current(name).spec.update;
        let is_replacing = job.rollout.is_some()
            || self.replacements.moving.contains(name)
            || self.rosters.contains_key(name);
        let is_failing = self.is_failing(name);
        let of_tasks = self.tasks(name).flat_map(|task| {
            let ready_since = task.ready_since.filter(|_| is_replacing);
            let settles_at = ready_since.map(|since| since + update.min_healthy_time.0);
            let recovers_at = task.ready_since.filter(|_| is_failing).map(|since| since + SHORT_RUN);
            [task.stop.map(|stop| stop.kill_at), self.lost_at(name, task), settles_at, recovers_at]
        });
        let update_deadline = job.rollout.as_ref().map(|rollout| rollout.progress_at + update.deadline.0);
        let repeat_at = job.limit_delivery.as_ref().map(|delivery| delivery.repeat_at);
        // An update whose new instance finds no room checks again and again whether an old one should make way.
        let blocked_since =
            self.waiting_since(name).filter(|_| is_replacing && self.tables.tasks.has_any(name));
        let room_check = blocked_since.map(|since| (since + ROOM_DELAY).max(self.now + ROOM_DELAY / 5));
        let begin = begin_of(&self.current(name).spec).filter(|_| job.is_active());
        let of_job = [repeat_at, job.timetable.next, job.lease_ends_at, update_deadline, room_check, begin];
        let launching = [self.current(name)].into_iter().chain(self.tables.fallback(name));
        let of_digests = launching.map(|version| self.digest_deadline(version));
        let times = of_tasks.chain(of_job).chain(of_digests).flatten().chain(job.retry_times());
        let alarm = Alarm::Review(name.clone());
        if let Some(time) = times.filter(|time| *time > self.now).min() {
            self.timers.set(alarm, time);
        } else {
            self.timers.cancel(&alarm);
        }
    }

    /// Sets the result of a job, unless it has one.
    pub(in crate::core) fn decide(&mut self, name: &JobId, result: JobResult, reason: String) {
        let _focus = self.focus.on(name);
        if result == JobResult::Stopped {
            self.thaw_for_stop(name);
        } else if self.tables.is_marked(name) {
            return;
        }
        self.stale.insert(name.clone());
        if !self.is_active(name) {
            return;
        }
        // After this edit, a panic in a request marks the job, so that the repeated request succeeds.
        self.tables.jobs.persist(name);
        let event = match result {
            JobResult::Succeeded => "succeeded".to_owned(),
            JobResult::Failed => format!("failed: {reason}"),
            JobResult::Stopped if reason.is_empty() => "stopped".to_owned(),
            JobResult::Stopped => format!("stopped: {reason}"),
        };
        let kind = match result {
            JobResult::Succeeded => EventKind::Succeeded,
            JobResult::Failed => EventKind::Failed,
            JobResult::Stopped => EventKind::Stopped,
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

    pub(in crate::core) fn wind_down(&mut self, name: &JobId) {
        let Some(result) = self.tables.jobs[name].result() else { return };
        self.stop_tasks(name, result.stop_cause());
        if self.tables.jobs[name].ended_at.is_none()
            && self.tasks(name).next().is_none()
            && self.active_runs(name).is_empty()
        {
            self.tables.jobs.edit(name).ended_at = Some(self.now);
            self.work_on(name, |jobs| jobs.report_late_members(name));
            self.claims.release(name);
            self.work_on(name, |jobs| jobs.index_job(name));
            self.held.push(Output::Notify(JobEvent::Ended(self.current(name).clone())));
            self.wake_dependents(name);
            self.run_ended(name);
        }
    }

    pub(super) fn stop_tasks(&mut self, name: &JobId, cause: StopCause) {
        for key in self.tables.tasks.keys_of(name) {
            self.stop_task(&key, cause);
        }
    }

    /// Removes a task from discovery, and kills it after the shutdown delay.
    pub(in crate::core) fn stop_task(&mut self, key: &TaskKey, cause: StopCause) {
        self.stop_task_after(key, cause, self.shutdown_delay(&key.job, &self.tables.tasks[key], cause));
    }

    pub(super) fn stop_task_after(&mut self, key: &TaskKey, cause: StopCause, delay: Duration) {
        let _focus = self.focus.on(&key.job);
        let task = &self.tables.tasks[key];
        if task.is_stopping() || self.tables.is_frozen(&key.job) {
            return;
        }
        let version = self.version(&key.job, task.version).clone();
        let task = self.tables.tasks.edit(key);
        task.stop = Some(StopRequest { cause, kill_at: self.now + delay });
        // If this message is lost, the executor withdraws the task together with its SIGTERM.
        if version.spec.joins_cluster_network() && !delay.is_zero() && self.subscription.reaches(task) {
            self.held.push(Output::Call(Call::Message {
                agent_id: task.agent_id.clone(),
                executor_id: task.id.as_str().into(),
                data: WITHDRAW_MESSAGE.into(),
            }));
        }
        self.held.push(Output::Notify(JobEvent::Task(version, task.clone())));
        self.book_task(key);
        self.touch_task(key);
        self.stale.insert(key.job.clone());
    }

    fn shutdown_delay(&self, name: &JobId, task: &Attempt, cause: StopCause) -> Duration {
        let spec = &self.current(name).spec;
        if !task.is_serving() {
            return Duration::ZERO;
        }
        match &spec.shutdown_delay {
            Some(delay) if cause == StopCause::Preemption => delay.0.min(SHUTDOWN_DELAY),
            Some(delay) => delay.0,
            None if spec.kind() == JobKind::Service
                && (!task.ports.is_empty() || spec.joins_cluster_network()) =>
            {
                SHUTDOWN_DELAY
            }
            None => Duration::ZERO,
        }
    }

    /// Sends the kills that are due. Those of a marked job depend on nothing but the records of its tasks.
    pub(in crate::core) fn send_kills(&mut self, name: &JobId) {
        let is_marked = self.tables.is_marked(name);
        for key in self
            .tables
            .tasks
            .keys_of_where(name, |task| task.stop.is_some_and(|stop| stop.kill_at <= self.now))
        {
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
                stop.kill_at = self.now + pause;
            }
        }
    }
}
