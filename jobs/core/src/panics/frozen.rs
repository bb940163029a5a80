//! The explanation and the thaw of frozen jobs.

use std::time::Duration;

use api::job_file::JobId;
use api::jobs::WaitReason;
use libactor::Time;
use protocol::FrameworkId;
use protocol::recovery::Epoch;

use crate::answers::{Refusal, Wait};
use crate::store::{Impairment, JobRecordKey, Tables, ThawedJob, UnreadableJob};

/// Time for which the scheduler searches for the tasks of a thawed job, whose agents may be away.
const THAWED_RETENTION: Duration = Duration::from_secs(86_400);

/// Maximum number of thawed jobs. They must fit into one value of the store.
const MAX_THAWED_JOBS: usize = 256;

impl Tables {
    pub(crate) fn explain_unreadable(&self, name: &JobId) -> Option<Wait> {
        if let Some(wait) = self.explain_mark(name) {
            return Some(wait);
        }
        let job = self.unreadable.jobs.get(name)?;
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

    pub(crate) fn record_thaw(&mut self, now: Time, name: &JobId, framework: &FrameworkId, epoch: Epoch) {
        let Some(record) = self.jobs.get(name) else { return };
        let job = ThawedJob {
            prefix: format!("{}.", name.with_underscores()),
            tag: record.tag.clone(),
            epoch,
            until: now + THAWED_RETENTION,
        };
        let thawed = &mut self.frameworks.edit(framework).thawed;
        if thawed.len() >= MAX_THAWED_JOBS {
            thawed.remove(0);
        }
        thawed.push(job);
    }

    /// Lets a frozen job stop. Returns its unreadable records other than the versions.
    pub(crate) fn unfreeze(&mut self, name: &JobId) -> Option<UnreadableJob> {
        if !self.is_frozen(name) {
            return None;
        }
        let mut job = self.unreadable.jobs.remove(name)?;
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
            self.unreadable.jobs.insert(name.clone(), stopped);
        }
        Some(job)
    }
}
