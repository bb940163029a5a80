//! Encoding of the key-value store.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use protocol::store::{Transaction, entry_bytes};
use protocol::wire::registry::{self as stored, KeyValue};

use crate::{Keyspace, StoreWrite};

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

pub(super) fn keyspace_to_stored((owner, keys): (&String, &Arc<Keyspace>)) -> stored::Keyspace {
    let entry = |(key, (value, version)): (&String, &(Bytes, u64))| KeyValue {
        key: key.clone(),
        value: Some(value.clone()),
        version: Some(*version),
    };
    let entries = keys.entries.iter().map(entry).collect();
    stored::Keyspace {
        owner: owner.clone(),
        revision: keys.revision,
        last_removal: keys.last_removal,
        entries,
    }
}

pub(super) fn keyspace(stored: stored::Keyspace) -> (String, Arc<Keyspace>) {
    let stored::Keyspace { owner, revision, last_removal, entries } = stored;
    let entry = |entry: KeyValue| (entry.key, (entry.value.unwrap_or_default(), entry.version.unwrap_or(0)));
    let entries: BTreeMap<_, _> = entries.into_iter().map(entry).collect();
    let bytes = entries.iter().map(|(key, (value, _))| entry_bytes(key, value) as u64).sum();
    (owner, Arc::new(Keyspace { revision, last_removal, entries, bytes }))
}
