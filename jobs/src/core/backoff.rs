//! Delays before further launches.
//!
//! | end of a task | service | batch job |
//! |---|---|---|
//! | failure of its own | the job's `restart` policy | that policy, for the task's position; uses up a retry |
//! | failed launch | that policy, but at least [`MIN_LAUNCH_DELAY`] | a growing pause of the whole job before the launch is repeated |
//! | loss after a longer run, drain | no delay | no delay |
//!
//! A batch job pauses as a whole, because an array would otherwise continue at full speed with its next
//! positions.

use std::time::Duration;

use api::job_file::JobId;
use libactor::Time;
use protocol::{Reason, TaskState};

use super::records::Retry;
use super::{Instance, JobRecord, Jobs};
use crate::limits::{MAX_LAUNCH_PAUSE, MIN_LAUNCH_DELAY, SHORT_RUN};

impl Instance {
    /// Reports whether a task that has just ended counts as a failed launch: it has never run, whatever the
    /// state and the reason are, or it was lost right after its start.
    pub(super) fn is_failed_launch(&self, now: Time) -> bool {
        if self.kill_at.is_some() || self.state == TaskState::Finished {
            return false;
        }
        let Some(started_at) = self.started_at else { return true };
        // A drained or unreachable agent gets no further tasks, so the loss cannot repeat itself.
        let has_left = self.reason == Some(Reason::AgentDraining) || self.state == TaskState::Unreachable;
        !self.failed && !has_left && now.since(started_at) < SHORT_RUN
    }

    /// Returns the delay after the end of this task that no policy of its job can shorten.
    pub(super) fn min_delay(&self) -> Duration {
        if self.launch_failed { MIN_LAUNCH_DELAY } else { Duration::ZERO }
    }
}

impl Retry {
    /// Starts the next delay. Tasks that fail together count once, and failures are forgotten after `memory`.
    fn extend(&mut self, now: Time, memory: Duration, delay_after: impl FnOnce(Duration) -> Duration) {
        if self.at <= now {
            let is_recent = now < self.at + memory;
            self.delay = delay_after(if is_recent { self.delay } else { Duration::ZERO });
            self.at = now + self.delay;
        }
    }
}

impl JobRecord {
    /// Returns the ends of all delays, including past ones.
    pub(super) fn retry_times(&self) -> impl Iterator<Item = Time> {
        self.retries.values().chain(&self.pause).map(|retry| retry.at)
    }

    pub(super) fn clear_delays(&mut self) {
        self.retries.clear();
        self.pause = None;
    }

    /// Delays all launches of a batch job after one has failed.
    pub(super) fn extend_pause(&mut self, now: Time) {
        let doubled = |previous: Duration| (2 * previous).clamp(MIN_LAUNCH_DELAY, MAX_LAUNCH_PAUSE);
        self.pause.get_or_insert_default().extend(now, MAX_LAUNCH_PAUSE, doubled);
    }

    /// Shortens the pause of a batch job after a task has run, so that one broken agent does not stall the
    /// others.
    pub(super) fn shorten_pause(&mut self, now: Time) {
        if let Some(pause) = &mut self.pause {
            pause.delay = Duration::ZERO;
            pause.at = pause.at.min(now + MIN_LAUNCH_DELAY);
        }
    }
}

impl Jobs {
    /// Delays the next launch of a service after an instance has failed.
    pub(super) fn back_off(&mut self, name: &JobId, task: &Instance) {
        let policy = self.current(name).spec.restart.clone();
        let now = self.now;
        let has_run_long = task.started_at.is_some_and(|start| now.since(start) >= policy.max_delay.0);
        let retries = &mut self.tables.jobs.edit(name).retries;
        if has_run_long && !task.launch_failed {
            retries.remove(&task.template);
            return;
        }
        let delay_after = |previous| policy.delay_after(previous).max(task.min_delay());
        retries.entry(task.template).or_default().extend(now, policy.max_delay.0, delay_after);
    }
}
