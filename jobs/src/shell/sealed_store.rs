//! The scheduler's client of the key-value store, which seals the private records.

use std::fmt;
use std::sync::Arc;

use access::keyring::KeyError;
use access::record_keys::{RecordKeys, SealOrigin};
use protocol::store::{StoreEntry, Transaction, is_private_key};
use scheduler_driver::StateStore;

use super::TermError;
use crate::storage::PREFIX;

/// The master that has the keys of the secrets.
pub trait RecordKeySource: fmt::Debug + Send + Sync {
    /// Returns the keys that are valid now.
    ///
    /// # Errors
    /// The master cannot adopt the newest keys.
    fn record_keys(&self) -> Result<RecordKeys, KeyError>;
}

pub(super) struct SealedStore {
    pub(super) store: StateStore,
    pub(super) source: Option<Arc<dyn RecordKeySource>>,
}

impl SealedStore {
    pub(super) fn keys(&self) -> Result<RecordKeys, KeyError> {
        self.source.as_ref().map_or_else(|| Ok(RecordKeys::default()), |source| source.record_keys())
    }

    /// Returns all records. One that no key opens stays as it is, and so counts as damaged.
    pub(super) async fn list(&self) -> Result<Vec<StoreEntry>, TermError> {
        // A rotation can add or retire a key between two pages.
        let mut keys = self.keys()?;
        let mut entries = self.store.list(PREFIX).await?.entries;
        keys.0.extend(self.keys()?.0);
        for entry in entries.iter_mut().filter(|entry| is_private_key(&entry.key)) {
            if let Some(json) = keys.open(&entry.key, &entry.value) {
                entry.value = json.into();
            }
        }
        Ok(entries)
    }

    /// Commits a transaction that expects the fence, and returns the new version of the fence.
    pub(super) async fn commit(&self, mut transaction: Transaction) -> Result<u64, TermError> {
        if !transaction.writes.iter().any(|(key, value)| value.is_some() && is_private_key(key)) {
            return Ok(self.store.commit(transaction).await?);
        }
        loop {
            let keys = self.keys()?;
            let revision = self.store.commit(seal(transaction.clone(), &keys)?).await?;
            // A rotation may have ended while the transaction was on its way, without having seen its records.
            if self.keys()?.digest_secret() == keys.digest_secret() {
                return Ok(revision);
            }
            // The masters may have collected its accounting records already.
            transaction.writes.retain(|(key, _)| key.starts_with(PREFIX));
            for (_, version) in &mut transaction.expected {
                *version = revision;
            }
        }
    }
}

fn seal(mut transaction: Transaction, keys: &RecordKeys) -> Result<Transaction, KeyError> {
    for (key, value) in &mut transaction.writes {
        if let Some(value) = value.as_mut().filter(|_| is_private_key(key)) {
            *value = keys.seal(key, value, SealOrigin::Leader)?.into();
        }
    }
    Ok(transaction)
}
