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

use api::job_file::{JobId, JobKind};
use libactor::Time;
use protocol::{AgentId, Reason, TaskState};

use super::batch::retry_key;
use super::queue::KeptPlace;
use super::records::Retry;
use super::{Instance, JobRecord, Jobs};
use crate::limits::{MAX_LAUNCH_PAUSE, MAX_RETRYING, MIN_LAUNCH_DELAY, SHORT_RUN};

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

/// The questions of the queue about the earlier attempts of a task.
impl Jobs {
    fn batch_retry(&self, name: &JobId, position: u32) -> Option<&Retry> {
        let spec = &self.find_current(name).filter(|version| version.spec.kind() == JobKind::Batch)?.spec;
        self.tables.jobs[name].retries.get(&retry_key(spec, position))
    }

    /// Returns the agents that the next task at a position uses only if no other has room. The job need not exist.
    pub(super) fn avoided_agents(&self, name: &JobId, position: u32) -> Vec<AgentId> {
        self.batch_retry(name, position).and_then(|retry| retry.agent_id.clone()).into_iter().collect()
    }

    /// Returns the instances of a service that wait for the end of their backoff.
    pub(super) fn kept_places(&self, name: &JobId) -> Vec<KeptPlace> {
        let is_delayed =
            self.current(name).spec.kind() == JobKind::Service && self.next_retry(name).is_some();
        let failed = is_delayed.then(|| self.last_failure(name)).flatten();
        failed
            .map(|task| KeptPlace { position: task.position, agent_id: task.agent_id.clone() })
            .into_iter()
            .collect()
    }

    /// Returns how often a task at a position has been started before.
    pub(super) fn restart_count(&self, name: &JobId, position: u32) -> u32 {
        self.batch_retry(name, position).map_or(0, |retry| retry.failures.saturating_add(retry.restarts))
    }

    pub(super) fn count_preemption(&mut self, name: &JobId, position: u32) {
        let version = self.current(name).clone();
        let retries = &mut self.tables.jobs.edit(name).retries;
        // The job's record must fit into a value of the store.
        if version.spec.kind() == JobKind::Batch && retries.len() < 8 * MAX_RETRYING {
            let retry = retries.entry(retry_key(&version.spec, position)).or_default();
            retry.restarts = retry.restarts.saturating_add(1);
        }
    }
}
