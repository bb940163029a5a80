//! The decisions about the tasks that a job should have.

mod batch;
mod before_update;
mod dependencies;
mod elements;
mod every_agent;
mod explain;
mod idleness;
mod leases;
mod lost_tasks;
mod recovery;
mod restarts;
mod review;
mod rows;
mod scheduled;
mod service;
mod shortages;

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;

pub(super) use dependencies::{has_conditions, problem_with_tasks, same_indices};
pub(super) use recovery::RecoveryMemory;

/// The tasks that the last reviews have found to need replacements.
#[derive(Debug, Default)]
pub(super) struct Replacements {
    /// The positions of lost tasks that wait for a replacement or for their agent.
    pub(super) lost: BTreeMap<JobId, BTreeSet<u32>>,
    /// Services with instances on draining agents.
    moving: BTreeSet<JobId>,
}
