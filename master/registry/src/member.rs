//! The masters in the registry.

use std::fmt;

use libactor::detect::Lineage;
pub use protocol::MemberId;
use protocol::{UnixTime, Uuid};
use serde::{Deserialize, Serialize};

/// Identifies a cluster. Chosen at random by its first leader, or derived from the previous ID by a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterId(pub Uuid);

impl ClusterId {
    /// Returns the origin and the generation that the ID contains.
    pub fn lineage(self) -> Lineage {
        Lineage::of_uuid(self.0.0)
    }

    /// Reports whether a recovery has created this cluster.
    pub fn is_recovered(self) -> bool {
        self.lineage().generation > 0
    }

    /// Reports whether a recovery has replaced another cluster by this one.
    pub fn supersedes(self, other: Self) -> bool {
        self.lineage().supersedes(other.lineage())
    }

    /// Returns the ID of a cluster that replaces this one. Of two successors, the later one supersedes the other.
    pub fn successor(self, now: UnixTime) -> Self {
        let Lineage { origin, generation } = self.lineage();
        let generation = (now.0 / 1_000_000).max(generation + 1);
        Self(Uuid(Lineage { origin, generation }.to_uuid()))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifies the disk of a replica. Chosen at random when its work directory is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DiskId(pub Uuid);

impl DiskId {
    /// Returns the first 8 digits, which tell the disks of a cluster apart. The whole ID is a secret of the masters: it
    /// shows that a message comes from one of them.
    pub fn short(&self) -> String {
        self.to_string().chars().take(8).collect()
    }
}

impl fmt::Display for DiskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A master that votes or learns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Address of the form `host:port`.
    pub address: String,
    /// Absent until the master has contacted a leader.
    pub disk: Option<DiskId>,
}

impl Member {
    /// Returns a member that has not contacted a leader yet.
    pub(super) fn new(address: &str) -> Self {
        Self { address: address.to_owned(), disk: None }
    }
}

/// The master that leads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderInfo {
    pub id: MemberId,
    /// Raft term of its leadership.
    pub term: u64,
    /// The actor of its master, `master@ip:port`.
    pub pid: String,
    pub hostname: String,
    /// Version of its program.
    pub version: String,
    /// Start of its leadership, by its own clock.
    pub since: UnixTime,
}
