//! A map with a maximum size.

use std::collections::VecDeque;
use std::hash::Hash;

use allocator::hashed_map::{Entry, HashedMap};

/// A map that drops its oldest entry when it exceeds its capacity.
#[derive(Clone, Debug)]
pub struct BoundedMap<K, V> {
    capacity: usize,
    next: u64,
    entries: HashedMap<K, (u64, V)>,
    /// Oldest first. An item whose number differs from that in `entries` is stale.
    order: VecDeque<(u64, K)>,
}

impl<K: Hash + Eq + Clone, V> BoundedMap<K, V> {
    pub fn new(capacity: usize) -> Self {
        Self { capacity, next: 0, entries: HashedMap::default(), order: VecDeque::new() }
    }

    /// Inserts an entry, or replaces the one of the same key. Returns the key of an entry that was dropped.
    /// With a capacity of zero that is this one.
    pub fn insert(&mut self, key: K, value: V) -> Option<K> {
        if self.capacity == 0 {
            return Some(key);
        }
        let mut dropped = None;
        let number = self.next;
        self.next += 1;
        self.entries.insert(key.clone(), (number, value));
        self.order.push_back((number, key));
        while self.entries.len() > self.capacity {
            let Some((number, key)) = self.order.pop_front() else { break };
            if let Entry::Occupied(entry) = self.entries.entry(key)
                && entry.get().0 == number
            {
                dropped = Some(entry.swap_remove_entry().0);
            }
        }
        if self.order.len() > 2 * self.capacity {
            let entries = &self.entries;
            self.order.retain(|(number, key)| entries.get(key).is_some_and(|(current, _)| current == number));
        }
        dropped
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        self.entries.swap_remove(key).map(|(_, value)| value)
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|(_, value)| value)
    }

    /// Returns an entry. Changing it does not affect its age.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.entries.get_mut(key).map(|(_, value)| value)
    }

    pub fn contains_key(&self, key: &K) -> bool {
        self.entries.contains_key(key)
    }

    /// Returns all entries in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.entries.iter().map(|(key, (_, value))| (key, value))
    }

    /// Reports whether the next entry would replace the oldest.
    pub fn is_full(&self) -> bool {
        self.entries.len() >= self.capacity
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn oldest_entry_is_dropped() {
        let mut map = BoundedMap::new(2);
        assert_eq!(map.insert("a", 1), None);
        assert_eq!(map.insert("b", 2), None);
        assert_eq!(map.insert("a", 3), None);
        assert_eq!(map.insert("c", 4), Some("b"));
        assert_eq!(map.get(&"a"), Some(&3));
        assert!(!map.contains_key(&"b"));
        assert_eq!(map.remove(&"a"), Some(3));
        map.insert("d", 5);
        map.insert("e", 6);
        assert_eq!(BTreeMap::from_iter(map.iter()), [(&"d", &5), (&"e", &6)].into());
    }

    #[test]
    fn replaced_entries_do_not_accumulate() {
        let mut map = BoundedMap::new(3);
        for round in 0..1000 {
            map.insert(round % 2, round);
            assert!(map.order.len() <= 6 && map.len() <= 3);
        }
        let mut empty = BoundedMap::new(0);
        assert_eq!(empty.insert(1, 1), Some(1));
        assert!(empty.is_empty());
    }
}
