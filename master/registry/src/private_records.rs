//! The scheduler's [private records](PRIVATE_PREFIXES) in a registry and in a log.

use std::sync::Arc;

use bytes::Bytes;
use protocol::store::{PRIVATE_PREFIXES, StoreEntry, is_private_key};

use crate::replication::{EntryKind, Recovered};
use crate::{ADMINISTRATORS, Operation, State, codec};

impl State {
    /// Returns the private records in their stored form.
    pub fn private_records(&self) -> Vec<StoreEntry> {
        let Some(keys) = self.store.get(ADMINISTRATORS) else { return Vec::new() };
        PRIVATE_PREFIXES
            .iter()
            .flat_map(|prefix| keys.between((*prefix).to_owned(), format!("{prefix}{}", char::MAX)))
            .collect()
    }

    /// Changes the stored form of each private record, and retains its version. `convert` gets the key and the value.
    ///
    /// # Errors
    /// The first error of `convert`.
    pub fn convert_private_records<E>(
        &mut self,
        convert: impl Fn(&str, &[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<(), E> {
        let entries = self.private_records();
        let Some(keys) = self.store.get_mut(ADMINISTRATORS).map(Arc::make_mut) else { return Ok(()) };
        for StoreEntry { key, value, version } in entries {
            keys.insert(&key, &convert(&key, &value)?, version);
        }
        Ok(())
    }
}

impl Recovered {
    /// As [`State::convert_private_records`], in the snapshot and in each later entry. Earlier entries are removed.
    ///
    /// No operation depends on the form of these values, so each master may convert its own copy.
    ///
    /// # Errors
    /// The first error of `convert`.
    pub fn convert_private_records<E>(
        &mut self,
        convert: impl Fn(&str, &[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<(), E> {
        Arc::make_mut(&mut self.snapshot.state).convert_private_records(&convert)?;
        self.entries.retain(|entry| entry.index > self.snapshot.position.index);
        for entry in self.entries.iter_mut().filter(|entry| entry.kind == EntryKind::Normal) {
            // The replica reports a damaged entry when it applies that entry.
            let Ok(mut operations) = codec::decode_operations(&entry.data) else { continue };
            let mut has_changed = false;
            for (key, value) in operations.iter_mut().flat_map(private_writes) {
                *value = convert(key, value)?.into();
                has_changed = true;
            }
            if has_changed {
                entry.data = codec::encode_operations(&operations).into();
            }
        }
        Ok(())
    }
}

fn private_writes(operation: &mut Operation) -> Vec<(&str, &mut Bytes)> {
    let Operation::WriteStore(write) = operation else { return Vec::new() };
    if write.owner != ADMINISTRATORS {
        return Vec::new();
    }
    let private = write.transaction.writes.iter_mut().filter(|(key, _)| is_private_key(key));
    private.filter_map(|(key, value)| Some((key.as_str(), value.as_mut()?))).collect()
}
