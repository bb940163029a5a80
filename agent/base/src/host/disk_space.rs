//! Space on the disk of the work directory that the agent keeps for itself.
//!
//! Tasks write to the same disk, and one of them may use up its bytes or its inodes. The agent then could not store its records,
//! and its process would end. A reserve of files occupies some of both, which the agent releases when it has none left:
//!
//! ```text
//! free bytes and inodes    enough    the reserve exists
//!                          low       unused caches are emptied, and then the largest team loses old sandboxes of any age
//!                          full      its container that exceeds its 'disk' the most is killed
//!                          none      the store releases the reserve, and waits until it can write
//! ```
#![expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::os::{self, DiskSpace};
use crate::plan::layout::checkpoint_directory;

/// Maximum size of the reserve, in bytes. Smaller disks have a hundredth of their size. Not in Mesos.
const MAX_RESERVE_BYTES: u64 = 64 << 20;
/// Number of empty files in the reserve: enough for a start of the agent, and for its store. Not in Mesos.
const RESERVE_INODES: u64 = 24;
/// Maximum of the free space that counts as a full disk, in bytes. Not in Mesos.
const MAX_MIN_FREE_BYTES: u64 = 16 << 20;
/// Bounds of the number of free inodes that counts as a full disk. A launch needs about ten. Not in Mesos.
const MIN_MIN_FREE_INODES: u64 = 32;
const MAX_MIN_FREE_INODES: u64 = 1024;
/// A disk is low on space if less is free than this multiple of the amounts at which it is full. Not in Mesos.
const LOW_FACTOR: u64 = 4;

/// The reason why a disk is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    Bytes,
    Inodes,
}

impl DiskSpace {
    /// Returns the resource of which the larger share is in use.
    pub fn scarcer(self) -> Shortage {
        if self.inodes.used_millionths() > self.bytes.used_millionths() {
            Shortage::Inodes
        } else {
            Shortage::Bytes
        }
    }
}

fn reserved_bytes(work_dir: &Path) -> PathBuf {
    work_dir.join("reserve")
}

fn reserved_inodes(work_dir: &Path) -> PathBuf {
    work_dir.join("reserve.d")
}

fn min_free_bytes(space: DiskSpace) -> u64 {
    (space.bytes.total / 200).min(MAX_MIN_FREE_BYTES)
}

fn min_free_inodes(space: DiskSpace) -> u64 {
    (space.inodes.total / 200).clamp(MIN_MIN_FREE_INODES, MAX_MIN_FREE_INODES)
}

/// Returns whether a disk will soon be full.
pub fn is_low(space: DiskSpace) -> bool {
    space.bytes.is_below(LOW_FACTOR * min_free_bytes(space))
        || space.inodes.is_below(LOW_FACTOR * min_free_inodes(space))
}

/// Returns the shortage of the disk of the work directory, if it has almost no space left for the agent.
///
/// # Errors
/// The file system cannot be queried.
pub fn shortage(work_dir: &Path) -> io::Result<Option<Shortage>> {
    let space = DiskSpace::at(work_dir)?;
    if space.inodes.is_below(min_free_inodes(space)) {
        return Ok(Some(Shortage::Inodes));
    }
    let needed = min_free_bytes(space);
    if !space.bytes.is_below(needed) {
        return Ok(None);
    }
    // Root may have blocks of its own left, and file systems keep some that nobody can use: only an attempt tells.
    let path = work_dir.join("probe");
    let allocated = os::allocate_file(&path, needed.max(1));
    let _ = fs::remove_file(path);
    match allocated {
        Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(Some(Shortage::Bytes)),
        allocated => allocated.map(|()| None),
    }
}

/// Creates the reserve if it is missing and the disk has room for it. An agent that stores no records needs none.
pub fn create_reserve(work_dir: &Path) {
    let is_complete = reserved_bytes(work_dir).exists() && reserved_inodes(work_dir).exists();
    if is_complete || !checkpoint_directory(work_dir).exists() {
        return;
    }
    if let Err(error) = create_missing_reserve(work_dir) {
        // Without a reserve, the agent waits until there is space.
        tracing::debug!(work_dir = %work_dir.display(), %error, "cannot reserve disk space");
        release_reserve(work_dir);
    }
}

fn create_missing_reserve(work_dir: &Path) -> io::Result<()> {
    let space = DiskSpace::at(work_dir)?;
    if space.inodes.is_below(2 * RESERVE_INODES + min_free_inodes(space)) {
        return Ok(());
    }
    let file = reserved_bytes(work_dir);
    let bytes = (space.bytes.total / 100).min(MAX_RESERVE_BYTES);
    if space.bytes.free <= 2 * bytes + min_free_bytes(space) {
        return Ok(());
    }
    let directory = reserved_inodes(work_dir);
    if !directory.exists() {
        fs::create_dir(&directory)?;
        for number in 0..RESERVE_INODES {
            File::create(directory.join(number.to_string()))?;
        }
    }
    // Some file systems cannot allocate space in advance. An empty file records that, and the inodes stay reserved.
    match os::allocate_file(&file, bytes) {
        Err(error) if matches!(error.kind(), io::ErrorKind::AlreadyExists | io::ErrorKind::Unsupported) => {
            Ok(())
        }
        allocated => allocated,
    }
}

/// Releases the reserve. Returns whether there was one.
pub fn release_reserve(work_dir: &Path) -> bool {
    let had_bytes = fs::remove_file(reserved_bytes(work_dir)).is_ok();
    let had_inodes = fs::remove_dir_all(reserved_inodes(work_dir)).is_ok();
    had_bytes || had_inodes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::os::Capacity;

    #[test]
    fn bytes_and_inodes_both_count_as_usage() {
        let capacity = |free| Capacity { free, total: 100_000 };
        let unlimited = Capacity { free: 0, total: 0 };
        for (bytes, inodes, used, low) in [
            (capacity(75_000), capacity(90_000), 250_000, false),
            (capacity(75_000), capacity(1000), 990_000, true),
            (capacity(1000), capacity(90_000), 990_000, true),
            (capacity(75_000), unlimited, 250_000, false),
        ] {
            let space = DiskSpace { bytes, inodes };
            assert_eq!(space.used_millionths(), used, "{space:?}");
            assert_eq!(is_low(space), low, "{space:?}");
        }
    }
}
