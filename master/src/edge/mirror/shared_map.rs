//! An ordered map whose copies share their content. Copying it copies two words; a change copies only the affected
//! chunk, if another copy still uses it.

use std::sync::Arc;

/// Maximum number of entries in a chunk. Not in Mesos: changing a shared chunk takes some microseconds.
const MAX_CHUNK_ENTRIES: usize = 256;

/// An ordered map with cheap copies. Keys and values should be cheap to clone.
#[derive(Clone, Debug)]
pub struct SharedMap<K, V> {
    /// Sorted by key; no chunk is empty.
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
}

/// Entries sorted by key.
type Chunk<K, V> = Arc<Vec<(K, V)>>;

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { chunks: Arc::default(), len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the map is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the value of a key.
    pub fn get(&self, key: &K) -> Option<&V> {
        let part = self.chunks.get(self.chunk_of(key))?;
        let at = part.binary_search_by(|(own, _)| own.cmp(key)).ok()?;
        Some(&part[at].1)
    }

    /// Returns the mutable value of a key.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let index = self.chunk_of(key);
        let at = self.chunks.get(index)?.binary_search_by(|(own, _)| own.cmp(key)).ok()?;
        let part = Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[index]);
        Some(&mut part[at].1)
    }

    /// Inserts an entry and returns the replaced value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        // A key that is larger than all others belongs to the last chunk.
        let index = self.chunk_of(&key).min(self.chunks.len().saturating_sub(1));
        let parts = Arc::make_mut(&mut self.chunks);
        let Some(shared) = parts.get_mut(index) else {
            parts.push(Arc::new(vec![(key, value)]));
            self.len += 1;
            return None;
        };
        let part = Arc::make_mut(shared);
        match part.binary_search_by(|(own, _)| own.cmp(&key)) {
            Ok(at) => Some(std::mem::replace(&mut part[at].1, value)),
            Err(at) => {
                part.insert(at, (key, value));
                self.len += 1;
                if part.len() > MAX_CHUNK_ENTRIES {
                    let rest = part.split_off(MAX_CHUNK_ENTRIES / 2);
                    parts.insert(index + 1, Arc::new(rest));
                }
                None
            }
        }
    }

    /// Removes an entry.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let index = self.chunk_of(key);
        let at = self.chunks.get(index)?.binary_search_by(|(own, _)| own.cmp(key)).ok()?;
        let parts = Arc::make_mut(&mut self.chunks);
        let part = Arc::make_mut(&mut parts[index]);
        let (_, value) = part.remove(at);
        self.len -= 1;
        if part.is_empty() {
            parts.remove(index);
        } else if index + 1 < parts.len()
            && parts[index].len() + parts[index + 1].len() <= MAX_CHUNK_ENTRIES / 2
        {
            let next = parts.remove(index + 1);
            Arc::make_mut(&mut parts[index]).extend(next.iter().cloned());
        }
        Some(value)
    }

    /// Returns the entries sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.chunks.iter().flat_map(|part| part.iter().map(|(key, value)| (key, value)))
    }

    /// Returns the values sorted by key.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the index of the chunk for a key, or the number of chunks if the key is larger than all others.
    fn chunk_of(&self, key: &K) -> usize {
        self.chunks.partition_point(|part| part.last().is_some_and(|(last, _)| last < key))
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut shared_map = Self::default();
        for (key, value) in entries {
            shared_map.insert(key, value);
        }
        shared_map
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use libactor::Random;

    use super::*;

    fn entries(shared_map: &SharedMap<u64, u64>) -> Vec<(u64, u64)> {
        shared_map.iter().map(|(key, value)| (*key, *value)).collect()
    }

    #[test]
    fn shared_map_behaves_like_an_ordered_map() {
        let mut shared_map = SharedMap::default();
        let mut map = BTreeMap::new();
        let mut random = Random::new(1);
        let mut copies = Vec::new();
        for step in 0..40_000_u64 {
            let key = random.below(3000);
            // The map grows, shrinks to almost nothing, and grows again.
            let put = if (step / 10_000) % 2 == 0 { 700 } else { 100 };
            if random.chance(put) {
                assert_eq!(shared_map.insert(key, step), map.insert(key, step));
            } else if random.chance(500) {
                assert_eq!(shared_map.remove(&key), map.remove(&key));
            } else if let Some(value) = shared_map.get_mut(&key) {
                *value += 1;
                *map.get_mut(&key).unwrap() += 1;
            }
            assert_eq!((shared_map.get(&key), shared_map.len()), (map.get(&key), map.len()));
            if step % 5000 == 0 {
                copies.push((shared_map.clone(), map.clone()));
            }
        }
        copies.push((shared_map, map));
        for (shared_map, map) in copies {
            assert_eq!(entries(&shared_map), map.into_iter().collect::<Vec<_>>());
            assert!(shared_map.chunks.iter().all(|part| (1..=MAX_CHUNK_ENTRIES).contains(&part.len())));
            let small = shared_map
                .chunks
                .windows(2)
                .filter(|pair| pair[0].len() + pair[1].len() <= MAX_CHUNK_ENTRIES / 4);
            assert!(small.count() <= 2, "parts that were emptied are merged");
        }
    }

    #[test]
    fn copies_are_independent() {
        let mut shared_map: SharedMap<u64, u64> = (0..1000).map(|key| (key, 0)).collect();
        let copy = shared_map.clone();
        assert!(Arc::ptr_eq(&copy.chunks, &shared_map.chunks));
        *shared_map.get_mut(&500).unwrap() = 1;
        shared_map.remove(&1);
        shared_map.insert(5000, 1);
        assert_eq!((copy.len(), copy.get(&500), copy.get(&1)), (1000, Some(&0), Some(&0)));
        assert_eq!(shared_map.len(), 1000);
        let shared =
            copy.chunks.iter().filter(|part| shared_map.chunks.iter().any(|other| Arc::ptr_eq(part, other)));
        assert!(shared.count() + 3 >= copy.chunks.len(), "three parts at most are copied");
    }
}
