//! Jobs with a record that this release cannot read, usually after a downgrade.
//!
//! The scheduler does not know what such a job asks for, so it *freezes* the job: it launches nothing, kills nothing,
//! and writes none of the job's records. A release that can read them continues where it has stopped. The tables hold
//! substitutes with the readable fields, so that lists, permissions and load balancers work as before.
//! A job that has made the scheduler panic is frozen in the same way.
//!
//! ```text
//!   Frozen ── stop ──► Stopped ── submit, rm ──► readable
//!      └──────────────────────────submit, rm ──────┘
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::job_file::JobId;
use api::jobs::WaitReason;
use libactor::Time;
use protocol::TaskId;
use protocol::messages::Call;
use protocol::recovery::Epoch;
use serde::{Deserialize, Serialize};

use super::loader::JobRecordKey;
use super::{Jobs, Output, Refusal, Tables, Wait};
use crate::launch::strip_job;

/// Time for which the scheduler searches for the tasks of a thawed job, whose agents may be away.
const THAWED_RETENTION: Duration = Duration::from_secs(86_400);
/// Maximum number of thawed jobs. They must fit into one value of the store.
const MAX_THAWED_JOBS: usize = 256;

/// A job that was stopped, replaced or removed although the IDs of some tasks were lost.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ThawedJob {
    /// The start of the IDs of its tasks.
    prefix: String,
    /// The tag in those IDs.
    tag: String,
    /// The epoch of the decision. After a restore, wanted tasks can lack a record too.
    epoch: Epoch,
    /// The end of the search.
    until: Time,
}

/// The effect of unreadable records on their job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Impairment {
    /// Only old versions or ended tasks are missing.
    #[default]
    History,
    /// The job has a result, and cannot start again without a new description.
    Stopped,
    /// The job stays exactly as it is.
    Frozen,
}

#[derive(Debug, Default)]
pub(super) struct UnreadableJob {
    pub(super) impairment: Impairment,
    /// The record with the greatest effect and its fault, as the start of a sentence.
    pub(super) reason: String,
    /// The keys whose stored records differ from the tables.
    pub(super) keys: BTreeSet<String>,
    /// Whether a task may run of which not even the ID is known.
    pub(super) has_unknown_tasks: bool,
}

#[derive(Debug, Default)]
pub(super) struct UnreadableJobs {
    pub(super) jobs: BTreeMap<JobId, UnreadableJob>,
    /// Number of unreadable or missing records that belong to no job.
    pub(super) others: usize,
}

impl UnreadableJobs {
    /// Returns whether a record must not be written, and then remembers its key for later.
    pub(super) fn withhold(&mut self, key: &str) -> bool {
        if self.jobs.is_empty() {
            return false;
        }
        let Some(job) = JobRecordKey::parse(key).and_then(|key| self.jobs.get_mut(key.job())) else {
            return false;
        };
        match job.impairment {
            Impairment::History => false,
            Impairment::Stopped => job.keys.contains(key),
            Impairment::Frozen => {
                job.keys.insert(key.to_owned());
                true
            }
        }
    }

    fn impairment(&self, name: &JobId) -> Option<Impairment> {
        self.jobs.get(name).map(|job| job.impairment)
    }
}

impl Tables {
    /// Reports whether all stored records could be read, and none refers to a missing one.
    pub fn are_readable(&self) -> bool {
        self.unreadable.jobs.is_empty() && self.unreadable.others == 0
    }
}

impl Jobs {
    /// Reports whether a job needs a record that cannot be read. It can only be stopped, replaced or removed then.
    pub fn is_unreadable(&self, name: &JobId) -> bool {
        self.tables.unreadable.impairment(name) > Some(Impairment::History)
    }

    pub(super) fn is_frozen(&self, name: &JobId) -> bool {
        self.tables.unreadable.impairment(name) == Some(Impairment::Frozen)
    }

    /// Reports whether a task without an active record has the form of ID that a frozen job uses.
    pub(super) fn is_task_of_frozen_job(&self, id: &TaskId) -> bool {
        self.tables.unreadable.jobs.keys().filter(|name| self.is_frozen(name)).any(|name| {
            let rest = strip_job(id, &name.without_slashes());
            rest.is_some_and(|rest| rest.starts_with('.') && rest.contains(&self.tables.jobs[name].tag))
        })
    }

    pub(super) fn explain_unreadable(&self, name: &JobId) -> Option<Wait> {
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
    pub(super) fn thaw_for_stop(&mut self, name: &JobId) {
        if !self.is_frozen(name) {
            return;
        }
        let Some(mut job) = self.tables.unreadable.jobs.remove(name) else { return };
        if self.is_marked(name) {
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
    pub(super) fn replace_unreadable(&mut self, name: &JobId) {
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
    pub(super) fn discard_unreadable(&mut self, name: &JobId) {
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

    pub(super) fn is_task_of_thawed_job(&self, id: &TaskId) -> bool {
        self.thawed_jobs().any(|job| {
            strip_job(id, &job.prefix).is_some_and(|rest| rest.contains(&format!(".{}-", job.tag)))
        })
    }

    /// Requests the states of all tasks while a thawed job may have some left, so that those are killed.
    pub(super) fn search_thawed_tasks(&mut self) {
        if self.subscription.connected && self.thawed_jobs().any(|job| self.now < job.until) {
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
