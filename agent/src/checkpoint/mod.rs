//! Storage of the agent's [records](crate::core::checkpoint).
//!
//! | store | use |
//! |---|---|
//! | [`DiskStore`] | a directory; the agent survives restarts |
//! | [`NullStore`] | stores nothing, so that the agent always starts anew; for tests and `meseta local` |
//!
//! Whatever [`DiskStore`] has reported as durable survives a crash of the process and of the host. Damage is detected
//! when the store is opened, and reported as a [`CheckpointError`] that tells the operator how to continue. Only an
//! incomplete last record, which was never reported as durable, is dropped with a warning.
//!
//! All records are in one journal, so a group of changes is stored completely or not at all, with one sync. A tree of
//! files, as in Mesos, would need a sync for each file. As in Mesos, only frameworks that checkpoint have records.
//! The executors of other frameworks end with their agent.

pub(crate) mod codec;
mod disk;
mod error;
mod index;
mod null;
mod open;
#[cfg(test)]
mod tests;
mod writer;

use std::sync::Arc;

use tokio::sync::watch;

use crate::core::checkpoint::{Batch, Records};

pub use disk::{DiskStore, directory, verify};
pub use error::CheckpointError;
pub use null::NullStore;

/// Stores the machine's records. The methods do not block: the work is done elsewhere, in the order of the calls, and
/// reported through [`OpenCheckpoint::status`].
pub trait Store: Send + 'static {
    /// Submits a batch: see [`Output::Checkpoint`](crate::core::Output::Checkpoint).
    fn write(&mut self, batch: Batch);
}

/// An open store with the records that it contains.
pub struct OpenCheckpoint {
    pub store: Box<dyn Store>,
    /// Progress of the store.
    pub status: watch::Receiver<StoreStatus>,
    /// Records of the previous agent process; empty for a new agent.
    pub records: Records,
    /// Number of unreadable records that were set aside.
    pub errors: u64,
}

/// Progress of a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreStatus {
    /// Number of the newest durable batch; all earlier batches are durable too.
    pub number: u64,
    /// Set when the store has failed, with the reason for the operator. The agent must terminate: its executors keep
    /// running, and repeat whatever the agent has not stored.
    pub failure: Option<Arc<str>>,
}
