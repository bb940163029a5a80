//! Network disks: volumes of CSI plugins that follow their instances. `docs/internals/disks.md` has the design.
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
