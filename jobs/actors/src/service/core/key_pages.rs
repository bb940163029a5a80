//! The older idempotency keys of one actor.
//!
//! The record of an actor is rewritten at each change, so it holds only the newest keys. When it has enough of them, they move
//! into a *page*, which is a separate entry of the store, and is written in the same commit. So the cost of a call does not
//! depend on the number of keys, and an actor with few keys has no page. An actor reads its pages when it comes into memory.
//! A page is removed when its last key has expired.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use libactor::codec::named::{self, NamedError};

use crate::service::limits::{
    ENTRY_OVERHEAD, KEY_INDEX_BYTES, MAX_BYTES_WITH_LARGE_REPLIES, MAX_EXPIRED_PAGES, SMALL_REPLY_BYTES,
};
use crate::service::records::{
    ActorRecord, ClientReceipts, ClusterTime, KeyPage, PageNumbers, PagedKey, RequestId, encode_record,
};

/// The treatment of idempotency keys in a task.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeySettings {
    pub(crate) lifetime: Duration,
    /// Number of keys that fill a page.
    pub(crate) per_page: usize,
}

/// A write of a commit.
#[derive(Debug)]
pub(super) enum PageChange {
    Add { number: u64, value: Bytes },
    Remove { number: u64, stored_bytes: usize },
}

/// The times of a key, or the latest ones of a page.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct KeyTimes {
    pub(super) used: ClusterTime,
    /// No request that has used the key was issued after this time.
    pub(super) issued: ClusterTime,
}

impl KeyPage {
    fn times_of(&self, key: &PagedKey) -> KeyTimes {
        let used = self.since.after(Duration::from_millis(key.delay_ms));
        KeyTimes { used, issued: used.after(Duration::from_millis(key.ahead_ms)) }
    }
}

#[derive(Debug, Default)]
struct LoadedPage {
    value: Bytes,
    latest: KeyTimes,
}

impl LoadedPage {
    /// A damaged page has no keys.
    fn decode(&self) -> KeyPage {
        named::decode(&self.value).unwrap_or_default()
    }
}

/// The pages of an actor in memory. They stay encoded, because few keys are ever repeated.
#[derive(Debug, Default)]
pub(super) struct KeyPages {
    pages: BTreeMap<u64, LoadedPage>,
    /// The number of the last page with each key.
    index: BTreeMap<u64, u64>,
    page_bytes: usize,
}

impl KeyPages {
    pub(super) fn is_empty(&self) -> bool {
        self.pages.is_empty()
    }

    /// Estimates the memory of the keys, in bytes.
    pub(super) fn weight(&self) -> usize {
        self.page_bytes + self.pages.len() * ENTRY_OVERHEAD + self.index.len() * KEY_INDEX_BYTES
    }

    pub(super) fn find(&self, hash: u64) -> Option<(PagedKey, KeyTimes)> {
        let page = self.pages.get(self.index.get(&hash)?)?.decode();
        let key = page.keys.iter().find(|key| key.hash == hash)?;
        Some((key.clone(), page.times_of(key)))
    }

    /// Adds a page from the store. A damaged one counts as expired.
    pub(super) fn load(&mut self, number: u64, value: &[u8]) -> Result<(), NamedError> {
        let decoded = named::decode::<KeyPage>(value);
        self.insert(number, decoded.as_ref().unwrap_or(&KeyPage::default()), value);
        decoded.map(drop)
    }

    fn insert(&mut self, number: u64, page: &KeyPage, value: &[u8]) {
        self.remove(number);
        let mut latest = KeyTimes::default();
        for key in &page.keys {
            let times = page.times_of(key);
            latest.used = latest.used.max(times.used);
            latest.issued = latest.issued.max(times.issued);
            self.index.insert(key.hash, number);
        }
        self.page_bytes += value.len();
        self.pages.insert(number, LoadedPage { value: Bytes::copy_from_slice(value), latest });
    }

    pub(super) fn remove(&mut self, number: u64) {
        let Some(page) = self.pages.remove(&number) else { return };
        self.page_bytes -= page.value.len();
        for key in page.decode().keys {
            if self.index.get(&key.hash) == Some(&number) {
                self.index.remove(&key.hash);
            }
        }
    }

    /// Removes the pages that the store lacks, and returns the numbers of those that must be read from it.
    pub(super) fn align_with(&mut self, stored: PageNumbers) -> PageNumbers {
        let is_foreign = |number: &u64| !(stored.first..stored.next).contains(number);
        for number in Vec::from_iter(self.pages.keys().copied().filter(is_foreign)) {
            self.remove(number);
        }
        let first = self.pages.last_key_value().map_or(stored.first, |(last, _)| last + 1);
        PageNumbers { first, ..stored }
    }

    /// Moves the keys of a record into a new page.
    pub(super) fn take_from(&mut self, record: &mut ActorRecord) -> PageChange {
        let sessions = Vec::from_iter(record.sessions.extract_if(.., |_, session| session.is_keyed()));
        let since = sessions.iter().map(|(_, session)| session.last_used()).min().unwrap_or_default();
        let has_room = self.page_bytes < MAX_BYTES_WITH_LARGE_REPLIES;
        let paged = |(hash, mut session): (u64, ClientReceipts)| {
            let receipt = session.receipts.remove(&RequestId::KEYED)?;
            Some(PagedKey {
                hash,
                fingerprint: receipt.fingerprint as u32,
                delay_ms: session.last_used().0 - since.0,
                ahead_ms: session.issued.0.saturating_sub(session.last_used().0),
                reply: receipt.reply.filter(|reply| has_room || reply.len() <= SMALL_REPLY_BYTES),
            })
        };
        let page = KeyPage { since, keys: sessions.into_iter().filter_map(paged).collect() };
        let value = encode_record(&page);
        let number = record.key_pages.next;
        record.key_pages.next = number.saturating_add(1);
        self.insert(number, &page, &value);
        PageChange::Add { number, value }
    }

    /// Returns the time at which the oldest page of a record was last used.
    pub(super) fn oldest_use(&self, record: &ActorRecord) -> Option<ClusterTime> {
        self.pages.range(record.key_pages.first..).next().map(|(_, page)| page.latest.used)
    }

    /// Removes the first expired pages from a record. They stay here until the store has removed them too.
    pub(super) fn expire(
        &self,
        record: &mut ActorRecord,
        lifetime: Duration,
        now: ClusterTime,
    ) -> Vec<PageChange> {
        let mut removals = Vec::new();
        for (&number, page) in self.pages.range(record.key_pages.first..) {
            if now.since(page.latest.used) <= lifetime || removals.len() == MAX_EXPIRED_PAGES {
                record.key_pages.first = number;
                return removals;
            }
            record.forgotten_until = record.forgotten_until.max(page.latest.issued);
            removals.push(PageChange::Remove { number, stored_bytes: page.value.len() });
        }
        record.key_pages.first = record.key_pages.next;
        removals
    }
}
