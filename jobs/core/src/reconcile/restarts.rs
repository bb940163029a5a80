//! Instances of services that do not start again: they have finished their work, or have used up their restarts.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{JobKind, RestartCondition, RestartPolicy};
use api::jobs::WaitReason;
use protocol::AgentId;

use super::JobView;
use crate::answers::Wait;
use crate::attempts::{instance_key, template_of};
use crate::limits::{MAX_RETRYING, SHORT_RUN};
use crate::placement::Roster;
use crate::store::{
    Attempt, AttemptEnd, EndEffect, InstanceEnd, JobRecord, JobResult, Outcome, RestartCount, Retry, only,
};

impl Retry {
    /// Counts an end against the limit of restarts. Returns the reason why the instance does not start again.
    pub(crate) fn count_against_limit(
        &mut self,
        policy: &RestartPolicy,
        task: &Attempt,
        end: AttemptEnd,
    ) -> Option<InstanceEnd> {
        if end.effect() == EndEffect::Success {
            *self = Self { agents: vec![task.agent_id.clone()], ..Self::default() };
            self.limit.end = Some(InstanceEnd::Finished);
            return self.limit.end;
        }
        let has_expired = policy.window.iter().any(|window| self.limit.since + window.0 <= end.at);
        if has_expired {
            self.limit = RestartCount { since: end.at, ..RestartCount::default() };
        }
        self.limit.failures = self.limit.failures.saturating_add(1);
        if Some(self.limit.failures) > policy.attempts {
            self.limit.end = Some(InstanceEnd::Exhausted);
            self.is_failing = true;
            self.at = end.at;
            self.agents = vec![task.agent_id.clone()];
            return self.limit.end;
        }
        None
    }

    /// Reports whether the instance does not start again.
    pub(crate) fn is_final(&self) -> bool {
        self.limit.end.is_some()
    }
}

impl JobRecord {
    /// Lets the instances start again that have used up their restarts, or that a new policy would have restarted.
    pub(crate) fn renew_restarts(&mut self, policy: &RestartPolicy) {
        self.retries.retain(|_, retry| match retry.limit.end {
            Some(InstanceEnd::Finished) => policy.on == RestartCondition::Failure,
            Some(InstanceEnd::Exhausted) => false,
            None => true,
        });
    }
}

impl JobView<'_> {
    /// Returns the positions whose instances of a template do not start again for this reason.
    pub(super) fn ended_positions(&self, template: u64, end: InstanceEnd) -> BTreeSet<u32> {
        self.vacant_positions_where(template, |retry| retry.limit.end == Some(end))
    }

    /// Returns the number of instances of the current version that do not start again for this reason.
    pub(super) fn count_ended(&self, end: InstanceEnd) -> usize {
        self.ended_positions(self.version.template, end).len()
    }

    /// Returns the number of tasks that a job should have, without the instances that have finished their work.
    pub(crate) fn unfinished_size(&self) -> u32 {
        self.size().saturating_sub(self.count_ended(InstanceEnd::Finished) as u32)
    }

    /// Describes the failure of a service with an instance that has used up its restarts.
    pub(crate) fn describe_exhaustion(&self) -> Option<String> {
        let attempts = self.spec.lifecycle.restart.attempts?;
        let position = self.ended_positions(self.version.template, InstanceEnd::Exhausted).pop_first()?;
        let mut ended = self.tables.ended.of(self.name).rev().map(|(_, task)| task);
        let last = ended.find(|task| task.has_failed() && task.position == position);
        let cause = last.map(|task| format!(": {}", task.message)).unwrap_or_default();
        Some(format!(
            "instance {position} has failed, and restart.attempts = {attempts} allows no further start{cause}"
        ))
    }

    pub(crate) fn explain_exhaustion(&self) -> Option<Wait> {
        let name = self.name;
        let message = format!("{}; 'meseta restart {name}' tries again", self.describe_exhaustion()?);
        Some(Wait::new(WaitReason::Backoff, message))
    }

    /// Returns the result of a service of which no instance will start again. A service on every agent continues,
    /// because agents can join.
    pub(super) fn service_outcome(&self) -> Option<Outcome> {
        if self.has_attempts() || self.spec.is_on_every_agent() {
            return None;
        }
        let ended = self.count_ended(InstanceEnd::Finished) + self.count_ended(InstanceEnd::Exhausted);
        if ended == 0 || ended < self.size() as usize {
            return None;
        }
        match self.describe_exhaustion() {
            // The update fails instead, and the previous version returns.
            Some(_) if self.fallback().is_some() => None,
            Some(reason) => Some(Outcome { result: JobResult::Failed, reason }),
            None => Some(Outcome { result: JobResult::Succeeded, reason: String::new() }),
        }
    }

    /// Returns the positions of a service whose instances of a template have a record of failures that meets a condition.
    fn positions_where(&self, template: u64, is_wanted: impl Fn(&Retry) -> bool) -> BTreeSet<u32> {
        let roster = self.roster.map(Roster::posts);
        let last_post = roster.and_then(|roster| roster.keys().next_back());
        let size = last_post.map_or_else(|| self.size(), |last| last + 1);
        // A worker can have a position beyond the size.
        let size = if self.version.counts_workers() { size.max(MAX_RETRYING as u32) } else { size };
        let own = self.record.retries.range(instance_key(template, 0)..instance_key(template + 1, 0));
        own.filter(|(_, retry)| is_wanted(retry))
            .flat_map(|(key, _)| (*key as u32..size).step_by(MAX_RETRYING))
            .filter(|position| roster.is_none_or(|roster| roster.contains_key(position)))
            .collect()
    }

    /// Returns the positions of a service that wait for the end of their backoff.
    fn delayed_positions(&self, template: u64) -> BTreeSet<u32> {
        self.vacant_positions_where(template, |retry| retry.at > self.now)
    }

    /// Returns the positions of a service that get no task now, or none at all.
    pub(super) fn idle_positions(&self, template: u64) -> BTreeSet<u32> {
        self.vacant_positions_where(template, |retry| retry.at > self.now || retry.is_final())
    }

    /// As [`Self::positions_where`], but without the positions that have a task.
    fn vacant_positions_where(&self, template: u64, is_wanted: impl Fn(&Retry) -> bool) -> BTreeSet<u32> {
        let mut vacant = self.positions_where(template, is_wanted);
        if vacant.is_empty() {
            return vacant;
        }
        let held = self.staying_positions(template);
        vacant.retain(|position| !held.contains(&only(*position)));
        vacant
    }

    /// Returns the last agent of each instance of a service that has failed or finished, by position.
    pub(super) fn last_agents(&self, template: u64) -> BTreeMap<u32, AgentId> {
        let own = self.record.retries.range(instance_key(template, 0)..instance_key(template + 1, 0));
        own.filter_map(|(key, retry)| Some((*key as u32, retry.agents.first()?.clone()))).collect()
    }

    /// Reports whether an instance of a service's current version keeps failing.
    pub(crate) fn is_failing(&self) -> bool {
        let failing = self.positions_where(self.version.template, |retry| retry.is_failing);
        let Some(lowest) = failing.first() else { return false };
        // The position of a worker may stay vacant.
        !self.version.counts_workers()
            || !self.failing_attempts().is_empty()
            || (*lowest < self.size() && self.missing_workers() > 0)
    }

    /// Returns the keys of the failing instances that have now been ready for long enough.
    pub(super) fn recovered_instances(&self) -> Vec<u64> {
        let has_recovered =
            |task: &&Attempt| task.ready_since.is_some_and(|since| since + SHORT_RUN <= self.now);
        let recovered = self.failing_attempts().into_iter().filter(has_recovered);
        recovered.map(|task| instance_key(task.template, task.position)).collect()
    }

    /// Returns the active attempts of the instances that keep failing, also those of older versions.
    pub(super) fn failing_attempts(&self) -> Vec<&Attempt> {
        let retries = &self.record.retries;
        let mut attempts = Vec::new();
        if !retries.values().any(|retry| retry.is_failing) {
            return attempts;
        }
        for (key, _) in retries.iter().filter(|(_, retry)| retry.is_failing) {
            let template = template_of(*key);
            attempts.extend(self.tables.ordinary_tasks_at(self.name, template, *key as u32, MAX_RETRYING));
        }
        let is_failing = |task: &&Attempt| {
            retries.get(&instance_key(task.template, task.position)).is_some_and(|retry| retry.is_failing)
        };
        attempts.extend(self.exceptional_attempts().filter(is_failing));
        attempts
    }

    /// Returns the agents of a service's instances that wait for the end of their backoff, by position.
    pub(crate) fn kept_places(&self) -> BTreeMap<u32, AgentId> {
        if self.spec.kind() != JobKind::Service || self.version.counts_workers() {
            return BTreeMap::new();
        }
        let place =
            |position| Some((position, self.tables.retry_of(self.name, position)?.agents.first()?.clone()));
        self.delayed_positions(self.version.template).into_iter().filter_map(place).collect()
    }

    /// Returns how often a task at a position has been started before.
    pub(crate) fn restart_count(&self, position: u32) -> u32 {
        let ended = self.tables.ended_runs(self.name, position);
        ended.saturating_add(self.reviews.has_lost_task(self.name, position).into())
    }
}
