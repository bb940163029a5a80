//! The time of the scheduler. Schedules and records need the time of day, so the machine works with it, and
//! corrects its records when the clock of its host is set, or when the clock of an earlier leader was wrong.

use std::time::Duration;

use api::job_file::{JobId, Schedule};
use libactor::Time;

use crate::Jobs;
use crate::limits::{CLOCK_PROBATION, CLOCK_TOLERANCE, MAX_EARLY_RUN};
use crate::time::{format_time, next_run};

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
    pub(crate) fn read_clock(&mut self, reading: Time) {
        let Some(unchanged) = self.clock.advance(reading) else { return };
        let now = self.clock.now();
        tracing::warn!(
            now = format_time(now),
            "the clock of this host was set; checking the times of all jobs"
        );
        let convert = |time: Time| now + time.since(unchanged) - unchanged.since(time);
        self.tables.move_delays(convert);
        self.queue.move_times(convert);
        self.indexes.history.move_times(convert);
        self.check_stored_times(CLOCK_TOLERANCE);
        self.rebuild_queue();
        // Each alarm does what is due, and sets itself again.
        let never = Time::from_nanos(u64::MAX);
        let alarms: Vec<_> = std::iter::from_fn(|| self.timers.pop(never)).collect();
        for alarm in alarms {
            self.timers.set(alarm, self.clock.now());
        }
        for name in self.tables.jobs.keys_where(|job| job.ended_at.is_none()) {
            self.review_in_portion(name);
        }
    }

    /// Corrects the times that a clock has recorded which was ahead. A schedule that is ahead by at most
    /// `tolerance` waits instead, because a correction repeats its runs.
    pub(crate) fn check_stored_times(&mut self, tolerance: Duration) {
        self.clock.distrust_for(self.settings.history.min(CLOCK_PROBATION));
        self.tables.correct_future_times(self.clock.now());
        for name in self.tables.jobs.keys_where(|job| job.timetable.next.is_some()) {
            self.work_on(&name, |jobs| jobs.check_timetable(&name, tolerance));
        }
    }

    fn check_timetable(&mut self, name: &JobId, tolerance: Duration) {
        let version = self.current(name).clone();
        let timetable = &self.tables.jobs[name].timetable;
        let Some(schedule) = version.spec.schedule() else { return };
        let Some(next) = timetable.next else { return };
        let mut origin = timetable.origin;
        let planned = format_time(next);
        if origin > self.clock.now() + tolerance {
            origin = self.clock.now();
        } else if !is_too_late(schedule, next, origin, self.clock.now(), tolerance) {
            if is_too_late(schedule, next, origin, self.clock.now(), CLOCK_TOLERANCE) {
                let cause = "the clock of the previous leader was ahead of this one's";
                let event = format!("waits until {planned}, so that no run is repeated: {cause}");
                self.record_event(name, event);
            }
            return;
        }
        let corrected = next_run(schedule, self.clock.now(), origin);
        let timetable = &mut self.tables.jobs.edit(name).timetable;
        timetable.origin = origin;
        timetable.next = corrected;
        if corrected != Some(next) {
            let cause = format!("a clock that was ahead had planned the next run for {planned}");
            self.record_event(name, format!("continues its schedule: {cause}"));
        }
    }
}
