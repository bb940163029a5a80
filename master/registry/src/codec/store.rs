//! Encoding of the key-value store.

use protocol::store::{StoreEntry, Transaction, entry_bytes};
use protocol::wire::registry::{self as stored, KeyValue};

use crate::limits::STORE_PART_BYTES;
use crate::{Keyspace, StoreReseal, StoreWrite};

pub(super) fn write_to_stored(write: &StoreWrite) -> stored::StoreWrite {
    let StoreWrite { owner, quota, transaction: Transaction { expected, writes } } = write.clone();
    let expected =
        expected.into_iter().map(|(key, version)| KeyValue { key, value: None, version: Some(version) });
    let writes = writes.into_iter().map(|(key, value)| KeyValue { key, value, version: None });
    stored::StoreWrite { owner, quota, expected: expected.collect(), writes: writes.collect() }
}

pub(super) fn write(stored: stored::StoreWrite) -> StoreWrite {
    let expected = stored.expected.into_iter().map(|entry| (entry.key, entry.version.unwrap_or(0))).collect();
    let writes = stored.writes.into_iter().map(|entry| (entry.key, entry.value)).collect();
    StoreWrite { owner: stored.owner, quota: stored.quota, transaction: Transaction { expected, writes } }
}

pub(super) fn reseal_to_stored(reseal: &StoreReseal) -> stored::StoreReseal {
    stored::StoreReseal {
        owner: reseal.owner.clone(),
        entries: reseal.entries.iter().cloned().map(entry_to_stored).collect(),
    }
}

pub(super) fn reseal(stored: stored::StoreReseal) -> StoreReseal {
    StoreReseal { owner: stored.owner, entries: stored.entries.into_iter().map(entry).collect() }
}

fn entry_to_stored(StoreEntry { key, value, version }: StoreEntry) -> KeyValue {
    KeyValue { key, value: Some(value), version: Some(version) }
}

fn entry(stored: KeyValue) -> StoreEntry {
    StoreEntry {
        key: stored.key,
        value: stored.value.unwrap_or_default(),
        version: stored.version.unwrap_or(0),
    }
}

/// Returns the keys of an owner in one or more parts.
pub(super) fn keyspace_parts(owner: &str, keys: &Keyspace) -> impl Iterator<Item = stored::Keyspace> {
    let mut entries = keys.entries().peekable();
    let mut is_complete = false;
    std::iter::from_fn(move || {
        if is_complete {
            return None;
        }
        let mut part = stored::Keyspace {
            owner: owner.to_owned(),
            revision: keys.revision,
            last_removal: keys.last_removal,
            entries: Vec::new(),
        };
        let mut bytes = 0;
        while bytes < STORE_PART_BYTES
            && let Some(entry) = entries.next()
        {
            bytes += entry_bytes(&entry.key, &entry.value);
            part.entries.push(entry_to_stored(entry));
        }
        is_complete = entries.peek().is_none();
        Some(part)
    })
}

/// Adds a part to the keys of its owner.
pub(super) fn add_part(keys: &mut Keyspace, part: stored::Keyspace) {
    keys.revision = part.revision;
    keys.last_removal = part.last_removal;
    for StoreEntry { key, value, version } in part.entries.into_iter().map(entry) {
        keys.insert(&key, &value, version);
    }
}
