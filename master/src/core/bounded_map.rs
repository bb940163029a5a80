//! A map with a maximum size.

use std::collections::BTreeMap;
use std::hash::Hash;

use allocator::hashed_map::HashedMap;

use super::limits::MAX_OWNERS_PER_FRAMEWORK;

/// A map whose entries belong to groups. A group that exceeds the capacity drops its oldest entry.
#[derive(Clone, Debug)]
pub struct BoundedMap<K, V, G = ()> {
    capacity: usize,
    next: u64,
    entries: HashedMap<K, AgedValue<V, G>>,
    /// The keys of each group by their numbers. No group is empty.
    groups: BTreeMap<G, BTreeMap<u64, K>>,
}

#[derive(Clone, Debug)]
struct AgedValue<V, G> {
    /// Counts the insertions.
    number: u64,
    group: G,
    value: V,
}

impl<K: Hash + Eq + Clone, V> BoundedMap<K, V> {
    /// Inserts an entry into a map with only one group. See [`Self::insert_in`].
    pub fn insert(&mut self, key: K, value: V) -> Option<K> {
        self.insert_in((), key, value)
    }

    /// Returns the values, the oldest first.
    pub fn by_age(&self) -> impl Iterator<Item = &V> {
        self.groups.values().flat_map(BTreeMap::values).filter_map(|key| self.get(key))
    }

    /// Reports whether the next entry would replace the oldest.
    pub fn is_full(&self) -> bool {
        self.is_full_in(&())
    }
}

impl<K: Hash + Eq + Clone, V, G: Ord + Clone + Default> BoundedMap<K, V, G> {
    pub fn new(capacity: usize) -> Self {
        Self { capacity, next: 0, entries: HashedMap::default(), groups: BTreeMap::new() }
    }

    /// Inserts an entry, or replaces the one of the same key. Returns the key of an entry that was dropped.
    /// With a capacity of zero that is this one.
    pub fn insert_in(&mut self, group: G, key: K, value: V) -> Option<K> {
        if self.capacity == 0 {
            return Some(key);
        }
        self.remove(&key);
        let group = self.admitted(group);
        let number = self.next;
        self.next += 1;
        let keys = self.groups.entry(group.clone()).or_default();
        keys.insert(number, key.clone());
        self.entries.insert(key, AgedValue { number, group, value });
        if keys.len() <= self.capacity {
            return None;
        }
        let (_, oldest) = keys.pop_first()?;
        self.entries.swap_remove(&oldest);
        Some(oldest)
    }

    /// Returns a group, or the default one if there is no room for another.
    fn admitted(&self, group: G) -> G {
        let has_room = self.groups.len() < MAX_OWNERS_PER_FRAMEWORK || self.groups.contains_key(&group);
        if has_room { group } else { G::default() }
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        let AgedValue { number, group, value } = self.entries.swap_remove(key)?;
        let keys = self.groups.get_mut(&group).expect("an entry must be in its group");
        keys.remove(&number);
        if keys.is_empty() {
            self.groups.remove(&group);
        }
        Some(value)
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|entry| &entry.value)
    }

    /// Returns an entry. Changing it does not affect its age.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.entries.get_mut(key).map(|entry| &mut entry.value)
    }

    pub fn contains_key(&self, key: &K) -> bool {
        self.entries.contains_key(key)
    }

    /// Returns all entries in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.entries.iter().map(|(key, entry)| (key, &entry.value))
    }

    /// Reports whether the next entry of a group would replace its oldest.
    pub fn is_full_in(&self, group: &G) -> bool {
        self.groups.get(&self.admitted(group.clone())).map_or(0, BTreeMap::len) >= self.capacity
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
    fn flood_of_one_group_evicts_nothing_of_another() {
        let mut map = BoundedMap::new(2);
        map.insert_in("quiet", 0, ());
        for key in 1..10 {
            map.insert_in("flood", key, ());
        }
        assert!(BTreeMap::from_iter(map.iter()).into_keys().eq(&[0, 8, 9]));
        assert!(map.is_full_in(&"flood") && !map.is_full_in(&"quiet"));
    }

    #[test]
    fn number_of_groups_is_limited() {
        let mut map = BoundedMap::new(1);
        for key in 1..3 * MAX_OWNERS_PER_FRAMEWORK {
            map.insert_in(key, key, ());
        }
        assert_eq!(map.len(), MAX_OWNERS_PER_FRAMEWORK + 1);
    }

    #[test]
    fn replaced_entries_do_not_accumulate() {
        let mut map = BoundedMap::new(3);
        for round in 0..1000 {
            map.insert(round % 2, round);
            assert!(map.groups[&()].len() == map.len() && map.len() <= 2);
        }
        let mut empty = BoundedMap::new(0);
        assert_eq!(empty.insert(1, 1), Some(1));
        assert!(empty.is_empty());
    }
}
