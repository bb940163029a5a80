//! Captures one moment of a volume that tasks are using, as a power cut would leave it.
//!
//! A *pass* lists all files, and copies those that have changed recently. It shows one moment if no file has changed
//! between the start of the pass and its own visit. If tasks spoil a pass, a second one runs while they are paused, and
//! copies only the files that have changed since the first one. Only the change times decide, so a writer that is not
//! paused makes the snapshot fail, and cannot tear it.
//!
//! The archive is written afterwards, at the pace of the client. A file without a copy is read from the volume, and the
//! export fails if that file has changed or was deleted by then. A changed file is recent at the next try, and so gets a
//! copy if there is room. A task that deletes old files during every export makes every export fail.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use libactor::{Clock, Time, codec};
use linux::if_present;
use linux::task_dir::{TaskDir, TaskFile};

use super::entries::{ChangeTime, EntryKind, VolumeEntry};
use super::export::ArchiveWriter;
use super::staging::StagingArea;
use super::{ExportTerms, TransferError, VolumeTransfer};
use crate::host::disk_space;
use crate::host::os::DiskSpace;
use crate::host::process_tree::pause::USABLE_PAUSE;

/// Maximum number of passes without a pause. Each may be followed by one with a pause.
const MAX_ROUNDS: usize = 4;
/// Time for all passes. A master gives up on an agent that sends nothing for five minutes.
const MAX_TIME: Duration = Duration::from_secs(240);
/// The part of that time in which settled files are copied.
const MAX_COPY_TIME: Duration = Duration::from_secs(150);
/// A file that has not changed for this long gets no copy, because it will hardly change during the export.
const RECENT: Duration = Duration::from_secs(86_400);
/// Time after the change time of a file in which the write may still be in progress.
const SETTLING: Duration = Duration::from_secs(2);
/// Time after which a change gets a later change time: two ticks of the kernel's slowest clock.
const CLOCK_STEP: Duration = Duration::from_millis(20);
/// Maximum number of copies. Each needs about 50 bytes of memory.
const MAX_COPIES: usize = 200_000;
/// Number of bytes that are copied between two checks of the time and of the disk.
const STEP_BYTES: u64 = 16 << 20;
/// Maximum size of an entry of the listing, in bytes.
const MAX_ENTRY_BYTES: usize = 4 << 20;

/// The reason why a pass does not show one moment.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotObstacle {
    /// A writer was not paused.
    #[error("a writer that cannot be paused has changed './{:.60}'", .0.to_string_lossy())]
    Changed(PathBuf),
    /// The copies need more space than the disk can spare.
    #[error("the agent's disk has no room to copy './{:.60}'", .0.to_string_lossy())]
    NoRoom(PathBuf),
    /// The tasks would have to pause for too long, or the client has stopped waiting.
    #[error("the files are too many or too large to copy in a short pause")]
    TooSlow,
}

/// One moment of a volume. Its copies are deleted when it is dropped.
pub struct VolumeSnapshot {
    terms: ExportTerms,
    /// The entries of the last pass, each after its length.
    listing: File,
    copies: FileCopies,
}

/// The copies of files, which have the numbers of the original inodes as their names.
struct FileCopies {
    staging: StagingArea,
    by_inode: BTreeMap<u64, FileCopy>,
    /// The space that further copies may take.
    spare_bytes: u64,
    /// The number of further copies.
    spare_slots: usize,
    /// The copies of settled files. They are valid in later passes, as long as the original keeps its change time. The
    /// moment does not depend on them, so they give way to the copies of unsettled files.
    settled: BTreeSet<u64>,
    /// The space that those copies take.
    settled_bytes: u64,
}

struct FileCopy {
    /// The change time of the original before it was copied.
    changed: ChangeTime,
    size_bytes: u64,
}

/// The conditions of one pass.
struct SnapshotPass {
    /// The moment to show.
    moment: ChangeTime,
    /// A time just before the moment, on a clock that is never set.
    start: Time,
    /// Files that have changed before this time are settled: any further write gives them a new change time.
    settled_before: ChangeTime,
    is_paused: bool,
    /// The end of the time for copies of settled files.
    copy_deadline: Time,
    deadline: Time,
}

impl SnapshotPass {
    /// Reports whether a change time is still to come. The file has then changed before the clock was set back, and not
    /// during this pass.
    fn is_future(&self, changed: ChangeTime) -> bool {
        changed > self.moment.later_by(Clock::real().now().since(self.start) + SETTLING)
    }

    fn is_settled(&self, changed: ChangeTime) -> bool {
        changed < self.settled_before || self.is_future(changed)
    }
}

impl VolumeTransfer {
    /// Captures one moment of the volume. `pause` stops the volume's tasks until its result is dropped, and is called only
    /// if the files are changing. `should_continue` is called for each file.
    ///
    /// # Errors
    /// [`TransferError::Busy`] if no moment could be captured, and otherwise as [`Self::export`].
    pub fn snapshot<P>(
        &self,
        terms: ExportTerms,
        mut pause: impl FnMut() -> io::Result<P>,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> Result<VolumeSnapshot, TransferError> {
        let clock = Clock::real();
        let copy_deadline = clock.now() + MAX_COPY_TIME;
        let deadline = clock.now() + MAX_TIME;
        let mut snapshot = VolumeSnapshot::new(self, terms)?;
        let mut obstacle = SnapshotObstacle::TooSlow;
        for _ in 0..MAX_ROUNDS {
            let start = clock.now();
            let moment = snapshot.mark_moment()?;
            // A write to a memory mapping changes the time of its file only if the page was clean.
            nix::unistd::syncfs(self.directory.reopen()?).map_err(io::Error::from)?;
            let settled_before = moment.earlier_by(SETTLING);
            let mut pass =
                SnapshotPass { moment, start, settled_before, is_paused: false, copy_deadline, deadline };
            let synced = clock.now();
            let Some(found) = snapshot.run(self, &pass, should_continue)? else { return Ok(snapshot) };
            obstacle = found;
            // A pause that is bound to fail would stop the tasks in vain. The next round has less to copy.
            if !matches!(obstacle, SnapshotObstacle::Changed(_)) {
                continue;
            }
            if clock.now().since(synced) > USABLE_PAUSE {
                obstacle = SnapshotObstacle::TooSlow;
                continue;
            }
            let _paused = match pause() {
                Ok(paused) => paused,
                Err(error) => {
                    tracing::info!(%error, "cannot pause the tasks of a volume");
                    continue;
                }
            };
            pass.is_paused = true;
            pass.start = clock.now();
            pass.deadline = pass.start + USABLE_PAUSE;
            pass.moment = snapshot.mark_moment()?;
            let Some(found) = snapshot.run(self, &pass, should_continue)? else { return Ok(snapshot) };
            obstacle = found;
        }
        Err(obstacle.into())
    }
}

impl VolumeSnapshot {
    fn new(volume: &VolumeTransfer, terms: ExportTerms) -> io::Result<Self> {
        let staging = StagingArea::create(volume)?;
        let listing = staging.directory.create_file("listing", 0o600)?;
        let spare_bytes = DiskSpace::of(&staging.directory)?.bytes.free / 2;
        let copies = FileCopies {
            staging,
            by_inode: BTreeMap::new(),
            spare_bytes,
            spare_slots: MAX_COPIES,
            settled: BTreeSet::new(),
            settled_bytes: 0,
        };
        Ok(Self { terms, listing, copies })
    }

    /// Returns the present time of the file system, as soon as every further change gets a later one.
    fn mark_moment(&mut self) -> io::Result<ChangeTime> {
        self.listing.write_all(&[0])?;
        let moment = ChangeTime::of(&self.listing)?;
        #[expect(clippy::disallowed_methods, reason = "the clock of files has no event to wait for")]
        std::thread::sleep(CLOCK_STEP);
        Ok(moment)
    }

    /// Runs a pass. Returns `None` if the listing and the copies show its moment.
    fn run(
        &mut self,
        volume: &VolumeTransfer,
        pass: &SnapshotPass,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> Result<Option<SnapshotObstacle>, TransferError> {
        let obstacle = self.list(volume, pass, should_continue)?;
        // If the clock was set forward meanwhile, the pass may have taken new changes for old ones.
        let has_jumped = pass.is_future(ChangeTime::of(&self.listing)?);
        Ok(obstacle.or(has_jumped.then_some(SnapshotObstacle::TooSlow)))
    }

    /// Replaces the listing, and updates the copies.
    fn list(
        &mut self,
        volume: &VolumeTransfer,
        pass: &SnapshotPass,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> Result<Option<SnapshotObstacle>, TransferError> {
        self.listing.set_len(0)?;
        self.listing.rewind()?;
        let mut listing = BufWriter::new(&self.listing);
        let clock = Clock::real();
        let mut is_late = false;
        let mut uncopied = None;
        let walked = volume.walk(self.terms, &|changed| pass.is_future(changed), |entry, file| {
            is_late = clock.now() > pass.deadline || !should_continue();
            if is_late {
                return Err(io::ErrorKind::TimedOut.into());
            }
            if entry.kind == EntryKind::Regular
                && !self.copies.update(entry, file, pass)?
                && !pass.is_settled(entry.changed)
            {
                uncopied = Some(PathBuf::from(&entry.path));
            }
            write_entry(&mut listing, entry)
        });
        if is_late {
            return Ok(Some(SnapshotObstacle::TooSlow));
        }
        let last_change = walked?;
        listing.flush()?;
        let has_changed = last_change.time > pass.moment;
        Ok(match uncopied {
            // Without a pause, the files were synced after the moment, so their change times show any later write.
            _ if !has_changed && !pass.is_paused => None,
            Some(_) if clock.now() > pass.deadline => Some(SnapshotObstacle::TooSlow),
            Some(path) => Some(SnapshotObstacle::NoRoom(path)),
            None => has_changed.then_some(SnapshotObstacle::Changed(last_change.path)),
        })
    }

    /// Writes the moment as an archive.
    ///
    /// # Errors
    /// A file without a copy has changed, and otherwise as [`VolumeTransfer::export`].
    pub fn export(mut self, volume: &VolumeTransfer, out: &mut dyn Write) -> Result<(), TransferError> {
        self.listing.rewind()?;
        let mut listing = BufReader::new(&self.listing);
        let mut writer = ArchiveWriter::start(volume, out)?;
        while let Some(entry) = read_entry(&mut listing)? {
            volume.check_undisturbed(self.terms)?;
            let added = if entry.kind != EntryKind::Regular {
                writer.add(&entry, None)
            } else if let Some(copy) = self.copies.open(&entry)? {
                writer.add(&entry, Some(&copy))
            } else {
                add_original(&mut writer, &volume.directory, &entry)
            };
            added.map_err(|source| TransferError::File { path: entry.path.into(), source })?;
        }
        Ok(writer.finish()?)
    }
}

/// Writes a file from the volume, which must be the listed one, and must be unchanged after it was read.
fn add_original(writer: &mut ArchiveWriter<'_>, volume: &TaskDir, entry: &VolumeEntry) -> io::Result<()> {
    let changed = || io::Error::other("it has changed during the export");
    let file = if_present(volume.locate(Path::new(&entry.path)))?.ok_or_else(changed)?;
    let check = || {
        let is_unchanged = file.status()?.inode == entry.inode && ChangeTime::of(&file)? == entry.changed;
        if is_unchanged { Ok(()) } else { Err(changed()) }
    };
    check()?;
    writer.add(entry, Some(&file.read()?))?;
    check()
}

impl FileCopies {
    /// Copies a file if that is needed and possible. Returns whether the file has a valid copy then.
    fn update(&mut self, entry: &VolumeEntry, file: &TaskFile, pass: &SnapshotPass) -> io::Result<bool> {
        if self.settled.contains(&entry.inode) && self.by_inode[&entry.inode].changed == entry.changed {
            return Ok(true);
        }
        self.remove(entry.inode)?;
        let is_settled = pass.is_settled(entry.changed);
        let deadline = if is_settled { pass.copy_deadline } else { pass.deadline };
        let is_wanted = !is_settled || (!pass.is_paused && entry.changed > pass.moment.earlier_by(RECENT));
        if !is_wanted || Clock::real().now() > deadline {
            return Ok(false);
        }
        if !is_settled && entry.size_bytes <= self.spare_bytes + self.settled_bytes {
            while !self.has_room_for(entry) && self.remove_one_settled()? {}
        }
        if !self.has_room_for(entry) {
            return Ok(false);
        }
        let name = entry.inode.to_string();
        let original = file.read()?;
        let mut copy = self.staging.directory.create_file(&name, 0o600)?;
        for _ in 0..entry.size_bytes.div_ceil(STEP_BYTES) {
            let is_low = || DiskSpace::of(&copy).map(disk_space::is_low);
            while !is_settled && is_low()? && self.remove_one_settled()? {}
            if Clock::real().now() > deadline || is_low()? {
                self.staging.directory.remove_file(&name)?;
                return Ok(false);
            }
            // The kernel shares the blocks of both files if the file system can do that.
            io::copy(&mut (&original).take(STEP_BYTES), &mut copy)?;
        }
        self.spare_bytes -= entry.size_bytes;
        self.spare_slots -= 1;
        self.by_inode.insert(entry.inode, FileCopy { changed: entry.changed, size_bytes: entry.size_bytes });
        if is_settled {
            self.settled.insert(entry.inode);
            self.settled_bytes += entry.size_bytes;
        }
        Ok(true)
    }

    fn has_room_for(&self, entry: &VolumeEntry) -> bool {
        entry.size_bytes <= self.spare_bytes && self.spare_slots > 0
    }

    /// Deletes the copy of a settled file. Returns whether there was one.
    fn remove_one_settled(&mut self) -> io::Result<bool> {
        let Some(&inode) = self.settled.first() else { return Ok(false) };
        self.remove(inode)?;
        Ok(true)
    }

    fn remove(&mut self, inode: u64) -> io::Result<()> {
        let Some(copy) = self.by_inode.remove(&inode) else { return Ok(()) };
        self.spare_bytes += copy.size_bytes;
        self.spare_slots += 1;
        if self.settled.remove(&inode) {
            self.settled_bytes -= copy.size_bytes;
        }
        self.staging.directory.remove_file(inode.to_string())
    }

    fn open(&self, entry: &VolumeEntry) -> io::Result<Option<File>> {
        let has_copy = self.by_inode.contains_key(&entry.inode);
        has_copy.then(|| self.staging.directory.read_file(entry.inode.to_string())).transpose()
    }
}

fn write_entry(listing: &mut impl Write, entry: &VolumeEntry) -> io::Result<()> {
    let mut encoded = Vec::new();
    codec::encode(entry, &mut encoded, MAX_ENTRY_BYTES).map_err(io::Error::other)?;
    listing.write_all(&encoded.len().to_ne_bytes())?;
    listing.write_all(&encoded)
}

fn read_entry(listing: &mut impl BufRead) -> io::Result<Option<VolumeEntry>> {
    if listing.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut length = [0; size_of::<usize>()];
    listing.read_exact(&mut length)?;
    let mut encoded = vec![0; usize::from_ne_bytes(length).min(MAX_ENTRY_BYTES)];
    listing.read_exact(&mut encoded)?;
    codec::decode(&encoded).map(Some).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::tests::{LIVE, VolumeScene};
    use super::*;

    /// Returns a pass without a pause, in which the present files are settled.
    fn pass_of(snapshot: &mut VolumeSnapshot) -> SnapshotPass {
        let start = Clock::real().now();
        snapshot.mark_moment().unwrap();
        let moment = snapshot.mark_moment().unwrap();
        let deadline = start + MAX_TIME;
        SnapshotPass {
            moment,
            start,
            settled_before: moment,
            is_paused: false,
            copy_deadline: deadline,
            deadline,
        }
    }

    #[test]
    fn settled_files_leave_time_space_and_slots_to_a_changing_file() {
        for (spare_bytes, spare_slots, is_late) in [(3, 9, false), (99, 1, false), (99, 9, true)] {
            let scene = VolumeScene::new();
            let volume = scene.open();
            let mut snapshot = VolumeSnapshot::new(&volume, LIVE).unwrap();
            snapshot.copies.spare_bytes = spare_bytes;
            snapshot.copies.spare_slots = spare_slots;
            let mut pass = pass_of(&mut snapshot);
            assert!(snapshot.run(&volume, &pass, &mut || true).unwrap().is_none());
            assert_eq!(snapshot.copies.settled.len(), 1);
            if is_late {
                pass.copy_deadline = pass.start;
            }
            fs::write(scene.path("hot"), "hot").unwrap();
            let obstacle = snapshot.run(&volume, &pass, &mut || true).unwrap();
            assert!(matches!(obstacle, Some(SnapshotObstacle::Changed(_))), "{obstacle:?}");
        }
    }

    #[test]
    fn change_times_in_the_future_are_settled_unless_the_clock_jumps_forward() {
        let scene = VolumeScene::new();
        let volume = scene.open();
        let mut snapshot = VolumeSnapshot::new(&volume, LIVE).unwrap();
        snapshot.copies.spare_slots = 0;
        let mut pass = pass_of(&mut snapshot);
        pass.moment = pass.moment.earlier_by(RECENT);
        pass.settled_before = pass.moment;
        pass.is_paused = true;
        assert!(snapshot.list(&volume, &pass, &mut || true).unwrap().is_none());
        assert!(snapshot.run(&volume, &pass, &mut || true).unwrap().is_some());
    }
}
