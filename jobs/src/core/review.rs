//! The parts of a review that all types of jobs share: kills, the end, and the demand for
//! resources.

use std::sync::Arc;
use std::time::Duration;

use api::events::EventKind;
use api::job_file::{JobId, JobKind};
use protocol::messages::Call;
use protocol::serving::WITHDRAW_MESSAGE;
use protocol::{KillPolicy, Ranges};

use super::dependencies::begin_of;
use super::records::Outcome;
use super::{Alarm, Instance, JobEvent, JobResult, JobVersion, Jobs, Output, PanicSite, TaskKey};
use crate::ingress::limits::STREAM_CHECK_INTERVAL;
use crate::limits::{KILL_INTERVAL, ROOM_DELAY, SHORT_RUN};

/// Time that load balancers get by default to remove a task.
const SHUTDOWN_DELAY: Duration = Duration::from_secs(2);

/// Tasks that a job needs now.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    pub(super) version: Arc<JobVersion>,
    /// The positions to choose from, the lowest first.
    pub(super) positions: Ranges,
    pub(super) count: usize,
}

impl Wanted {
    pub(super) fn positions(&self) -> impl Iterator<Item = u32> {
        each_position(&self.positions).take(self.count)
    }
}

/// Returns the positions below `size` that are not among `used`.
pub(super) fn free_positions(size: u32, used: impl IntoIterator<Item = u32>) -> Ranges {
    let mut free: Ranges = size.checked_sub(1).map(|last| (0, u64::from(last))).into_iter().collect();
    free.subtract(&used.into_iter().map(|position| (position.into(), position.into())).collect());
    free
}

pub(super) fn each_position(positions: &Ranges) -> impl Iterator<Item = u32> {
    positions.iter().flat_map(|(first, last)| first as u32..=last as u32)
}

impl Instance {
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
    pub(super) fn review_stale(&mut self) {
        while let Some(name) = self.stale.pop_first() {
            if !self.tables.jobs.contains_key(&name) {
                continue;
            }
            let _focus = self.focus_on(&name);
            if self.is_marked(&name) {
                self.review_marked(&name);
                continue;
            }
            self.wake_disks(&name);
            if self.is_frozen(&name) || self.waits_for_recovery(&name) {
                self.rosters.remove(&name);
                self.set_demand(&name, None);
                self.update_listing(&name);
                self.track_shortage(&name);
                self.update_catalog(&name);
                self.touch_job(&name);
                continue;
            }
            let wanted = self.review(&name).map(|wanted| self.limit_until_resolved(wanted));
            self.set_demand(&name, wanted.filter(|wanted| wanted.count > 0));
            self.keep_places(&name);
            self.send_kills(&name);
            self.deliver_limit(&name);
            self.update_listing(&name);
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
        self.faults.moving.remove(name);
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
        let is_replacing =
            job.rollout.is_some() || self.faults.moving.contains(name) || self.rosters.contains_key(name);
        let is_failing = self.is_failing(name);
        let of_tasks = self.tasks(name).flat_map(|task| {
            let ready_since = task.ready_since.filter(|_| is_replacing);
            let settles_at = ready_since.map(|since| since + update.min_healthy_time.0);
            let recovers_at = task.ready_since.filter(|_| is_failing).map(|since| since + SHORT_RUN);
            [task.kill_at, self.lost_at(name, task), settles_at, recovers_at]
        });
        let update_deadline = job.rollout.as_ref().map(|rollout| rollout.progress_at + update.deadline.0);
        let repeat_at = job.limit_delivery.as_ref().map(|delivery| delivery.repeat_at);
        // An update whose new instance finds no room checks again and again whether an old one should make way.
        let blocked_since =
            self.waiting_since(name).filter(|_| is_replacing && self.tables.tasks.has_any(name));
        let room_check = blocked_since.map(|since| (since + ROOM_DELAY).max(self.now + ROOM_DELAY / 5));
        let begin = begin_of(&self.current(name).spec).filter(|_| job.is_active());
        let of_job = [repeat_at, job.timetable.next, job.lease_ends_at, update_deadline, room_check, begin];
        let launching = [self.current(name)].into_iter().chain(self.fallback(name));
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
    pub(super) fn decide(&mut self, name: &JobId, result: JobResult, reason: String) {
        let _focus = self.focus_on(name);
        if result == JobResult::Stopped {
            self.thaw_for_stop(name);
        } else if self.is_marked(name) {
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
            jobs.stop_tasks(name);
        });
        self.stop_runs(name);
    }

    pub(super) fn wind_down(&mut self, name: &JobId) {
        self.stop_tasks(name);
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

    pub(super) fn stop_tasks(&mut self, name: &JobId) {
        for key in self.tables.tasks.keys_of(name) {
            self.stop_task(&key);
        }
    }

    /// Removes a task from discovery, and kills it after the shutdown delay.
    pub(super) fn stop_task(&mut self, key: &TaskKey) {
        self.stop_task_after(key, self.shutdown_delay(&key.job, &self.tables.tasks[key]));
    }

    pub(super) fn stop_task_after(&mut self, key: &TaskKey, delay: Duration) {
        let _focus = self.focus_on(&key.job);
        let task = &self.tables.tasks[key];
        if task.kill_at.is_some() || self.is_frozen(&key.job) {
            return;
        }
        let version = self.version(&key.job, task.version).clone();
        let task = self.tables.tasks.edit(key);
        task.kill_at = Some(self.now + delay);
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

    fn shutdown_delay(&self, name: &JobId, task: &Instance) -> Duration {
        let spec = &self.current(name).spec;
        if !task.is_serving() {
            return Duration::ZERO;
        }
        match &spec.shutdown_delay {
            Some(delay) if task.preempted_at.is_some() => delay.0.min(SHUTDOWN_DELAY),
            Some(delay) => delay.0,
            None if spec.kind() == JobKind::Service
                && (!task.ports.is_empty() || spec.joins_cluster_network()) =>
            {
                SHUTDOWN_DELAY
            }
            None => Duration::ZERO,
        }
    }

    fn send_kills(&mut self, name: &JobId) {
        for key in self.tables.tasks.keys_of_where(name, |task| task.kill_at.is_some_and(|at| at <= self.now))
        {
            if self.finishes_streams(&key) {
                self.tables.tasks.edit_in_memory(&key).kill_at = Some(self.now + STREAM_CHECK_INTERVAL);
                continue;
            }
            let grace = self.grace_of_victim(&key);
            let task = self.tables.tasks.edit_in_memory(&key);
            if !self.subscription.reaches(task) {
                continue;
            }
            task.kill_at = Some(self.now + KILL_INTERVAL);
            self.held.extend(task.kills(grace));
        }
    }
}
