//! An ordered map that remembers which entries have to be stored, and how much space each team uses.

use std::cell::{Cell, Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::ops::{Deref, RangeBounds};
use std::sync::Arc;

use api::job_file::JobId;
use protocol::TeamName;
use serde::Serialize;

use super::indexes::{NoIndex, RecordIndex};
use super::keys::{JobKey, RecordKey};

/// Size of a stored record besides its key and its JSON, in bytes.
const RECORD_OVERHEAD_BYTES: u64 = 64;

/// Returns the size for which a record is charged, in bytes.
pub(crate) fn record_bytes(key: &impl RecordKey, record: &impl Serialize) -> u64 {
    let json = serde_json::to_vec(record).expect("records must have only textual and numeric keys");
    stored_bytes(&key.to_string(), json.len())
}

fn stored_bytes(key: &str, json_bytes: usize) -> u64 {
    (key.len() + json_bytes) as u64 + RECORD_OVERHEAD_BYTES
}

/// A record whose size counts towards the limit of its team.
pub trait ChargedRecord: Serialize {
    /// Whether a cluster can have millions of such records. Only their tables are loaded in bulk, which compiles two sorts
    /// and a further kind of map for each table.
    const IS_NUMEROUS: bool = false;

    /// Returns the further charge for memory that is out of proportion to the stored form, in stored bytes.
    fn memory_charge(&self) -> u64 {
        0
    }
}

impl<T: ChargedRecord> ChargedRecord for Arc<T> {
    const IS_NUMEROUS: bool = T::IS_NUMEROUS;

    fn memory_charge(&self) -> u64 {
        T::memory_charge(self)
    }
}

/// The records of one team in a table.
#[derive(Debug)]
struct TeamRecords<K> {
    /// The size of each record at its insertion or its last write, in bytes.
    sizes: BTreeMap<K, u64>,
    bytes: u64,
}

#[derive(Debug)]
struct RestoredRecord<K, V> {
    key: K,
    value: V,
    bytes: u64,
}

/// The records that were lent for an edit, and whose entries in the index may therefore be outdated.
#[derive(Debug)]
enum Unindexed<K, F> {
    One { key: K, old_facts: F },
    All,
}

/// An iterator that counts the visits of a table's records.
#[derive(Clone, Debug)]
pub struct CountedScan<'a, T> {
    records: T,
    visits: &'a Cell<u64>,
}

impl<T: Iterator> Iterator for CountedScan<'_, T> {
    type Item = T::Item;

    fn next(&mut self) -> Option<T::Item> {
        self.records.next().inspect(|_| self.visits.set(self.visits.get() + 1))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.records.size_hint()
    }
}

impl<T: DoubleEndedIterator> DoubleEndedIterator for CountedScan<'_, T> {
    fn next_back(&mut self) -> Option<T::Item> {
        self.records.next_back().inspect(|_| self.visits.set(self.visits.get() + 1))
    }
}

impl<T: ExactSizeIterator> ExactSizeIterator for CountedScan<'_, T> {}

/// Records by key. Everybody may read them as a map, but only the machine changes them.
#[derive(Debug)]
pub struct Table<K, V, I: RecordIndex<K, V> = NoIndex> {
    entries: BTreeMap<K, V>,
    /// Empty except while the records are loaded.
    restored: Vec<RestoredRecord<K, V>>,
    changed: BTreeSet<K>,
    /// The changed records that were not edited since their insertion, so that their sizes are known.
    measured: BTreeSet<K>,
    /// The jobs whose records have changed since their last reviews. Absent unless this table marks jobs for review.
    pub(super) unreviewed: Option<BTreeSet<JobId>>,
    /// Number of changes, including those that are not stored.
    edits: u64,
    teams: BTreeMap<TeamName, TeamRecords<K>>,
    /// Sum of the sizes of all teams.
    total_bytes: u64,
    /// The table cannot see the end of an edit, so the next access updates the index, even if that access only reads.
    index: RefCell<I>,
    unindexed: RefCell<Option<Unindexed<K, I::Facts>>>,
    /// Number of records that scans have visited.
    visits: Cell<u64>,
}

impl<K, V, I: RecordIndex<K, V>> Default for Table<K, V, I> {
    fn default() -> Self {
        Self {
            entries: BTreeMap::new(),
            restored: Vec::new(),
            changed: BTreeSet::new(),
            measured: BTreeSet::new(),
            unreviewed: None,
            edits: 0,
            teams: BTreeMap::new(),
            total_bytes: 0,
            index: RefCell::default(),
            unindexed: RefCell::new(None),
            visits: Cell::new(0),
        }
    }
}

impl<K, V, I: RecordIndex<K, V>> Deref for Table<K, V, I> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.entries
    }
}

impl<K: Ord, V, I: RecordIndex<K, V>> Table<K, V, I> {
    /// Returns the index of the present records.
    pub(crate) fn summary(&self) -> Ref<'_, I> {
        self.update_index();
        self.index.borrow()
    }

    fn update_index(&self) {
        match self.unindexed.take() {
            Some(Unindexed::One { key, old_facts }) => {
                let facts = I::facts(&self.entries[&key]);
                if facts != old_facts {
                    let mut index = self.index.borrow_mut();
                    index.remove(&key, old_facts);
                    index.add(&key, facts);
                }
            }
            Some(Unindexed::All) => *self.index.borrow_mut() = self.derive_index(),
            None => {}
        }
    }

    fn derive_index(&self) -> I {
        let mut index = I::default();
        for (key, record) in &self.entries {
            index.add(key, I::facts(record));
        }
        index
    }

    pub(super) fn check_index(&self) {
        assert_eq!(*self.summary(), self.derive_index(), "an index must describe the records");
    }

    /// Returns an existing record as a part of a scan.
    pub fn visit(&self, key: &K) -> &V {
        self.count_visits(1);
        &self.entries[key]
    }

    /// Returns all records in ascending order. Unlike the method of the map, it counts the visits.
    pub fn values(&self) -> CountedScan<'_, btree_map::Values<'_, K, V>> {
        CountedScan { records: self.entries.values(), visits: &self.visits }
    }

    /// As [`Self::values`], for the keys.
    pub fn keys(&self) -> CountedScan<'_, btree_map::Keys<'_, K, V>> {
        CountedScan { records: self.entries.keys(), visits: &self.visits }
    }

    /// As [`Self::values`], with the keys.
    pub fn iter(&self) -> CountedScan<'_, btree_map::Iter<'_, K, V>> {
        CountedScan { records: self.entries.iter(), visits: &self.visits }
    }

    /// As [`Self::iter`], for a range of keys.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(
        &self,
        keys: R,
    ) -> CountedScan<'_, btree_map::Range<'_, K, V>>
    where
        K: std::borrow::Borrow<Q>,
    {
        CountedScan { records: self.entries.range(keys), visits: &self.visits }
    }

    pub(super) fn count_visits(&self, records: usize) {
        self.visits.set(self.visits.get() + records as u64);
    }

    pub(super) fn visits(&self) -> u64 {
        self.visits.get()
    }
}

impl<V, I: RecordIndex<JobId, V>> Table<JobId, V, I> {
    /// Returns the names in a team that start with a text, in ascending order.
    pub fn names_in<'a>(
        &'a self,
        team: &TeamName,
        start: &str,
    ) -> impl Iterator<Item = &'a JobId> + use<'a, V, I> {
        let range = JobId::from(start)..JobId::from(format!("{start}{}", char::MAX));
        self.teams.get(team).map(|own| own.sizes.range(range)).into_iter().flatten().map(|(name, _)| name)
    }
}

impl<K: JobKey, V: ChargedRecord, I: RecordIndex<K, V>> Table<K, V, I> {
    /// Returns the records of a job in ascending order.
    pub fn of(&self, job: &JobId) -> impl DoubleEndedIterator<Item = (&K, &V)> + Clone + use<'_, K, V, I> {
        self.range(K::all_of(job))
    }

    /// Reports whether a job has any record.
    pub fn has_any(&self, job: &JobId) -> bool {
        self.of(job).next().is_some()
    }

    pub(crate) fn keys_of(&self, job: &JobId) -> Vec<K> {
        self.keys_of_where(job, |_| true)
    }

    pub(crate) fn keys_of_where(&self, job: &JobId, is_wanted: impl Fn(&V) -> bool) -> Vec<K> {
        self.of(job).filter(|(_, record)| is_wanted(record)).map(|(key, _)| key.clone()).collect()
    }

    pub(crate) fn remove_all_of(&mut self, job: &JobId) {
        for key in self.keys_of(job) {
            self.remove(&key);
        }
    }
}

impl<K: RecordKey, V: ChargedRecord, I: RecordIndex<K, V>> Table<K, V, I> {
    /// Returns the teams that have a record.
    pub fn teams(&self) -> impl ExactSizeIterator<Item = &TeamName> {
        self.teams.keys()
    }

    pub(crate) fn keys_in(&self, team: &TeamName) -> impl Iterator<Item = &K> {
        self.teams.get(team).into_iter().flat_map(|own| own.sizes.keys()).inspect(|_| self.count_visits(1))
    }

    pub(crate) fn count_in(&self, team: &TeamName) -> u64 {
        self.teams.get(team).map_or(0, |own| own.sizes.len() as u64)
    }

    pub(crate) fn bytes_in(&self, team: &TeamName) -> u64 {
        self.teams.get(team).map_or(0, |own| own.bytes)
    }

    pub(crate) fn total_bytes(&self) -> u64 {
        self.total_bytes
    }

    /// Returns the size of an existing record, in bytes.
    pub(crate) fn bytes_of(&self, key: &K) -> u64 {
        self.teams[&key.team()].sizes[key]
    }

    /// Charges the present size of a record to its team, in place of the previous size.
    fn charge(&mut self, key: &K) {
        let size = self.entries.get(key).map(|record| record_bytes(key, record) + record.memory_charge());
        self.replace_size(key, size);
    }

    fn replace_size(&mut self, key: &K, size: Option<u64>) {
        self.edits += 1;
        let team = key.team();
        let own = self.teams.entry(team.clone()).or_insert(TeamRecords { sizes: BTreeMap::new(), bytes: 0 });
        let previous = own.sizes.remove(key).unwrap_or(0);
        own.bytes -= previous;
        self.total_bytes -= previous;
        if let Some(size) = size {
            own.bytes += size;
            self.total_bytes += size;
            own.sizes.insert(key.clone(), size);
        } else if own.sizes.is_empty() {
            self.teams.remove(&team);
        }
    }

    /// Returns copies of some keys, so that the caller can change the table while it visits them.
    pub(crate) fn keys_where(&self, is_wanted: impl Fn(&V) -> bool) -> Vec<K> {
        self.count_visits(self.entries.len());
        self.entries.iter().filter(|(_, record)| is_wanted(record)).map(|(key, _)| key.clone()).collect()
    }

    /// Adds a key to the next write, and marks its job for review.
    fn note_change(&mut self, key: &K) {
        self.changed.insert(key.clone());
        if let Some(unreviewed) = &mut self.unreviewed
            && let Some(job) = key.job()
        {
            unreviewed.insert(job.clone());
        }
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        self.note_change(&key);
        self.measured.insert(key.clone());
        self.insert_in_memory(key, value);
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        self.update_index();
        let value = self.entries.remove(key)?;
        self.index.get_mut().remove(key, I::facts(&value));
        self.note_change(key);
        self.charge(key);
        Some(value)
    }

    pub(crate) fn retain(&mut self, is_needed: impl Fn(&V) -> bool) {
        for key in self.keys_where(|record| !is_needed(record)) {
            self.remove(&key);
        }
    }

    /// Returns an existing record for a change.
    pub(crate) fn edit(&mut self, key: &K) -> &mut V {
        self.persist(key);
        self.edit_in_memory(key)
    }

    /// As [`Self::edit`], for a field on which no review depends, or if the caller plans the review.
    pub(crate) fn edit_without_review(&mut self, key: &K) -> &mut V {
        self.changed.insert(key.clone());
        self.edit_in_memory(key)
    }

    /// Adds a record to the next write.
    pub(crate) fn persist(&mut self, key: &K) {
        self.edits += 1;
        self.note_change(key);
    }

    /// Returns an existing record for a change that need not survive a failover. It marks no job for review.
    pub(crate) fn edit_in_memory(&mut self, key: &K) -> &mut V {
        self.edits += 1;
        self.update_index();
        self.measured.remove(key);
        let record = self.entries.get_mut(key).expect("an edited record must exist");
        *self.unindexed.get_mut() = Some(Unindexed::One { key: key.clone(), old_facts: I::facts(record) });
        record
    }

    /// Returns all records for changes that need not survive a failover.
    pub(crate) fn edit_all_in_memory(&mut self) -> btree_map::ValuesMut<'_, K, V> {
        self.edits += 1;
        *self.unindexed.get_mut() = Some(Unindexed::All);
        self.measured.clear();
        self.entries.values_mut()
    }

    /// Collects a stored record for [`Self::finish_restore`], without serializing it again for its size. Returns whether
    /// its key is well-formed.
    pub(crate) fn restore(&mut self, key: &str, value: V, json_bytes: usize) -> bool {
        let bytes = stored_bytes(key, json_bytes) + value.memory_charge();
        let Some(key) = K::parse(key) else { return false };
        self.restored.push(RestoredRecord { key, value, bytes });
        true
    }

    /// Adds the collected records.
    pub(super) fn finish_restore(&mut self) {
        let restored = std::mem::take(&mut self.restored);
        if V::IS_NUMEROUS {
            self.load_in_bulk(restored);
        } else {
            for RestoredRecord { key, value, bytes } in restored {
                self.replace_size(&key, Some(bytes));
                self.entries.insert(key, value);
            }
        }
        *self.unindexed.get_mut() = Some(Unindexed::All);
    }

    /// Builds each map at once, which needs no searches and gives full nodes.
    fn load_in_bulk(&mut self, restored: Vec<RestoredRecord<K, V>>) {
        let mut by_team: BTreeMap<TeamName, Vec<_>> = BTreeMap::new();
        for record in &restored {
            by_team.entry(record.key.team()).or_default().push((record.key.clone(), record.bytes));
        }
        for (team, sizes) in by_team {
            let own = self.teams.entry(team).or_insert(TeamRecords { sizes: BTreeMap::new(), bytes: 0 });
            own.sizes.append(&mut sizes.into_iter().collect());
            own.bytes = own.sizes.values().sum();
        }
        self.total_bytes = self.teams.values().map(|own| own.bytes).sum();
        self.entries.append(&mut restored.into_iter().map(|record| (record.key, record.value)).collect());
    }

    /// Adds the records of another table, whose keys are all new, without writing them.
    pub(super) fn absorb(&mut self, other: Self) {
        self.update_index();
        self.edits += 1;
        self.total_bytes += other.total_bytes;
        for (team, added) in other.teams {
            let own = self.teams.entry(team).or_insert(TeamRecords { sizes: BTreeMap::new(), bytes: 0 });
            own.bytes += added.bytes;
            own.sizes.extend(added.sizes);
        }
        for (key, value) in other.entries {
            self.index.get_mut().add(&key, I::facts(&value));
            self.entries.insert(key, value);
        }
    }

    /// Adds a record without writing it.
    pub(crate) fn insert_in_memory(&mut self, key: K, value: V) {
        self.update_index();
        let facts = I::facts(&value);
        if let Some(old) = self.entries.insert(key.clone(), value) {
            self.index.get_mut().remove(&key, I::facts(&old));
        }
        self.index.get_mut().add(&key, facts);
        self.charge(&key);
    }

    pub(crate) fn edits(&self) -> u64 {
        self.edits
    }

    pub(crate) fn has_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Returns the changed keys in descending order, so that a run precedes its scheduled job.
    pub(super) fn take_changed_keys(&mut self) -> Vec<K> {
        let keys = std::mem::take(&mut self.changed);
        let measured = std::mem::take(&mut self.measured);
        for key in keys.difference(&measured) {
            self.charge(key);
        }
        keys.into_iter().rev().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize)]
    struct CostlyRecord;

    impl ChargedRecord for CostlyRecord {
        fn memory_charge(&self) -> u64 {
            1000
        }
    }

    #[test]
    fn each_kind_of_scan_counts_its_visits() {
        let mut table = Table::<JobId, CostlyRecord>::default();
        table.insert(JobId::from("a"), CostlyRecord);
        assert!(table.iter().next().is_some() && table.keys().next().is_some());
        assert!(table.values().next().is_some() && table.range(JobId::from("a")..).next_back().is_some());
        assert_eq!(table.visits(), 4);
    }

    #[test]
    fn total_includes_the_memory_of_the_present_records_of_all_teams() {
        let mut table = Table::<JobId, CostlyRecord>::default();
        for name in ["a@x", "a@x", "a@y", "a@z"] {
            table.insert(JobId::from(name), CostlyRecord);
        }
        table.remove(&JobId::from("a@z"));
        assert_eq!(table.total_bytes(), 2 * (record_bytes(&JobId::from("a@x"), &CostlyRecord) + 1000));
    }
}
