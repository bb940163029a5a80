//! The thread that writes the journal.
//!
//! It takes all queued writes at once and stores them as one record with one sync and one report. Snapshots take long
//! and are written by another thread, which hands over the finished file.

use std::collections::VecDeque;
use std::io;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;

use super::error::words;
use super::events::EventSender;
use super::identity_file;
use super::limits::{GROUP_BYTES, REMOVED_AT_ONCE};
use super::queue::Queue;
use super::record::{Record, entry_bytes};
use super::replay::Extent;
use super::served_snapshots::ServedSnapshots;
use super::snapshot_file::{SnapshotFile, remove_older};
use super::{Coverage, DiskEvent};
use crate::replication::{Entry, HardState, Identity, Persist, Snapshot, SnapshotPosition};
use journal::{Journal, catch_panic};

/// Commands to the journal's thread.
#[derive(Debug)]
pub(super) enum Command {
    Persist(Persist),
    Compact {
        before: u64,
    },
    /// A snapshot was written to its file.
    SnapshotWritten(SnapshotFile),
    /// A snapshot could not be written; the reason is for the operator.
    SnapshotFailed(String),
    /// The queue exceeded its limit, in bytes.
    QueueFull(usize),
}

impl Command {
    /// Returns the approximate memory use, in bytes.
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Persist(persist) => 128 + persist.entries.iter().map(entry_bytes).sum::<usize>(),
            _ => 128,
        }
    }
}

/// A failure after which the thread executes no further command.
#[derive(Debug, thiserror::Error)]
enum WriteError {
    #[error("can't write to {}: {source}", .directory.display())]
    Io { directory: PathBuf, source: io::Error },
    #[error("can't write a snapshot into {}: {source}", .directory.display())]
    Snapshot { directory: PathBuf, source: io::Error },
    /// The report of the thread that writes snapshots.
    #[error("{0}")]
    SnapshotThread(String),
    #[error("the disk of {} is too slow: more than {bytes} bytes are waiting to be written", .directory.display())]
    TooSlow { directory: PathBuf, bytes: usize },
}

/// The state of an open directory.
pub(super) struct Writer {
    pub(super) directory: PathBuf,
    pub(super) journal: Journal,
    pub(super) served_snapshots: Arc<ServedSnapshots>,
    pub(super) identity: Identity,
    pub(super) hard_state: HardState,
    pub(super) snapshot: SnapshotPosition,
    pub(super) extents: VecDeque<Extent>,
}

/// Writes that are stored as one record.
#[derive(Default)]
struct WriteGroup {
    record: Record,
    hard_state: bool,
    identity: bool,
    coverage: Coverage,
    last_index: u64,
}

impl Writer {
    /// Executes commands until the queue is closed or a write fails.
    pub(super) fn run(mut self, queue: &Queue<Command>, events: &EventSender) {
        let directory = self.directory.clone();
        let done = catch_panic(&words(&directory), AssertUnwindSafe(|| self.run_batches(queue, events)));
        let failure = match done {
            Ok(Ok(())) => return self.close(),
            Ok(Err(error)) => error.to_string(),
            Err(panic) => format!("sled panics on {}: {panic}", directory.display()),
        };
        tracing::error!("{failure}");
        events.send(DiskEvent::Failed(failure));
        // Later commands are neither executed nor reported.
        while queue.take_all().is_some() {}
    }

    /// Appends entries durably, for a writer that is closed without having run.
    pub(super) fn append_log(&mut self, entries: &[Entry]) -> io::Result<()> {
        let mut bytes = 0;
        let groups = entries.split_inclusive(|entry| {
            bytes = if bytes >= GROUP_BYTES { 0 } else { bytes } + entry_bytes(entry);
            bytes >= GROUP_BYTES
        });
        for group in groups {
            let mut record = Record::default();
            record.entries(group);
            self.journal.append(record.bytes())?;
            self.journal.sync()?;
        }
        Ok(())
    }

    fn close(self) {
        if let Err(error) = self.journal.close() {
            tracing::warn!(directory = %self.directory.display(), %error, "journal was not closed cleanly; it will be verified at the next start");
        }
    }

    fn run_batches(&mut self, queue: &Queue<Command>, events: &EventSender) -> Result<(), WriteError> {
        let mut left = true;
        loop {
            // The backlog of obsolete values shrinks between groups, and not while the thread is being stopped.
            let taken = if left { queue.try_take_all() } else { queue.take_all() };
            let Some(commands) = taken else { return Ok(()) };
            self.run_batch(commands, events)?;
            left = self.journal.remove_discarded(REMOVED_AT_ONCE).map_err(|error| self.failure(error))?;
        }
    }

    fn run_batch(&mut self, commands: VecDeque<Command>, events: &EventSender) -> Result<(), WriteError> {
        let mut group = None;
        for command in commands {
            match command {
                Command::Persist(mut persist) => {
                    if let Some(snapshot) = persist.install.take() {
                        self.write(group.take(), events)?;
                        self.install(&snapshot, &persist, events)?;
                    } else {
                        self.add(group.get_or_insert_default(), &persist)?;
                    }
                }
                Command::Compact { before } => {
                    self.write(group.take(), events)?;
                    self.compact(before)?;
                }
                Command::SnapshotWritten(file) => {
                    self.write(group.take(), events)?;
                    self.snapshot_written(file, events)?;
                }
                Command::SnapshotFailed(message) => return Err(WriteError::SnapshotThread(message)),
                Command::QueueFull(bytes) => {
                    return Err(WriteError::TooSlow { directory: self.directory.clone(), bytes });
                }
            }
            if group.as_ref().is_some_and(WriteGroup::is_large) {
                self.write(group.take(), events)?;
            }
        }
        self.write(group, events)
    }

    /// Adds a write to the group. Hard state and identity are written once per group, with their latest values.
    fn add(&mut self, group: &mut WriteGroup, persist: &Persist) -> Result<(), WriteError> {
        group.coverage.add(persist.number, persist.sync);
        group.record.entries(&persist.entries);
        if let Some(last) = persist.entries.last() {
            group.last_index = group.last_index.max(last.index);
        }
        if let Some(hard_state) = persist.hard_state {
            self.hard_state = hard_state;
            group.hard_state = true;
        }
        if let Some(identity) = &persist.identity {
            identity_file::write(&self.directory, identity).map_err(|error| self.failure(error))?;
            self.identity = identity.clone();
            group.identity = true;
        }
        Ok(())
    }

    /// Writes a group, and reports it once it is as durable as requested.
    fn write(&mut self, group: Option<WriteGroup>, events: &EventSender) -> Result<(), WriteError> {
        let Some(mut group) = group else { return Ok(()) };
        if group.identity {
            group.record.identity(&self.identity);
        }
        if group.hard_state {
            group.record.hard_state(self.hard_state);
        }
        if !group.record.is_empty() {
            self.append(&group.record, group.last_index)?;
        }
        if group.coverage.sync {
            self.sync()?;
        }
        events.send(DiskEvent::Persisted(group.coverage.number));
        Ok(())
    }

    /// Installs a snapshot, which replaces the whole log, together with the rest of its write.
    fn install(
        &mut self,
        snapshot: &Snapshot,
        persist: &Persist,
        events: &EventSender,
    ) -> Result<(), WriteError> {
        let snapshots = self.directory.join("snapshots");
        let file = SnapshotFile::write(&snapshots, snapshot)
            .map_err(|source| WriteError::Snapshot { directory: snapshots.clone(), source })?;
        let older = std::mem::take(&mut self.extents);
        let mut group = WriteGroup { hard_state: true, identity: true, ..WriteGroup::default() };
        group.record.snapshot(&file.position, true);
        group.record.first(self.journal.next_sequence());
        self.add(&mut group, persist)?;
        group.coverage.sync = true;
        self.write(Some(group), events)?;
        self.journal.discard(older.iter().flat_map(Extent::keys));
        self.serve_snapshot(file)
    }

    /// Records that a snapshot is complete, so that it replaces the previous one.
    fn snapshot_written(&mut self, file: SnapshotFile, events: &EventSender) -> Result<(), WriteError> {
        if file.position.index >= self.snapshot.index {
            let mut record = Record::default();
            record.snapshot(&file.position, false);
            self.append(&record, 0)?;
            self.sync()?;
            self.serve_snapshot(file)?;
        } else {
            // A newer snapshot was installed in the meantime and stays.
            let snapshots = self.directory.join("snapshots");
            remove_older(&snapshots, &self.snapshot).map_err(|error| self.failure(error))?;
        }
        let newest = self.served_snapshots.newest();
        events.send(DiskEvent::Saved(newest.position.index, newest.bytes));
        Ok(())
    }

    fn serve_snapshot(&mut self, file: SnapshotFile) -> Result<(), WriteError> {
        self.snapshot = file.position.clone();
        self.served_snapshots.replace(file);
        let snapshots = self.directory.join("snapshots");
        remove_older(&snapshots, &self.snapshot).map_err(|error| self.failure(error))
    }

    /// Removes the records whose entries all precede `before`. Their other values are written again first.
    fn compact(&mut self, before: u64) -> Result<(), WriteError> {
        let before = before.min(self.snapshot.index + 1);
        let count = self.extents.iter().take_while(|extent| extent.last_index < before).count();
        if count == 0 {
            return Ok(());
        }
        let first = self.extents.get(count).map_or(self.journal.next_sequence(), |extent| extent.sequence);
        let mut record = Record::default();
        record.identity(&self.identity);
        record.hard_state(self.hard_state);
        record.snapshot(&self.snapshot, false);
        record.first(first);
        self.append(&record, 0)?;
        self.sync()?;
        let trimmed: Vec<Extent> = self.extents.drain(..count).collect();
        self.journal.discard(trimmed.iter().flat_map(Extent::keys));
        Ok(())
    }

    fn append(&mut self, record: &Record, last_index: u64) -> Result<(), WriteError> {
        let appended = self.journal.append(record.bytes());
        let (sequence, values) = appended.map_err(|error| self.failure(error))?;
        self.extents.push_back(Extent { sequence, values, last_index });
        Ok(())
    }

    fn sync(&mut self) -> Result<(), WriteError> {
        self.journal.sync().map_err(|error| self.failure(error))
    }

    fn failure(&self, source: io::Error) -> WriteError {
        WriteError::Io { directory: self.directory.clone(), source }
    }
}

impl WriteGroup {
    fn is_large(&self) -> bool {
        self.record.bytes().len() >= GROUP_BYTES
    }
}
