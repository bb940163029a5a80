//! Decides which attempts a job should have. The queue and the placement decide separately when and where they run.
//!
//! ```text
//!   StateSnapshot ──► JobView: one job and its attempts ──► plan_* ──► Plan: steps, and the attempts to start
//! ```
//!
//! Each `plan_*` function is pure: a [`JobView`] consists of shared references and the time. `flows/review.rs` applies
//! the plans in the order of this table, and takes a new view after each, because a plan can end or roll back its job.
//!
//! | module | function | decision |
//! |---|---|---|
//! | `timing` | `plan_lease` | whether an attached job has lost its client |
//! | `every_agent` | `plan_roster` | the agents that a service on every agent must cover |
//! | `stuck` | `plan_stuck_instances` | the instances that have survived their kill |
//! | `dependencies`, `before_update` | `plan_release` | whether the current version may start |
//! | `rollout` | `plan_rollout` | the progress of an update, and the end of a service |
//! | `service`, `every_agent`, `drains`, `workers` | `plan_service` | the instances to stop and to start |
//! | `batch` | `plan_batch` | the elements to start or to cancel, and the result |
//! | `scheduled` | `plan_schedule` | the runs to start, to queue or to skip |
//!
//! `flows/runs.rs` applies `plan_run` outside of a review, when the run of a parent has ended.
//!
//! `restarts`, `lost_tasks` and `idleness` classify attempts for these decisions. `explain` and `rows`
//! describe a job to users. `memory` has the findings that outlast a review, and `pacing` decides when reviews take place.

mod batch;
mod before_update;
mod dependencies;
mod drains;
mod every_agent;
mod explain;
mod idleness;
mod lost_tasks;
mod memory;
mod pacing;
mod plan;
mod readiness;
mod restarts;
mod rollout;
mod rows;
mod scheduled;
mod service;
mod stuck;
#[cfg(test)]
mod tests;
mod timing;
mod workers;

use std::collections::BTreeSet;
use std::sync::Arc;

use api::job_file::{JobId, JobSpec};
use libactor::Time;

pub(super) use dependencies::{has_conditions, problem_with_tasks, same_indices};
pub(super) use drains::{is_movable, is_stopped_for_drain};
pub(super) use memory::{LostTask, ReviewMemory};
pub(super) use pacing::ReviewPacing;
pub(super) use plan::{Plan, PlanStep, RolloutFailure};

use super::placement::{Roster, Sites};
use super::queue::JobQueue;
use super::store::{Attempt, JobRecord, JobVersion, Tables};
use crate::limits::ROOM_DELAY;

/// The state from which the view of any job can be taken.
#[derive(Clone, Copy)]
pub(super) struct StateSnapshot<'v> {
    pub(super) sites: Sites<'v>,
    pub(super) queue: &'v JobQueue,
    pub(super) reviews: &'v ReviewMemory,
    pub(super) now: Time,
}

impl<'v> StateSnapshot<'v> {
    /// Returns the view of an existing job.
    pub(super) fn job(&self, name: &JobId) -> JobView<'v> {
        let tables = self.sites.tables;
        let (name, record) = tables.jobs.get_key_value(name).expect("a viewed job must exist");
        let version = tables.version(name, record.version);
        JobView {
            name,
            record,
            version,
            spec: &version.spec,
            tables,
            sites: self.sites,
            roster: self.sites.rosters.get(name),
            reviews: self.reviews,
            waiting_since: self.queue.waiting_since(name),
            shuns_agents: !record.retries.is_empty() && self.queue.shuns_agents(name),
            awaits_agents: self.queue.awaits_agents(self.now),
            now: self.now,
        }
    }

    /// Returns the postponed jobs for which a pass could launch too much, or whose released resources it could give away.
    pub(crate) fn outdated_for_pass(&self, pacing: &ReviewPacing) -> Vec<JobId> {
        let concerns_pass = |name: &&JobId| {
            self.queue.waits_for_resources(name)
                || self.queue.is_returning(name)
                || self.queue.has_unkept_places(name)
                || (self.sites.tables.is_active(name)
                    && (self.sites.tables.current(name).is_finite()
                        || self.sites.rosters.contains_key(*name)))
        };
        pacing.postponed().filter(concerns_pass).cloned().collect()
    }

    pub(crate) fn check_posts(&self, awaits_review: impl Fn(&JobId) -> bool) {
        for name in self.sites.rosters.keys() {
            if !awaits_review(name) && !self.sites.tables.is_marked(name) {
                self.job(name).check_roster();
            }
            let mut agents = BTreeSet::new();
            for task in
                self.sites.tables.tasks(name).filter(|task| !task.is_stopping() && !awaits_review(name))
            {
                assert!(agents.insert(&task.agent_id), "{name} must have one task on {}", task.agent_id);
            }
        }
    }
}

/// One job with its attempts, at one moment.
#[derive(Clone, Copy)]
pub struct JobView<'v> {
    pub(super) name: &'v JobId,
    pub(super) record: &'v JobRecord,
    /// The current version.
    pub(super) version: &'v Arc<JobVersion>,
    pub(super) spec: &'v JobSpec,
    pub(super) tables: &'v Tables,
    sites: Sites<'v>,
    /// Present for an active service that runs on every agent.
    roster: Option<&'v Roster>,
    reviews: &'v ReviewMemory,
    /// Present while tasks of the job wait for resources.
    pub(super) waiting_since: Option<Time>,
    /// Whether agents may still be looking for a new leader.
    pub(super) awaits_agents: bool,
    /// Whether a retry waits for an agent on which it has not failed.
    shuns_agents: bool,
    now: Time,
}

impl<'v> JobView<'v> {
    /// Returns the attempts that have not ended, the oldest first.
    pub(super) fn attempts(&self) -> impl Iterator<Item = &'v Attempt> + use<'v> {
        self.tables.tasks(self.name)
    }

    /// Returns the attempts that are being stopped or are unreachable.
    fn exceptional_attempts(&self) -> impl Iterator<Item = &'v Attempt> + use<'v> {
        self.tables.exceptional_tasks(self.name)
    }

    /// Returns the attempts on agents that are draining or silent.
    pub(super) fn endangered_attempts(&self) -> impl Iterator<Item = &'v Attempt> + use<'v> {
        let tasks = &self.tables.tasks;
        self.sites.fleet.endangered_tasks(self.name).filter_map(|key| tasks.get(key))
    }

    pub(super) fn has_attempts(&self) -> bool {
        self.tables.tasks.has_any(self.name)
    }

    /// Returns the last working version, if its tasks differ from those of the current one.
    pub(super) fn fallback(&self) -> Option<&'v Arc<JobVersion>> {
        self.record.stable.and_then(|_| self.tables.fallback(self.name))
    }

    /// Reports whether tasks have waited for resources for so long that the cluster probably has no room for them.
    pub(super) fn lacks_room(&self) -> bool {
        self.waiting_since.is_some_and(|since| since + ROOM_DELAY <= self.now)
    }
}
