//! An ordered map that remembers which entries have to be stored.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::ops::Deref;

use api::job_file::JobId;

use super::keys::{JobKey, RecordKey};

/// Records by key. Everybody may read them as a map, but only the machine changes them.
#[derive(Debug)]
pub struct Table<K, V> {
    entries: BTreeMap<K, V>,
    changed: BTreeSet<K>,
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), changed: BTreeSet::new() }
    }
}

impl<K, V> Deref for Table<K, V> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.entries
    }
}

impl<K: JobKey, V> Table<K, V> {
    /// Returns the records of a job in ascending order.
    pub fn of(&self, job: &JobId) -> btree_map::Range<'_, K, V> {
        self.entries.range(K::all_of(job))
    }

    /// Reports whether a job has any record.
    pub fn has_any(&self, job: &JobId) -> bool {
        self.of(job).next().is_some()
    }

    pub(super) fn keys_of(&self, job: &JobId) -> Vec<K> {
        self.keys_of_where(job, |_| true)
    }

    pub(super) fn keys_of_where(&self, job: &JobId, is_wanted: impl Fn(&V) -> bool) -> Vec<K> {
        self.of(job).filter(|(_, record)| is_wanted(record)).map(|(key, _)| key.clone()).collect()
    }

    pub(super) fn remove_all_of(&mut self, job: &JobId) {
        for key in self.keys_of(job) {
            self.remove(&key);
        }
    }
}

impl<K: RecordKey, V> Table<K, V> {
    /// Returns copies of some keys, so that the caller can change the table while it visits them.
    pub(super) fn keys_where(&self, is_wanted: impl Fn(&V) -> bool) -> Vec<K> {
        self.entries.iter().filter(|(_, record)| is_wanted(record)).map(|(key, _)| key.clone()).collect()
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        self.changed.insert(key.clone());
        self.entries.insert(key, value);
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        let value = self.entries.remove(key)?;
        self.changed.insert(key.clone());
        Some(value)
    }

    pub(super) fn retain(&mut self, is_needed: impl Fn(&V) -> bool) {
        for key in self.keys_where(|record| !is_needed(record)) {
            self.remove(&key);
        }
    }

    /// Returns an existing record for a change.
    pub(super) fn edit(&mut self, key: &K) -> &mut V {
        self.persist(key);
        self.edit_in_memory(key)
    }

    /// Adds a record to the next write.
    pub(super) fn persist(&mut self, key: &K) {
        self.changed.insert(key.clone());
    }

    /// Returns an existing record for a change that need not survive a failover.
    pub(super) fn edit_in_memory(&mut self, key: &K) -> &mut V {
        self.entries.get_mut(key).expect("an edited record must exist")
    }

    /// Returns all records for changes that need not survive a failover.
    pub(super) fn edit_all_in_memory(&mut self) -> btree_map::ValuesMut<'_, K, V> {
        self.entries.values_mut()
    }

    /// Adds a stored record. Returns whether its key is well-formed.
    pub(super) fn restore(&mut self, key: &str, value: V) -> bool {
        let Some(key) = K::parse(key) else { return false };
        self.entries.insert(key, value);
        true
    }

    pub(super) fn has_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Returns the changed keys in descending order, so that a run precedes its scheduled job.
    pub(super) fn take_changed_keys(&mut self) -> Vec<K> {
        std::mem::take(&mut self.changed).into_iter().rev().collect()
    }
}
