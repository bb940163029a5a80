//! The records of persistent volumes and network disks.

use std::collections::BTreeMap;

use libactor::Time;
use protocol::recovery::DiskOrigin;
use protocol::{AgentId, Role, TaskId, TeamName};
use serde::{Deserialize, Serialize};

/// The persistent volumes of an instance.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VolumeClaim {
    /// The label of the reservation, and the start of the volumes' IDs.
    pub id: String,
    /// The agent that has the volumes.
    pub agent_id: AgentId,
    /// The host name of that agent.
    pub host: String,
    /// The identity under which the volumes are reserved.
    pub reserver: Reserver,
    /// Whether a task has used the volumes. They are never created again then.
    pub created: bool,
    /// Since when the volumes wait for their destruction.
    pub released_at: Option<Time>,
    /// The backups of the volumes, by their numbers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) backups: BTreeMap<usize, BackupRecord>,
    /// Whether a client is copying the volumes, so that no task may get them. A failover cancels that.
    #[serde(skip)]
    pub(crate) is_being_replaced: bool,
}

/// A volume that no job had adopted when a recovery was confirmed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UnownedVolume {
    /// The text of the key that its reservation names.
    pub(crate) key: String,
    pub(crate) claim: VolumeClaim,
}

impl VolumeClaim {
    /// Returns the claim of volumes that no task has used yet.
    pub(crate) fn new(id: String, agent_id: AgentId, host: String, reserver: Reserver) -> Self {
        Self {
            id,
            agent_id,
            host,
            reserver,
            created: false,
            released_at: None,
            backups: BTreeMap::new(),
            is_being_replaced: false,
        }
    }
}

/// The results of the backups of a volume.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct BackupRecord {
    /// The name under which the backups are stored.
    pub(crate) series: String,
    /// The start of the first good backup. Earlier backups of the same name belong to a volume that was given up.
    pub(crate) first_at: Option<u64>,
    /// The start of the last good backup, in seconds since 1970.
    pub(crate) succeeded_at: Option<u64>,
    /// The end of the last try, in seconds since 1970.
    pub(crate) tried_at: u64,
    /// The reason why that try has failed.
    pub(crate) problem: Option<String>,
    /// Whether the volume was replaced after that try. The last backup may then have a state that its team has rejected.
    pub(crate) is_outdated: bool,
    /// The size of the volume, which may have grown. It is needed once the agent is lost.
    pub(crate) size_bytes: u64,
}

/// The identity in a reservation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Reserver {
    /// Absent for administrators.
    pub principal: Option<String>,
    /// The role for which the resources are reserved.
    pub role: Role,
}

/// A part of a plugin's topology, such as a zone, by the values that all its nodes have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskZone {
    /// The keys and values by which the plugin describes the zone.
    pub segments: BTreeMap<String, String>,
}

/// The network disk of an instance.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DiskClaim {
    /// The ID for users, and the name by which the plugin recognizes a repeated creation.
    pub(crate) id: String,
    /// The facts that tasks carry, so that a recovery can rebuild this record.
    pub(crate) origin: DiskOrigin,
    pub(crate) team: TeamName,
    /// The identity under which the disk was created.
    pub reserver: Reserver,
    pub(crate) profile: String,
    pub(crate) size_bytes: u64,
    /// The zones that reach the disk, or in which it is requested. Empty if all nodes reach it.
    pub(crate) zones: Vec<DiskZone>,
    /// Absent until the plugin has confirmed the creation.
    pub(crate) volume: Option<PluginVolume>,
    /// The only node that may have the disk: set before an attachment starts, and cleared after a confirmed detachment.
    pub(crate) node: Option<DiskNode>,
    /// The last task that was launched with the disk.
    pub(crate) task_id: Option<TaskId>,
}

/// A plugin's description of a disk.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PluginVolume {
    /// The ID that the plugin has chosen.
    pub id: String,
    /// Values that the plugin expects in later calls.
    pub context: BTreeMap<String, String>,
}

/// A host as a node of a plugin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskNode {
    pub id: String,
    pub(crate) host: String,
}
