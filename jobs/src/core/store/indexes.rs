//! Indexes that a table maintains itself, so that no edit of a record can bypass them.

use std::collections::BTreeMap;
use std::fmt::Debug;

/// A summary of the records of a table. It must not depend on the order of the changes.
pub trait RecordIndex<K, V>: Debug + Default + PartialEq {
    /// The properties of a record on which the index depends.
    type Facts: Debug + PartialEq;

    /// Returns those properties.
    fn facts(record: &V) -> Self::Facts;

    /// Adds a record.
    fn add(&mut self, key: &K, facts: Self::Facts);

    /// Removes a record that was added with these facts.
    fn remove(&mut self, key: &K, facts: Self::Facts);
}

/// The index of a table that needs none.
#[derive(Debug, Default, PartialEq)]
pub struct NoIndex;

impl<K, V> RecordIndex<K, V> for NoIndex {
    type Facts = Self;

    fn facts(_: &V) -> Self {
        Self
    }

    fn add(&mut self, _: &K, _: Self) {}

    fn remove(&mut self, _: &K, _: Self) {}
}

/// Counts one occurrence less. Returns whether there was any.
pub(super) fn count_down<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) -> bool {
    let Some(count) = counts.get_mut(key) else { return false };
    *count -= 1;
    if *count == 0 {
        counts.remove(key);
    }
    true
}
