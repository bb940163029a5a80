//! Persistent state of a replica.
//!
//! [`Sled`] stores it in a directory, [`Memory`] nowhere. Writes that were reported as [`DiskEvent::Persisted`] survive
//! a crash of the process and of the machine. Damage is detected at the start and reported as a [`DiskError`] that
//! names the remedy, [`repair`]. Only an incomplete tail of the journal that was never reported as persisted is
//! truncated, and this is logged.

mod coverage;
mod cursor;
mod error;
mod events;
mod formats;
mod identity_file;
mod limits;
mod memory;
mod queue;
mod record;
mod recovery;
mod repair;
mod replay;
mod served_snapshots;
mod snapshot_file;
mod store;
#[cfg(test)]
mod tests;
mod writer;

use libactor::Pid;

use crate::ClusterId;
use crate::replication::{Parcel, Persist, Snapshot};

pub use coverage::Coverage;
pub use error::DiskError;
pub use formats::formats;
pub use identity_file::identity;
pub use memory::Memory;
pub use recovery::{create, read, successor};
pub use repair::repair;
pub use store::{Sled, directory, verify};

/// Executes a replica's requests in the order of the calls. No method blocks: threads do the work and report
/// [`DiskEvent`]s.
pub trait Storage: Send + 'static {
    /// Executes a replica's [`Output::Persist`](crate::replication::Output::Persist).
    fn persist(&mut self, persist: Persist);

    /// Executes a replica's [`Output::SaveSnapshot`](crate::replication::Output::SaveSnapshot).
    fn save(&mut self, snapshot: Snapshot);

    /// Executes a replica's [`Output::Compact`](crate::replication::Output::Compact).
    fn compact(&mut self, before: u64);

    /// Executes [`Output::SendPiece`](crate::replication::Output::SendPiece): the piece is reported as
    /// [`DiskEvent::Piece`], or dropped.
    fn read_piece(&mut self, to: Pid, parcel: Parcel, index: u64, offset: u64);

    /// Executes [`Output::Superseded`](crate::replication::Output::Superseded). It may block, because the replica ends.
    /// A storage that ends with its process has nothing to do.
    fn mark_superseded(&mut self, _successor: ClusterId) {}
}

/// An event of a [`Storage`].
#[derive(Clone, Debug)]
pub enum DiskEvent {
    /// All writes up to this number are durable.
    Persisted(u64),
    /// A snapshot is durable: its last index, and its size in bytes.
    Saved(u64, u64),
    /// A piece of a snapshot was read and can be sent.
    Piece(Pid, Parcel),
    /// A piece of the snapshot with this last index is unreadable or damaged, and was not sent.
    SnapshotDamaged(u64),
    /// The disk failed and persists nothing more. The reason is for the operator.
    Failed(String),
}
