//! The typed state of a framework, which passes from each scheduler to its successor.

use std::fmt;
use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use protocol::store::{StoreEntry, StoreError, Transaction};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::election::Lease;
use crate::limits::LAST_SAVE_TIMEOUT;
use crate::{AbortReason, SchedulerDriver, StateStore, Status};

/// The key of the state, below those of its framework.
pub(crate) const STATE: &str = "state";

/// A value that [`save`](Self::save) stores in the masters, as up to 1 MB of JSON. It dereferences to that value.
///
/// [`SchedulerDriver::with_state`] provides it: with the last saved value, or else with the default of its type.
pub struct Saved<T> {
    value: T,
    /// The last stored value, or nothing.
    stored: Bytes,
    /// Its version. An attempt that the network has delayed must not replace a later value.
    version: u64,
    lease: Lease,
    driver: SchedulerDriver,
}

impl<T: Default + DeserializeOwned> Saved<T> {
    pub(crate) fn new(
        entry: Option<StoreEntry>,
        lease: Lease,
        driver: SchedulerDriver,
    ) -> Result<Self, AbortReason> {
        let Some(StoreEntry { key, value: stored, version }) = entry else {
            return Ok(Self { value: T::default(), stored: Bytes::new(), version: 0, lease, driver });
        };
        let value = serde_json::from_slice(&stored).map_err(|error| {
            AbortReason::StateType(format!("{error}, in the key '{key}'; give new fields #[serde(default)]"))
        })?;
        Ok(Self { value, stored, version, lease, driver })
    }
}

impl<T: Serialize> Saved<T> {
    /// Stores the value if it has changed, and waits until a majority of the masters has it.
    ///
    /// If that is impossible, for example because another copy has taken over, the driver aborts. It then ignores all calls,
    /// and does not acknowledge the update that is being handled. So a handler can continue without checking the result.
    pub async fn save(&mut self) -> Status {
        self.save_with(Transaction::default()).await
    }

    /// Works like [`save`](Self::save), and writes further keys in the same transaction, for results that would make the
    /// value too large. The transaction may be committed more than once, so it should have no conditions. It cannot have a team's keys.
    pub async fn save_with(&mut self, transaction: Transaction) -> Status {
        let driver = self.driver.clone();
        let patience = async {
            driver.handle().finished().await;
            tokio::time::sleep(LAST_SAVE_TIMEOUT).await;
        };
        tokio::select! {
            biased;
            saved = self.commit(transaction) => saved.map_or_else(|reason| driver.fail(reason), |()| driver.status()),
            () = patience => driver.status(),
        }
    }

    async fn commit(&mut self, transaction: Transaction) -> Result<(), AbortReason> {
        let json =
            serde_json::to_vec(&self.value).map_err(|error| AbortReason::StateType(error.to_string()))?;
        let json = Bytes::from(json);
        if json == self.stored && transaction.writes.is_empty() {
            return Ok(());
        }
        // If the caller cancels this future, the masters may have either value.
        self.stored.clear();
        let state = self.lease.key(STATE);
        loop {
            let attempt = transaction.clone().if_version(&state, self.version).put(&state, json.clone());
            match self.lease.commit(attempt).await {
                // An earlier attempt has succeeded without a response.
                Err(AbortReason::Store(StoreError::Conflict { key, version })) if key == state => {
                    self.version = version
                }
                committed => {
                    self.version = committed?;
                    self.stored = json;
                    return Ok(());
                }
            }
        }
    }
}

impl<T> Saved<T> {
    /// Returns the store, to read the keys of [`save_with`](Self::save_with). It works until the driver has ended.
    pub fn store(&self) -> &StateStore {
        &self.lease.store
    }
}

impl<T> Deref for Saved<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for Saved<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

impl<T: fmt::Debug> fmt::Debug for Saved<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}
