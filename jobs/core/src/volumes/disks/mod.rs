//! Network disks: volumes of CSI plugins that follow their instances.
//!
//! ```text
//!   claim ── Create ──► detached ── Attach ──► attached ──► launch ──► end of the task
//!                        │    ▲                                              │
//!      released: Delete ◄┘    └────────────────── Detach ◄───────────────────┘
//! ```
//!
//! | module | content |
//! |---|---|
//! | `profiles` | the operator's kinds of disks, and the jobs and agents that may use them |
//! | `steps` | the next call for a disk, and the launch that waits for it |
//! | `adoption` | the disks that agents report after a recovery |
//! | `listing` | disks in the list of volumes, and their removal |
//!
//! # The scheduler calls the controller
//! A disk must be detached from a dead agent, and deleted when no agent has it. The scheduler of jobs has durable
//! records and knows every task, so it makes these calls: `jobs/core/src/volumes/disks/` decides, and
//! `jobs/src/shell/controller.rs` speaks CSI. Agents only mount disks, and need no credentials for the cloud. They
//! report their node ID and topology as attributes, which the masters pin.
//!
//! Mesos's CREATE_DISK and DESTROY_DISK would not do, because they convert a resource of one agent, whose disks
//! cannot move.
//!
//! # A launch waits for its disk
//! The queue places and books a task as usual, but the scheduler holds back the launch until the disk is attached.
//! The master does not know such a task, so the scheduler neither reconciles it nor sends kills for it. After a
//! failover, reconciliation ends the task like any launch that was lost.
//!
//! The launch has an ordinary `CSI_VOLUME` and a `DiskAttachment`. The attachment exempts that volume from the
//! privilege for plugins, so only the scheduler of an administrator may set it. A job file can contain neither an
//! attachment nor the ID of a volume.
//!
//! # A disk has one writer
//! Each item names a danger, and the protection against it.
//!
//! - A crash during a creation: The claim is stored first, and the plugin recognizes the repeated name.
//! - A crash during an attachment: The node is stored first, and is cleared only by a confirmed detachment. No other
//!   node is attached before that.
//! - A lost reply to a creation: `RESOURCE_EXHAUSTED` drops a claim only in reply to its first call.
//! - A deletion that a restored backup repeats: A disk's name depends on the number of disks that its instance has
//!   released.
//! - A deposed leader: Each call follows a write to the store, and the end of a term cancels the calls.
//! - A detachment before cached data is written: The agent holds back the terminal update until it has unmounted the
//!   disk, for at most two minutes.
//! - A replaced task whose agent returns: The queue avoids that agent until the task has ended. The agent also
//!   refuses to mount a disk twice.
//! - A restored backup: No call is made during the hold. The last task of each instance, running or ended, corrects
//!   the recorded node, or rebuilds the claim.
//!
//! These gaps remain:
//!
//! - CSI has no fencing tokens. Only the plugin's own check of `SINGLE_NODE_WRITER` stops a call of a deposed leader
//!   that is already on its way.
//! - The kill of a task that has not reached its executor is reported at once, so the detachment can interrupt the
//!   mount.

mod adoption;
mod listing;
mod profiles;
mod steps;

use std::collections::{BTreeMap, BTreeSet};

use protocol::{OfferId, Operation, TeamName};

pub(crate) use adoption::ReportedDisk;
pub(super) use listing::DISK_AGENT;
pub use profiles::DiskProfile;

use crate::store::{DiskNode, DiskZone, PluginVolume, TaskKey, VolumeKey};

/// A call to the controller of a plugin. Each one can be repeated.
#[derive(Clone, Debug)]
pub struct DiskCall {
    pub(crate) key: VolumeKey,
    /// The scheduler's ID of the disk.
    pub disk_id: String,
    /// The plugin and its settings.
    pub profile: DiskProfile,
    /// The operation to request.
    pub step: DiskStep,
}

/// An operation of the controller of a CSI plugin.
#[derive(Clone, Debug)]
pub enum DiskStep {
    /// Creates a disk.
    Create {
        /// The minimum size.
        size_bytes: u64,
        /// The zones from which the disk must be reachable.
        zones: Vec<DiskZone>,
    },
    /// Attaches a disk to a host.
    Attach {
        /// The disk at its plugin.
        volume: PluginVolume,
        /// The host that needs the disk.
        node: DiskNode,
    },
    /// Detaches a disk from a host.
    Detach {
        /// The disk at its plugin.
        volume: PluginVolume,
        /// The host that has the disk.
        node: DiskNode,
    },
    /// Deletes a disk with its data.
    Delete {
        /// The disk at its plugin.
        volume: PluginVolume,
    },
}

/// The result of a [`DiskCall`].
#[derive(Clone, Debug)]
pub enum DiskReply {
    /// The disk exists, and these zones reach it.
    Created(PluginVolume, Vec<DiskZone>),
    /// The node has the disk, and needs these values to mount it.
    Attached(BTreeMap<String, String>),
    /// The node can no longer use the disk.
    Detached,
    /// The disk no longer exists.
    Deleted,
    /// The plugin has refused the call for this reason, and has changed nothing.
    Rejected(String),
    /// The provider is at a limit. This call has changed nothing, but an earlier one may have succeeded.
    Exhausted(String),
    /// The plugin does not know the disk or the node.
    NotFound(String),
    /// The call has failed for this reason, but may have had its effect.
    Failed(String),
}

/// A recorded task that is sent to the master as soon as its agent has the disk.
#[derive(Debug)]
struct DeferredLaunch {
    task: TaskKey,
    offer_ids: Vec<OfferId>,
    operations: Vec<Operation>,
    node: DiskNode,
    zone: DiskZone,
    /// Present once the attachment is confirmed.
    publish_context: Option<BTreeMap<String, String>>,
}

/// The state of disks that need not survive a failover.
#[derive(Debug, Default)]
pub(crate) struct DiskMemory {
    profiles: BTreeMap<String, DiskProfile>,
    launches: BTreeMap<VolumeKey, DeferredLaunch>,
    /// Disks that may need a step.
    due: BTreeSet<VolumeKey>,
    /// Disks that wait for their alarm.
    paused: BTreeSet<VolumeKey>,
    /// The team of each call in progress, by the ID of the disk.
    calls: BTreeMap<String, TeamName>,
    /// The IDs of the disks that were claimed in this term, and whose first call has not ended.
    fresh: BTreeSet<String>,
    /// Number of failed calls since the last successful one, by the ID of the disk.
    failures: BTreeMap<String, u32>,
}

impl DiskMemory {
    /// Returns the tasks whose launches wait for their disks.
    pub(crate) fn deferred_tasks(&self) -> impl Iterator<Item = &TaskKey> {
        self.launches.values().map(|launch| &launch.task)
    }
}
