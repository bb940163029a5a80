//! Inputs and outputs of a replica, and its persistent state.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::masters::MasterStatus;
use libactor::Pid;
pub use libactor::RequestId;
use libactor::detect::LeaderAnnouncement;
use protocol::store::StoreError;
use serde::{Deserialize, Serialize};

use super::log::{Entry, Membership, SnapshotPosition};
use super::message::Parcel;
use crate::{AccessChange, ClusterId, DiskId, MemberId, Operation, State, StoreWrite};

/// Events and requests.
#[derive(Clone, Debug)]
pub enum Input {
    /// Another replica sent a message.
    Peer { from: Pid, parcel: Parcel },
    /// A linked actor, its process or its host is gone.
    Exited { pid: Pid },
    /// Result of [`Output::Resolve`].
    Resolved {
        id: MemberId,
        /// Pid of the master's replica; `None` if the name has no address.
        pid: Option<Pid>,
    },
    /// The leading master machine reaches no agent, so another master should try.
    YieldLeadership {
        /// Term in which the master machine was started.
        term: u64,
    },
    /// The leading master machine proposes operations for the registry. Proposals of a previous term are dropped.
    Propose {
        /// Term in which the master machine was started, from [`Output::Lead`].
        term: u64,
        operations: Vec<Operation>,
    },
    /// All requests of [`Output::Persist`] up to this number are durable. Reports come in order; one may cover several
    /// requests.
    Persisted { number: u64 },
    /// The disk failed. The replica stops: it must not acknowledge what it cannot persist.
    DiskFailed {
        /// The failed operation and its error.
        message: String,
    },
    /// The snapshot of an [`Output::SaveSnapshot`] is durable.
    SnapshotSaved {
        /// Last index in the snapshot.
        index: u64,
        bytes: u64,
    },
    /// A snapshot cannot be sent to other masters, because its file is damaged.
    SnapshotDamaged {
        /// Last index in the snapshot.
        index: u64,
    },
    /// An operator's request, which gets exactly one [`Output::Answer`].
    Request { request_id: RequestId, request: MembersRequest },
    /// An actor subscribes to announcements of the leader. It receives the current one and every change until it exits.
    Watch { from: Pid },
    /// Ends this term, if the replica still leads in it, and stands for the next one at once.
    RenewTerm { term: u64 },
    /// Changes nothing. The edge can take a snapshot of the machine at the end of this turn.
    Look,
}

/// Requests to the edge.
#[derive(Clone, Debug)]
pub enum Output {
    /// Sends a message to another replica. It may be lost: Raft repeats important messages.
    Send { to: Pid, parcel: Parcel },
    /// Link to an actor: report [`Input::Exited`] once when it is gone.
    Link { pid: Pid },
    /// Unlink from an actor.
    Unlink { pid: Pid },
    /// Look up the address of a master, and report [`Input::Resolved`].
    Resolve {
        id: MemberId,
        /// Address as `host:port`.
        address: String,
    },
    /// Persist this, in order, and report [`Input::Persisted`] when it is durable.
    Persist(Persist),
    /// Write a snapshot into its own file, concurrently with [`Output::Persist`], then report [`Input::SnapshotSaved`].
    /// It replaces older snapshots. At most one is requested at a time.
    SaveSnapshot(Snapshot),
    /// The log before this index is covered by a durable snapshot and can be deleted.
    Compact {
        /// First index that is still needed.
        before: u64,
    },
    /// Send a piece of the newest durable snapshot as a [`Body::Piece`](super::Body::Piece).
    SendPiece {
        to: Pid,
        /// Envelope of the message; its body is replaced.
        parcel: Parcel,
        /// Index of the requested snapshot. If it is no longer the newest, nothing is sent.
        index: u64,
        /// Offset of the piece, in bytes.
        offset: u64,
    },
    /// This replica has become the leader: start a master machine with this registry.
    Lead {
        term: u64,
        /// The registry, including every acknowledged operation.
        state: Arc<State>,
    },
    /// This replica no longer leads: stop the master machine of that term at once.
    Deposed { term: u64 },
    /// Operations proposed in this term are durable on a majority and applied. They are reported in the order of their
    /// proposal.
    Committed { term: u64, operations: Vec<Operation> },
    /// An operation was rejected before it was proposed: a member does not understand it yet, or the registry is full.
    Rejected {
        term: u64,
        operation: Operation,
        /// Reason for operators.
        reason: String,
    },
    /// The known leader has changed; the edge redirects requests for the leader accordingly.
    LeadershipChanged(Leadership),
    /// Announce the leader to a subscriber.
    AnnounceLeader { to: Pid, announcement: LeaderAnnouncement },
    /// Respond to an [`Input::Request`].
    Respond { request_id: RequestId, response: ReplicaResponse },
    /// A recovery has replaced this cluster: mark the disk, so that it is never used again. [`Output::End`] follows.
    Superseded { successor: ClusterId },
    /// Stop this process.
    End {
        /// Reason for operators, with the remedy.
        message: String,
        /// Whether the process stops because of a failure.
        failed: bool,
    },
}

/// A replica's view of the leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// This replica leads, and its master machine is running.
    Leading,
    /// Another replica leads.
    Following {
        /// Pid of the leading master machine.
        leader: Pid,
    },
    /// No leader is known.
    Leaderless,
}

/// Operator requests to the masters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembersRequest {
    /// Status of all members. Every replica responds from its own knowledge.
    Status,
    /// The registry in its current state. Every replica responds, after asking the leader for the index that it must
    /// have applied.
    Registry,
    /// The registry as this replica has it, which may be outdated. Needs no leader; only for diagnosis.
    LocalRegistry,
    /// Add a master: it joins as a learner and votes once it has caught up.
    Add {
        /// Member id that was never used in this cluster.
        id: MemberId,
        /// Address as `host:port`.
        address: String,
    },
    /// Remove a master. If it is the leader, another master takes over first.
    Remove { id: MemberId },
    /// Replace a master by another one in a single step, once the new one has caught up.
    Replace {
        old: MemberId,
        /// Id of the new master. May equal `old` if that master has a new disk.
        new: MemberId,
        /// Address of the new master as `host:port`.
        address: String,
        /// Disk that is replaced if both IDs are equal: [`DiskId::short`], or [`NO_DISK`](api::masters::NO_DISK).
        /// If the master has another one, an
        /// earlier request has replaced it, and this one completes that change.
        disk: Option<String>,
    },
    /// Transfer leadership to another master.
    Transfer {
        /// The next leader; `None` for the most up-to-date follower.
        to: Option<MemberId>,
    },
    /// Change tokens or revoked nodes.
    ChangeAccess(AccessChange),
    /// Commit a transaction of the key-value store.
    WriteStore(StoreWrite),
    /// Seal values of the key-value store with another key.
    ResealStore(crate::StoreReseal),
}

/// Response of a replica to an operator's request.
#[derive(Clone, Debug)]
pub enum ReplicaResponse {
    /// The request was carried out.
    Done,
    /// Response to [`MembersRequest::Status`].
    Status(Box<MasterStatus>),
    /// Response to [`MembersRequest::Registry`].
    Registry(Arc<State>),
    /// Response to [`MembersRequest::WriteStore`]: the revision, or why nothing was changed.
    Written(Result<u64, StoreError>),
    /// Only the leader can carry out the request.
    NotLeading {
        /// Pid of the leading replica, if known.
        leader: Option<Pid>,
    },
    /// The request was rejected or has failed. The text says why and what to do.
    Rejected(String),
}

impl ReplicaResponse {
    /// Returns the error for a client of the store that has expected another response.
    pub fn into_store_error(self) -> StoreError {
        StoreError::Unavailable(match self {
            Self::Rejected(reason) => reason,
            _ => "this master does not lead".to_owned(),
        })
    }
}

/// Identity of a replica, created once per work directory and stored in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub id: MemberId,
    /// Id of the disk. It reveals a work directory that was wiped or belongs to another member.
    pub disk: DiskId,
    /// Id of the cluster, once it is known.
    pub cluster: Option<ClusterId>,
}

/// Raft's hard state, which must be durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HardState {
    pub term: u64,
    /// The candidate that received this replica's vote in this term; 0 for none.
    pub vote: u64,
    /// Last index known to be committed. May lag behind: an update alone does not cause a sync.
    pub commit: u64,
}

/// The registry at a position of the log.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Snapshot {
    pub position: SnapshotPosition,
    pub state: Arc<State>,
}

/// A write that is persisted atomically.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Persist {
    /// Sequence number, starting at 1 in each run of the process.
    pub number: u64,
    /// Snapshot that replaces the current one and the whole log.
    pub install: Option<Snapshot>,
    /// Consecutive entries. They replace the log from the first of them on.
    pub entries: Vec<Entry>,
    /// New hard state, if it has changed.
    pub hard_state: Option<HardState>,
    /// New identity, if it has changed.
    pub identity: Option<Identity>,
    /// Whether the write must be durable before it is reported. Otherwise [`Input::Persisted`] may come at once.
    pub sync: bool,
}

/// State of a replica's disk at the start of the process.
#[derive(Clone, Debug, PartialEq)]
pub struct Recovered {
    pub identity: Identity,
    pub hard_state: HardState,
    /// The newest snapshot. A founding master starts with the initial registry at index 1 of term 1, and a master that
    /// joins later with an empty one at index 0.
    pub snapshot: Snapshot,
    /// Size of the encoded snapshot, in bytes; 0 if it was not read from a disk.
    pub snapshot_bytes: u64,
    /// Log entries after the snapshot.
    pub entries: Vec<Entry>,
}

impl Recovered {
    /// Returns the initial state of a founding master: a registry whose members are the founders.
    pub fn founders(id: MemberId, disk: DiskId, masters: &BTreeMap<MemberId, String>) -> Self {
        let voters = masters.keys().map(|id| id.0).collect();
        let members = Membership { voters, ..Membership::default() };
        Self {
            identity: Identity { id, disk, cluster: None },
            hard_state: HardState { term: 1, vote: 0, commit: 1 },
            snapshot: Snapshot {
                position: SnapshotPosition { index: 1, term: 1, members },
                state: Arc::new(State::of_founders(masters)),
            },
            snapshot_bytes: 0,
            entries: Vec::new(),
        }
    }

    /// Returns the initial state of a master that will be added to a cluster.
    pub fn newcomer(id: MemberId, disk: DiskId, cluster: Option<ClusterId>) -> Self {
        Self {
            identity: Identity { id, disk, cluster },
            hard_state: HardState::default(),
            snapshot: Snapshot::default(),
            snapshot_bytes: 0,
            entries: Vec::new(),
        }
    }
}
