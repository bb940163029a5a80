//! Simulated disk of a replica: durable data, unsynced data, and a writer thread that takes its time.
//!
//! [`Disk`] survives the replica's process; [`DiskWriter`] is the writer thread of one process. When a
//! process ends, the disk keeps a random prefix of its unsynced writes: all of them, some or none.

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libactor::{Pid, Random, Time};
use registry::codec;
use registry::disk::{Coverage, DiskEvent};
use registry::replication::{Body, Entry, Identity, Parcel, Persist, Recovered, Snapshot, SnapshotPosition};

/// Disk slot of a host, with the disk that is in it. Clones refer to the same slot.
#[derive(Clone, Debug)]
pub struct Disk(Rc<RefCell<SharedContent>>);

type SharedContent = Rc<RefCell<DiskContent>>;

#[derive(Clone, Copy, Debug, Default)]
pub struct DiskCounters {
    pub snapshots_saved: u64,
    pub snapshots_installed: u64,
    /// Unsynced writes that were lost with their process.
    pub writes_lost: u64,
}

#[derive(Debug)]
struct DiskContent {
    durable: DurableState,
    /// Writes that are not synced yet, oldest first.
    unsynced: VecDeque<Write>,
    /// The snapshot file that is being written.
    saving: Option<SnapshotFile>,
    counters: DiskCounters,
}

/// Data that survives a power failure.
#[derive(Clone, Debug)]
struct DurableState {
    identity: Identity,
    hard_state: registry::replication::HardState,
    snapshot: SnapshotFile,
    entries: VecDeque<Entry>,
}

#[derive(Clone, Debug)]
struct SnapshotFile {
    position: SnapshotPosition,
    bytes: Bytes,
}

#[derive(Clone, Debug)]
enum Write {
    Persist {
        identity: Option<Identity>,
        hard_state: Option<registry::replication::HardState>,
        install: Option<SnapshotFile>,
        entries: Vec<Entry>,
    },
    Compact {
        before: u64,
    },
}

impl SnapshotFile {
    fn of(snapshot: &Snapshot) -> Self {
        let bytes = Bytes::from(codec::encode_state(&snapshot.state));
        Self { position: snapshot.position.clone(), bytes }
    }
}

impl DurableState {
    fn of(recovered: Recovered) -> Self {
        let Recovered { identity, hard_state, snapshot, entries, .. } = recovered;
        Self { identity, hard_state, snapshot: SnapshotFile::of(&snapshot), entries: entries.into() }
    }

    fn last(&self) -> u64 {
        self.entries.back().map_or(self.snapshot.position.index, |entry| entry.index)
    }

    fn write(&mut self, write: Write) {
        match write {
            Write::Persist { identity, hard_state, install, entries } => {
                if let Some(file) = install {
                    self.snapshot = file;
                    self.entries.clear();
                }
                if let Some(first) = entries.first() {
                    self.entries.truncate(self.entries.partition_point(|entry| entry.index < first.index));
                    assert!(first.index <= self.last() + 1, "the log has a gap before {}", first.index);
                }
                self.entries.extend(entries);
                self.identity = identity.unwrap_or(self.identity.clone());
                self.hard_state = hard_state.unwrap_or(self.hard_state);
            }
            Write::Compact { before } => {
                let snapshot = self.snapshot.position.index;
                assert!(
                    before <= snapshot + 1,
                    "the log is compacted before {before}, but the snapshot ends at {snapshot}"
                );
                self.entries.drain(..self.entries.partition_point(|entry| entry.index < before));
            }
        }
    }

    /// Replaces the snapshot by a complete file, unless the file is older.
    fn save(&mut self, file: SnapshotFile) {
        if file.position.index > self.snapshot.position.index {
            self.snapshot = file;
        }
    }

    fn recovered(&self) -> Recovered {
        let state = codec::decode_state(&self.snapshot.bytes).expect("a saved snapshot must be readable");
        let position = self.snapshot.position.clone();
        let follow = self.entries.iter().filter(|entry| entry.index > position.index);
        let entries: Vec<Entry> = follow.cloned().collect();
        let first = entries.first().map_or(position.index + 1, |entry| entry.index);
        assert_eq!(first, position.index + 1, "the log must continue the snapshot");
        Recovered {
            identity: self.identity.clone(),
            hard_state: self.hard_state,
            snapshot: Snapshot { position, state: Arc::new(state) },
            snapshot_bytes: self.snapshot.bytes.len() as u64,
            entries,
        }
    }
}

impl DiskContent {
    fn of(recovered: Recovered) -> SharedContent {
        let durable = DurableState::of(recovered);
        let counters = DiskCounters::default();
        Rc::new(RefCell::new(Self { durable, unsynced: VecDeque::new(), saving: None, counters }))
    }
}

impl Disk {
    /// Creates a slot with a disk of this content.
    pub fn new(recovered: Recovered) -> Self {
        Self(Rc::new(RefCell::new(DiskContent::of(recovered))))
    }

    /// Puts a disk with this content into the slot. A running process continues to use the old disk.
    pub fn replace(&self, recovered: Recovered) {
        *self.0.borrow_mut() = DiskContent::of(recovered);
    }

    fn content(&self) -> SharedContent {
        self.0.borrow().clone()
    }

    /// Returns the counters of the disk that is in the slot.
    pub fn counters(&self) -> DiskCounters {
        self.content().borrow().counters
    }

    /// Returns the identity that is stored on the disk.
    pub fn identity(&self) -> Identity {
        self.content().borrow().durable.identity.clone()
    }

    /// Recovers the disk's content for a new process. Some of the unsynced writes are lost.
    pub fn recover(&self, random: &mut Random) -> Recovered {
        let content = self.content();
        let DiskContent { durable, unsynced, saving, counters } = &mut *content.borrow_mut();
        let surviving = match random.below(3) {
            0 => 0,
            1 => unsynced.len(),
            _ => random.below(unsynced.len() as u64 + 1) as usize,
        };
        counters.writes_lost += (unsynced.len() - surviving) as u64;
        unsynced.drain(..).take(surviving).for_each(|write| durable.write(write));
        if let Some(file) = saving.take().filter(|_| random.chance(500)) {
            durable.save(file);
        }
        durable.recovered()
    }
}

/// Timing and failures of a disk.
#[derive(Clone, Copy, Debug)]
pub struct DiskProfile {
    /// Longest duration of an ordinary sync.
    pub sync: Duration,
    /// Probability of a slow sync, in thousandths.
    pub slow_thousandths: u64,
    /// Longest duration of a slow sync.
    pub slowest: Duration,
    /// Probability that a sync fails because the disk is full, in 1/100,000.
    pub failures_per_100_000: u64,
    /// Size of the chunks in which snapshots are read.
    pub chunk_bytes: usize,
}

/// Writer thread of one replica process.
#[derive(Debug)]
pub struct DiskWriter {
    disk: SharedContent,
    profile: DiskProfile,
    random: Random,
    /// Writes that were requested after the current batch was started.
    queued: Vec<PendingWrite>,
    batch: Option<WriteBatch>,
    saving: Option<Time>,
    /// Events to report and their times, in order.
    reports: VecDeque<(Time, DiskEvent)>,
    failed: bool,
}

#[derive(Debug)]
struct PendingWrite {
    /// Number of the request; `None` for a compaction, which is not reported.
    number: Option<u64>,
    sync: bool,
    write: Write,
}

#[derive(Debug)]
struct WriteBatch {
    until: Time,
    /// Its number is 0 if there are only compactions, which are not reported.
    coverage: Coverage,
}

impl DiskWriter {
    /// Starts the writer thread of a new process.
    pub fn new(disk: &Disk, profile: DiskProfile, seed: u64) -> Self {
        let disk = disk.content();
        let random = Random::new(seed);
        let queued = Vec::new();
        let reports = VecDeque::new();
        Self { disk, profile, random, queued, batch: None, saving: None, reports, failed: false }
    }

    /// Works like [`registry::disk::Storage::persist`].
    pub fn persist(&mut self, now: Time, persist: Persist) {
        let Persist { number, install, entries, hard_state, identity, sync } = persist;
        let install = install.as_ref().map(SnapshotFile::of);
        self.disk.borrow_mut().counters.snapshots_installed += u64::from(install.is_some());
        let write = Write::Persist { identity, hard_state, install, entries };
        self.queued.push(PendingWrite { number: Some(number), sync, write });
        self.start_batch(now);
    }

    /// Works like [`registry::disk::Storage::compact`].
    pub fn compact(&mut self, now: Time, before: u64) {
        self.queued.push(PendingWrite { number: None, sync: false, write: Write::Compact { before } });
        self.start_batch(now);
    }

    /// Works like [`registry::disk::Storage::save`].
    pub fn save(&mut self, now: Time, snapshot: &Snapshot) {
        assert!(self.saving.is_none(), "only one snapshot can be saved at a time");
        self.disk.borrow_mut().saving = Some(SnapshotFile::of(snapshot));
        self.saving = Some(now + self.sync_duration() * 3);
    }

    /// Works like [`registry::disk::Storage::read_piece`].
    pub fn read_piece(&mut self, now: Time, to: Pid, mut parcel: Parcel, index: u64, offset: u64) {
        let file = self.disk.borrow().durable.snapshot.clone();
        let from = usize::try_from(offset).unwrap_or(usize::MAX);
        if file.position.index != index || from >= file.bytes.len() {
            return;
        }
        let until = file.bytes.len().min(from.saturating_add(self.profile.chunk_bytes));
        let total = file.bytes.len() as u64;
        let bytes = file.bytes.slice(from..until);
        parcel.body = Body::Piece { index, offset, total, bytes };
        self.report(now, DiskEvent::Piece(to, parcel));
    }

    fn sync_duration(&mut self) -> Duration {
        let slow = self.random.chance(self.profile.slow_thousandths);
        let longest = if slow { self.profile.slowest } else { self.profile.sync };
        Duration::from_micros(self.random.below(longest.as_micros() as u64 + 1))
    }

    /// Starts a batch of all queued writes, unless one is in progress.
    fn start_batch(&mut self, now: Time) {
        if self.batch.is_some() || self.queued.is_empty() || self.failed {
            return;
        }
        let writes = std::mem::take(&mut self.queued);
        let mut coverage = Coverage::default();
        writes.iter().for_each(|write| coverage.add(write.number.unwrap_or_default(), write.sync));
        self.disk.borrow_mut().unsynced.extend(writes.into_iter().map(|pending| pending.write));
        let until = if coverage.sync { now + self.sync_duration() } else { now };
        self.batch = Some(WriteBatch { until, coverage });
    }

    /// Schedules a report. Reports keep their order, and some are late.
    fn report(&mut self, now: Time, event: DiskEvent) {
        let late = if self.random.chance(20) { 300_000 } else { 200 };
        let at = now + Duration::from_micros(self.random.below(late));
        let at = self.reports.back().map_or(at, |(last, _)| at.max(*last));
        self.reports.push_back((at, event));
    }

    /// Returns the time at which [`DiskWriter::next`] has something to do.
    pub fn deadline(&self) -> Option<Time> {
        let batch = self.batch.as_ref().map(|batch| batch.until);
        let report = self.reports.front().map(|(at, _)| *at);
        [batch, self.saving, report].into_iter().flatten().min()
    }

    /// Returns an event that is due. Call it until it returns `None`.
    pub fn next(&mut self, now: Time) -> Option<DiskEvent> {
        if let Some(batch) = self.batch.take_if(|batch| batch.until <= now) {
            self.finish_batch(now, &batch);
        }
        if self.saving.take_if(|until| *until <= now).is_some() {
            let saved = {
                let content = &mut *self.disk.borrow_mut();
                let file = content.saving.take().expect("a snapshot that is being saved must have a file");
                let saved = DiskEvent::Saved(file.position.index, file.bytes.len() as u64);
                content.durable.save(file);
                content.counters.snapshots_saved += 1;
                saved
            };
            self.report(now, saved);
        }
        let due = self.reports.front().is_some_and(|(at, _)| *at <= now);
        due.then(|| self.reports.pop_front())?.map(|(_, event)| event)
    }

    fn finish_batch(&mut self, now: Time, batch: &WriteBatch) {
        if batch.coverage.sync && self.random.below(100_000) < self.profile.failures_per_100_000 {
            self.failed = true;
            return self.report(now, DiskEvent::Failed("no space left on the disk".to_owned()));
        }
        if batch.coverage.sync {
            let DiskContent { durable, unsynced, .. } = &mut *self.disk.borrow_mut();
            unsynced.drain(..).for_each(|write| durable.write(write));
        }
        if batch.coverage.number > 0 {
            self.report(now, DiskEvent::Persisted(batch.coverage.number));
        }
        self.start_batch(now);
    }
}
