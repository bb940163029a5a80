//! Instances of services that do not start again: they have finished their work, or have used up their restarts.

use std::collections::BTreeSet;

use api::events::EventKind;
use api::job_file::{JobId, RestartCondition, RestartPolicy};
use api::jobs::WaitReason;
use libactor::Time;
use protocol::TaskState;
use serde::{Deserialize, Serialize};

use super::backoff::instance_key;
use super::records::Retry;
use super::{Instance, JobRecord, JobResult, Jobs, Wait};

/// The reason why an instance does not start again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum InstanceEnd {
    /// It has exited with status 0, and restarts only after failures.
    Finished,
    /// It has failed after its last permitted restart.
    Exhausted,
}

/// The failures of an instance that count against its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct RestartCount {
    /// The time of the first failure in the present window.
    since: Time,
    failures: u32,
    end: Option<InstanceEnd>,
}

impl Retry {
    /// Reports whether the instance does not start again.
    pub(super) fn is_final(&self) -> bool {
        self.limit.end.is_some()
    }
}

impl JobRecord {
    /// Lets the instances start again that have used up their restarts, or that a new policy would have restarted.
    pub(super) fn renew_restarts(&mut self, policy: &RestartPolicy) {
        self.retries.retain(|_, retry| match retry.limit.end {
            Some(InstanceEnd::Finished) => policy.on == RestartCondition::Failure,
            Some(InstanceEnd::Exhausted) => false,
            None => true,
        });
    }
}

impl Jobs {
    /// Counts the end of a service's task against its limit. Faults of the cluster do not count.
    pub(super) fn apply_restart_limit(&mut self, name: &JobId, task: &Instance) {
        let policy = self.current(name).spec.restart.clone();
        let has_finished = policy.on == RestartCondition::Failure
            && task.state == TaskState::Finished
            && task.kill_at.is_none()
            && !task.failed;
        // An agent that shuts down gives no reason for its kills. An executor kills after a failed check or sidecar.
        let is_killed_from_outside = task.state == TaskState::Killed
            && task.healthy != Some(false)
            && self.version(name, task.version).spec.sidecars.is_empty();
        let is_counted =
            task.failed && !is_killed_from_outside && task.fault_sign.is_none() && policy.attempts.is_some();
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
    pub(super) fn describe_exhaustion(&self, name: &JobId) -> Option<String> {
        let version = self.current(name);
        let attempts = version.spec.restart.attempts?;
        let position = self.ended_positions(name, version.template, InstanceEnd::Exhausted).pop_first()?;
        let mut ended = self.tables.ended.of(name).rev().map(|(_, task)| task);
        let last = ended.find(|task| task.failed && task.position == position);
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
            Some(_) if self.fallback(name).is_some() => {}
            Some(reason) => self.decide(name, JobResult::Failed, reason),
            None => self.decide(name, JobResult::Succeeded, String::new()),
        }
    }
}
