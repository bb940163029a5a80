//! The explanation and the thaw of frozen jobs.

use std::time::Duration;

use api::job_file::JobId;
use api::jobs::WaitReason;
use protocol::TaskId;
use protocol::messages::Call;

use crate::core::answers::{Refusal, Wait};
use crate::core::store::{Impairment, JobRecordKey, ThawedJob, UnreadableJob};
use crate::core::{Jobs, Output};
use crate::launch::strip_job;

/// Time for which the scheduler searches for the tasks of a thawed job, whose agents may be away.
const THAWED_RETENTION: Duration = Duration::from_secs(86_400);

/// Maximum number of thawed jobs. They must fit into one value of the store.
const MAX_THAWED_JOBS: usize = 256;

impl Jobs {
    pub(in crate::core) fn explain_unreadable(&self, name: &JobId) -> Option<Wait> {
        if let Some(wait) = self.explain_mark(name) {
            return Some(wait);
        }
        let job = self.tables.unreadable.jobs.get(name)?;
        let effect = match job.impairment {
            Impairment::History => return None,
            Impairment::Stopped => "It cannot start again",
            Impairment::Frozen => "Its tasks continue, but none is started or replaced",
        };
        let message = format!(
            "{}. {effect}. Run the release that wrote the record, submit the job again, or remove it",
            job.reason
        );
        Some(Wait::new(WaitReason::Unreadable, message))
    }

    /// Rejects a change that would build on the substitute of a record.
    ///
    /// # Errors
    /// The job is unreadable.
    pub fn check_readable(&self, name: &JobId) -> Result<(), Refusal> {
        match self.explain_unreadable(name) {
            Some(wait) => Err(Refusal::Conflict(format!("the job '{name}' cannot change: {}", wait.message))),
            None => Ok(()),
        }
    }

    /// Lets a frozen job end. Its versions stay in the store as they are.
    pub(in crate::core) fn thaw_for_stop(&mut self, name: &JobId) {
        if !self.tables.is_frozen(name) {
            return;
        }
        let Some(mut job) = self.tables.unreadable.jobs.remove(name) else { return };
        if self.tables.is_marked(name) {
            self.reconcile_job(name);
        }
        let is_version = |key: &String| matches!(JobRecordKey::parse(key), Some(JobRecordKey::Version(_)));
        let (keys, others) = job.keys.into_iter().partition(is_version);
        job.keys = others;
        let stopped = UnreadableJob {
            impairment: Impairment::Stopped,
            reason: job.reason.clone(),
            keys,
            has_unknown_tasks: false,
        };
        if !stopped.keys.is_empty() {
            self.tables.unreadable.jobs.insert(name.clone(), stopped);
        }
        self.store_substitutes(name, job);
    }

    /// Lets a job that gets a new description continue, with its active runs.
    pub(in crate::core) fn replace_unreadable(&mut self, name: &JobId) {
        self.remove_mark(name);
        if !self.is_unreadable(name) {
            return;
        }
        self.discard_unreadable(name);
        for run in self.active_runs(name) {
            self.discard_unreadable(&run);
        }
    }

    /// Replaces the unreadable records of a job by their substitutes, and removes those that have none.
    pub(in crate::core) fn discard_unreadable(&mut self, name: &JobId) {
        self.remove_mark(name);
        if let Some(job) = self.tables.unreadable.jobs.remove(name) {
            self.store_substitutes(name, job);
        }
    }

    fn record_thaw(&mut self, name: &JobId) {
        let Some(id) = self.own_framework().cloned() else { return };
        let Some(record) = self.tables.jobs.get(name) else { return };
        let job = ThawedJob {
            prefix: format!("{}.", name.with_underscores()),
            tag: record.tag.clone(),
            epoch: self.recovery.epoch,
            until: self.now + THAWED_RETENTION,
        };
        let thawed = &mut self.tables.frameworks.edit(&id).thawed;
        if thawed.len() >= MAX_THAWED_JOBS {
            thawed.remove(0);
        }
        thawed.push(job);
    }

    fn thawed_jobs(&self) -> impl Iterator<Item = &ThawedJob> {
        let all = self.tables.frameworks.values().flat_map(|framework| &framework.thawed);
        all.filter(|job| job.epoch == self.recovery.epoch)
    }

    pub(in crate::core) fn is_task_of_thawed_job(&self, id: &TaskId) -> bool {
        self.thawed_jobs().any(|job| {
            strip_job(id, &job.prefix).is_some_and(|rest| rest.contains(&format!(".{}-", job.tag)))
        })
    }

    /// Requests the states of all tasks while a thawed job may have some left, so that those are killed.
    pub(in crate::core) fn search_thawed_tasks(&mut self) {
        if self.subscription.is_connected() && self.thawed_jobs().any(|job| self.now < job.until) {
            self.held.push(Output::Call(Call::Reconcile { tasks: Vec::new() }));
        }
    }

    fn store_substitutes(&mut self, name: &JobId, job: UnreadableJob) {
        for key in &job.keys {
            self.tables.rewrite(key);
        }
        if job.has_unknown_tasks {
            self.record_thaw(name);
            // The master reports all tasks, and those without a record are killed.
            self.held.push(Output::Call(Call::Reconcile { tasks: Vec::new() }));
        }
        self.stale.insert(name.clone());
    }
}
