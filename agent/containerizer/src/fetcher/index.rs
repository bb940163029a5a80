//! Index of the cached files. Decides which files to evict; performs no I/O.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use protocol::TeamName;

/// Sizes and users of the cached files, by key. Evicts the least recently used ones of the team that has the most.
#[derive(Debug)]
pub(super) struct Index<K> {
    capacity: u64,
    used: u64,
    /// Incremented with each use, to order the entries by their last use.
    clock: u64,
    entries: BTreeMap<K, Entry>,
    team_of: fn(&K) -> TeamName,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// Number in the name of the file.
    number: u64,
    bytes: u64,
    users: usize,
    used_at: u64,
}

impl<K: Ord + Clone> Index<K> {
    pub(super) fn new(capacity: u64, team_of: fn(&K) -> TeamName) -> Self {
        Self { capacity, used: 0, clock: 0, entries: BTreeMap::new(), team_of }
    }

    /// Returns the total size of all files, in bytes.
    pub(super) fn used(&self) -> u64 {
        self.used
    }

    /// Returns the maximum size of a new file, for which all unused files would be evicted.
    pub(super) fn available(&self) -> u64 {
        let in_use: u64 =
            self.entries.values().filter(|entry| entry.users > 0).map(|entry| entry.bytes).sum();
        self.capacity.saturating_sub(in_use)
    }

    /// Marks a file as used once more. Returns its number.
    pub(super) fn acquire(&mut self, key: &K) -> Option<u64> {
        let entry = self.entries.get_mut(key)?;
        self.clock += 1;
        entry.users += 1;
        entry.used_at = self.clock;
        Some(entry.number)
    }

    /// Ends one use of a file.
    pub(super) fn release(&mut self, key: &K) {
        if let Some(entry) = self.entries.get_mut(key) {
            entry.users = entry.users.saturating_sub(1);
        }
    }

    /// Adds an unused file. Returns the numbers of the files that it replaces, in the order of their
    /// eviction. Returns `None` if the file is too large or the key exists.
    pub(super) fn insert(&mut self, key: K, number: u64, bytes: u64) -> Option<Vec<u64>> {
        if bytes > self.available() || self.entries.contains_key(&key) {
            return None;
        }
        let mut evicted = Vec::new();
        while self.used + bytes > self.capacity {
            let oldest = self.next_to_evict((self.team_of)(&key), bytes)?;
            let entry = self.entries.remove(&oldest)?;
            self.used -= entry.bytes;
            evicted.push(entry.number);
        }
        self.clock += 1;
        self.used += bytes;
        self.entries.insert(key, Entry { number, bytes, users: 0, used_at: self.clock });
        Some(evicted)
    }

    /// Returns the unused file that makes room for a team's new file of this size.
    fn next_to_evict(&self, team: TeamName, bytes: u64) -> Option<K> {
        let mut totals = BTreeMap::from([(team, bytes)]);
        for (key, entry) in &self.entries {
            *totals.entry((self.team_of)(key)).or_default() += entry.bytes;
        }
        let idle = self.entries.iter().filter(|(_, entry)| entry.users == 0);
        let first = idle.min_by_key(|(key, entry)| (Reverse(totals[&(self.team_of)(key)]), entry.used_at));
        first.map(|(key, _)| key.clone())
    }

    /// Removes all unused files, and returns their numbers.
    pub(super) fn evict_unused(&mut self) -> Vec<u64> {
        let mut evicted = Vec::new();
        self.entries.retain(|_, entry| {
            if entry.users == 0 {
                self.used -= entry.bytes;
                evicted.push(entry.number);
            }
            entry.users > 0
        });
        evicted
    }

    /// Removes a key whose file no longer exists.
    pub(super) fn remove(&mut self, key: &K) {
        if let Some(entry) = self.entries.remove(key) {
            self.used -= entry.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn least_recently_used_files_are_evicted_unless_in_use() {
        let mut index = Index::new(10, |_| TeamName::default());
        assert_eq!(index.insert("a", 1, 4), Some(vec![]));
        assert_eq!(index.insert("b", 2, 4), Some(vec![]));
        assert_eq!(index.acquire(&"a"), Some(1));
        assert_eq!(index.available(), 6);
        assert_eq!(index.insert("c", 3, 7), None);
        assert_eq!(index.insert("c", 3, 6), Some(vec![2]));
        index.release(&"a");
        assert_eq!(index.insert("d", 4, 10), Some(vec![1, 3]));
        assert_eq!(index.used(), 10);
        index.remove(&"d");
        assert_eq!((index.used(), index.acquire(&"d")), (0, None));
    }

    #[test]
    fn team_with_the_most_bytes_makes_room() {
        let mut index = Index::new(10, |key: &&str| TeamName::personal(&key[..1]));
        index.insert("a1", 1, 2).unwrap();
        index.insert("b1", 2, 7).unwrap();
        assert_eq!(index.insert("b2", 3, 7), Some(vec![2]));
    }

    proptest! {
        #[test]
        fn capacity_is_never_exceeded(steps in prop::collection::vec((0..6u8, 0..4u8, 0..12u64), 0..60)) {
            let mut index = Index::new(20, |key: &u8| TeamName::personal(&(key % 2).to_string()));
            let mut held: Vec<u8> = Vec::new();
            for (number, (key, step, bytes)) in steps.into_iter().enumerate() {
                match step {
                    0 | 1 => drop(index.insert(key, number as u64, bytes)),
                    2 if index.acquire(&key).is_some() => held.push(key),
                    _ => if let Some(key) = held.pop() { index.release(&key) },
                }
                prop_assert!(index.used() <= 20);
                prop_assert_eq!(index.used(), index.entries.values().map(|entry| entry.bytes).sum::<u64>());
                for key in &held {
                    prop_assert!(index.entries.contains_key(key), "evicted while in use");
                }
            }
        }
    }
}
