//! The state of a job, and the reasons for its wait that lie in the job itself.

use api::job_file::Schedule;
use api::jobs::{JobState, WaitReason};
use libactor::Time;
use protocol::conditions::ConditionKind;

use super::JobView;
use crate::answers::Wait;
use crate::limits::{MAX_INSPECTED_STARTS, SLOW_START};
use crate::store::{Attempt, JobResult, Mandate, TaskCondition};
use crate::time::{format_briefly, format_time};

impl JobView<'_> {
    pub(crate) fn explain_hold(&self) -> Option<Wait> {
        let name = self.name;
        let person = match self.record.hold? {
            Mandate::Member => "you run",
            Mandate::Operator => "an operator runs",
        };
        let message = format!("is held, and starts no tasks until {person} 'meseta job release {name}'");
        Some(Wait { reason: WaitReason::Held, message })
    }

    /// Returns the state of an existing job, as lists show it.
    pub(crate) fn state(&self) -> JobState {
        let job = self.record;
        match job.result() {
            Some(_) if job.is_stopping() => return JobState::Stopping,
            Some(JobResult::Succeeded) => return JobState::Succeeded,
            Some(JobResult::Failed) => return JobState::Failed,
            Some(JobResult::Stopped) => return JobState::Stopped,
            None => {}
        }
        if self.tables.is_frozen(self.name) {
            return JobState::Paused;
        }
        if let Some(schedule) = self.spec.schedule() {
            return if schedule.paused { JobState::Paused } else { JobState::Scheduled };
        }
        let lacks_tasks = self.unfinished_size() > 0 && self.attempts().next().is_none();
        if self.is_paused() {
            JobState::Paused
        } else if self.is_failing() || self.blocking_instance().is_some() {
            JobState::Failing
        } else if job.rollout.is_some() && job.stable.is_some() {
            JobState::Updating
        } else if job.rollout.is_some() || lacks_tasks {
            JobState::Pending
        } else {
            JobState::Running
        }
    }

    /// Returns a warning if instances have outdated inputs, and no update is replacing them.
    pub(crate) fn inputs_warning(&self) -> Option<String> {
        let name = self.name;
        let job = self.record;
        let inputs = job.inputs.as_deref().filter(|_| job.rollout.is_none())?;
        if inputs.has_failed_rewrite && job.update_failure.is_some() && job.is_active() {
            return Some("has instances with outdated files".to_owned());
        }
        let mut older = self.tables.tasks.of(name).take_while(|(key, _)| key.serial <= inputs.outdated_until);
        let is_outdated = older.any(|(_, task)| !task.is_stopping());
        is_outdated.then(|| {
            format!("has instances from before {}; 'meseta restart {name}' replaces them", inputs.cause)
        })
    }

    /// Returns the end of a job's backoff.
    pub fn next_retry(&self) -> Option<Time> {
        self.record.retry_times().filter(|at| *at > self.now).min()
    }

    /// Returns the time of the last offer that a task of the job's current version has used.
    pub fn last_used_offer(&self) -> Option<Time> {
        let template = self.version.template;
        let tasks = self.tables.ended.of(self.name).map(|(_, task)| task).chain(self.attempts());
        tasks.filter(|task| task.template == template).map(|task| task.launched_at).max()
    }

    pub(crate) fn explain_unreachable(&self) -> Option<Wait> {
        let is_awaited = |task| !self.is_lost(task) || self.spec.gang().is_some();
        let task =
            self.exceptional_attempts().find(|task| task.unreachable_since.is_some() && is_awaited(task))?;
        let message = format!(
            "waits for the unreachable host {}, where {} may still run; mark the host gone if it will not return",
            task.host, task.id
        );
        Some(Wait::new(WaitReason::UnreachableAgent, message))
    }

    /// Explains why an instance that has not been given up is not shown as ready.
    pub(crate) fn explain_silence(&self) -> Option<Wait> {
        self.spec.service()?;
        let mut serving = self.endangered_attempts().filter(|task| task.is_serving());
        let task = serving.find(|task| self.sites.fleet.silence(&task.agent_id).is_some())?;
        Some(Wait::new(WaitReason::UnreachableAgent, self.describe_silence(task)))
    }

    /// Returns a warning if a task of any kind of job is on a silent host.
    pub(crate) fn silence_warning(&self) -> Option<String> {
        let task =
            self.endangered_attempts().find(|task| self.sites.fleet.silence(&task.agent_id).is_some())?;
        Some(self.describe_silence(task))
    }

    /// Returns a warning if the state of a task is unknown because its host has another release than the masters.
    pub(crate) fn upgrade_warning(&self) -> Option<String> {
        let conditions = [TaskCondition::Unconfirmed, TaskCondition::Starting];
        let unknown = conditions
            .into_iter()
            .flat_map(|one| self.tables.tasks_with(self.name, one).take(MAX_INSPECTED_STARTS));
        unknown.filter(|task| !task.confirmed).find_map(|task| {
            let refusal = self.tables.hosts.get(&task.agent_id)?.condition(ConditionKind::OtherRelease)?;
            Some(format!("{} cannot be reported, because its host {} {}", task.id, task.host, refusal.reason))
        })
    }

    fn describe_silence(&self, task: &Attempt) -> String {
        let mut text = format!("the host {} does not respond, so {} may have ended", task.host, task.id);
        let silent = self.sites.fleet.silent_hosts();
        if silent > 1 {
            text += &format!(
                "; {silent} hosts are silent, and a group gets some minutes to return before its tasks are replaced"
            );
        }
        text
    }

    pub(crate) fn explain_schedule(&self, schedule: &Schedule) -> String {
        if schedule.paused {
            return "the schedule is paused".to_owned();
        }
        if let Some(next) = self.record.timetable.next {
            return format!("next run at {}", format_time(next));
        }
        if let Some(parent) = schedule.parents.iter().find(|parent| !self.tables.is_active(&parent.job)) {
            return format!("never runs: its parent '{}' was stopped", parent.job);
        }
        if schedule.parents.is_empty() {
            return "the schedule has no further runs".to_owned();
        }
        let parents: Vec<&str> = schedule.parents.iter().map(|parent| parent.job.as_str()).collect();
        format!("runs after {}", parents.join(", "))
    }

    pub(crate) fn explain_pause(&self) -> Option<Wait> {
        let name = self.name;
        if !self.is_paused() {
            return None;
        }
        let rollout = self.record.rollout.as_ref()?;
        let state = rollout.failure.as_deref().unwrap_or("the canaries are ready");
        let message = format!(
            "{state}; continue with 'meseta job promote {name}', or undo it with 'meseta rollback {name}'"
        );
        Some(Wait::new(WaitReason::Promotion, message))
    }

    pub(crate) fn explain_digest(&self) -> Option<Wait> {
        let has_further_tasks = self.spec.size() > self.spec.members();
        if !has_further_tasks || self.digest_deadline(self.version)? <= self.now {
            return None;
        }
        let message = "waits until its first task reports the digest of the image, \
                       so that all tasks run the same build";
        Some(Wait::new(WaitReason::ImageDigest, message))
    }

    pub(crate) fn explain_backoff(&self) -> Option<Wait> {
        if self.version.counts_workers() && self.missing_workers() == 0 {
            return None;
        }
        let seconds = self.next_retry()?.since(self.now).as_secs() + 1;
        let task = self.tables.last_failure(self.name)?;
        let symptom = self.sites.faults.outage_symptom(self.name);
        let outage = symptom.map(|symptom| format!(", because {symptom}")).unwrap_or_default();
        let message = format!("starts again in {seconds} s{outage}; {} failed: {}", task.id, task.message);
        Some(Wait::new(WaitReason::Backoff, message))
    }

    pub(crate) fn explain_array_limit(&self) -> Option<Wait> {
        let limit = self.spec.array()?.limit?;
        let remaining = self.tables.open_elements(self.name).count();
        (remaining > u64::from(limit))
            .then(|| Wait::new(WaitReason::ArrayLimit, format!("runs at most {limit} tasks at once")))
    }

    pub(crate) fn explain_start(&self) -> Option<Wait> {
        let task = self.tables.tasks_with(self.name, TaskCondition::Starting).next()?;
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

    /// Reports whether a task has been on its host for long, but has not started its command.
    pub(super) fn starts_slowly(&self, task: &Attempt) -> bool {
        // A new leader does not know whether a batch task has started until its agent has reported it.
        let is_known = task.confirmed && task.unreachable_since.is_none();
        is_known
            && task.started_at.is_none()
            && !task.is_stopping()
            && self.now.since(task.launched_at) >= SLOW_START
    }

    /// Explains a slow start of a batch task, with the step that hangs on its host.
    pub(crate) fn explain_slow_start(&self) -> Option<Wait> {
        if self.spec.batch().is_none() && !self.version.counts_workers() {
            return None;
        }
        let starting = self.tables.tasks_with(self.name, TaskCondition::Starting);
        let task = starting.take(MAX_INSPECTED_STARTS).find(|task| self.starts_slowly(task))?;
        let since = format_briefly(task.launched_at);
        let mut message = format!("{} has been starting on {} since {since}", task.id, task.host);
        if let Some(condition) = self.tables.overdue_condition(&task.agent_id) {
            message += &format!("; on that host, {}", condition.reason);
        } else if !task.message.is_empty() {
            message += &format!(": {}", task.message);
        } else if let Some(failed) = self.tables.last_failure(self.name) {
            message += &format!("; {} failed: {}", failed.id, failed.message);
        }
        Some(Wait::new(WaitReason::Starting, message))
    }

    /// Explains the start of a task whose previous attempt has hung during its launch.
    pub(crate) fn explain_hung_launch(&self) -> Option<Wait> {
        // Most jobs have no failed launches, and need no search of their history.
        self.sites.faults.troubled_agents(self.name).next()?;
        let hung = self.tables.last_failure(self.name)?;
        let length = hung.ended_at()?.since(hung.launched_at);
        if hung.started_at.is_some() || length < SLOW_START {
            return None;
        }
        let element = self.spec.element(hung.position);
        let starting = self.tables.tasks_with(self.name, TaskCondition::Starting);
        let task = starting
            .take(MAX_INSPECTED_STARTS)
            .find(|task| task.started_at.is_none() && self.spec.element(task.position) == element)?;
        let message = format!(
            "{} is starting on {}; the previous launch hung on {} for {} s: {}",
            task.id,
            task.host,
            hung.host,
            length.as_secs(),
            hung.message
        );
        Some(Wait::new(WaitReason::Starting, message))
    }

    /// Reports whether the job as a whole waits for its starting tasks.
    pub(crate) fn awaits_readiness(&self) -> bool {
        self.tables.tasks_with(self.name, TaskCondition::AwaitsDisk).next().is_some()
            || self.record.rollout.is_some()
            || self.reviews.moving.contains(self.name)
    }
}
