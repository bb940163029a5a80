//! The log in memory, as Raft reads it. Its entries are on the disk or being written to it.

use std::cell::Cell;
use std::collections::VecDeque;

use raft::eraftpb::{Entry, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Storage, StorageError};

use super::convert;
use super::log::{Membership, SnapshotPosition};

/// The log and Raft's initial state.
#[derive(Debug)]
pub(super) struct LogView {
    /// Index and term of the entry before the first one.
    before: (u64, u64),
    entries: VecDeque<Entry>,
    bytes: u64,
    hard_state: HardState,
    /// Members at the start of the process.
    members: Membership,
    /// Position of the newest durable snapshot.
    snapshot: SnapshotPosition,
    /// Set if Raft needs a snapshot that is newer, or contains members that joined later.
    wanted: Cell<bool>,
}

impl LogView {
    /// Creates the log from the recovered snapshot and the entries that follow it without gaps.
    pub(super) fn new(snapshot: SnapshotPosition, hard_state: HardState, entries: Vec<Entry>) -> Self {
        let bytes = entries.iter().map(size).sum();
        Self {
            before: (snapshot.index, snapshot.term),
            entries: entries.into(),
            bytes,
            hard_state,
            members: snapshot.members.clone(),
            snapshot,
            wanted: Cell::new(false),
        }
    }

    pub(super) fn first(&self) -> u64 {
        self.before.0 + 1
    }

    pub(super) fn last(&self) -> u64 {
        self.before.0 + self.entries.len() as u64
    }

    pub(super) fn snapshot_position(&self) -> &SnapshotPosition {
        &self.snapshot
    }

    /// Appends entries, which may replace the end of the log.
    pub(super) fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        debug_assert!(
            first.index > self.before.0 && first.index <= self.last() + 1,
            "the log must not have gaps"
        );
        let kept = usize::try_from(first.index.saturating_sub(self.first())).unwrap_or(usize::MAX);
        for gone in self.entries.drain(kept.min(self.entries.len())..) {
            self.bytes -= size(&gone);
        }
        self.bytes += entries.iter().map(size).sum::<u64>();
        self.entries.extend(entries.iter().cloned());
    }

    /// Returns the last index known to be committed, as sent to the disk.
    pub(super) fn committed(&self) -> u64 {
        self.hard_state.commit
    }

    pub(super) fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    pub(super) fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
    }

    /// Replaces the log by a snapshot.
    pub(super) fn install(&mut self, position: SnapshotPosition) {
        self.before = (position.index, position.term);
        self.entries.clear();
        self.bytes = 0;
        self.snapshot = position;
    }

    /// Removes the entries that a durable snapshot covers, except some for followers that lag. Returns the first
    /// remaining index.
    pub(super) fn compact(&mut self, position: SnapshotPosition, kept_entries: u64, kept_bytes: u64) -> u64 {
        let mut behind = (position.index + 1).saturating_sub(self.first());
        while behind > 0 && (behind > kept_entries || self.bytes > kept_bytes) {
            let gone = self.entries.pop_front().expect("the snapshot's entries must be in the log");
            self.before = (gone.index, gone.term);
            self.bytes -= size(&gone);
            behind -= 1;
        }
        self.snapshot = position;
        self.first()
    }

    /// Returns whether Raft needs a newer snapshot, and clears the flag.
    pub(super) fn take_wanted(&self) -> bool {
        self.wanted.take()
    }

    pub(super) fn term_of(&self, index: u64) -> Option<u64> {
        if index == self.before.0 {
            return Some(self.before.1);
        }
        let place = index.checked_sub(self.first())?;
        self.entries.get(usize::try_from(place).ok()?).map(|entry| entry.term)
    }
}

/// Returns the approximate memory use of an entry, in bytes.
pub(super) fn size(entry: &Entry) -> u64 {
    (entry.data.len() + entry.context.len() + 32) as u64
}

impl Storage for LogView {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), convert::conf_state(&self.members)))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low < self.first() {
            return Err(Error::Store(StorageError::Compacted));
        }
        if high > self.last() + 1 {
            return Err(Error::Store(StorageError::Unavailable));
        }
        let most = max_size.into().unwrap_or(u64::MAX);
        let mut bytes = 0;
        let wanted = self.entries.range((low - self.first()) as usize..(high - self.first()) as usize);
        let fits = |entry: &&Entry| {
            let first = bytes == 0;
            bytes += size(entry);
            first || bytes <= most
        };
        Ok(wanted.take_while(fits).cloned().collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let missing = if index < self.before.0 { StorageError::Compacted } else { StorageError::Unavailable };
        self.term_of(index).ok_or(Error::Store(missing))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.first())
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    /// Returns only the position: the follower fetches the content separately.
    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        let Membership { voters, learners, voters_outgoing, .. } = &self.snapshot.members;
        let holds = [voters, learners, voters_outgoing].iter().any(|ids| ids.contains(&to));
        if self.snapshot.index == 0 || self.snapshot.index < request_index || !holds {
            self.wanted.set(true);
            return Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        Ok(convert::raft_snapshot(&self.snapshot))
    }
}
