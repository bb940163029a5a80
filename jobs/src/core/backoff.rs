//! Delays before further launches.
//!
//! | end of a task | service | batch job |
//! |---|---|---|
//! | failure of its own | the job's `restart` policy, for that instance alone | that policy, for the task's position; uses up a retry |
//! | failed launch | that policy, but at least [`MIN_LAUNCH_DELAY`] | a growing pause of the whole job before the launch is repeated |
//! | loss after a longer run, drain | no delay | no delay |
//!
//! A batch job pauses as a whole, because an array would otherwise continue at full speed with its next
//! positions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::job_file::{JobId, JobKind};
use libactor::Time;
use protocol::{AgentId, Reason, TaskState};

use super::batch::retry_key;
use super::queue::KeptPlace;
use super::records::Retry;
use super::{Instance, JobRecord, Jobs};
use crate::limits::{
    MAX_AVOIDED_AGENTS, MAX_LAUNCH_PAUSE, MAX_RETRYING, MIN_LAUNCH_DELAY, REPEATED_FAILURES, SHORT_RUN,
};

/// Returns the key of a service's instance in [`JobRecord::retries`]. Instances of a very large service share keys,
/// because the record must fit into a value of the store.
pub(super) fn instance_key(template: u64, position: u32) -> u64 {
    (template << u32::BITS) | (u64::from(position) % MAX_RETRYING as u64)
}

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
        self.retries.values().chain(self.pause.as_deref()).map(|retry| retry.at)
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
    /// Counts the end of a task that may have to run again, and records the agent of a failure.
    pub(super) fn note_attempt(&mut self, name: &JobId, task: &Instance, is_excused: bool) {
        if task.kill_at.is_some() || (task.state == TaskState::Finished && !task.failed) {
            return;
        }
        let key = self.key_of_retry(name, task.template, task.position);
        let retries = &mut self.tables.jobs.edit(name).retries;
        // The job's record must fit into a value of the store.
        let has_room = retries.len() <= MAX_RETRYING;
        if !has_room && !retries.contains_key(&key) {
            return;
        }
        let retry = retries.entry(key).or_default();
        retry.excused = retry.excused.saturating_add(is_excused.into());
        let has_run = task.started_at.is_some();
        retry.restarts = retry.restarts.saturating_add((has_run && !task.failed).into());
        if has_room && (task.failed || task.launch_failed || is_excused) {
            retry.agents.retain(|id| *id != task.agent_id);
            retry.agents.insert(0, task.agent_id.clone());
            retry.agents.truncate(MAX_AVOIDED_AGENTS);
        }
    }

    /// Delays the next launch of a service's instance after it has failed.
    pub(super) fn back_off(&mut self, name: &JobId, task: &Instance) {
        let policy = self.current(name).spec.restart.clone();
        let now = self.now;
        let has_run_long = task.started_at.is_some_and(|start| now.since(start) >= policy.max_delay.0);
        let retries = &mut self.tables.jobs.edit(name).retries;
        let retry = retries.entry(instance_key(task.template, task.position)).or_default();
        retry.failures = retry.failures.saturating_add(task.failed.into());
        retry.is_failing |= task.failed && retry.failures >= REPEATED_FAILURES;
        if !has_run_long || task.launch_failed {
            retry.extend(now, policy.max_delay.0, |previous| {
                policy.delay_after(previous).max(task.min_delay())
            });
        } else if task.started_at.is_some_and(|start| now.since(start) >= SHORT_RUN) {
            *retry = Retry {
                restarts: retry.restarts.saturating_add(retry.failures),
                limit: retry.limit,
                ..Retry::default()
            };
        }
    }

    /// Returns the positions of a service whose instances of a template have a record of failures that meets a condition.
    fn positions_where(
        &self,
        name: &JobId,
        template: u64,
        is_wanted: impl Fn(&Retry) -> bool,
    ) -> BTreeSet<u32> {
        let roster = self.rosters.get(name);
        let last_post = roster.and_then(|roster| roster.keys().next_back());
        let size = last_post.map_or_else(|| self.size(name), |last| last + 1);
        let own =
            self.tables.jobs[name].retries.range(instance_key(template, 0)..instance_key(template + 1, 0));
        own.filter(|(_, retry)| is_wanted(retry))
            .flat_map(|(key, _)| (*key as u32..size).step_by(MAX_RETRYING))
            .filter(|position| roster.is_none_or(|roster| roster.contains_key(position)))
            .collect()
    }

    /// Returns the positions of a service that wait for the end of their backoff.
    pub(super) fn delayed_positions(&self, name: &JobId, template: u64) -> BTreeSet<u32> {
        self.vacant_positions_where(name, template, |retry| retry.at > self.now)
    }

    /// Returns the positions of a service that get no task now, or none at all.
    pub(super) fn idle_positions(&self, name: &JobId, template: u64) -> BTreeSet<u32> {
        self.vacant_positions_where(name, template, |retry| retry.at > self.now || retry.is_final())
    }

    /// As [`Self::positions_where`], but without the positions that have a task.
    pub(super) fn vacant_positions_where(
        &self,
        name: &JobId,
        template: u64,
        is_wanted: impl Fn(&Retry) -> bool,
    ) -> BTreeSet<u32> {
        let mut vacant = self.positions_where(name, template, is_wanted);
        if vacant.is_empty() {
            return vacant;
        }
        for task in self.tasks(name).filter(|task| task.template == template && self.stays(name, task)) {
            vacant.remove(&task.position);
        }
        vacant
    }

    /// Returns the last agent of each instance of a service that has failed or finished, by position.
    pub(super) fn last_agents(&self, name: &JobId, template: u64) -> BTreeMap<u32, AgentId> {
        let own =
            self.tables.jobs[name].retries.range(instance_key(template, 0)..instance_key(template + 1, 0));
        own.filter_map(|(key, retry)| Some((*key as u32, retry.agents.first()?.clone()))).collect()
    }

    /// Removes the record of an instance's failures.
    pub(super) fn forget_failures(&mut self, name: &JobId, template: u64, position: u32) {
        let key = instance_key(template, position);
        if self.tables.jobs[name].retries.contains_key(&key) {
            self.tables.jobs.edit(name).retries.remove(&key);
        }
    }

    /// Reports whether an instance of a service's current version keeps failing.
    pub(crate) fn is_failing(&self, name: &JobId) -> bool {
        !self.positions_where(name, self.current(name).template, |retry| retry.is_failing).is_empty()
    }

    /// Records the failing instances that have now been ready for long enough.
    pub(super) fn note_recoveries(&mut self, name: &JobId) {
        let retries = &self.tables.jobs[name].retries;
        let steady = self
            .tasks(name)
            .filter(|task| task.ready_since.is_some_and(|since| since + SHORT_RUN <= self.now));
        let keys = steady.map(|task| instance_key(task.template, task.position));
        let recovered: Vec<u64> =
            keys.filter(|key| retries.get(key).is_some_and(|retry| retry.is_failing)).collect();
        for key in recovered {
            self.tables.jobs.edit(name).retries.entry(key).or_default().is_failing = false;
        }
    }
}

/// The questions of the queue about the earlier attempts of a task. Their jobs need not exist.
impl Jobs {
    fn key_of_retry(&self, name: &JobId, template: u64, position: u32) -> u64 {
        let spec = &self.current(name).spec;
        if spec.kind() == JobKind::Service {
            instance_key(template, position)
        } else {
            retry_key(spec, position)
        }
    }

    pub(super) fn retry_of(&self, name: &JobId, position: u32) -> Option<&Retry> {
        let key = self.key_of_retry(name, self.find_current(name)?.template, position);
        self.tables.jobs[name].retries.get(&key)
    }

    /// Returns the agents that the next task at a position uses only if no other has room.
    pub(super) fn avoided_agents(&self, name: &JobId, position: u32) -> Vec<AgentId> {
        let own = self.retry_of(name, position).into_iter().flat_map(|retry| &retry.agents);
        // A task that has failed on all agents returns to that of its oldest failure.
        own.take(self.usable_agents().saturating_sub(1)).chain(self.troubled_agents(name)).cloned().collect()
    }

    /// Returns the instances of a service that wait for the end of their backoff.
    pub(super) fn kept_places(&self, name: &JobId) -> Vec<KeptPlace> {
        let version = self.current(name);
        if version.spec.kind() != JobKind::Service {
            return Vec::new();
        }
        let place = |position| {
            Some(KeptPlace { position, agent_id: self.retry_of(name, position)?.agents.first()?.clone() })
        };
        self.delayed_positions(name, version.template).into_iter().filter_map(place).collect()
    }

    /// Returns the number of runs at a position that have ended or are being stopped, and are repeated.
    pub(super) fn ended_runs(&self, name: &JobId, position: u32) -> u32 {
        self.retry_of(name, position).map_or(0, |retry| retry.failures.saturating_add(retry.restarts))
    }

    /// Returns how often a task at a position has been started before.
    pub(super) fn restart_count(&self, name: &JobId, position: u32) -> u32 {
        let ended = self.ended_runs(name, position);
        let replaces_lost = self.faults.lost.get(name).is_some_and(|positions| positions.contains(&position));
        ended.saturating_add(replaces_lost.into())
    }

    /// Counts a preemption or a requeue once, also if it ends all members of a gang.
    pub(super) fn count_restart(&mut self, name: &JobId, template: u64, position: u32) {
        let key = self.key_of_retry(name, template, position);
        let retries = &mut self.tables.jobs.edit(name).retries;
        // The job's record must fit into a value of the store.
        if retries.len() < 8 * MAX_RETRYING || retries.contains_key(&key) {
            let retry = retries.entry(key).or_default();
            retry.restarts = retry.restarts.saturating_add(1);
        }
    }
}
