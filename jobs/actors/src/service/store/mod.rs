//! The stores for the state of a service.

mod masters;
#[cfg(feature = "postgres")]
mod postgres;
mod setup;

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use protocol::actor_store::{KeyRange, RangePage};

pub(crate) use self::masters::{DirectoryRead, FULL_STORE_ADVICE, MastersStore, RELOCATED};
pub(crate) use self::setup::{SetupError, StoreSetup, VerifiedProgram, prepare, reset_stopped_service};
use super::core::{Commit, CommitOutcome, StoreFailure};
use super::records::{Epoch, ShardId};

pub(crate) type StoreFuture<'a, T> = BoxFuture<'a, Result<T, StoreFailure>>;

/// The size of a store, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StoreUse {
    pub(crate) used: u64,
    pub(crate) quota: Option<u64>,
}

/// Ordered keys with values, and an epoch for each shard. Each operation takes effect at one moment, also after an error.
pub(crate) trait StateStore: Send + Sync + 'static {
    /// Gives shards epochs that they have never had.
    fn claim(&self, shards: Vec<ShardId>) -> StoreFuture<'_, BTreeMap<ShardId, Epoch>>;

    /// Returns pages as [`protocol::actor_store::read_ranges`] does.
    fn read(&self, ranges: Vec<KeyRange>) -> StoreFuture<'_, Vec<RangePage>>;

    fn commit(&self, commit: Commit) -> StoreFuture<'_, CommitOutcome>;

    fn usage(&self) -> StoreFuture<'_, StoreUse>;
}
