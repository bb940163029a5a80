//! Limits the restarts of the scheduler that one submitter can cause.

use std::collections::VecDeque;
use std::sync::Arc;

use api::job_file::JobId;
use api::jobs::WaitReason;
use libactor::Time;

use super::SchedulerPanic;
use crate::core::{JobVersion, Jobs, Refusal, Tables, VersionKey, Wait};
use crate::limits::{MAX_RECENT_PANICS, MAX_SUBMITTER_PANICS, PANIC_MEMORY};
use crate::time::format_time;

#[derive(Clone, Debug)]
struct RecentPanic {
    version: Arc<JobVersion>,
    was_stored: bool,
    message: String,
    expires_at: Time,
}

/// The versions that have recently caused a panic, the oldest first. A new leader starts without them.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecentPanics(VecDeque<RecentPanic>);

impl RecentPanics {
    /// Counts a panic against a submitter. Call it before the job is marked: the panics of a marked job count once.
    pub(crate) fn record(&mut self, panic: &SchedulerPanic, stored: &Tables) {
        let Some(name) = &panic.job else { return };
        let unstored = panic.unstored_version(stored);
        let unmarked = stored.jobs.get(name).filter(|_| !stored.panics.contains_key(name));
        let version = unstored.or_else(|| stored.versions.get(&VersionKey::new(name, unmarked?.version)));
        let Some(version) = version.cloned() else { return };
        let expires_at = panic.at + PANIC_MEMORY;
        if self.0.back().is_some_and(|last| last.expires_at == expires_at && last.version.spec.name == *name)
        {
            return;
        }
        if self.0.len() >= MAX_RECENT_PANICS {
            self.0.pop_front();
        }
        self.0.push_back(RecentPanic {
            version,
            was_stored: unstored.is_none(),
            message: panic.message.clone(),
            expires_at,
        });
    }

    /// Returns the panics of a version's submitter, the newest first.
    fn of_submitter(&self, version: &JobVersion, now: Time) -> impl Iterator<Item = &RecentPanic> {
        self.0
            .iter()
            .rev()
            .filter(move |panic| now < panic.expires_at && panic.version.principal == version.principal)
    }

    fn suspended_until(&self, version: &JobVersion, now: Time) -> Option<Time> {
        self.of_submitter(version, now).nth(MAX_SUBMITTER_PANICS - 1).map(|panic| panic.expires_at)
    }
}

fn describe_suspension(until: Time) -> String {
    format!(
        "must wait until {}, because several jobs of its submitter have caused internal errors of the scheduler",
        format_time(until)
    )
}

impl Jobs {
    /// Rejects the repetition of a submission that has caused a panic, and all versions of a suspended submitter.
    pub(in crate::core) fn check_recent_panics(&self, version: &JobVersion) -> Result<(), Refusal> {
        let mut own = self.recent_panics.of_submitter(version, self.now);
        let problem =
            if let Some(panic) = own.find(|panic| !panic.was_stored && panic.version.spec == version.spec) {
                format!(
                    "was not stored, because it has caused an internal error of the scheduler: {}",
                    panic.message
                )
            } else if let Some(until) = self.recent_panics.suspended_until(version, self.now) {
                describe_suspension(until)
            } else {
                return Ok(());
            };
        Err(Refusal::Conflict(format!("the job '{}' {problem}", version.spec.name)))
    }

    /// Returns the time until which a job waits because of its submitter, who may have queued many faulty jobs.
    /// Jobs with tasks and established services continue.
    pub(in crate::core) fn suspended_until(&self, name: &JobId) -> Option<Time> {
        if self.recent_panics.0.is_empty() {
            return None;
        }
        let job = &self.tables.jobs[name];
        let is_waiting = job.is_active() && job.stable.is_none() && !self.tables.tasks.has_any(name);
        self.recent_panics.suspended_until(self.current(name), self.now).filter(|_| is_waiting)
    }

    pub(in crate::core) fn explain_suspension(&self, name: &JobId) -> Option<Wait> {
        Some(Wait::new(WaitReason::Backoff, describe_suspension(self.suspended_until(name)?)))
    }
}
