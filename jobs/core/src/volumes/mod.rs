//! Persistent volumes, named volumes and network disks.
//!
//! A *claim* records which agent or plugin has a volume. A [`VolumeView`] answers where the volumes of a job are. A
//! [`VolumeEditor`] changes claims, and returns the consequences for other parts as [`VolumeEffect`]s.
//!
//! | module | content |
//! |---|---|
//! | `persistent` | the volumes of instances: their creation, release and destruction |
//! | `named`, `borrowing` | volumes that several jobs mount |
//! | `disks` | network disks, which follow their instances |
//! | `inventory`, `orders` | the list of volumes, and their growth and removal by users |
//! | `first_start` | whether a service may start with empty volumes |
//! | `lost` | volumes on agents that have left, and their return under a new agent ID |
//! | `backups`, `replacement` | the schedule and the results of backups; new volumes for a move or a restore |
//!
//! # Agents have the truth
//! An agent records its volumes among its resources. The scheduler of jobs stores only *claims*, which bind the
//! volumes of an instance to a job. `jobs/core/src/volumes/inventory.rs` joins the two for each request, so a volume
//! stays visible when all masters have lost their state. The runs of a scheduled job share the claim of that job.

mod backups;
mod borrowing;
mod disks;
mod first_start;
mod inventory;
mod lost;
mod named;
mod orders;
mod persistent;
mod replacement;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use access::AccessPolicy;
use api::job_file::JobId;
use api::volumes::VolumeAddress;
use libactor::{Random, Time, Timers};
use protocol::messages::Call;
use protocol::{AgentId, Filters, OfferId, Operation, Role};

pub use backups::{BackupCommand, BackupSeries, DueBackup, StoredBackups};
pub use disks::{DiskCall, DiskProfile, DiskReply, DiskStep};
pub(super) use disks::{DiskMemory, ReportedDisk};
pub(super) use named::{VolumeGroup, named_keys};
pub(super) use persistent::{VolumePlan, claim_of, is_ordinary, plan_volumes};
pub(super) use replacement::{Replacement, VolumeBundle};

use super::alarms::Alarm;
use super::fleet::Fleet;
use super::framework::Subscription;
use super::store::{Tables, TaskKey};
use lost::Absence;
use orders::VolumeOrder;

/// The state of the volumes that a failover discards.
#[derive(Debug, Default)]
pub(super) struct VolumeMemory {
    /// The changes of volumes that users wait for.
    orders: BTreeMap<VolumeAddress, VolumeOrder>,
    /// The replacements in progress, by the volumes that their clients have named.
    replacements: BTreeMap<VolumeAddress, Replacement>,
    /// The time of the last attempt to destroy released volumes.
    destroyed_at: Time,
    /// Agents with volumes that the master has reported as unreachable, unknown or gone.
    absent_agents: BTreeMap<AgentId, Absence>,
    /// Whether the last listing of the stored backups has failed.
    pub(super) are_backups_unreadable: bool,
    pub(super) disks: DiskMemory,
}

/// Answers where the volumes of a job are, and which agents can mount them.
#[derive(Clone, Copy)]
pub struct VolumeView<'v> {
    pub(super) tables: &'v Tables,
    pub(super) fleet: &'v Fleet,
    pub(super) disks: &'v DiskMemory,
    pub(super) policy: &'v AccessPolicy,
}

/// A consequence that a change of volumes has for other parts.
#[derive(Debug)]
pub(super) enum VolumeEffect {
    /// Send operations to the master.
    Send(Call),
    /// Call the controller of a plugin.
    CallPlugin(Box<DiskCall>),
    /// End a task that has waited for its disk. Its record has its last state.
    CancelLaunch(TaskKey),
    /// Inform the clients that watch a task of its new message.
    ShowTask(TaskKey),
    /// Place waiting jobs again, because a volume no longer excludes agents.
    ReconsiderAgents,
    /// Run a pass of the queue.
    RequestPass,
    /// Subscribe to a role, in which operations will be sent.
    NeedRole(Role),
    /// Add an event to a job.
    Report(JobId, String),
    /// Review a job.
    Review(JobId),
}

/// Changes volumes and disks. Of the other records, it writes only `JobRecord::disk_generations`, and the tasks
/// that wait for a disk.
pub(super) struct VolumeEditor<'v> {
    pub(super) volumes: &'v mut VolumeMemory,
    pub(super) tables: &'v mut Tables,
    pub(super) timers: &'v mut Timers<Alarm>,
    pub(super) random: &'v mut Random,
    pub(super) fleet: &'v Fleet,
    pub(super) policy: &'v AccessPolicy,
    pub(super) subscription: &'v Subscription,
    pub(super) now: Time,
    /// The monotonic time.
    pub(super) reading: Time,
    pub(super) effects: &'v mut Vec<VolumeEffect>,
}

impl VolumeEditor<'_> {
    fn view(&self) -> VolumeView<'_> {
        VolumeView { tables: self.tables, fleet: self.fleet, disks: &self.volumes.disks, policy: self.policy }
    }

    fn send(&mut self, offer_ids: Vec<OfferId>, operations: Vec<Operation>) {
        let call = Call::Accept { offer_ids, operations, filters: Filters::default() };
        self.effects.push(VolumeEffect::Send(call));
    }
}

impl VolumeMemory {
    /// Reports whether any volume or network disk exists or has been ordered.
    pub(crate) fn has_storage(&self, tables: &Tables) -> bool {
        !(tables.volumes.is_empty() && self.ordered().count() == 0 && tables.disks.is_empty())
    }
}
