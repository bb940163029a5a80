//! Indexes that a table maintains itself, so that no edit of a record can bypass them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use libactor::Time;
use protocol::AgentId;

use super::attempt::Attempt;
use super::job::JobRecord;
use super::table::Table;
use super::volumes::VolumeClaim;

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

/// A record with a property by which a [`KeyIndex`] finds it.
pub trait IndexedBy<P> {
    /// Returns the property, if this record has it.
    fn property(&self) -> Option<P>;
}

impl IndexedBy<AgentId> for Attempt {
    fn property(&self) -> Option<AgentId> {
        Some(self.agent_id.clone())
    }
}

impl IndexedBy<AgentId> for VolumeClaim {
    fn property(&self) -> Option<AgentId> {
        Some(self.agent_id.clone())
    }
}

impl IndexedBy<Time> for Attempt {
    fn property(&self) -> Option<Time> {
        self.ended_at()
    }
}

impl IndexedBy<Time> for Box<JobRecord> {
    fn property(&self) -> Option<Time> {
        self.ended_at
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct IndexEntry<P, K> {
    property: P,
    /// Absent only in the start of a range.
    key: Option<K>,
}

/// The keys of records in the order of a property: their agent, or the time of their end.
#[derive(Debug, PartialEq)]
pub struct KeyIndex<P, K>(BTreeSet<IndexEntry<P, K>>);

impl<P, K> Default for KeyIndex<P, K> {
    fn default() -> Self {
        Self(BTreeSet::new())
    }
}

impl<P: Debug + Ord, K: Clone + Debug + Ord, V: IndexedBy<P>> RecordIndex<K, V> for KeyIndex<P, K> {
    type Facts = Option<P>;

    fn facts(record: &V) -> Option<P> {
        record.property()
    }

    fn add(&mut self, key: &K, facts: Option<P>) {
        self.0.extend(facts.map(|property| IndexEntry { property, key: Some(key.clone()) }));
    }

    fn remove(&mut self, key: &K, facts: Option<P>) {
        if let Some(property) = facts {
            self.0.remove(&IndexEntry { property, key: Some(key.clone()) });
        }
    }
}

impl<K: Clone + Debug + Ord, V: IndexedBy<AgentId>> Table<K, V, KeyIndex<AgentId, K>> {
    /// Returns the keys of the records on an agent, in ascending order.
    pub(crate) fn keys_on(&self, id: &AgentId) -> Vec<K> {
        let index = self.summary();
        let following = index.0.range(IndexEntry { property: id.clone(), key: None }..);
        following.take_while(|entry| entry.property == *id).filter_map(|entry| entry.key.clone()).collect()
    }
}

impl<K: Clone + Debug + Ord, V: IndexedBy<Time>> Table<K, V, KeyIndex<Time, K>> {
    /// Returns the keys of the records that have ended up to a time, the oldest first.
    pub(crate) fn ended_until(&self, time: Time) -> Vec<K> {
        let index = self.summary();
        index
            .0
            .iter()
            .take_while(|entry| entry.property <= time)
            .filter_map(|entry| entry.key.clone())
            .collect()
    }
}

/// Counts one occurrence less. Returns whether there was any.
pub(crate) fn count_down<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) -> bool {
    let Some(count) = counts.get_mut(key) else { return false };
    *count -= 1;
    if *count == 0 {
        counts.remove(key);
    }
    true
}
