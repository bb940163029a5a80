//! Rebuilds a replica's state (log, Raft's hard state, identity) from the records of its journal, and detects
//! inconsistencies. Does no IO.

use std::collections::VecDeque;

use journal::{Contents, Fault, Key, Records, StoredRecord, read_records};

use super::record::{Part, decode};
use crate::replication::{Entry, HardState, Identity, SnapshotPosition};

/// A stored record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extent {
    pub(super) sequence: u64,
    pub(super) values: u16,
    /// Index of the record's last entry; 0 if it has no entries.
    pub(super) last_index: u64,
}

impl Extent {
    pub(super) fn keys(&self) -> impl Iterator<Item = Key> + use<> {
        let sequence = self.sequence;
        (0..self.values).map(move |part| (sequence, part))
    }
}

/// The state that the journal's records add up to.
#[derive(Debug, PartialEq)]
pub(super) struct Replayed {
    pub(super) identity: Identity,
    pub(super) hard_state: HardState,
    /// Position of the newest snapshot.
    pub(super) snapshot: SnapshotPosition,
    /// Entries that follow the snapshot.
    pub(super) entries: Vec<Entry>,
    /// Records that are still needed.
    pub(super) extents: VecDeque<Extent>,
    /// Values that can be removed.
    pub(super) void: Vec<Key>,
    /// Sequence number of the next record.
    pub(super) next: u64,
    /// The truncated tail of the journal, if there was one.
    pub(super) cut: Option<Cut>,
}

/// A truncated tail of the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cut {
    /// First record that was removed.
    pub(super) sequence: u64,
    /// Index of the last remaining entry.
    pub(super) index: u64,
    pub(super) why: String,
}

/// Replays the journal's records; `None` if there are none.
pub(super) fn replay(contents: Contents) -> Result<Option<Replayed>, Fault> {
    let first = |parts: &Vec<Part>| {
        let named = parts.iter().filter_map(|part| match part {
            Part::First(sequence) => Some(*sequence),
            _ => None,
        });
        named.max()
    };
    let Some(Records { records, obsolete, next_sequence, truncated }) =
        read_records(&contents, decode, first)?
    else {
        return Ok(None);
    };
    let mut reading = Replay::default();
    for record in records {
        reading.record(record)?;
    }
    reading.end(obsolete, next_sequence, truncated).map(Some)
}

/// The state while records are replayed.
#[derive(Default)]
struct Replay {
    identity: Option<Identity>,
    hard_state: Option<HardState>,
    snapshot: Option<SnapshotPosition>,
    log: VecDeque<Entry>,
    extents: VecDeque<Extent>,
}

impl Replay {
    fn record(&mut self, record: StoredRecord<Vec<Part>>) -> Result<(), Fault> {
        let sequence = record.sequence;
        let mut extent = Extent { sequence, values: record.values, last_index: 0 };
        for part in record.record {
            match part {
                Part::Identity(identity) => self.identity = Some(identity),
                Part::HardState(hard_state) => self.hard_state = Some(hard_state),
                Part::Snapshot { position, replaces_log } => {
                    if replaces_log {
                        self.log.clear();
                    }
                    self.snapshot = Some(position);
                }
                Part::First(_) => {}
                Part::Entries(entries) => {
                    extent.last_index = entries.last().map_or(0, |entry| entry.index).max(extent.last_index);
                    self.entries(entries)
                        .map_err(|fault| fault.map(|what| format!("record {sequence}: {what}")))?;
                }
            }
        }
        self.extents.push_back(extent);
        Ok(())
    }

    fn entries(&mut self, entries: Vec<Entry>) -> Result<(), Fault> {
        let Some(first) = entries.first().map(|entry| entry.index) else { return Ok(()) };
        while self.log.back().is_some_and(|last| last.index >= first) {
            self.log.pop_back();
        }
        if let Some(last) = self.log.back().filter(|last| last.index + 1 != first) {
            let last = last.index;
            return Err(Fault::Damaged(format!("entry {first} follows entry {last} in its log")));
        }
        self.log.extend(entries);
        Ok(())
    }

    fn end(self, void: Vec<Key>, next: u64, cut: Option<(u64, String)>) -> Result<Replayed, Fault> {
        let missing = |what: &str| Fault::Damaged(format!("no record of its journal holds {what}"));
        let identity = self.identity.ok_or_else(|| missing("its identity"))?;
        let mut hard_state = self.hard_state.ok_or_else(|| missing("its term"))?;
        let snapshot = self.snapshot.ok_or_else(|| missing("its snapshot"))?;
        let mut entries = Vec::from(self.log);
        let last = entries.last().map_or(0, |entry| entry.index).max(snapshot.index);
        entries.retain(|entry| entry.index > snapshot.index);
        if let Some(first) =
            entries.first().map(|entry| entry.index).filter(|first| *first != snapshot.index + 1)
        {
            let index = snapshot.index;
            let what = format!("its snapshot ends with entry {index}, but its log starts with entry {first}");
            return Err(Fault::Damaged(what));
        }
        if hard_state.commit > last {
            let commit = hard_state.commit;
            let what = format!("its log ends with entry {last}, but entry {commit} was committed");
            return Err(Fault::Damaged(match cut {
                Some((sequence, why)) => {
                    format!("{what}; record {sequence} of its journal is damaged: {why}")
                }
                None => what,
            }));
        }
        // Everything in a snapshot is committed.
        hard_state.commit = hard_state.commit.max(snapshot.index);
        let cut = cut.map(|(sequence, why)| Cut { sequence, index: last, why });
        Ok(Replayed { identity, hard_state, snapshot, entries, extents: self.extents, void, next, cut })
    }
}
