//! Persistent volumes, named volumes and network disks.

mod borrowing;
mod disks;
mod inventory;
mod lost;
mod named;
mod orders;
mod persistent;

use std::collections::{BTreeMap, BTreeSet};

use api::volumes::VolumeAddress;
use libactor::Time;
use protocol::AgentId;

pub(crate) use disks::DiskStep;
pub(super) use disks::{DISK_AGENT, DiskMemory};
pub use disks::{DiskCall, DiskProfile, DiskReply};
pub(super) use named::{VolumeGroup, named_keys};
pub(super) use persistent::{INSTANCE_LABEL, VolumePlan, claim_of, is_ordinary, plan_volumes};

use super::fleet::Fleet;
use super::store::Tables;
use orders::VolumeOrder;

/// The state of the volumes that a failover discards.
#[derive(Debug, Default)]
pub(super) struct VolumeMemory {
    /// The changes of volumes that users wait for.
    pub(super) orders: BTreeMap<VolumeAddress, VolumeOrder>,
    /// The time of the last attempt to destroy released volumes.
    destroyed_at: Time,
    /// Agents with volumes that the master has reported as unreachable or unknown.
    absent_agents: BTreeSet<AgentId>,
}

/// Answers where the volumes of a job are, and which agents can mount them.
#[derive(Clone, Copy)]
pub(super) struct VolumeView<'v> {
    tables: &'v Tables,
    fleet: &'v Fleet,
    disks: &'v DiskMemory,
}

impl<'v> VolumeView<'v> {
    pub(super) fn new(tables: &'v Tables, fleet: &'v Fleet, disks: &'v DiskMemory) -> Self {
        Self { tables, fleet, disks }
    }
}
