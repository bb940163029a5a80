//! Corrects the times in records after a clock was set, or was wrong.

use libactor::Time;

use super::attempt::Attempt;
use super::records::Tables;
use crate::limits::{CLOCK_TOLERANCE, MIN_LAUNCH_DELAY};

/// Returns the times of a task that decisions depend on, and that cannot be in the future.
fn past_times(task: &mut Attempt) -> impl Iterator<Item = &mut Time> {
    let optional = [&mut task.started_at, &mut task.ready_since, &mut task.unreachable_since];
    optional
        .into_iter()
        .flatten()
        .chain([&mut task.launched_at])
        .chain(task.end.as_mut().map(|end| &mut end.at))
}

impl Tables {
    /// Converts the starts and ends of delays to the new time of day, so that the delays keep their lengths.
    pub(crate) fn move_delays(&mut self, convert: impl Fn(Time) -> Time) {
        for job in self.jobs.edit_all_in_memory() {
            for retry in job.retries.values_mut().chain(job.pause.as_deref_mut()) {
                retry.at = convert(retry.at);
            }
            job.lease_ends_at = job.lease_ends_at.map(&convert);
            if let Some(rollout) = &mut job.rollout {
                rollout.progress_at = convert(rollout.progress_at);
            }
        }
        for task in self.tasks.edit_all_in_memory() {
            if let Some(stop) = &mut task.stop {
                stop.kill_at = convert(stop.kill_at);
            }
            for time in [&mut task.ready_since, &mut task.unreachable_since] {
                *time = time.map(&convert);
            }
        }
    }

    /// Corrects the times that a clock has recorded which was ahead of `now`.
    pub(crate) fn correct_future_times(&mut self, now: Time) {
        let correct = |time: &mut Time| {
            if *time > now + CLOCK_TOLERANCE {
                *time = now;
            }
        };
        for job in self.jobs.edit_all_in_memory() {
            job.ended_at
                .iter_mut()
                .chain(&mut job.queued_at)
                .chain([&mut job.submitted_at])
                .for_each(correct);
            for retry in job.retries.values_mut().chain(job.pause.as_deref_mut()) {
                retry.at = retry.at.min(now + retry.delay.max(MIN_LAUNCH_DELAY));
            }
        }
        let tasks = self.tasks.edit_all_in_memory().chain(self.ended.edit_all_in_memory());
        tasks.flat_map(past_times).for_each(correct);
        self.volumes.edit_all_in_memory().flat_map(|claim| &mut claim.released_at).for_each(correct);
    }
}
