//! Entries and positions of the log, which disks and messages have in common.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Kind of a log entry. Source: Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryKind {
    /// Operations on the registry; empty for the first entry of a new leader.
    Normal,
    /// A membership change in the older format of raft 0.7.
    Change,
    /// A membership change.
    ChangeV2,
}

/// An entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub kind: EntryKind,
    /// Term of the leader that created the entry.
    pub term: u64,
    /// Position in the log.
    pub index: u64,
    /// Operations encoded by [`crate::codec`], or a membership change encoded by Raft.
    pub data: Bytes,
    /// Encoded operations that belong to a membership change.
    pub context: Bytes,
}

/// Members by role, as Raft stores them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
    /// Voters of the previous configuration during a joint change.
    pub voters_outgoing: Vec<u64>,
    /// Members that become learners at the end of a joint change.
    pub learners_next: Vec<u64>,
    /// Whether the leader completes the joint change by itself.
    pub auto_leave: bool,
}

/// Position of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotPosition {
    /// Last index in the snapshot.
    pub index: u64,
    /// Term of the entry at that index.
    pub term: u64,
    /// Members at that index.
    pub members: Membership,
}
