//! An ordered map that remembers which entries have to be stored.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::ops::Deref;

/// Returns the key of a numbered record of a job. No name contains `@`.
pub(crate) fn key(job: &str, number: u64) -> String {
    format!("{job}@{number:012}")
}

/// Returns the name of the job in a [`key`].
pub(crate) fn job_of(key: &str) -> &str {
    key.split_once('@').map_or(key, |(job, _)| job)
}

/// Records by key.
#[derive(Debug)]
pub struct Table<V> {
    entries: BTreeMap<String, V>,
    changed: BTreeSet<String>,
}

impl<V> Default for Table<V> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), changed: BTreeSet::new() }
    }
}

impl<V> Deref for Table<V> {
    type Target = BTreeMap<String, V>;

    fn deref(&self) -> &Self::Target {
        &self.entries
    }
}

impl<V: Clone> Table<V> {
    /// Returns the numbered records of a job in ascending order.
    pub fn of(&self, job: &str) -> btree_map::Range<'_, String, V> {
        self.below(job, '@')
    }

    /// Returns the records whose keys start with a name and a separator.
    pub fn below(&self, name: &str, separator: char) -> btree_map::Range<'_, String, V> {
        self.entries.range(format!("{name}{separator}")..format!("{name}{separator}{}", char::MAX))
    }

    pub(super) fn keys_of(&self, job: &str) -> Vec<String> {
        self.of(job).map(|(key, _)| key.clone()).collect()
    }

    pub(super) fn insert(&mut self, key: String, value: V) {
        self.changed.insert(key.clone());
        self.entries.insert(key, value);
    }

    pub(super) fn remove(&mut self, key: &str) -> Option<V> {
        let (key, value) = self.entries.remove_entry(key)?;
        self.changed.insert(key);
        Some(value)
    }

    pub(super) fn retain(&mut self, is_needed: impl Fn(&V) -> bool) {
        self.entries.retain(|key, value| {
            let is_needed = is_needed(value);
            self.changed.extend((!is_needed).then(|| key.clone()));
            is_needed
        });
    }

    /// Returns an existing record for a change.
    pub(super) fn edit(&mut self, key: &str) -> &mut V {
        self.changed.insert(key.to_owned());
        self.edit_in_memory(key)
    }

    /// Returns an existing record for a change that need not survive a failover.
    pub(super) fn edit_in_memory(&mut self, key: &str) -> &mut V {
        self.entries.get_mut(key).expect("an edited record must exist")
    }

    /// Returns all records for changes that need not survive a failover.
    pub(super) fn edit_all_in_memory(&mut self) -> btree_map::ValuesMut<'_, String, V> {
        self.entries.values_mut()
    }

    pub(super) fn restore(&mut self, key: String, value: V) {
        self.entries.insert(key, value);
    }

    pub(super) fn has_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Returns the changes in descending order, so that a run precedes its scheduled job.
    pub(super) fn take_changes(&mut self) -> impl Iterator<Item = (String, Option<V>)> {
        std::mem::take(&mut self.changed).into_iter().rev().map(|key| {
            let value = self.entries.get(&key).cloned();
            (key, value)
        })
    }
}
