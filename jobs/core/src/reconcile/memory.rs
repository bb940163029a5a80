//! The findings of earlier reviews. A new leader derives them again.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;

use super::plan::AwaitedChange;
use crate::store::Tables;

/// An unreachable task that may be replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LostTask {
    pub(crate) position: u32,
    pub(crate) serial: u64,
}

/// The tasks that the last reviews have found to need replacements, and the changes that jobs await.
#[derive(Debug, Default)]
pub(crate) struct ReviewMemory {
    /// The lost tasks that wait for a replacement or for their agent.
    lost: BTreeMap<JobId, BTreeSet<LostTask>>,
    /// Services with instances on draining agents.
    pub(super) moving: BTreeSet<JobId>,
    /// The jobs that await the result of another job, by the name of that job.
    result_followers: BTreeMap<JobId, BTreeSet<JobId>>,
    /// The same for the start or the end of a task.
    task_followers: BTreeMap<JobId, BTreeSet<JobId>>,
}

impl ReviewMemory {
    pub(crate) fn jobs_with_lost_tasks(&self) -> impl Iterator<Item = &JobId> {
        self.lost.keys()
    }

    pub(crate) fn moving_services(&self) -> impl Iterator<Item = &JobId> {
        self.moving.iter()
    }

    /// Replaces the lost tasks of a job. Returns those that were added or removed.
    pub(crate) fn replace_lost(&mut self, name: &JobId, tasks: BTreeSet<LostTask>) -> BTreeSet<LostTask> {
        let changed = &self.lost.remove(name).unwrap_or_default() ^ &tasks;
        if !tasks.is_empty() {
            self.lost.insert(name.clone(), tasks);
        }
        changed
    }

    pub(super) fn has_lost_task(&self, name: &JobId, position: u32) -> bool {
        let all = LostTask { position, serial: 0 }..=LostTask { position, serial: u64::MAX };
        self.lost.get(name).is_some_and(|tasks| tasks.range(all).next().is_some())
    }

    pub(crate) fn start_move(&mut self, name: &JobId) {
        self.moving.insert(name.clone());
    }

    pub(crate) fn end_move(&mut self, name: &JobId) {
        self.moving.remove(name);
    }

    pub(crate) fn add_follower(&mut self, tables: &Tables, name: &JobId, change: AwaitedChange) {
        let is_lender = matches!(change, AwaitedChange::Lender(_));
        let waiting = match change {
            AwaitedChange::Result(other) | AwaitedChange::Lender(other) => {
                self.result_followers.entry(other).or_default()
            }
            AwaitedChange::Task(other) => self.task_followers.entry(other).or_default(),
        };
        if waiting.insert(name.clone()) && is_lender {
            // A service outlasts any number of runs.
            waiting.retain(|other| tables.jobs.contains_key(other));
        }
    }

    /// Removes and returns the jobs that await any change of a job.
    pub(crate) fn take_followers(&mut self, name: &JobId) -> BTreeSet<JobId> {
        let mut all = self.result_followers.remove(name).unwrap_or_default();
        all.extend(self.take_task_followers(name));
        all
    }

    /// Removes and returns the jobs that await the start or the end of a job's task.
    pub(crate) fn take_task_followers(&mut self, name: &JobId) -> BTreeSet<JobId> {
        self.task_followers.remove(name).unwrap_or_default()
    }
}
