//! The writer thread. It writes the waiting batches as one group, with one sync and one report.

use std::io;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Receiver;

use agent_base::host::{crash_points, disk_space};
use bytes::Bytes;
use journal::{GiveUp, Journal, StoredRecord, catch_panic};
use libactor::message_size;
use tokio::sync::watch;

use super::StoreStatus;
use super::codec::{self, Entry, Group};
use super::error::describe_fault;
use super::index::RecordIndex;
use crate::core::checkpoint::{Batch, Change, Record, RecordKey};
use crate::core::limits::FULL_CHECKPOINT_WRITE_BYTES;

/// Maximum number of obsolete journal values that are removed after each group, so that their backlog shrinks.
const MAX_REMOVED_VALUES: usize = 256;

/// Size from which a group continues in another record of the journal, in bytes. Far below the limit of a record.
pub(super) const FULL_PART_BYTES: usize = 4 << 20;

/// An open checkpoint.
#[derive(Debug)]
pub(super) struct Writer {
    directory: PathBuf,
    journal: Journal,
    index: RecordIndex,
    /// Values that may be removed once the groups written so far are durable.
    obsolete: Vec<journal::Key>,
}

impl Writer {
    pub(super) fn new(directory: &Path, journal: Journal, index: RecordIndex) -> Self {
        Self { directory: directory.to_owned(), journal, index, obsolete: Vec::new() }
    }

    pub(super) fn index(&self) -> &RecordIndex {
        &self.index
    }

    /// Writes the first record of a new journal. From then on, an empty journal counts as damaged.
    pub(super) fn initialize(&mut self, group: Group) -> io::Result<()> {
        self.write(group)?;
        self.sync()?;
        self.journal.sync_mark()
    }

    /// Writes batches until the store is dropped or an error occurs.
    pub(super) fn run(mut self, batches: &Receiver<Batch>, status: &watch::Sender<StoreStatus>) {
        let describe = describe_fault(&self.directory);
        let result = catch_panic(&describe, AssertUnwindSafe(|| self.write_batches(batches, status)));
        let directory = self.directory.display();
        let failure = match result {
            Ok(Ok(())) => return self.close(),
            Ok(Err(error)) => format!("cannot write the checkpoint to {directory}: {error}"),
            Err(panic) => format!("cannot write the checkpoint to {directory}: sled has panicked: {panic}"),
        };
        tracing::error!("{failure}");
        status.send_modify(|status| status.failure = Some(failure.into()));
    }

    fn close(self) {
        if let Err(error) = self.journal.close() {
            tracing::warn!(directory = %self.directory.display(), %error, "checkpoint not closed cleanly; verifying it at the next start");
        }
    }

    fn write_batches(
        &mut self,
        batches: &Receiver<Batch>,
        status: &watch::Sender<StoreStatus>,
    ) -> io::Result<()> {
        while let Ok(first) = batches.recv() {
            let (waiting, group) = fill_group(std::iter::once(first).chain(batches.try_iter()))?;
            let number = waiting.last().map_or(0, |batch| batch.number);
            self.write(group)?;
            crash_points::reached("checkpoint-written");
            self.sync()?;
            waiting.iter().flat_map(|batch| &batch.changes).for_each(reach_crash_points);
            crash_points::reached("checkpoint-durable");
            status.send_modify(|status| status.number = number);
        }
        Ok(())
    }

    /// Writes a group of any size. [`Writer::sync`] makes it durable, and discards what it has made obsolete.
    pub(super) fn write(&mut self, mut group: Group) -> io::Result<()> {
        let obsolete = self.index.compact(&mut group);
        let mut part = Vec::new();
        let mut part_bytes = 0;
        for entry in std::mem::take(&mut group.changes) {
            if part_bytes >= FULL_PART_BYTES {
                self.append(Group { continued: true, ..Group::new(std::mem::take(&mut part)) })?;
                self.sync()?;
                group.earlier_parts += 1;
                part_bytes = 0;
            }
            part_bytes += entry_bytes(&entry);
            part.push(entry);
        }
        self.append(Group { changes: part, ..group })?;
        self.obsolete.extend(obsolete);
        Ok(())
    }

    fn append(&mut self, group: Group) -> io::Result<()> {
        let bytes = codec::encode_group(&group).map_err(io::Error::other)?;
        let (sequence, values) = self.journal.append(&bytes)?;
        self.index.add(StoredRecord { sequence, values, record: group });
        Ok(())
    }

    /// Makes writes to a full disk wait for space. The space that the agent has reserved is used first.
    pub(super) fn wait_when_full(&mut self) -> GiveUp {
        let directory = self.directory.clone();
        self.journal.wait_when_full(move || directory.parent().is_some_and(disk_space::release_reserve))
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        self.journal.sync()?;
        self.journal.discard(self.obsolete.drain(..));
        self.journal.remove_discarded(MAX_REMOVED_VALUES).map(drop)
    }
}

/// Encodes whole batches until the group is full. Also returns these batches.
pub(super) fn fill_group(waiting: impl Iterator<Item = Batch>) -> io::Result<(Vec<Batch>, Group)> {
    let mut batches = Vec::new();
    let mut group = Group::default();
    let mut bytes = 0;
    for batch in waiting {
        let entries: Vec<Entry> = batch.changes.iter().map(entry).collect::<io::Result<_>>()?;
        bytes += entries.iter().map(entry_bytes).sum::<usize>();
        group.changes.extend(entries);
        batches.push(batch);
        if bytes > FULL_CHECKPOINT_WRITE_BYTES {
            break;
        }
    }
    Ok((batches, group))
}

/// Estimates the size of an entry, in bytes. A removal counts too.
fn entry_bytes(entry: &Entry) -> usize {
    size_of::<Entry>() + message_size(&entry.key) + entry.record.as_ref().map_or(0, Bytes::len)
}

fn entry(change: &Change) -> io::Result<Entry> {
    match change {
        Change::Put(record) => {
            let bytes = codec::encode(record).map_err(io::Error::other)?;
            Ok(Entry { key: record.key(), record: Some(bytes) })
        }
        Change::Remove(key) => Ok(Entry { key: key.clone(), record: None }),
    }
}

/// Announces the crash points that a stored change passes.
fn reach_crash_points(change: &Change) {
    match change {
        Change::Put(record) => match &**record {
            Record::Update(update) if update.acknowledged => crash_points::reached("acknowledgement-stored"),
            Record::Update(_) => crash_points::reached("update-stored"),
            _ => {}
        },
        Change::Remove(RecordKey::Executor(..)) => crash_points::reached("termination-stored"),
        Change::Remove(_) => {}
    }
}
