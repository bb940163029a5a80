//! Replication of the registry among several masters, by Raft.
//!
//! A master process has two machines. The [`Replica`] always runs: it stores the log, votes, applies committed entries,
//! and knows the leader. The master machine runs only while its replica leads, and starts with the
//! registry that the replica has applied.
//!
//! ```text
//!   master machine ── Propose ──► Replica ── Persist ──► disk (another thread)
//!        ▲                        │  ▲  ▲ └── Send ────► other replicas
//!        └────── Committed ◄──────┘  │  └── Persisted
//!                                    └── Peer
//!   a term as leader:
//!   follower ─► elected ─► the operation `StartTerm` is committed ─► Output::Lead ─► … ─► Output::Deposed
//! ```
//!
//! Raft requires this order, and nothing is acknowledged early:
//! - a follower's responses to appends and votes are sent only after the [`Input::Persisted`] that covers them;
//! - a leader's appends are sent at once, and its own copy counts only after [`Input::Persisted`];
//! - an operation is reported as [`Output::Committed`] when a majority has it, and only in the term that proposed it.
//!
//! The replica is a machine, and not a thread behind channels: a write is an output, and its completion is an input.
//! One simulation can therefore contain the disks, the network and the whole cluster.

mod config;
mod convert;
mod drain;
pub mod input;
pub mod limits;
mod log;
pub mod message;
mod rebuild;
mod replica;
#[cfg(test)]
mod tests;
mod view;

/// Name of a replica's actor.
pub const NAME: &str = "masters";

pub use config::ReplicaConfig;
pub use input::{
    HardState, Identity, Input, Leadership, MembersRequest, Output, Persist, Recovered, ReplicaResponse,
    RequestId, Snapshot,
};
pub use log::{Entry, EntryKind, Membership, SnapshotPosition};
pub use message::{Body, Parcel};
pub use replica::{Replica, ReplicaProblem};
