//! The key-value store of frameworks. [`protocol::store`] describes its semantics.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use access::SharedMap;
use bytes::Bytes;
use protocol::store::{MAX_TRANSACTION_BYTES, StoreEntry, StoreError, StorePage, Transaction, entry_bytes};
use serde::{Deserialize, Serialize};

use super::State;
use crate::limits::{MAX_STORE_BYTES, MAX_WATCHED_KEYS};

/// The owner of the keys of all administrators. No principal has this name.
pub const ADMINISTRATORS: &str = "";
/// Start of the administrators' keys under which the scheduler stores its jobs. `NAME@TEAM` follows.
pub const JOBS: &str = "jobs/jobs/";
/// Start of the owner of the keys of a team's actor services. The name of no team or principal starts with a colon.
pub const ACTOR_SERVICES: &str = "::";
/// Maximum number of principals with keys, besides the administrators.
const MAX_KEYSPACES: usize = 1000;

/// A transaction of a principal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreWrite {
    /// A principal, or [`ADMINISTRATORS`].
    pub owner: String,
    /// Maximum size of the owner's entries, in bytes. The leader sets it, so that replicas with other flags agree.
    pub quota: u64,
    pub transaction: Transaction,
}

/// The keys of one owner. Copies share their entries, so a write during a snapshot copies few of them.
#[derive(Clone, Debug, Default)]
pub struct Keyspace {
    pub revision: u64,
    /// Revision of the last transaction that removed a key.
    pub(super) last_removal: u64,
    /// Keys and values, with their versions.
    entries: SharedMap<KeyWithValue, u64>,
    /// Size of all entries.
    bytes: u64,
}

/// A key and its value in one allocation. Only the key is compared.
#[derive(Clone, Debug)]
struct KeyWithValue {
    content: Arc<[u8]>,
    key_bytes: usize,
}

impl KeyWithValue {
    fn new(key: &str, value: &[u8]) -> Self {
        Self { content: [key.as_bytes(), value].concat().into(), key_bytes: key.len() }
    }

    fn key(&self) -> &[u8] {
        &self.content[..self.key_bytes]
    }

    fn entry(&self, version: u64) -> StoreEntry {
        let key = String::from_utf8_lossy(self.key()).into_owned();
        let value = Bytes::from_owner(self.content.clone()).slice(self.key_bytes..);
        StoreEntry { key, value, version }
    }
}

impl Borrow<[u8]> for KeyWithValue {
    fn borrow(&self) -> &[u8] {
        self.key()
    }
}

impl Ord for KeyWithValue {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(other.key())
    }
}

impl PartialOrd for KeyWithValue {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for KeyWithValue {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for KeyWithValue {}

impl PartialEq for Keyspace {
    fn eq(&self, other: &Self) -> bool {
        self.revision == other.revision
            && self.last_removal == other.last_removal
            && self.entries().eq(other.entries())
    }
}

impl Eq for Keyspace {}

impl Keyspace {
    /// Returns the number of keys.
    pub fn key_count(&self) -> usize {
        self.entries.len()
    }

    /// Returns the size of all entries, in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the entries from the key `first` to the key `last`.
    pub fn between(&self, first: String, last: String) -> impl Iterator<Item = StoreEntry> {
        let from_first = self.entries.iter_from(move |stored: &KeyWithValue| stored.key() < first.as_bytes());
        from_first
            .take_while(move |(stored, _)| stored.key() <= last.as_bytes())
            .map(|(stored, version)| stored.entry(*version))
    }

    /// Returns the entry of a key as a page.
    pub fn get(&self, key: &str) -> StorePage {
        StorePage { revision: self.revision, entries: Vec::from_iter(self.entry(key)), more: false }
    }

    /// Returns the first entries whose keys start with `prefix` and follow `after`.
    pub fn list(&self, prefix: &str, after: &str) -> StorePage {
        let mut page = StorePage { revision: self.revision, ..StorePage::default() };
        let mut bytes = 0;
        for (stored, version) in self.range(prefix, after) {
            let entry = stored.entry(*version);
            bytes += entry_bytes(&entry.key, &entry.value);
            if bytes > MAX_TRANSACTION_BYTES {
                page.more = true;
                break;
            }
            page.entries.push(entry);
        }
        page
    }

    /// Reports whether a key with this prefix may have changed after a revision. If the prefix has many keys, that holds
    /// after every transaction.
    pub fn has_changed(&self, prefix: &str, revision: u64) -> bool {
        if self.revision <= revision {
            return false;
        }
        let mut versions = self.range(prefix, "").map(|(_, version)| *version);
        self.last_removal > revision
            || versions.by_ref().take(MAX_WATCHED_KEYS).any(|version| version > revision)
            || versions.next().is_some()
    }

    pub(super) fn entry(&self, key: &str) -> Option<StoreEntry> {
        self.entries.get_key_value(key.as_bytes()).map(|(stored, version)| stored.entry(*version))
    }

    /// Returns the version of a key, or 0 if it does not exist.
    pub(super) fn version(&self, key: &str) -> u64 {
        self.entries.get(key.as_bytes()).copied().unwrap_or(0)
    }

    /// Returns all entries, sorted by key.
    pub(super) fn entries(&self) -> impl Iterator<Item = StoreEntry> {
        self.entries.iter().map(|(stored, version)| stored.entry(*version))
    }

    /// Adds or replaces an entry.
    pub(super) fn insert(&mut self, key: &str, value: &[u8], version: u64) {
        self.remove(key);
        self.entries.insert(KeyWithValue::new(key, value), version);
        self.bytes += entry_bytes(key, value) as u64;
    }

    /// Gives all entries the present revision, so that no transaction succeeds that expects an earlier version.
    pub(crate) fn renew_versions(&mut self) {
        for entry in Vec::from_iter(self.entries()) {
            self.insert(&entry.key, &entry.value, self.revision);
        }
    }

    /// Removes an entry, and reports whether it existed.
    fn remove(&mut self, key: &str) -> bool {
        let Some(bytes) = self.size_of(key) else { return false };
        self.entries.remove(key.as_bytes());
        self.bytes -= bytes;
        true
    }

    fn size_of(&self, key: &str) -> Option<u64> {
        let (stored, _) = self.entries.get_key_value(key.as_bytes())?;
        Some(entry_bytes(key, &stored.content[stored.key_bytes..]) as u64)
    }

    /// Returns a copy with only these keys.
    pub(super) fn with_only(&self, keys: &[&str]) -> Self {
        let mut copy = Self { revision: self.revision, last_removal: self.last_removal, ..Self::default() };
        for entry in keys.iter().filter_map(|key| self.entry(key)) {
            copy.insert(&entry.key, &entry.value, entry.version);
        }
        copy
    }

    fn range(&self, prefix: &str, after: &str) -> impl Iterator<Item = (&KeyWithValue, &u64)> {
        let prefix = prefix.as_bytes();
        let is_before =
            move |stored: &KeyWithValue| stored.key() < prefix || stored.key() <= after.as_bytes();
        self.entries.iter_from(is_before).take_while(move |(stored, _)| stored.key().starts_with(prefix))
    }

    /// Checks the versions of a transaction, and returns the size of the entries after it.
    fn size_after(&self, transaction: &Transaction) -> Result<u64, StoreError> {
        for (key, expected) in &transaction.expected {
            let version = self.version(key);
            if version != *expected {
                return Err(StoreError::Conflict { key: key.clone(), version });
            }
        }
        let last: BTreeMap<_, _> = transaction.writes.iter().map(|(key, value)| (key, value)).collect();
        let mut bytes = self.bytes;
        for (key, value) in last {
            bytes += value.as_ref().map_or(0, |value| entry_bytes(key, value) as u64);
            bytes -= self.size_of(key).unwrap_or(0);
        }
        Ok(bytes)
    }
}

impl State {
    /// Returns an actor service of a team that has state, if there is one.
    pub fn actor_service_of(&self, team: &protocol::TeamName) -> Option<String> {
        let first = self.store.get(&format!("{ACTOR_SERVICES}{team}"))?.entries().next()?;
        first.key.split(':').next().map(str::to_owned)
    }

    /// Reports whether a team has jobs, secrets or the state of an actor service. Visits all jobs.
    pub fn has_data_of(&self, team: &protocol::TeamName) -> bool {
        let is_own = |job: StoreEntry| job.key.split_once('@').is_some_and(|(_, own)| own == team.as_str());
        let has_job =
            |keys: &Keyspace| keys.between(JOBS.to_owned(), format!("{JOBS}{}", char::MAX)).any(is_own);
        self.secrets.iter().any(|(id, _)| id.team == *team)
            || self.actor_service_of(team).is_some()
            || self.store.get(ADMINISTRATORS).is_some_and(|keys| has_job(keys))
    }

    /// Returns the size of the keys and values of all owners, in bytes.
    pub(crate) fn store_bytes(&self) -> u64 {
        self.store.values().map(|keys| keys.bytes).sum()
    }

    /// Applies a transaction, and returns its revision. One that frees space succeeds even above the quota.
    pub(super) fn write_store(&mut self, write: &StoreWrite) -> Result<u64, StoreError> {
        let StoreWrite { owner, quota, transaction } = write;
        let empty = Keyspace::default();
        let current = self.store.get(owner).map_or(&empty, Arc::as_ref);
        let bytes = current.size_after(transaction)?;
        if bytes > current.bytes.max(*quota) {
            let reason = format!("the keys would need {bytes} bytes, and the quota is {quota}; remove keys");
            return Err(StoreError::Full(reason));
        }
        let is_limited = |owner: &str| ![ADMINISTRATORS, crate::recovery::MASTERS].contains(&owner);
        let others = self.store.iter().filter(|(other, _)| *other != owner && is_limited(other));
        let total = || others.clone().map(|(_, keys)| keys.bytes).sum::<u64>() + bytes;
        if is_limited(owner) && (others.clone().count() >= MAX_KEYSPACES || total() > MAX_STORE_BYTES) {
            let reason =
                format!("the store holds at most {MAX_STORE_BYTES} bytes of {MAX_KEYSPACES} principals");
            return Err(StoreError::Full(reason));
        }
        let keys = Arc::make_mut(self.store.entry(owner.clone()).or_default());
        keys.revision = keys.revision.saturating_add(1);
        for (key, value) in &transaction.writes {
            if let Some(value) = value {
                keys.insert(key, value, keys.revision);
            } else if keys.remove(key) {
                keys.last_removal = keys.revision;
            }
        }
        Ok(keys.revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Operation, codec};

    fn write(
        state: &mut State,
        owner: &str,
        quota: u64,
        transaction: Transaction,
    ) -> Result<u64, StoreError> {
        let operations = [Operation::WriteStore(StoreWrite { owner: owner.into(), quota, transaction })];
        assert_eq!(codec::decode_operations(&codec::encode_operations(&operations)).unwrap(), operations);
        let result = state.apply(&operations[0]).written.unwrap();
        assert_eq!(codec::decode_state(&codec::encode_state(state)).unwrap(), *state);
        result
    }

    #[test]
    fn transactions_compare_versions_and_respect_quotas() {
        let state = &mut State::default();
        let new = Transaction::default;
        assert_eq!(write(state, "a", 300, new().if_version("k", 0).put("k", "1").put("k", "")), Ok(1));
        let conflict = Err(StoreError::Conflict { key: "k".into(), version: 1 });
        assert_eq!(write(state, "a", 300, new().if_version("k", 0).put("l", "2")), conflict);
        assert_eq!(write(state, "b", 300, new().if_version("k", 0).put("k", "other")), Ok(1));
        assert!(matches!(write(state, "a", 300, new().put("l", "").put("m", "")), Err(StoreError::Full(_))));
        assert_eq!(state.store["a"].list("", "").entries.len(), 1);
        assert_eq!(write(state, "a", 300, new().put("l", "2")), Ok(2));
        assert!(state.store["a"].has_changed("l", 1) && !state.store["a"].has_changed("k", 1));
        assert_eq!(write(state, "a", 1, new().remove("k")), Ok(3));
        assert!(state.store["a"].has_changed("k", 2) && state.store["a"].get("k").entries.is_empty());
    }

    #[test]
    fn long_lists_come_in_pages() {
        let state = &mut State::default();
        for key in ["a", "b/1", "b/2", "b/3", "c"] {
            write(state, "", u64::MAX, Transaction::default().put(key, vec![0; 800_000])).unwrap();
        }
        let list = |after| {
            let page = state.store[""].list("b/", after);
            (page.entries.into_iter().map(|entry| entry.key).collect::<Vec<_>>().join(" "), page.more)
        };
        assert_eq!([list(""), list("b/2")], [("b/1 b/2".into(), true), ("b/3".into(), false)]);
    }

    fn state_with_keys(count: usize) -> State {
        let mut transaction = Transaction::default();
        for number in 0..count {
            transaction = transaction.put(format!("jobs/{number}"), "record");
        }
        let mut state = State::default();
        write(&mut state, ADMINISTRATORS, u64::MAX, transaction).unwrap();
        state
    }

    #[test]
    fn write_during_a_snapshot_copies_few_entries() {
        let mut state = state_with_keys(20_000);
        let snapshot = state.clone();
        write(&mut state, ADMINISTRATORS, u64::MAX, Transaction::default().put("jobs/7", "new")).unwrap();
        let keys = &state.store[ADMINISTRATORS];
        let before = &snapshot.store[ADMINISTRATORS];
        assert!(keys.entries.unshared_len(&before.entries) <= 256);
        assert_eq!(keys.entry("jobs/7").unwrap().value, "new");
        assert_eq!(before.entry("jobs/7").unwrap().value, "record");
        assert_eq!(keys.bytes + 3, before.bytes);
        assert_eq!(size_of::<(KeyWithValue, u64)>(), 32);
    }

    #[test]
    fn watch_compares_a_limited_number_of_keys() {
        for (count, has_changed) in [(MAX_WATCHED_KEYS, false), (MAX_WATCHED_KEYS + 1, true)] {
            let mut state = state_with_keys(count);
            assert!(!state.store[ADMINISTRATORS].has_changed("jobs/", 1));
            write(&mut state, ADMINISTRATORS, u64::MAX, Transaction::default().put("other", "")).unwrap();
            assert_eq!(state.store[ADMINISTRATORS].has_changed("jobs/", 1), has_changed);
        }
    }

    #[test]
    fn registry_of_the_master_machine_retains_no_records_of_jobs() {
        let mut state = state_with_keys(100);
        let fence = Transaction::default().put(protocol::recovery::SCHEDULER_FENCE, "");
        write(&mut state, ADMINISTRATORS, u64::MAX, fence).unwrap();
        write(&mut state, "marathon", u64::MAX, Transaction::default().put("app", "")).unwrap();
        state.apply(&Operation::set_recovery_record(&crate::RecoveryRecord::default()));
        state.retain_recovery_keys();
        assert_eq!(state.store.values().map(|keys| keys.key_count()).sum::<usize>(), 2);
        assert_eq!(state.scheduler_revision(), 2);
        assert!(state.recovery_record().is_some());
    }
}
