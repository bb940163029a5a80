//! Instances of services that do not start again: they have finished their work, or have used up their restarts.

use std::collections::{BTreeMap, BTreeSet};

use api::events::EventKind;
use api::job_file::{JobId, JobKind, RestartCondition, RestartPolicy};
use api::jobs::WaitReason;
use protocol::AgentId;

use crate::core::Jobs;
use crate::core::answers::Wait;
use crate::core::attempts::instance_key;
use crate::core::queue::KeptPlace;
use crate::core::store::{
    Attempt, AttemptEnd, EndEffect, InstanceEnd, JobRecord, JobResult, RestartCount, Retry,
};
use crate::limits::{MAX_RETRYING, SHORT_RUN};

impl Retry {
    /// Reports whether the instance does not start again.
    pub(in crate::core) fn is_final(&self) -> bool {
        self.limit.end.is_some()
    }
}

impl JobRecord {
    /// Lets the instances start again that have used up their restarts, or that a new policy would have restarted.
    pub(in crate::core) fn renew_restarts(&mut self, policy: &RestartPolicy) {
        self.retries.retain(|_, retry| match retry.limit.end {
            Some(InstanceEnd::Finished) => policy.on == RestartCondition::Failure,
            Some(InstanceEnd::Exhausted) => false,
            None => true,
        });
    }
}

impl Jobs {
    /// Counts the end of a service's task against its limit. Faults of the cluster do not count.
    pub(in crate::core) fn apply_restart_limit(&mut self, name: &JobId, task: &Attempt, end: AttemptEnd) {
        let policy = self.current(name).spec.restart.clone();
        let has_finished = end.effect() == EndEffect::Success;
        let is_counted = end.uses_restart() && policy.attempts.is_some();
        if !has_finished && !is_counted {
            return;
        }
        let retries = &mut self.tables.jobs.edit(name).retries;
        let retry = retries.entry(instance_key(task.template, task.position)).or_default();
        if has_finished {
            *retry = Retry { agents: vec![task.agent_id.clone()], ..Retry::default() };
            retry.limit.end = Some(InstanceEnd::Finished);
            self.record_event(name, format!("{} has finished, and is not restarted", task.id));
            return;
        }
        let has_expired = policy.window.iter().any(|window| retry.limit.since + window.0 <= self.now);
        if has_expired {
            retry.limit = RestartCount { since: self.now, ..RestartCount::default() };
        }
        retry.limit.failures = retry.limit.failures.saturating_add(1);
        if Some(retry.limit.failures) > policy.attempts {
            retry.limit.end = Some(InstanceEnd::Exhausted);
            retry.is_failing = true;
            retry.at = self.now;
            retry.agents = vec![task.agent_id.clone()];
            let event = format!("instance {} has used up its restarts: {}", task.position, task.message);
            self.record_event_as(name, EventKind::TaskFailed, &event);
        }
    }

    /// Returns the positions whose instances of a template do not start again for this reason.
    pub(super) fn ended_positions(&self, name: &JobId, template: u64, end: InstanceEnd) -> BTreeSet<u32> {
        self.vacant_positions_where(name, template, |retry| retry.limit.end == Some(end))
    }

    /// Returns the number of instances of the current version that do not start again for this reason.
    pub(super) fn count_ended(&self, name: &JobId, end: InstanceEnd) -> usize {
        self.ended_positions(name, self.current(name).template, end).len()
    }

    /// Returns the number of tasks that a job should have, without the instances that have finished their work.
    pub(crate) fn unfinished_size(&self, name: &JobId) -> u32 {
        self.size(name).saturating_sub(self.count_ended(name, InstanceEnd::Finished) as u32)
    }

    /// Describes the failure of a service with an instance that has used up its restarts.
    pub(in crate::core) fn describe_exhaustion(&self, name: &JobId) -> Option<String> {
        let version = self.current(name);
        let attempts = version.spec.restart.attempts?;
        let position = self.ended_positions(name, version.template, InstanceEnd::Exhausted).pop_first()?;
        let mut ended = self.tables.ended.of(name).rev().map(|(_, task)| task);
        let last = ended.find(|task| task.has_failed() && task.position == position);
        let cause = last.map(|task| format!(": {}", task.message)).unwrap_or_default();
        Some(format!(
            "instance {position} has failed, and restart.attempts = {attempts} allows no further start{cause}"
        ))
    }

    pub(super) fn explain_exhaustion(&self, name: &JobId) -> Option<Wait> {
        let message = format!("{}; 'meseta restart {name}' tries again", self.describe_exhaustion(name)?);
        Some(Wait::new(WaitReason::Backoff, message))
    }

    /// Ends a service of which no instance will start again. One on every agent continues, because agents can join.
    pub(super) fn conclude_service(&mut self, name: &JobId) {
        if self.tables.tasks.has_any(name) || self.current(name).spec.every_agent {
            return;
        }
        let ended =
            self.count_ended(name, InstanceEnd::Finished) + self.count_ended(name, InstanceEnd::Exhausted);
        if ended == 0 || ended < self.size(name) as usize {
            return;
        }
        match self.describe_exhaustion(name) {
            // The update fails instead, and the previous version returns.
            Some(_) if self.tables.fallback(name).is_some() => {}
            Some(reason) => self.decide(name, JobResult::Failed, reason),
            None => self.decide(name, JobResult::Succeeded, String::new()),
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

    /// Returns the instances of a service that wait for the end of their backoff.
    pub(super) fn kept_places(&self, name: &JobId) -> Vec<KeptPlace> {
        let version = self.current(name);
        if version.spec.kind() != JobKind::Service {
            return Vec::new();
        }
        let place = |position| {
            Some(KeptPlace {
                position,
                agent_id: self.tables.retry_of(name, position)?.agents.first()?.clone(),
            })
        };
        self.delayed_positions(name, version.template).into_iter().filter_map(place).collect()
    }

    /// Returns how often a task at a position has been started before.
    pub(in crate::core) fn restart_count(&self, name: &JobId, position: u32) -> u32 {
        let ended = self.tables.ended_runs(name, position);
        let replaces_lost =
            self.replacements.lost.get(name).is_some_and(|positions| positions.contains(&position));
        ended.saturating_add(replaces_lost.into())
    }
}
