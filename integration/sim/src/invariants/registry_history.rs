//! Replicas agree: those that have applied the same log index have equal registries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use libactor::Pid;
use registry::{State, codec};

/// The registries that replicas have applied.
#[derive(Debug, Default)]
pub struct RegistryHistory {
    /// Hash of the registry at each log index, and the replica that was first to apply it.
    hashes: BTreeMap<u64, (u64, Pid)>,
    newest: Option<(u64, Arc<State>)>,
    /// Terms with a leader.
    terms: BTreeSet<u64>,
}

impl RegistryHistory {
    /// Records the registry of a replica that has applied all entries up to an index.
    ///
    /// # Panics
    /// If another replica has a different registry at this index.
    pub fn applied(&mut self, pid: &Pid, index: u64, state: &Arc<State>) {
        if index == 0 {
            return;
        }
        let hash = hash(&codec::encode_state(state));
        let (expected, first) = self.hashes.entry(index).or_insert_with(|| (hash, pid.clone()));
        assert_eq!(
            *expected, hash,
            "the registry at index {index} differs between {first} and {pid}: {state:#?}"
        );
        self.terms.extend(state.leader.as_ref().map(|leader| leader.term));
        if self.newest.as_ref().is_none_or(|(newest, _)| *newest < index) {
            self.newest = Some((index, state.clone()));
        }
    }

    /// Returns the newest registry that any replica has applied.
    pub fn newest(&self) -> Option<Arc<State>> {
        self.newest.as_ref().map(|(_, state)| state.clone())
    }

    /// Returns the number of terms that had a leader.
    pub fn terms(&self) -> u64 {
        self.terms.len() as u64
    }

    /// Returns the log index of the newest registry.
    pub fn newest_index(&self) -> u64 {
        self.newest.as_ref().map_or(0, |(index, _)| *index)
    }
}

/// Returns the FNV-1a hash.
fn hash(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}
