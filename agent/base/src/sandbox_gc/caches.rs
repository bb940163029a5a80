//! The data on an agent that can be fetched again: images and cached downloads. It never costs a sandbox its place.
#![expect(clippy::disallowed_methods, reason = "only the agent writes to the directories of caches")]

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::{fmt, io};

use libactor::sync::lock;
use linux::task_dir::TaskDir;

use super::policy::Millionths;
use crate::disk_ledger::DiskLedger;
use crate::disk_ledger::survey::{DiskAmount, measure_all, size_of_file};
use crate::host::os::DiskSpace;

/// Reports whether a disk has enough room. May block.
pub type RoomTest = Arc<dyn Fn() -> bool + Send + Sync>;

/// A store of data that can be fetched again. All methods may block.
pub trait DiskCache: fmt::Debug + Send + Sync {
    /// Returns the directory of the cache, which may not exist yet.
    fn directory(&self) -> &Path;
    /// Returns the files and directories that [`Self::evict`] can remove. Their contents never change.
    fn unused(&self) -> io::Result<Vec<PathBuf>>;
    /// Removes data that no container uses, until there is enough room. Returns whether it has removed any.
    fn evict(&self, is_enough: RoomTest) -> io::Result<bool>;
}

/// Reports whether two paths are on one file system, or will be once they exist.
pub(super) fn share_disk(one: &Path, other: &Path) -> bool {
    let device = |path: &Path| path.ancestors().find_map(|part| Some(part.metadata().ok()?.dev()));
    device(one) == device(other)
}

/// The caches of an agent. All methods may block.
#[derive(Debug, Default)]
pub struct DiskCaches {
    /// In the order in which they are emptied.
    all: Vec<Arc<dyn DiskCache>>,
    /// Held during an eviction. A second one would otherwise find nothing left to remove while the first one is still
    /// deleting its files.
    evicting: Mutex<()>,
    ledger: Arc<DiskLedger>,
    sizes: Mutex<BTreeMap<PathBuf, DiskAmount>>,
}

impl DiskCaches {
    pub(super) fn new(all: Vec<Arc<dyn DiskCache>>, ledger: Arc<DiskLedger>) -> Self {
        Self { all, ledger, ..Self::default() }
    }

    fn on(&self, disk: &Path) -> impl Iterator<Item = &Arc<dyn DiskCache>> {
        self.all.iter().filter(move |cache| share_disk(cache.directory(), disk))
    }

    /// Evicts data from the disk of a path until that has enough room. Returns false only if nothing more can be evicted.
    ///
    /// # Errors
    /// A cache does not know yet which data is unused.
    pub fn evict(&self, disk: &Path, is_enough: RoomTest) -> io::Result<bool> {
        // A pull may use up the new room at once, which must not look as if the caches were empty.
        let was_enough = AtomicBool::new(false);
        let has_sufficed: RoomTest = Arc::new(move || {
            was_enough.fetch_or(is_enough(), Ordering::Relaxed);
            was_enough.load(Ordering::Relaxed)
        });
        let _exclusive = lock(&self.evicting);
        let mut outcome = Ok(false);
        for cache in self.on(disk).take_while(|_| !has_sufficed()) {
            match cache.evict(has_sufficed.clone()) {
                Ok(true) => self.ledger.outdate(),
                Ok(false) => {}
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy => outcome = Err(error),
                Err(error) => tracing::warn!(%error, "cannot make room by emptying a cache"),
            }
        }
        if has_sufficed() { Ok(true) } else { outcome }
    }

    /// Returns the share by which the usage of a disk would fall without the data that can be evicted.
    pub fn unused_millionths(&self, disk: &Path) -> io::Result<Millionths> {
        let mut sizes = lock(&self.sizes);
        sizes.retain(|path, _| path.exists());
        let mut unused = DiskAmount::default();
        for cache in self.on(disk) {
            for path in cache.unused()? {
                // The data may have been evicted meanwhile.
                let Some(size) = sizes.get(&path).copied().or_else(|| weigh(&path).ok()) else { continue };
                sizes.insert(path, size);
                unused = unused.plus(size);
            }
        }
        let space = DiskSpace::at(disk)?;
        let mut emptied = space;
        emptied.bytes.free = space.bytes.free.saturating_add(unused.bytes);
        emptied.inodes.free = space.inodes.free.saturating_add(unused.inodes);
        Ok(space.used_millionths() - emptied.used_millionths())
    }
}

fn weigh(path: &Path) -> io::Result<DiskAmount> {
    let about = path.symlink_metadata()?;
    if !about.is_dir() {
        return Ok(size_of_file(&about));
    }
    let usage = measure_all(&TaskDir::open(path)?)?;
    Ok(DiskAmount { bytes: usage.bytes, inodes: usage.inodes })
}
