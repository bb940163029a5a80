//! Disk space for records.
//!
//! sled can't continue after a write that failed because the disk was full. So space is allocated before each write, and a full
//! disk is noticed while the journal is intact.

use std::fmt;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::statvfs::fstatvfs;

/// Interval between two attempts to allocate space on a full disk.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Number of inodes that must be free for a write: sled creates files for large records.
const MIN_FREE_INODES: u64 = 8;

/// Returns by how many bytes a record of `bytes` may enlarge sled's main file. sled writes each value about three times
/// as its leaves split, and the removal of discarded values rewrites leaves too.
pub(super) fn max_growth(bytes: u64, segment: u64) -> u64 {
    4 * bytes + 2 * segment
}

/// The space that is allocated for sled's main file.
#[derive(Debug, Default)]
pub(super) struct Space {
    /// Length of the file when space was last allocated.
    length: u64,
    /// Allocated bytes, counted from the beginning of the file.
    allocated: u64,
    when_full: Option<WhenFull>,
}

/// Releases other space on the disk. Returns whether there was any.
type Release = Box<dyn Fn() -> bool + Send>;

struct WhenFull {
    release: Release,
    give_up: Arc<AtomicBool>,
}

impl fmt::Debug for WhenFull {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WhenFull(give_up: {:?})", self.give_up)
    }
}

/// Ends the wait of a journal for disk space.
#[derive(Clone, Debug)]
pub struct GiveUp(Arc<AtomicBool>);

impl GiveUp {
    /// Makes the current write, and all later ones, fail if the disk is full.
    pub fn give_up(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Space {
    pub(super) fn wait_when_full(&mut self, release: Release) -> GiveUp {
        let give_up = Arc::new(AtomicBool::new(false));
        self.when_full = Some(WhenFull { release, give_up: give_up.clone() });
        GiveUp(give_up)
    }

    /// Allocates space for a record of `bytes`. Waits for it if the journal was told to.
    pub(super) fn reserve(&mut self, file: &File, home: &Path, bytes: u64, segment: u64) -> io::Result<()> {
        let mut logged = false;
        loop {
            let error = match self.allocate(file, bytes, segment) {
                Err(error) if error.kind() == io::ErrorKind::StorageFull => error,
                allocated => return allocated,
            };
            let Some(full) = self.when_full.as_ref().filter(|full| !full.give_up.load(Ordering::Relaxed))
            else {
                return Err(error);
            };
            if !(full.release)() {
                if !std::mem::replace(&mut logged, true) {
                    tracing::error!(directory = %home.display(), "the disk is full: waiting for space to write");
                }
                thread::park_timeout(RETRY_INTERVAL);
            }
        }
    }

    fn allocate(&mut self, file: &File, bytes: u64, segment: u64) -> io::Result<()> {
        // A file system without a limit reports no inodes at all.
        if fstatvfs(file).is_ok_and(|disk| disk.files() > 0 && disk.files_available() < MIN_FREE_INODES) {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk has no free inodes"));
        }
        let length = file.metadata()?.len();
        let needed = length + max_growth(bytes, segment);
        // sled truncates the file when its last segments are empty, which also releases what was allocated.
        if needed > self.allocated || length < self.length {
            let allocated = needed + segment;
            let size = i64::try_from(allocated).unwrap_or(i64::MAX);
            match fallocate(file, FallocateFlags::FALLOC_FL_KEEP_SIZE, 0, size) {
                // Some file systems can't allocate in advance.
                Ok(()) | Err(Errno::EOPNOTSUPP | Errno::ENOSYS | Errno::EINVAL) => self.allocated = allocated,
                Err(error) => return Err(error.into()),
            }
        }
        self.length = length;
        Ok(())
    }
}
