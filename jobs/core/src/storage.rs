//! The records of the scheduler as JSON in the key-value store.
//!
//! Every transaction rewrites a fence key, and expects its last version. A scheduler that was superseded thus
//! changes nothing.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use bytes::Bytes;
use protocol::store::{MAX_TRANSACTION_BYTES, StoreEntry, Transaction, entry_bytes};

use crate::store::EncodedRecord;
use crate::{RecordChange, StoredRecord, Tables};

/// The start of all keys of the scheduler.
pub const PREFIX: &str = "jobs/";
/// Sorts first, so that a write during a read of several pages makes the next transaction fail.
const FENCE: &str = protocol::recovery::SCHEDULER_FENCE;

fn encode(record: &impl serde::Serialize) -> Bytes {
    serde_json::to_vec(record).expect("records must have only textual and numeric keys").into()
}

fn hash_of(key: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(key)
}

/// Converts between records and transactions.
#[derive(Debug, Default)]
pub struct RecordStorage {
    /// The version of the fence.
    fence: u64,
    /// The size of each record by the hash of its key. A collision only makes the sum a little too low.
    sizes: BTreeMap<u64, usize>,
    bytes: usize,
    unwritten: VecDeque<(String, Option<Bytes>)>,
}

impl RecordStorage {
    /// Decodes all entries below [`PREFIX`]. A record that is damaged or missing affects only its
    /// own job: see [`Tables::is_unreadable`](crate::Tables::is_unreadable).
    pub fn load(entries: Vec<StoreEntry>) -> (Self, Tables) {
        let (storage, records) = Self::measure(entries);
        (storage, Tables::decode(records))
    }

    /// As [`Self::load`], but leaves the jobs that only wait to [`Jobs::decode_jobs`](crate::Jobs::decode_jobs).
    pub fn load_running(entries: Vec<StoreEntry>) -> (Self, Tables) {
        let (storage, records) = Self::measure(entries);
        (storage, Tables::decode_running(records))
    }

    fn measure(entries: Vec<StoreEntry>) -> (Self, Vec<EncodedRecord>) {
        let mut storage = Self::default();
        let mut records = Vec::with_capacity(entries.len());
        let mut sizes = Vec::with_capacity(entries.len());
        for StoreEntry { mut key, value, version } in entries {
            if !key.starts_with(PREFIX) {
                continue;
            }
            if key == FENCE {
                storage.fence = version;
                continue;
            }
            sizes.push((hash_of(&key), entry_bytes(&key, &value)));
            key.replace_range(..PREFIX.len(), "");
            records.push(EncodedRecord { key, json: value });
        }
        storage.sizes = sizes.into_iter().collect();
        storage.bytes = storage.sizes.values().sum();
        (storage, records)
    }

    fn count(&mut self, key: &str, value: Option<&Bytes>) {
        let hash = hash_of(key);
        self.bytes -= self.sizes.remove(&hash).unwrap_or(0);
        if let Some(size) = value.map(|value| entry_bytes(key, value)) {
            self.bytes += size;
            self.sizes.insert(hash, size);
        }
    }

    /// Returns the size of all records, in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes as u64
    }

    /// Returns the first transaction for changed records.
    pub fn write(&mut self, changes: Vec<RecordChange>) -> Transaction {
        for RecordChange { key, record } in changes {
            if let Some(StoredRecord::Accounting(task)) = &record {
                self.unwritten.push_back((key, Some(encode(task))));
                continue;
            }
            if let Some(StoredRecord::EndedRow(row)) = &record {
                self.unwritten.push_back((key, Some(encode(row))));
                continue;
            }
            let value = record.as_ref().map(encode);
            let key = format!("{PREFIX}{key}");
            self.count(&key, value.as_ref());
            self.unwritten.push_back((key, value));
        }
        let mut transaction = Transaction::default().if_version(FENCE, self.fence).put(FENCE, "");
        let mut bytes = 2 * entry_bytes(FENCE, &[]);
        let fitting = self.unwritten.iter().take_while(|(key, value)| {
            bytes += entry_bytes(key, value.as_deref().unwrap_or_default());
            bytes <= MAX_TRANSACTION_BYTES
        });
        let count = fitting.count().max(1).min(self.unwritten.len());
        transaction.writes.extend(self.unwritten.drain(..count));
        transaction
    }

    /// Notes the revision of the last transaction. Returns the next one, if the changes did not fit into it.
    pub fn committed(&mut self, revision: u64) -> Option<Transaction> {
        self.fence = revision;
        (!self.unwritten.is_empty()).then(|| self.write(Vec::new()))
    }
}
