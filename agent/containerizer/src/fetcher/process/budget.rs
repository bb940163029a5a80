//! Limits how many bytes and archive entries are written, and preserves some free space on the disk.

use std::os::fd::BorrowedFd;

use crate::host::os::{Capacity, DiskSpace};

/// Maximum number of entries in an archive. Source trees have a tenth of it. Not in Mesos.
const MAX_ENTRIES: u64 = 1_000_000;
/// Size that is charged for each entry in addition to its content, in bytes.
const ENTRY_BYTES: u64 = 512;
/// Number of bytes between two checks of the free disk space.
const CHECK_BYTES: u64 = 4 << 20;
/// Number of archive entries between two checks of the free inodes.
const CHECK_ENTRIES: u64 = 8;
/// Free space to preserve: a hundredth of the disk, within these limits, but at most a tenth.
const MIN_RESERVE_BYTES: u64 = 64 << 20;
const MAX_RESERVE_BYTES: u64 = 1 << 30;

/// The limit that has been exceeded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(in crate::fetcher) enum Exceeded {
    #[error("it exceeds the limit of {0} bytes (--fetcher_max_unpacked_size, or the container's disk)")]
    Bytes(u64),
    #[error("it has more than {MAX_ENTRIES} entries")]
    Entries,
    #[error("the agent's disk is nearly full: {free} bytes are free, of which {reserve} are reserved")]
    Disk { free: u64, reserve: u64 },
    #[error("the agent's disk has nearly no free inodes")]
    Inodes,
}

#[derive(Debug)]
pub(super) struct Budget<'a> {
    disk: BorrowedFd<'a>,
    max_bytes: u64,
    used: u64,
    entries: u64,
    /// Number of bytes until the next check of the disk.
    until_check: u64,
}

impl<'a> Budget<'a> {
    /// Creates a budget. `disk` is any open file on the disk.
    pub(super) fn new(max_bytes: u64, disk: BorrowedFd<'a>) -> Self {
        Self { disk, max_bytes, used: 0, entries: 0, until_check: 0 }
    }

    /// Returns the number of bytes that have been spent.
    pub(super) fn used(&self) -> u64 {
        self.used
    }

    /// Spends some bytes. Must be called before they are written.
    pub(super) fn spend(&mut self, bytes: u64) -> Result<(), Exceeded> {
        let used = self.used.saturating_add(bytes);
        if used > self.max_bytes {
            return Err(Exceeded::Bytes(self.max_bytes));
        }
        self.used = used;
        if bytes >= self.until_check {
            self.check_disk(bytes)?;
            self.until_check = CHECK_BYTES;
        }
        self.until_check = self.until_check.saturating_sub(bytes);
        Ok(())
    }

    /// Spends an archive entry.
    pub(super) fn spend_entry(&mut self) -> Result<(), Exceeded> {
        self.entries += 1;
        if self.entries > MAX_ENTRIES {
            return Err(Exceeded::Entries);
        }
        if self.entries.is_multiple_of(CHECK_ENTRIES) {
            self.until_check = 0;
        }
        self.spend(ENTRY_BYTES)
    }

    fn check_disk(&self, bytes: u64) -> Result<(), Exceeded> {
        // If the free space is unknown, the file system itself reports when it is full.
        let Ok(disk) = DiskSpace::of(self.disk) else { return Ok(()) };
        let Capacity { free, total } = disk.bytes;
        let reserve = (total / 100).clamp(MIN_RESERVE_BYTES, MAX_RESERVE_BYTES).min(total / 10);
        if free.saturating_sub(bytes) < reserve {
            return Err(Exceeded::Disk { free, reserve });
        }
        if disk.inodes.is_below(disk.inodes.total / 100) {
            return Err(Exceeded::Inodes);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd;

    use super::*;

    #[test]
    fn bytes_are_limited() {
        let directory = tempfile::tempfile().unwrap();
        let mut budget = Budget::new(2 * ENTRY_BYTES, directory.as_fd());
        assert_eq!(budget.spend_entry(), Ok(()));
        assert_eq!(budget.spend(ENTRY_BYTES), Ok(()));
        assert_eq!(budget.spend(1), Err(Exceeded::Bytes(2 * ENTRY_BYTES)));
        assert_eq!(budget.spend(u64::MAX), Err(Exceeded::Bytes(2 * ENTRY_BYTES)));
        assert_eq!(budget.used(), 2 * ENTRY_BYTES);
    }

    #[test]
    fn free_space_is_preserved() {
        let directory = tempfile::tempfile().unwrap();
        let mut budget = Budget::new(u64::MAX, directory.as_fd());
        assert!(matches!(budget.spend(u64::MAX / 2), Err(Exceeded::Disk { .. })));
    }
}
