//! Messages between replicas. Raft's messages travel in types of our own, so that the parser of Raft's crate never sees
//! bytes from the network.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::log::{Entry, SnapshotPosition};
use crate::{ClusterId, DiskId, MemberId};

/// Envelope of a message between replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "meseta.master.Parcel")]
pub struct Parcel {
    /// Id of the sender's cluster, if the sender knows it.
    pub cluster: Option<ClusterId>,
    pub from: MemberId,
    /// Id of the sender's disk.
    pub disk: DiskId,
    /// The intended receiver.
    pub to: MemberId,
    pub body: Body,
}

/// Content of a parcel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// The sender is running. Always the first message on a connection.
    Hello,
    /// Messages of Raft.
    Raft(Vec<RaftMessage>),
    /// Request for a piece of a snapshot.
    Pull {
        /// Index of the snapshot, as announced by Raft's snapshot message.
        index: u64,
        /// Offset of the piece, in bytes.
        offset: u64,
    },
    /// A piece of an encoded snapshot.
    Piece {
        /// Index of the snapshot.
        index: u64,
        /// Offset of the piece, in bytes.
        offset: u64,
        /// Size of the whole snapshot, in bytes.
        total: u64,
        bytes: Bytes,
    },
    /// The sender rejects the receiver: it belongs to another cluster, was removed, or uses the id of another master.
    NotWanted {
        /// Reason for operators, with the remedy.
        reason: String,
    },
}

/// A message of Raft. Source of the fields: raft-proto 0.7, `eraftpb.Message`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftMessage {
    pub kind: i32,
    pub to: u64,
    pub from: u64,
    pub term: u64,
    pub log_term: u64,
    pub index: u64,
    pub entries: Vec<Entry>,
    pub commit: u64,
    pub commit_term: u64,
    /// Position of a snapshot; the receiver fetches the content separately.
    pub snapshot: Option<SnapshotPosition>,
    pub request_snapshot: u64,
    pub reject: bool,
    pub reject_hint: u64,
    pub context: Bytes,
    pub priority: i64,
}
