//! Reasons why a job waits.

use api::job_file::{JobId, Schedule};
use api::jobs::WaitReason;
use libactor::Time;

use crate::core::Jobs;
use crate::core::answers::Wait;
use crate::time::format_time;

impl Jobs {
    /// Explains why a job does not have all its tasks, or why it has failed. Empty if there is nothing to
    /// explain.
    pub fn explain(&self, name: &JobId) -> String {
        match self.why_waiting(name) {
            Some(wait) => wait.message,
            None => self.tables.jobs[name].result_reason().to_owned(),
        }
    }

    /// Returns the reason why a job does not have all its tasks.
    pub fn why_waiting(&self, name: &JobId) -> Option<Wait> {
        let _focus = self.focus.on(name);
        if let Some(wait) = self
            .explain_unreadable(name)
            .or_else(|| self.explain_recovery(name))
            .or_else(|| self.explain_unreachable(name))
        {
            return Some(wait);
        }
        let job = &self.tables.jobs[name];
        if !job.is_active() {
            return None;
        }
        if let Some(message) = self.why_disowned(self.current(name)) {
            return Some(Wait::new(WaitReason::SubmitterLeft, message));
        }
        if let Some(schedule) = &self.current(name).spec.schedule {
            return Some(Wait::new(
                WaitReason::Schedule,
                self.explain_schedule(schedule, job.timetable.next),
            ));
        }
        self.explain_hold(name)
            .or_else(|| self.explain_dependencies(name))
            .or_else(|| self.explain_pause(name))
            .or_else(|| self.explain_preparation(name))
            .or_else(|| self.explain_exhaustion(name))
            .or_else(|| self.explain_posts(name))
            .or_else(|| self.queue_view().explain_demand(name))
            .or_else(|| self.explain_digest(name))
            .or_else(|| self.explain_backoff(name))
            .or_else(|| self.explain_array_limit(name))
            .or_else(|| {
                let awaits_disk = self.tasks(name).any(|task| task.awaits_disk);
                self.explain_start(name).filter(|_| {
                    awaits_disk || job.rollout.is_some() || self.replacements.moving.contains(name)
                })
            })
    }

    /// Returns the end of a job's backoff.
    pub fn next_retry(&self, name: &JobId) -> Option<Time> {
        self.tables.jobs[name].retry_times().filter(|at| *at > self.now).min()
    }

    /// Returns the time of the last offer that a task of the job's current version has used.
    pub fn last_used_offer(&self, name: &JobId) -> Option<Time> {
        let template = self.current(name).template;
        let tasks = self.tables.ended.of(name).map(|(_, task)| task).chain(self.tasks(name));
        tasks.filter(|task| task.template == template).map(|task| task.launched_at).max()
    }

    fn explain_unreachable(&self, name: &JobId) -> Option<Wait> {
        let is_awaited = |task| !self.is_lost(name, task) || self.current(name).spec.nodes.is_some();
        let task = self.tasks(name).find(|task| task.unreachable_since.is_some() && is_awaited(task))?;
        let message = format!(
            "waits for the unreachable agent {}, where {} may still run; mark the agent gone if it will not return",
            task.host, task.id
        );
        Some(Wait::new(WaitReason::UnreachableAgent, message))
    }

    fn explain_schedule(&self, schedule: &Schedule, next: Option<Time>) -> String {
        if schedule.paused {
            return "the schedule is paused".to_owned();
        }
        if let Some(next) = next {
            return format!("next run at {}", format_time(next));
        }
        if let Some(parent) = schedule.parents.iter().find(|parent| !self.is_active(&parent.job)) {
            return format!("never runs: its parent '{}' was stopped", parent.job);
        }
        if schedule.parents.is_empty() {
            return "the schedule has no further runs".to_owned();
        }
        let parents: Vec<&str> = schedule.parents.iter().map(|parent| parent.job.as_str()).collect();
        format!("runs after {}", parents.join(", "))
    }

    fn explain_pause(&self, name: &JobId) -> Option<Wait> {
        if !self.is_paused(name) {
            return None;
        }
        let rollout = self.tables.jobs[name].rollout.as_ref()?;
        let state = rollout.failure.as_deref().unwrap_or("the canaries are ready");
        let message = format!(
            "{state}; continue with 'meseta job promote {name}', or undo it with 'meseta rollback {name}'"
        );
        Some(Wait::new(WaitReason::Promotion, message))
    }

    fn explain_digest(&self, name: &JobId) -> Option<Wait> {
        let version = self.current(name);
        let has_further_tasks = version.spec.size() > version.spec.members();
        if !has_further_tasks || self.digest_deadline(version)? <= self.now {
            return None;
        }
        let message = "waits until its first task reports the digest of the image, \
                       so that all tasks run the same build";
        Some(Wait::new(WaitReason::ImageDigest, message))
    }

    fn explain_backoff(&self, name: &JobId) -> Option<Wait> {
        let seconds = self.next_retry(name)?.since(self.now).as_secs() + 1;
        let task = self.last_failure(name)?;
        let message = format!("starts again in {seconds} s; {} failed: {}", task.id, task.message);
        Some(Wait::new(WaitReason::Backoff, message))
    }

    fn explain_array_limit(&self, name: &JobId) -> Option<Wait> {
        let spec = &self.current(name).spec;
        let limit = spec.array.as_ref()?.limit?;
        let remaining = self.tables.open_elements(name).count();
        (remaining > u64::from(limit))
            .then(|| Wait::new(WaitReason::ArrayLimit, format!("runs at most {limit} tasks at once")))
    }

    fn explain_start(&self, name: &JobId) -> Option<Wait> {
        let task = self.tasks(name).find(|task| task.ready_since.is_none() && !task.is_stopping())?;
        let state = if task.started_at.is_none() {
            "is starting"
        } else if task.passes_check {
            "has not passed its health check"
        } else {
            "has not passed its readiness check"
        };
        let separator = if task.message.is_empty() { "" } else { ": " };
        Some(Wait::new(WaitReason::Starting, format!("{} {state}{separator}{}", task.id, task.message)))
    }

    /// Returns the likely reason why an update has made no progress.
    pub(super) fn cause_of_stall(&self, name: &JobId) -> String {
        let failure = self.last_failure(name).filter(|task| task.template == self.current(name).template);
        let start = self.explain_start(name);
        // A launch that was lost on its way says less about a version than a task that does not become ready.
        if let Some(task) = failure
            && (start.is_none() || !task.was_never_delivered())
        {
            return format!("{} failed: {}", task.id, task.message);
        }
        match start.or_else(|| self.queue_view().explain_demand(name)).or_else(|| self.explain_posts(name)) {
            Some(wait) => wait.message,
            None => "agents are not responding".to_owned(),
        }
    }
}
