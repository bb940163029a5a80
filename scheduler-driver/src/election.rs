//! Elects one of several copies of a scheduler, by a lease in the masters' store.
//!
//! | key below `frameworks/NAME/` | value |
//! |---|---|
//! | `lease/owner` | a random name of the active copy. Each write of that copy expects the version of this key. |
//! | `lease/renewal` | nothing; the active copy writes it again and again |
//! | `id` | the ID of the framework |
//! | `state` | its [`Saved`](crate::Saved) state |
//!
//! No clock is compared with another. A copy that only seemed dead finds out at its next write, which fails.

use std::convert::Infallible;

use bytes::Bytes;
use protocol::FrameworkId;
use protocol::store::{StoreEntry, StoreError, Transaction};
use tokio::time::{sleep, timeout};

use crate::limits::{
    LEASE_RELEASE_TIMEOUT, LEASE_RENEWAL_INTERVAL, REQUEST_RETRY_DELAY, STANDBY_POLL_INTERVAL, STANDBY_POLLS,
};
use crate::{AbortReason, StateStore};

const LEASE: &str = "lease/";
const OWNER: &str = "lease/owner";
const RENEWAL: &str = "lease/renewal";
const ID: &str = "id";

/// The right to run a framework.
#[derive(Clone, Debug)]
pub(crate) struct Lease {
    pub(crate) store: StateStore,
    /// The start of the framework's keys.
    prefix: String,
    /// The version of [`OWNER`].
    version: u64,
}

/// Counts how often a standby has seen the same renewal.
#[derive(Debug, Default)]
struct Silence {
    renewal: u64,
    polls: u32,
}

impl Silence {
    /// Returns whether the lease is free, given the version of its renewal.
    fn is_over(&mut self, renewal: u64) -> bool {
        let polls = if renewal == self.renewal { self.polls.saturating_add(1) } else { 0 };
        *self = Self { renewal, polls };
        renewal == 0 || polls >= STANDBY_POLLS
    }
}

impl Lease {
    /// Waits until no other copy of the scheduler is active.
    pub(crate) async fn acquire(store: StateStore, framework: &str) -> Result<Self, AbortReason> {
        let mut lease = Self { store, prefix: format!("frameworks/{framework}/"), version: 0 };
        let name = Bytes::from(format!("{:016x}", driver::seed()));
        let mut silence = Silence::default();
        let mut has_waited = false;
        loop {
            match lease.try_acquire(&name, &mut silence).await {
                Ok(Some(version)) => {
                    lease.version = version;
                    return Ok(lease);
                }
                Ok(None) if !std::mem::replace(&mut has_waited, true) => {
                    tracing::warn!(
                        framework,
                        "another copy of the scheduler is active; waiting as its standby"
                    );
                }
                Ok(None) | Err(StoreError::Conflict { .. }) => {}
                // The active copy could not renew its lease either.
                Err(StoreError::Unavailable(reason)) => {
                    tracing::warn!("cannot read the state of the framework: {reason}; retrying");
                    silence = Silence::default();
                }
                Err(error) => return Err(AbortReason::Store(error)),
            }
            sleep(STANDBY_POLL_INTERVAL).await;
        }
    }

    /// Returns the version of [`OWNER`] if this copy has the lease now.
    async fn try_acquire(&self, name: &Bytes, silence: &mut Silence) -> Result<Option<u64>, StoreError> {
        let entries = self.store.list(&self.key(LEASE)).await?.entries;
        let find = |key: &str| entries.iter().find(|entry| entry.key == self.key(key));
        // An earlier attempt may have succeeded without a response.
        if let Some(own) = find(OWNER).filter(|owner| owner.value == name) {
            return Ok(Some(own.version));
        }
        let renewal = find(RENEWAL).map_or(0, |entry| entry.version);
        if !silence.is_over(renewal) {
            return Ok(None);
        }
        let takeover = Transaction::default()
            .if_version(self.key(RENEWAL), renewal)
            .put(self.key(OWNER), name.clone())
            .put(self.key(RENEWAL), "");
        self.store.commit(takeover).await.map(Some)
    }

    pub(crate) fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Reads a key of the framework, and waits for a leader if necessary.
    pub(crate) async fn read(&self, name: &str) -> Result<Option<StoreEntry>, AbortReason> {
        loop {
            match self.store.get(&self.key(name)).await {
                Err(StoreError::Unavailable(_)) => sleep(REQUEST_RETRY_DELAY).await,
                entry => return entry.map_err(AbortReason::Store),
            }
        }
    }

    pub(crate) async fn framework_id(&self) -> Result<Option<FrameworkId>, AbortReason> {
        Ok(self.read(ID).await?.map(|entry| String::from_utf8_lossy(&entry.value).as_ref().into()))
    }

    pub(crate) async fn save_id(&self, id: &FrameworkId) -> Result<(), AbortReason> {
        self.commit(Transaction::default().put(self.key(ID), id.to_string())).await.map(drop)
    }

    /// Commits a transaction unless another copy has taken over. Repeats it until a leader responds.
    pub(crate) async fn commit(&self, mut transaction: Transaction) -> Result<u64, AbortReason> {
        // A conflict names the first key.
        transaction.expected.insert(0, (self.key(OWNER), self.version));
        loop {
            match self.store.commit(transaction.clone()).await {
                Err(StoreError::Unavailable(_)) => sleep(REQUEST_RETRY_DELAY).await,
                Err(StoreError::Conflict { key, .. }) if key == self.key(OWNER) => {
                    return Err(AbortReason::Replaced);
                }
                committed => return committed.map_err(AbortReason::Store),
            }
        }
    }

    /// Renews the lease with a single attempt, and returns whether this copy still has it.
    pub(crate) async fn confirm(&self) -> bool {
        let renewal =
            Transaction::default().if_version(self.key(OWNER), self.version).put(self.key(RENEWAL), "");
        self.store.commit(renewal).await.is_ok()
    }

    /// Renews the lease until it is lost.
    pub(crate) async fn keep(&self) -> Result<Infallible, AbortReason> {
        loop {
            sleep(LEASE_RENEWAL_INTERVAL).await;
            self.commit(Transaction::default().put(self.key(RENEWAL), "")).await?;
        }
    }

    /// Lets a standby take over at once.
    pub(crate) async fn release(&self) {
        let removal = Transaction::default().remove(self.key(OWNER)).remove(self.key(RENEWAL));
        if !matches!(timeout(LEASE_RELEASE_TIMEOUT, self.commit(removal)).await, Ok(Ok(_))) {
            tracing::debug!("the lease was not released; another copy has it, or waits until it expires");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_is_free_without_an_owner_or_after_enough_reads_without_a_renewal() {
        assert!(Silence::default().is_over(0));
        let mut silence = Silence::default();
        for renewal in [3, 4] {
            assert!((0..STANDBY_POLLS).all(|_| !silence.is_over(renewal)));
        }
        assert!(silence.is_over(4));
    }
}
