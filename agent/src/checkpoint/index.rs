//! Index of the journal: the newest record of each key, and which journal records are still needed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use journal::StoredRecord;

use super::codec::{Entry, Group};
use crate::core::checkpoint::RecordKey;

/// The journal may exceed twice the size of its valid records by this much.
const MAX_GARBAGE_BYTES: usize = 256 << 10;

/// Size of the records that a small group may copy from the start of the journal to its end: about the size of a
/// usual group. A larger group may copy as much as it adds, so that the compaction keeps up.
const USUAL_MOVED_BYTES: usize = 32 << 10;

/// The newest record of each key, encoded.
#[derive(Debug, Default)]
pub(super) struct RecordIndex {
    live: BTreeMap<RecordKey, LiveRecord>,
    /// Records of the journal, oldest first.
    journal: VecDeque<JournalRecord>,
    /// Total size of `live`.
    live_bytes: usize,
    /// Total size of `journal`.
    bytes: usize,
}

#[derive(Debug)]
struct LiveRecord {
    sequence: u64,
    bytes: Bytes,
}

/// A record of the journal, which holds one group or a part of one.
#[derive(Debug)]
struct JournalRecord {
    sequence: u64,
    values: u16,
    bytes: usize,
    /// Keys of the records that it contains.
    keys: Vec<RecordKey>,
}

impl RecordIndex {
    /// Adds a record of the journal: its changes replace older ones.
    pub(super) fn add(&mut self, stored: StoredRecord<Group>) {
        let StoredRecord { sequence, values, record: group } = stored;
        let mut journal_record = JournalRecord { sequence, values, bytes: 0, keys: Vec::new() };
        for Entry { key, record } in group.changes {
            let length = record.as_ref().map_or(0, Bytes::len);
            journal_record.bytes += length + 64;
            let replaced = match record {
                Some(bytes) => {
                    journal_record.keys.push(key.clone());
                    self.live_bytes += length;
                    self.live.insert(key, LiveRecord { sequence, bytes })
                }
                None => self.live.remove(&key),
            };
            self.live_bytes -= replaced.map_or(0, |live| live.bytes.len());
        }
        self.bytes += journal_record.bytes;
        self.journal.push_back(journal_record);
    }

    pub(super) fn records(&self) -> impl Iterator<Item = (&RecordKey, &Bytes)> {
        self.live.iter().map(|(key, live)| (key, &live.bytes))
    }

    #[cfg(test)]
    pub(super) fn last_sequence(&self) -> u64 {
        self.journal.back().map_or(0, |record| record.sequence)
    }

    /// Removes the oldest records of the journal if too much of it is obsolete. Their valid parts are added to `group`.
    /// Returns the values to remove once the group is durable.
    pub(super) fn compact(&mut self, group: &mut Group) -> Vec<journal::Key> {
        let mut obsolete = Vec::new();
        let mut moved = Vec::new();
        let mut moved_bytes = 0;
        let added_bytes = group.changes.iter().flat_map(|entry| &entry.record).map(Bytes::len).sum();
        let max_moved_bytes = USUAL_MOVED_BYTES.max(added_bytes);
        while self.bytes > 2 * self.live_bytes + MAX_GARBAGE_BYTES && moved_bytes < max_moved_bytes {
            let Some(oldest) = self.journal.pop_front() else { break };
            self.bytes -= oldest.bytes;
            obsolete.extend((0..oldest.values).map(|part| (oldest.sequence, part)));
            // A group can contain several changes of one key.
            for key in BTreeSet::from_iter(oldest.keys) {
                let Some(live) = self.live.get(&key).filter(|live| live.sequence == oldest.sequence) else {
                    continue;
                };
                moved_bytes += live.bytes.len();
                moved.push(Entry { key, record: Some(live.bytes.clone()) });
            }
            group.first = Some(oldest.sequence + 1);
        }
        // Inserted at the front, so that a change of the same key in this group wins.
        group.changes.splice(..0, moved);
        obsolete
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_keeps_up_with_large_groups_behind_many_small_ones() {
        let entry = |key, bytes: usize| Entry { key, record: Some(Bytes::from(vec![0_u8; bytes])) };
        let task = |number: u32| RecordKey::Task("F".into(), number.to_string().into());
        let stable = (0..100).map(|number| entry(task(number), USUAL_MOVED_BYTES));
        let replaced = (0..100).map(|_| entry(task(100), 1 << 20));
        let mut index = RecordIndex::default();
        for (sequence, change) in (1..).zip(stable.chain(replaced)) {
            let mut record = Group::new(vec![change]);
            index.compact(&mut record);
            index.add(StoredRecord { sequence, values: 1, record });
            assert!(index.bytes < 4 * index.live_bytes, "{} bytes after group {sequence}", index.bytes);
        }
    }

    #[test]
    fn key_that_a_group_changes_repeatedly_is_moved_once() {
        let entry =
            |bytes: usize| Entry { key: RecordKey::Drain, record: Some(Bytes::from(vec![0_u8; bytes])) };
        let record = Group::new(vec![entry(MAX_GARBAGE_BYTES), entry(1)]);
        let mut index = RecordIndex::default();
        index.add(StoredRecord { sequence: 1, values: 1, record });
        let mut group = Group::default();
        index.compact(&mut group);
        assert_eq!(group.changes.len(), 1);
    }
}
