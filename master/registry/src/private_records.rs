//! The values of the store that masters seal, in a registry and in a log.
//!
//! These are the scheduler's [private records](PRIVATE_PREFIXES), and all values of frameworks and actor services. Sizes do
//! not [count](entry_bytes) the seal, so no operation depends on the form of a value.

use std::sync::Arc;

use bytes::Bytes;
use protocol::actor_store::{AUTHORITY_KEY, CONTROL_PREFIX};
use protocol::store::{
    MAX_KEY_BYTES, MAX_TRANSACTION_BYTES, PRIVATE_PREFIXES, StoreEntry, entry_bytes, is_private_key,
};

use crate::recovery::MASTERS;
use crate::replication::{EntryKind, Recovered};
use crate::{ACTOR_SERVICES, ADMINISTRATORS, Operation, State, codec};

/// The starts of the administrators' keys that belong to Meseta itself, in ascending order. Masters read them directly.
const OWN_PREFIXES: [&str; 4] = ["accounting/", "backup/", "jobs/", "recovery/"];

/// Reports whether a key has data of a framework or of an actor service.
pub fn is_client_record(owner: &str, key: &str) -> bool {
    if owner.starts_with(ACTOR_SERVICES) {
        // These records have no secret. With them, a service survives the loss of the keys if its state is in PostgreSQL.
        let is_control = |own: &str| own.starts_with(CONTROL_PREFIX) && own != AUTHORITY_KEY;
        return !key.split_once(':').is_some_and(|(_, own)| is_control(own));
    }
    owner != MASTERS
        && (owner != ADMINISTRATORS || !OWN_PREFIXES.iter().any(|prefix| key.starts_with(prefix)))
}

fn is_private_record(owner: &str, key: &str) -> bool {
    is_client_record(owner, key) || (owner == ADMINISTRATORS && is_private_key(key))
}

/// Returns ascending ranges that contain the private keys of an owner. They skip the records of a million jobs.
fn private_ranges(owner: &str) -> Vec<(String, String)> {
    let end_of = |prefix: &str| prefix.to_owned() + &char::MAX.to_string().repeat(MAX_KEY_BYTES);
    let mut ranges = Vec::new();
    let mut first = String::new();
    if owner == ADMINISTRATORS {
        ranges.extend(PRIVATE_PREFIXES.iter().map(|prefix| ((*prefix).to_owned(), end_of(prefix))));
        for prefix in OWN_PREFIXES {
            ranges.push((std::mem::replace(&mut first, end_of(prefix)), prefix.to_owned()));
        }
    }
    ranges.push((first, end_of("")));
    ranges.sort();
    ranges
}

/// Other stored forms for values of one owner. Clients must not notice them, so no version changes.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct StoreReseal {
    /// As in [`crate::StoreWrite`].
    pub owner: String,
    /// Each entry applies only if its key still has its version.
    pub entries: Vec<StoreEntry>,
}

impl State {
    /// Returns the private records of an owner that follow a key, in their stored form, and as many as fit into an operation.
    pub fn private_records(&self, owner: &str, after: &str) -> Vec<StoreEntry> {
        let Some(keys) = self.store.get(owner) else { return Vec::new() };
        let mut bytes = 0;
        private_ranges(owner)
            .into_iter()
            .flat_map(|(first, last)| keys.between(first.max(after.to_owned()), last))
            .filter(|entry| entry.key != after && is_private_record(owner, &entry.key))
            .take_while(|entry| {
                bytes += entry.key.len() + entry_bytes(&entry.key, &entry.value);
                bytes <= MAX_TRANSACTION_BYTES
            })
            .collect()
    }

    pub(super) fn reseal_store(&mut self, reseal: &StoreReseal) {
        let Some(keys) = self.store.get_mut(&reseal.owner).map(Arc::make_mut) else { return };
        for StoreEntry { key, value, version } in &reseal.entries {
            if keys.entry(key).is_some_and(|entry| entry.version == *version) {
                keys.insert(key, value, *version);
            }
        }
    }

    /// Changes the stored form of each private record, and retains its version. `convert` gets the key and the value.
    ///
    /// # Errors
    /// The first error of `convert`.
    pub fn convert_private_records<E>(
        &mut self,
        convert: impl Fn(&str, &[u8]) -> Result<Vec<u8>, E>,
    ) -> Result<(), E> {
        for owner in Vec::from_iter(self.store.keys().cloned()) {
            let mut entries = self.private_records(&owner, "");
            while let Some(last) = entries.last() {
                let next = self.private_records(&owner, &last.key);
                for entry in &mut entries {
                    entry.value = convert(&entry.key, &entry.value)?.into();
                }
                self.reseal_store(&StoreReseal { owner: owner.clone(), entries });
                entries = next;
            }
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
    let private = write.transaction.writes.iter_mut().filter(|(key, _)| is_private_record(&write.owner, key));
    private.filter_map(|(key, value)| Some((key.as_str(), value.as_mut()?))).collect()
}

#[cfg(test)]
mod tests {
    use protocol::store::Transaction;

    use super::*;
    use crate::StoreWrite;

    fn put(state: &mut State, owner: &str, key: &str, value: Vec<u8>) {
        let transaction = Transaction::default().put(key, value);
        state.write_store(&StoreWrite { owner: owner.to_owned(), quota: u64::MAX, transaction }).unwrap();
    }

    #[test]
    fn conversion_covers_all_pages_of_clients_and_spares_the_records_of_masters() {
        let state = &mut State::default();
        let keys = ["a", "backup/keys", "c", "jobs/environments/a", "jobs/jobs/a", "recovery/hold", "z"];
        for owner in [ADMINISTRATORS, MASTERS, "ann"] {
            for key in keys {
                put(state, owner, key, vec![0; 900_000]);
            }
        }
        state.convert_private_records(|_, _| Ok::<_, ()>(Vec::new())).unwrap();
        let converted = |owner: &str| {
            Vec::from_iter(state.store[owner].entries().filter(|one| one.value.is_empty()).map(|one| one.key))
        };
        assert_eq!(converted(ADMINISTRATORS), ["a", "c", "jobs/environments/a", "z"]);
        assert_eq!(converted("ann"), keys);
        assert!(converted(MASTERS).is_empty());
    }

    #[test]
    fn actor_service_needs_no_key_to_find_its_state() {
        let keys = ["bank:control/location", "bank:control/authority", "bank:a/x:control/location"];
        assert_eq!(keys.map(|key| is_client_record("::ml", key)), [false, true, true]);
    }

    #[test]
    fn reseal_changes_no_version_and_undoes_no_write() {
        let state = &mut State::default();
        for key in ["busy", "idle"] {
            put(state, "ann", key, b"old".to_vec());
        }
        let resealed = |entry| StoreEntry { value: "resealed".into(), ..entry };
        let entries = state.private_records("ann", "").into_iter().map(resealed).collect();
        let operations = [Operation::ResealStore(StoreReseal { owner: "ann".to_owned(), entries })];
        assert_eq!(codec::decode_operations(&codec::encode_operations(&operations)).unwrap(), operations);
        put(state, "ann", "busy", b"new".to_vec());
        state.apply(&operations[0]);
        let stored = Vec::from_iter(state.store["ann"].entries().map(|one| (one.value, one.version)));
        assert_eq!(stored, [(Bytes::from("new"), 3), (Bytes::from("resealed"), 2)]);
        assert_eq!(state.store["ann"].revision, 3);
    }
}
