//! An ordered map whose copies share their content. Copying it copies two words; a change copies only the affected
//! chunk, if another copy still uses it.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Maximum number of entries in a chunk. Not in Mesos: changing a shared chunk takes some microseconds.
const MAX_CHUNK_ENTRIES: usize = 256;
/// Number of entries by which a full chunk grows. Doubling would leave up to half of the memory unused.
const CHUNK_GROWTH: usize = 16;

#[cfg(test)]
thread_local! {
    /// Number of entries that iterators have returned.
    pub(crate) static VISITED_ENTRIES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// An ordered map with cheap copies. Keys and values should be cheap to clone.
#[derive(Clone)]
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
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    /// Returns the stored key and its value.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let part = self.chunks.get(self.chunk_of(key))?;
        let at = part.binary_search_by(|(own, _)| own.borrow().cmp(key)).ok()?;
        let (key, value) = &part[at];
        Some((key, value))
    }

    /// Returns the mutable value of a key.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let index = self.chunk_of(key);
        let at = self.chunks.get(index)?.binary_search_by(|(own, _)| own.borrow().cmp(key)).ok()?;
        let part = Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[index]);
        Some(&mut part[at].1)
    }

    /// Reports whether a key has a value.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Returns the mutable value of a key, after inserting the default if there is none.
    pub fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        if !self.contains_key(&key) {
            self.insert(key.clone(), V::default());
        }
        self.get_mut(&key).expect("the key must exist")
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
                if part.len() == part.capacity() {
                    part.reserve_exact(CHUNK_GROWTH.min(part.len()));
                }
                part.insert(at, (key, value));
                self.len += 1;
                if part.len() > MAX_CHUNK_ENTRIES {
                    let rest = part.split_off(MAX_CHUNK_ENTRIES / 2);
                    part.shrink_to_fit();
                    parts.insert(index + 1, Arc::new(rest));
                }
                None
            }
        }
    }

    /// Removes an entry.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let index = self.chunk_of(key);
        let at = self.chunks.get(index)?.binary_search_by(|(own, _)| own.borrow().cmp(key)).ok()?;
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
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> + Clone {
        entries_of(&self.chunks, 0)
    }

    /// Returns the sorted entries from a key on. `is_before` must hold for exactly the smaller keys.
    pub fn iter_from(&self, is_before: impl Fn(&K) -> bool) -> impl Iterator<Item = (&K, &V)> {
        let index = self.chunks.partition_point(|part| part.last().is_some_and(|(last, _)| is_before(last)));
        let skipped =
            self.chunks.get(index).map_or(0, |part| part.partition_point(|(key, _)| is_before(key)));
        entries_of(&self.chunks[index..], skipped)
    }

    /// Returns the sorted keys.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Returns the sorted keys whose values differ from those in `older`, with their values in this map. Chunks that the two share
    /// are skipped.
    pub fn differences<'a>(&'a self, older: &'a Self) -> impl Iterator<Item = (&'a K, Option<&'a V>)>
    where
        V: PartialEq,
    {
        let mut new = ChunkCursor { chunks: &self.chunks, at: 0 };
        let mut old = ChunkCursor { chunks: &older.chunks, at: 0 };
        std::iter::from_fn(move || {
            loop {
                new.skip_shared(&mut old);
                let order = match (new.peek(), old.peek()) {
                    (None, None) => return None,
                    (Some(_), None) => Ordering::Less,
                    (None, Some(_)) => Ordering::Greater,
                    (Some((key, _)), Some((old_key, _))) => key.cmp(old_key),
                };
                if order == Ordering::Greater {
                    return old.advance().map(|(key, _)| (key, None));
                }
                let (key, value) = new.advance()?;
                if order == Ordering::Less || old.advance()?.1 != *value {
                    return Some((key, Some(value)));
                }
            }
        })
    }

    /// Inserts or removes an entry, and returns its previous value.
    pub fn set(&mut self, key: K, value: Option<V>) -> Option<V> {
        match value {
            Some(value) => self.insert(key, value),
            None => self.remove(&key),
        }
    }

    /// Returns the number of entries whose memory another copy does not share. Tests measure changes with it.
    pub fn unshared_len(&self, other: &Self) -> usize {
        let own = self.chunks.iter().filter(|part| !other.chunks.iter().any(|one| Arc::ptr_eq(part, one)));
        own.map(|part| part.len()).sum()
    }

    /// Returns the values sorted by key.
    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the index of the chunk for a key, or the number of chunks if the key is larger than all others.
    fn chunk_of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.chunks.partition_point(|part| part.last().is_some_and(|(last, _)| last.borrow() < key))
    }
}

impl<A: Ord + Clone, B: Ord + Clone> SharedMap<(A, B), ()> {
    /// Looks up a value in an index of pairs. Returns the sorted second elements of the pairs that start with it.
    pub fn paired_with(&self, first: A) -> impl Iterator<Item = &B> {
        let start = first.clone();
        let pairs = self.iter_from(move |(own, _)| *own < start).map(|(pair, ())| pair);
        pairs.take_while(move |(own, _)| *own == first).map(|(_, second)| second)
    }
}

fn entries_of<K, V>(chunks: &[Chunk<K, V>], skipped: usize) -> impl Iterator<Item = (&K, &V)> + Clone {
    chunks.iter().flat_map(|part| part.iter()).skip(skipped).map(|(key, value)| {
        #[cfg(test)]
        VISITED_ENTRIES.set(VISITED_ENTRIES.get() + 1);
        (key, value)
    })
}

/// A position in a map.
struct ChunkCursor<'a, K, V> {
    /// The current chunk and the later ones.
    chunks: &'a [Chunk<K, V>],
    at: usize,
}

impl<'a, K, V> ChunkCursor<'a, K, V> {
    fn peek(&self) -> Option<&'a (K, V)> {
        self.chunks.first()?.get(self.at)
    }

    fn advance(&mut self) -> Option<&'a (K, V)> {
        #[cfg(test)]
        VISITED_ENTRIES.set(VISITED_ENTRIES.get() + 1);
        let entry = self.peek()?;
        self.at += 1;
        if self.at == self.chunks[0].len() {
            self.chunks = &self.chunks[1..];
            self.at = 0;
        }
        Some(entry)
    }

    /// Moves both cursors past the chunks that they share.
    fn skip_shared(&mut self, other: &mut Self) {
        if self.at == 0 && other.at == 0 {
            let shared = self
                .chunks
                .iter()
                .zip(other.chunks)
                .take_while(|(own, other)| Arc::ptr_eq(own, other))
                .count();
            self.chunks = &self.chunks[shared..];
            other.chunks = &other.chunks[shared..];
        }
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.differences(other).next().is_none()
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Eq for SharedMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(entries_of(&self.chunks, 0)).finish()
    }
}

impl<K: Serialize, V: Serialize> Serialize for SharedMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.len))?;
        for (key, value) in entries_of(&self.chunks, 0) {
            map.serialize_entry(key, value)?;
        }
        map.end()
    }
}

impl<'de, K: Ord + Clone + Deserialize<'de>, V: Clone + Deserialize<'de>> Deserialize<'de>
    for SharedMap<K, V>
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(BTreeMap::<K, V>::deserialize(deserializer)?.into_iter().collect())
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
            assert_eq!(shared_map.iter_from(|own| *own < key).next(), map.range(key..).next());
            if step % 5000 == 0 {
                copies.push((shared_map.clone(), map.clone()));
            }
        }
        copies.push((shared_map, map));
        for (newer, _) in &copies {
            for (older, _) in &copies {
                let mut patched = older.clone();
                for (key, value) in newer.differences(older) {
                    assert_ne!(older.get(key), value);
                    patched.set(*key, value.copied());
                }
                assert_eq!(entries(&patched), entries(newer));
            }
        }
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
    fn growing_map_has_little_unused_memory() {
        for stride in [1, 7919] {
            let shared_map: SharedMap<u64, u64> = (0..10_000).map(|key| (key * stride % 10_000, 0)).collect();
            let capacity: usize = shared_map.chunks.iter().map(|part| part.capacity()).sum();
            assert!(capacity < 11_300, "{capacity}");
            assert_eq!(shared_map, (0..10_000).map(|key| (key, 0)).collect());
        }
    }

    #[test]
    fn copies_are_independent() {
        let mut shared_map: SharedMap<u64, u64> = (0..1000).map(|key| (key, 0)).collect();
        let copy = shared_map.clone();
        assert!(Arc::ptr_eq(&copy.chunks, &shared_map.chunks));
        *shared_map.get_mut(&500).unwrap() = 1;
        assert_ne!(shared_map, copy);
        shared_map.remove(&1);
        shared_map.insert(5000, 1);
        assert_eq!((copy.len(), copy.get(&500), copy.get(&1)), (1000, Some(&0), Some(&0)));
        assert_eq!(shared_map.len(), 1000);
        let shared =
            copy.chunks.iter().filter(|part| shared_map.chunks.iter().any(|other| Arc::ptr_eq(part, other)));
        assert!(shared.count() + 3 >= copy.chunks.len(), "three parts at most are copied");
    }
}
