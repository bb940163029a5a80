//! The time of the scheduler. Schedules and records need the time of day, so the machine works with it, and
//! corrects its records when the clock of its host is set, or when the clock of an earlier leader was wrong.

use std::time::Duration;

use api::job_file::{JobId, Schedule};
use libactor::Time;

use crate::core::Jobs;
use crate::core::store::Attempt;
use crate::limits::{
    CLOCK_CHECK_INTERVAL, CLOCK_PROBATION, CLOCK_TOLERANCE, MAX_EARLY_RUN, MIN_LAUNCH_DELAY,
};
use crate::time::{format_time, next_run};

/// Returns the times of a task that decisions depend on, and that cannot be in the future.
fn past_times(task: &mut Attempt) -> impl Iterator<Item = &mut Time> {
    let optional = [&mut task.started_at, &mut task.ready_since, &mut task.unreachable_since];
    optional
        .into_iter()
        .flatten()
        .chain([&mut task.launched_at])
        .chain(task.end.as_mut().map(|end| &mut end.at))
}

/// Returns whether the next time of a schedule was computed by a clock that was ahead of `now` by more than
/// `tolerance`.
fn is_too_late(schedule: &Schedule, next: Time, origin: Time, now: Time, tolerance: Duration) -> bool {
    let Some(first) = next_run(schedule, now + tolerance, origin).filter(|first| *first < next) else {
        return false;
    };
    // A single run that has started a little early is not repeated. Source: cron.
    first > now + MAX_EARLY_RUN || next_run(schedule, first, origin).is_some_and(|second| second < next)
}

impl Jobs {
    /// Advances the time of the machine to a reading of the clock.
    pub(in crate::core) fn read_clock(&mut self, reading: Time) {
        if reading < self.reading {
            return;
        }
        let previous = std::mem::replace(&mut self.reading, reading);
        if !reading.was_set_since(previous) {
            self.now = self.now.max(reading.time_of_day());
            return;
        }
        self.now = reading.time_of_day();
        tracing::warn!(
            now = format_time(self.now),
            "the clock of this host was set; checking the times of all jobs"
        );
        let now = self.now;
        // The time of day that the clock would show if it had not been set.
        let unchanged = (previous + reading.since(previous)).time_of_day();
        self.move_delays(|time| now + time.since(unchanged) - unchanged.since(time));
        self.check_stored_times(CLOCK_TOLERANCE);
        self.rebuild_queue();
        // Each alarm does what is due, and sets itself again.
        let never = Time::from_nanos(u64::MAX);
        let alarms: Vec<_> = std::iter::from_fn(|| self.timers.pop(never)).collect();
        for alarm in alarms {
            self.timers.set(alarm, self.now);
        }
        self.stale.extend(self.tables.jobs.keys_where(|job| job.ended_at.is_none()));
    }

    /// Returns the reading of the clock at which the machine must handle an alarm, or notice that the clock
    /// was set.
    pub(in crate::core) fn wake_time(&self, alarm: Time) -> Time {
        self.reading.locate(alarm).min(self.reading + CLOCK_CHECK_INTERVAL)
    }

    /// Returns whether old history may be removed. A clock that is far ahead would remove all of it.
    pub(in crate::core) fn trusts_clock(&self) -> bool {
        self.now >= self.clock_trusted_from
    }

    /// Converts the starts and ends of delays to the new time of day, so that the delays keep their lengths.
    fn move_delays(&mut self, convert: impl Fn(Time) -> Time) {
        for job in self.tables.jobs.edit_all_in_memory() {
            for retry in job.retries.values_mut().chain(job.pause.as_deref_mut()) {
                retry.at = convert(retry.at);
            }
            job.lease_ends_at = job.lease_ends_at.map(&convert);
            if let Some(rollout) = &mut job.rollout {
                rollout.progress_at = convert(rollout.progress_at);
            }
        }
        for task in self.tables.tasks.edit_all_in_memory() {
            if let Some(stop) = &mut task.stop {
                stop.kill_at = convert(stop.kill_at);
            }
            for time in [&mut task.ready_since, &mut task.unreachable_since] {
                *time = time.map(&convert);
            }
        }
        self.queue.move_times(convert);
    }

    /// Corrects the times that a clock has recorded which was ahead. A schedule that is ahead by at most
    /// `tolerance` waits instead, because a correction repeats its runs.
    pub(in crate::core) fn check_stored_times(&mut self, tolerance: Duration) {
        let now = self.now;
        self.clock_trusted_from = now + self.history.min(CLOCK_PROBATION);
        let correct = |time: &mut Time| {
            if *time > now + CLOCK_TOLERANCE {
                *time = now;
            }
        };
        for job in self.tables.jobs.edit_all_in_memory() {
            job.ended_at
                .iter_mut()
                .chain(&mut job.queued_at)
                .chain([&mut job.submitted_at])
                .for_each(correct);
            for retry in job.retries.values_mut().chain(job.pause.as_deref_mut()) {
                retry.at = retry.at.min(now + retry.delay.max(MIN_LAUNCH_DELAY));
            }
        }
        let tasks = self.tables.tasks.edit_all_in_memory().chain(self.tables.ended.edit_all_in_memory());
        tasks.flat_map(past_times).for_each(correct);
        self.tables.volumes.edit_all_in_memory().flat_map(|claim| &mut claim.released_at).for_each(correct);
        for name in self.tables.jobs.keys_where(|job| job.timetable.next.is_some()) {
            self.work_on(&name, |jobs| jobs.check_timetable(&name, tolerance));
        }
    }

    fn check_timetable(&mut self, name: &JobId, tolerance: Duration) {
        let version = self.current(name).clone();
        let timetable = &self.tables.jobs[name].timetable;
        let Some(schedule) = &version.spec.schedule else { return };
        let Some(next) = timetable.next else { return };
        let mut origin = timetable.origin;
        let planned = format_time(next);
        if origin > self.now + tolerance {
            origin = self.now;
        } else if !is_too_late(schedule, next, origin, self.now, tolerance) {
            if is_too_late(schedule, next, origin, self.now, CLOCK_TOLERANCE) {
                let cause = "the clock of the previous leader was ahead of this one's";
                self.record_event(
                    name,
                    format!("waits until {planned}, so that no run is repeated: {cause}"),
                );
            }
            return;
        }
        let corrected = next_run(schedule, self.now, origin);
        let timetable = &mut self.tables.jobs.edit(name).timetable;
        timetable.origin = origin;
        timetable.next = corrected;
        if corrected != Some(next) {
            let cause = format!("a clock that was ahead had planned the next run for {planned}");
            self.record_event(name, format!("continues its schedule: {cause}"));
        }
    }
}
