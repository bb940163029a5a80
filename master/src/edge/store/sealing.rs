//! Seals the values that frameworks and actor services store, and opens them again. Their keys stay plain.

use std::sync::Arc;

use access::AccessState;
use access::record_keys::{RecordKeys, SealOrigin};
use bytes::Bytes;
use protocol::store::{StoreError, is_sealed};
use registry::{StoreWrite, is_client_record};
use tokio::sync::watch;

use crate::edge::admin::secret_values::SecretValues;

/// The source of the keys of the secrets.
#[derive(Clone)]
pub(super) struct StoreSealer {
    pub(super) secrets: SecretValues,
    pub(super) access: watch::Receiver<Arc<AccessState>>,
}

impl StoreSealer {
    /// Returns the keys as far as this master has applied the registry.
    pub(super) fn keys(&self) -> Result<RecordKeys, StoreError> {
        let access = self.access.borrow().clone();
        self.keys_for(&access)
    }

    /// Returns keys that are at least as new as a state of the registry.
    pub(super) fn keys_for(&self, access: &AccessState) -> Result<RecordKeys, StoreError> {
        self.secrets.record_keys(access).map_err(|error| StoreError::Unavailable(error.to_string()))
    }

    /// Seals the values of a write. The caller must pass it to the replica at once, because a rotation waits only for the
    /// writes that the replica has.
    pub(super) fn seal(&self, write: &mut StoreWrite) -> Result<(), StoreError> {
        let writes =
            write.transaction.writes.iter_mut().filter(|(key, _)| is_client_record(&write.owner, key));
        let values = Vec::from_iter(writes.filter_map(|(key, value)| Some((key, value.as_mut()?))));
        if values.is_empty() {
            return Ok(());
        }
        let keys = self.keys()?;
        for (key, value) in values {
            if is_sealed(value) {
                return Err(StoreError::Invalid(format!("the value of '{key}' starts like a sealed record")));
            }
            let sealed = keys.seal(key, value, SealOrigin::Leader);
            *value = sealed.map_err(|error| StoreError::Unavailable(error.to_string()))?.into();
        }
        Ok(())
    }
}

/// Replaces the stored form of a value by the value.
pub(super) fn open(keys: &RecordKeys, key: &str, value: &mut Bytes) -> Result<(), StoreError> {
    if is_sealed(value) {
        let lost = || {
            StoreError::Invalid(format!(
                "the value of '{key}' is encrypted with a key that the masters lack; restore their keys from a backup, or replace or remove the value"
            ))
        };
        *value = keys.open(key, value).ok_or_else(lost)?.into();
    }
    Ok(())
}
