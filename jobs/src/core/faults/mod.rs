//! Faults of the cluster, which are not charged to jobs. `docs/faults.md` has the rules for users.
//!
//! | module | content |
//! |---|---|
//! | `launches` | the decision whether a failed launch is the fault of the job or of the agent |
//! | `quarantine` | agents on which launches keep failing |
//! | `lost_tasks` | tasks on unreachable agents, and their late results |
//! | `lost_volumes` | volumes on agents that have left |

mod launches;
mod lost_tasks;
mod lost_volumes;
mod quarantine;

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use protocol::AgentId;

pub use self::quarantine::Quarantine;
use super::Jobs;

/// The observations that a failover discards.
#[derive(Debug, Default)]
pub(super) struct FaultMemory {
    /// The recent failed launches of each job that has any.
    troubles: BTreeMap<JobId, launches::LaunchTrouble>,
    /// The evidence against agents since their last successful launch.
    suspects: BTreeMap<AgentId, quarantine::Suspicion>,
    /// The positions of lost tasks that wait for a replacement or for their agent.
    pub(super) lost: BTreeMap<JobId, BTreeSet<u32>>,
    /// Agents with volumes that the master has reported as unreachable or unknown.
    absent: BTreeSet<AgentId>,
    /// Services with instances on draining agents.
    pub(super) moving: BTreeSet<JobId>,
}

impl Jobs {
    /// Removes old observations, and repeats the decisions that depend on the set of agents.
    pub(super) fn sweep_faults(&mut self) {
        self.stale.extend(self.faults.troubles.keys().chain(self.faults.lost.keys()).cloned());
        self.expire_troubles();
        self.expire_suspicions();
        let absent = std::mem::take(&mut self.faults.absent);
        self.faults.absent = &absent & &self.absent_volume_agents();
    }
}
