//! A replica's directory.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use journal::{Fault, GiveUp, Journal, create_directory};
use libactor::Pid;
use tokio::sync::mpsc;

use super::error::{At, DiskError, IoContext, words};
use super::events::EventSender;
use super::limits::{PORTIONS, QUEUE_BYTES, WAITING_PIECES};
use super::queue::{PushError, Queue};
use super::record::Record;
use super::replay::{Extent, Replayed, replay};
use super::served_snapshots::{PieceRequest, ServedSnapshots, read_pieces};
use super::snapshot_file::{SnapshotFile, list, remove_others};
use super::writer::{Command, Writer};
use super::{DiskEvent, Storage, identity_file, recovery};
use crate::replication::{Parcel, Persist, Recovered, Snapshot};
use crate::{ClusterId, DiskId};

/// A replica's directory, `<work_dir>/replica`: its log in sled, its snapshots in files.
///
/// ```text
/// replica/journal/    sled: hard state, identity, log, and which snapshot counts
/// replica/snapshots/  one file, two while a newer one takes its place
/// replica/mark        how far the journal was durable
/// replica/identity    who it is, for `repair`
/// replica/successor   the cluster that has replaced this one, if any
/// replica/lock        held while it is open
/// ```
/// Three threads work on it: one writes the journal, one writes snapshots, one reads pieces of snapshots. Dropping it
/// waits until all requested writes are done.
#[derive(Debug)]
pub struct Sled {
    directory: PathBuf,
    commands: Arc<Queue<Command>>,
    snapshots: Arc<Queue<Snapshot>>,
    pieces: Arc<Queue<PieceRequest>>,
    events: Arc<EventSender>,
    snapshot_thread: Option<JoinHandle<()>>,
    other_threads: Vec<JoinHandle<()>>,
    /// Ends the journal's wait for a full disk.
    give_up: GiveUp,
    /// Held until the directory is closed.
    _lock: File,
}

impl Sled {
    /// Opens a replica's directory and returns its state. If there is none, creates it with the state that `begin`
    /// returns, and with `new_disk` as the id of its disk. Syncs, and may take as long as reading the whole directory.
    ///
    /// # Errors
    /// The directory cannot be used, is in use by another process, is damaged, or was written by a newer version.
    pub fn open(
        directory: &Path,
        begin: impl FnOnce(DiskId) -> Recovered,
        new_disk: DiskId,
        events: mpsc::Sender<DiskEvent>,
    ) -> Result<(Self, Recovered), DiskError> {
        let opened = Opened::open(directory, || begin(new_disk))?;
        let Opened { lock, mut writer, recovered } = opened;
        let give_up = writer.journal.wait_when_full(|| false);
        let events = Arc::new(EventSender::new(events));
        let commands = Arc::new(Queue::new(QUEUE_BYTES));
        let snapshots = Arc::new(Queue::new(2));
        let pieces = Arc::new(Queue::new(WAITING_PIECES));
        let piece_reader = {
            let pieces = pieces.clone();
            let served_snapshots = writer.served_snapshots.clone();
            let events = events.clone();
            spawn("disk-pieces", directory, move || read_pieces(&pieces, &served_snapshots, &events))?
        };
        let snapshot_writer = {
            let snapshots = snapshots.clone();
            let commands = commands.clone();
            let directory = directory.join("snapshots");
            spawn("disk-snapshots", &directory.clone(), move || {
                write_snapshots(&snapshots, &directory, &commands)
            })?
        };
        let journal_writer = {
            let commands = commands.clone();
            let events = events.clone();
            spawn("disk-journal", directory, move || writer.run(&commands, &events))?
        };
        let sled = Self {
            directory: directory.to_owned(),
            commands,
            snapshots,
            pieces,
            events,
            snapshot_thread: Some(snapshot_writer),
            other_threads: vec![piece_reader, journal_writer],
            give_up,
            _lock: lock,
        };
        Ok((sled, recovered))
    }

    fn command(&self, command: Command) {
        let size = command.size();
        if let Err(PushError::Full) = self.commands.push(command, size) {
            // Closes the queue as well: a later write must not be stored when an earlier one was dropped.
            self.commands.replace_all(Command::QueueFull(QUEUE_BYTES));
        }
    }
}

impl Storage for Sled {
    fn persist(&mut self, persist: Persist) {
        self.command(Command::Persist(persist));
    }

    fn save(&mut self, snapshot: Snapshot) {
        if self.snapshots.push(snapshot, 1).is_err() && !self.events.failed() {
            tracing::error!("snapshot skipped: two others are still being written");
        }
    }

    fn compact(&mut self, before: u64) {
        self.command(Command::Compact { before });
    }

    fn mark_superseded(&mut self, successor: ClusterId) {
        if let Err(error) = recovery::write_successor(&self.directory, successor) {
            tracing::error!(%error, "cannot mark the registry as outdated; do not start this master with it again");
        }
    }

    fn read_piece(&mut self, to: Pid, parcel: Parcel, index: u64, offset: u64) {
        // The requester retries.
        let _ = self.pieces.push(PieceRequest { to, parcel, index, offset }, 1);
    }
}

impl Drop for Sled {
    fn drop(&mut self) {
        self.events.close();
        self.pieces.close();
        self.snapshots.close();
        // The panic was already logged.
        if let Some(thread) = self.snapshot_thread.take() {
            let _ = thread.join();
        }
        self.commands.close();
        self.give_up.give_up();
        for thread in self.other_threads.drain(..) {
            let _ = thread.join();
        }
    }
}

/// Runs [`journal::inspect`] in the process that was started for it.
pub fn verify(directory: &Path) -> ExitCode {
    journal::verify(directory, PORTIONS)
}

fn spawn(name: &str, path: &Path, work: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, DiskError> {
    thread::Builder::new().name(name.to_owned()).spawn(work).context("start a thread for", path)
}

fn write_snapshots(queue: &Queue<Snapshot>, directory: &Path, commands: &Queue<Command>) {
    while let Some(snapshots) = queue.take_all() {
        for snapshot in snapshots {
            let command = match SnapshotFile::write(directory, &snapshot) {
                Ok(file) => Command::SnapshotWritten(file),
                Err(error) => Command::SnapshotFailed(format!(
                    "can't write a snapshot into {}: {error}",
                    directory.display()
                )),
            };
            // A full queue means that the journal's thread is already failing.
            let _ = commands.push(command, 0);
        }
    }
}

/// An open directory whose threads have not been started.
pub(super) struct Opened {
    pub(super) lock: File,
    pub(super) writer: Writer,
    pub(super) recovered: Recovered,
}

impl Opened {
    pub(super) fn open(directory: &Path, begin: impl FnOnce() -> Recovered) -> Result<Self, DiskError> {
        create_directory(directory)?;
        let lock = take_lock(directory)?;
        let snapshots = directory.join("snapshots");
        create_directory(&snapshots)?;
        let (journal, contents) = Journal::open(directory, PORTIONS, &words(directory))?;
        let (writer, recovered) = match replay(contents).map_err(|fault| fault.at(directory))? {
            Some(replayed) => resume(directory, &snapshots, journal, replayed)?,
            None => create(directory, &snapshots, journal, begin)?,
        };
        remove_others(&snapshots, Some(&writer.snapshot)).context("clean", &snapshots)?;
        Ok(Self { lock, writer, recovered })
    }
}

/// Locks a replica's directory.
pub(super) fn take_lock(directory: &Path) -> Result<File, DiskError> {
    let path = directory.join("lock");
    let lock = File::options().write(true).create(true).truncate(false).open(&path).context("open", &path)?;
    match journal::lock(&lock) {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(DiskError::InUse { directory: directory.to_owned() }),
        Err(TryLockError::Error(source)) => Err(DiskError::Io { doing: "lock", path, source }),
    }
}

fn resume(
    directory: &Path,
    snapshots: &Path,
    mut journal: Journal,
    replayed: Replayed,
) -> Result<(Writer, Recovered), DiskError> {
    let (file, snapshot) =
        SnapshotFile::read(snapshots, &replayed.snapshot).map_err(|fault| fault.at(directory))?;
    let Replayed { identity, hard_state, entries, extents, void, next, cut, .. } = replayed;
    let snapshot_bytes = file.bytes;
    journal.resume(next, void);
    if let Some(cut) = cut {
        tracing::warn!(
            "truncated the journal in {}: record {} and later ones were incomplete ({}) and had never been reported as persisted; \
             the log goes up to entry {}",
            directory.display(),
            cut.sequence,
            cut.why,
            cut.index
        );
        // Must be done before sequence numbers are reused.
        while journal.remove_discarded(usize::MAX).context("clean", directory)? {}
        journal.sync().context("sync", directory)?;
    }
    let writer = Writer {
        directory: directory.to_owned(),
        journal,
        served_snapshots: Arc::new(ServedSnapshots::new(file)),
        identity: identity.clone(),
        hard_state,
        snapshot: snapshot.position.clone(),
        extents,
    };
    Ok((writer, Recovered { identity, hard_state, snapshot, snapshot_bytes, entries }))
}

fn create(
    directory: &Path,
    snapshots: &Path,
    mut journal: Journal,
    begin: impl FnOnce() -> Recovered,
) -> Result<(Writer, Recovered), DiskError> {
    // A replica starts with a snapshot at index 0 or 1. A later one means that the directory was in use before and has
    // lost its journal.
    let former = list(snapshots).context("read", snapshots)?.into_iter().find(|(index, _)| *index > 1);
    if let Some((_, path)) = former {
        let what = format!("its journal is empty, but there is a snapshot {}", path.display());
        return Err(Fault::Damaged(what).at(directory));
    }
    let recovered = begin();
    let file =
        SnapshotFile::write(snapshots, &recovered.snapshot).context("write a snapshot into", snapshots)?;
    identity_file::write(directory, &recovered.identity).context("write into", directory)?;
    let mut record = Record::default();
    record.identity(&recovered.identity);
    record.hard_state(recovered.hard_state);
    record.snapshot(&file.position, true);
    record.entries(&recovered.entries);
    let (sequence, values) = journal.append(record.bytes()).context("write into", directory)?;
    journal.sync().context("sync", directory)?;
    journal.sync_mark().context("sync", directory)?;
    let last_index = recovered.entries.last().map_or(0, |entry| entry.index);
    let writer = Writer {
        directory: directory.to_owned(),
        journal,
        served_snapshots: Arc::new(ServedSnapshots::new(file)),
        identity: recovered.identity.clone(),
        hard_state: recovered.hard_state,
        snapshot: recovered.snapshot.position.clone(),
        extents: [Extent { sequence, values, last_index }].into(),
    };
    Ok((writer, recovered))
}

/// Returns the replica's directory below `work_dir`.
pub fn directory(work_dir: &Path) -> PathBuf {
    work_dir.join("replica")
}
