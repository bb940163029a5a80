//! Jobs with a record that cannot be read, because it is damaged.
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

use api::job_file::JobId;
use libactor::Time;
use protocol::TaskId;
use protocol::recovery::Epoch;
use serde::{Deserialize, Serialize};

use super::loader::JobRecordKey;
use super::records::Tables;
use crate::launch::strip_job;

/// The effect of unreadable records on their job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Impairment {
    /// Only old versions or ended tasks are missing.
    #[default]
    History,
    /// The job has a result, and cannot start again without a new description.
    Stopped,
    /// The job stays exactly as it is.
    Frozen,
}

#[derive(Debug, Default)]
pub(crate) struct UnreadableJob {
    pub(crate) impairment: Impairment,
    /// The record with the greatest effect and its fault, as the start of a sentence.
    pub(crate) reason: String,
    /// The keys whose stored records differ from the tables.
    pub(crate) keys: BTreeSet<String>,
    /// Whether a task may run of which not even the ID is known.
    pub(crate) has_unknown_tasks: bool,
}

#[derive(Debug, Default)]
pub(crate) struct UnreadableJobs {
    pub(crate) jobs: BTreeMap<JobId, UnreadableJob>,
    /// Number of unreadable or missing records that belong to no job.
    pub(crate) others: usize,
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

    /// Reports whether a job needs a record that cannot be read. It can only be stopped, replaced or removed then.
    pub fn is_unreadable(&self, name: &JobId) -> bool {
        self.unreadable.impairment(name) > Some(Impairment::History)
    }

    pub(crate) fn is_frozen(&self, name: &JobId) -> bool {
        self.unreadable.impairment(name) == Some(Impairment::Frozen)
    }

    /// Reports whether a task without an active record has the form of ID that a frozen job uses.
    pub(crate) fn is_task_of_frozen_job(&self, id: &TaskId) -> bool {
        self.unreadable.jobs.keys().filter(|name| self.is_frozen(name)).any(|name| {
            let rest = strip_job(id, &name.without_slashes());
            rest.is_some_and(|rest| rest.starts_with('.') && rest.contains(&self.jobs[name].tag))
        })
    }
}

/// A job that was stopped, replaced or removed although the IDs of some tasks were lost.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ThawedJob {
    /// The start of the IDs of its tasks.
    pub(crate) prefix: String,
    /// The tag in those IDs.
    pub(crate) tag: String,
    /// The epoch of the decision. After a restore, wanted tasks can lack a record too.
    pub(crate) epoch: Epoch,
    /// The end of the search.
    pub(crate) until: Time,
}
