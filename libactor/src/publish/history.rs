//! A published value with its version and its recent changes.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use ring::digest::{Context, Digest, SHA256, digest};

use super::{Published, Update, UpdateOf, Version};
use crate::limits::{PUBLISH_HISTORY_BYTES, PUBLISH_HISTORY_CHANGES};
use crate::{codec, message_size};

type Sha256 = [u8; 32];

/// The current value, and the edits that lead to it from recent versions.
pub(super) struct History<T: Published> {
    value: Arc<T>,
    hashes: PartHashes,
    version: Version,
    /// The oldest first.
    changes: VecDeque<RecordedChange<T::Edit>>,
    /// Size of all changes.
    bytes: usize,
}

struct RecordedChange<E> {
    base: Version,
    edits: Vec<E>,
    bytes: usize,
}

impl<T: Published> History<T> {
    pub(super) fn new(value: Arc<T>) -> Self {
        let mut hashes = PartHashes::default();
        let version = hashes.replace(&[], value.edits_since(&T::default()).iter());
        Self { value, hashes, version, changes: VecDeque::new(), bytes: 0 }
    }

    pub(super) fn version(&self) -> Version {
        self.version
    }

    /// Replaces the value, in a time that depends on the number of changed parts.
    pub(super) fn advance(&mut self, value: Arc<T>) {
        let older = std::mem::replace(&mut self.value, value);
        let edits = self.value.edits_since(&older);
        if edits.is_empty() {
            return;
        }
        let base = self.version;
        let new_parts = edits.iter().filter(|edit| !is_removal::<T>(edit));
        self.version = self.hashes.replace(&older.edits_since(&self.value), new_parts);
        let bytes = message_size(&edits);
        self.bytes += bytes;
        self.changes.push_back(RecordedChange { base, edits, bytes });
        while (self.changes.len() > PUBLISH_HISTORY_CHANGES || self.bytes > PUBLISH_HISTORY_BYTES)
            && let Some(oldest) = self.changes.pop_front()
        {
            self.bytes -= oldest.bytes;
        }
    }

    /// Returns the update for a subscriber that has this version.
    pub(super) fn update_for(&self, known: Option<Version>) -> UpdateOf<T> {
        let version = self.version;
        if known == Some(version) {
            return Update::Edits { base: version, version, edits: Vec::new() };
        }
        match self.changes.iter().rposition(|change| Some(change.base) == known) {
            Some(first) => {
                let edits = self.changes.range(first..).flat_map(|change| &change.edits).cloned().collect();
                Update::Edits { base: self.changes[first].base, version, edits }
            }
            None => Update::Whole { version, value: T::clone(&self.value) },
        }
    }
}

/// Reports whether an edit gives a part the content that it has in the default value.
fn is_removal<T: Published>(edit: &T::Edit) -> bool {
    let mut value = T::default();
    value.apply(edit.clone());
    value == T::default()
}

/// The hashes of all parts of a value, as a Merkle tree with two levels.
struct PartHashes {
    parts: BTreeSet<Sha256>,
    /// The hash of the parts whose hashes start with each byte; zero if there are none.
    groups: Vec<Sha256>,
}

impl Default for PartHashes {
    fn default() -> Self {
        Self { parts: BTreeSet::new(), groups: vec![Sha256::default(); 256] }
    }
}

impl PartHashes {
    /// Replaces some parts, and returns the new version.
    fn replace<'a, E: crate::Message>(&mut self, old: &[E], new: impl Iterator<Item = &'a E>) -> Version {
        let mut changed = BTreeSet::new();
        for hash in old.iter().map(hash_part) {
            self.parts.remove(&hash);
            changed.insert(hash[0]);
        }
        for hash in new.map(hash_part) {
            self.parts.insert(hash);
            changed.insert(hash[0]);
        }
        for group in changed {
            self.groups[usize::from(group)] = self.hash_group(group);
        }
        Version(to_bytes(digest(&SHA256, self.groups.as_flattened())))
    }

    fn hash_group(&self, group: u8) -> Sha256 {
        let mut first = Sha256::default();
        first[0] = group;
        let mut members = self.parts.range(first..).take_while(|hash| hash[0] == group).peekable();
        if members.peek().is_none() {
            return Sha256::default();
        }
        let mut context = Context::new(&SHA256);
        for hash in members {
            context.update(hash);
        }
        to_bytes(context.finish())
    }
}

fn hash_part(edit: &impl crate::Message) -> Sha256 {
    let hash = codec::with_encoded(edit, usize::MAX, |bytes| digest(&SHA256, bytes));
    to_bytes(hash.expect("an edit must be a valid message"))
}

fn to_bytes(digest: Digest) -> Sha256 {
    digest.as_ref().try_into().expect("SHA-256 must have 32 bytes")
}
