//! The facts from which a cluster with an outdated state learns what has happened since. Not in Mesos.
//!
//! A restored state is older than the cluster that it describes. Acting on it would repeat finished work and kill
//! newer tasks. So the cluster *holds*, compares its state with the reports of the agents, and *settles* the
//! differences when an operator confirms.
//!
//! # The marker
//! The key `recovery/hold` in the administrators' store has a `RecoveryHold`. `meseta cluster master recover` sets it
//! offline. Each recovery starts an *epoch*.
//!
//! The master and the scheduler are separate machines, so each has its own hold. The master's lasts while the key
//! exists. The scheduler's lasts until its table `recoveries` has the present epoch, which it writes together with
//! the corrected records. `meseta cluster recovery confirm` calls the scheduler, and then the master. Both calls can
//! be repeated.
//!
//! # The evidence
//! - The *origin* is in the record of a task, or in its label `meseta.origin` on an agent of Mesos. It has the job
//!   with its team, the version, the position, the serial number, the ports, the epoch, the job number and a hash of
//!   the job file. It also has the *grants*: named volumes, the network disk, the times of secrets, and the signed
//!   hash of the token.
//! - The *instance* is in the `VolumeTag` of a reservation, or in its label `meseta.volume` in Mesos's messages. It
//!   has the job with its team, and the position.
//! - The *ledger* is in the agent's records. It has the last status and the network disk of each ended task with an
//!   origin, in 4,096 pages of up to 16 tasks of one job.
//! - The *stamp* is in the agent's memory, and in its records when it works. It has the epoch and the revision of the
//!   scheduler's last write, signed by the masters.
//!
//! An agent adds a task to its ledger in the batch that removes the task's record, so the ledger costs no further
//! sync. A full ledger drops the oldest pages of the team with the most, and notes their time. The master requests
//! ledgers only during a hold and for a week after a restore. It passes them to the scheduler with the changes of the
//! cluster, together with the running tasks of earlier epochs.
//!
//! Only the tasks of the built-in scheduler count as evidence (`FrameworkInfo::is_built_in`). Its framework has no
//! principal, which needs an administrator's login. A reservation counts only in a role of the job's team.

mod ledger;
mod origin;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use ledger::{Ledger, LedgerChange, LedgerEntry, LedgerPage, MAX_LEDGER_PAGES};
pub use origin::{DiskOrigin, SignedTokenHash, TaskGrants, TaskOrigin, Work};

use crate::gpus::GpuPlan;
use crate::{AgentId, FrameworkId, Resources, TaskId, UnixTime};

/// The key in the administrators' store that has a [`RecoveryHold`] as JSON, until an operator confirms the recovery.
pub const HOLD_KEY: &str = "recovery/hold";
/// The key whose version every write of the built-in scheduler expects. It sorts before that scheduler's other keys.
pub const SCHEDULER_FENCE: &str = "jobs/0-fence";

/// Marks a state that is older than what the agents have done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryHold {
    /// The source of the state.
    pub cause: HoldCause,
    /// The time at which the state was restored, or found to be outdated.
    pub restored_at: UnixTime,
    /// The time at which the state was current, if that is known.
    pub state_at: Option<UnixTime>,
}

/// The source of an outdated state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HoldCause {
    /// An operator has restored a backup.
    Backup,
    /// An operator has recovered the work directory of one master.
    Survivor,
    /// An agent has proven that these masters once had a newer state.
    OlderCopy,
    /// The masters are new, and an agent has belonged to a cluster with jobs.
    NoState,
}

/// A signed statement of the masters about the age of their state. An agent only stores it, and returns it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateStamp(pub String);

/// Identifies the time between two recoveries. It is 0 before the first one, and grows with each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Epoch(pub u64);

/// The master's findings for the built-in scheduler.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RecoveryUpdate {
    /// The epoch that the last recovery has started.
    pub epoch: Epoch,
    /// The last recovery, confirmed or not.
    pub last: Option<RecoveryHold>,
    /// During the hold: the number of agents that have not reported yet.
    pub missing_agents: usize,
    /// During the hold: the number of agents whose ended tasks will never be known.
    pub lost_ledgers: usize,
    /// An inventory for each registered agent of the same update.
    pub inventories: BTreeMap<AgentId, AgentInventory>,
}

/// The work on an agent that the scheduler's records may lack.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AgentInventory {
    /// Active tasks of earlier epochs, or of other frameworks of the scheduler.
    pub tasks: Vec<SurvivingTask>,
    /// The live sidecars of older tasks. During the hold, also the scheduler's tasks without a readable [`TaskOrigin`].
    pub unlabeled: BTreeSet<TaskId>,
    /// The ended tasks of earlier epochs. Absent until the agent has reported them.
    pub ledger: Option<Arc<Ledger>>,
}

/// An active task of the built-in scheduler, as its agent has reported it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SurvivingTask {
    /// The ID of the job's own container.
    pub id: TaskId,
    /// The framework that has launched the task.
    pub framework_id: FrameworkId,
    /// The job and the position of the task.
    pub origin: TaskOrigin,
    /// The scheduler's choice of GPUs.
    pub gpus: Option<Box<GpuPlan>>,
    /// The resources, with those of sidecars and their executor.
    pub resources: Resources,
    /// The time of the first status update.
    pub since: Option<UnixTime>,
    /// Whether the task is in the grace period of a kill, and its work is no longer wanted.
    pub is_cancelled: bool,
}
