//! Notifies exports and imports of other uses of their volumes. A launch never waits for a transfer: the transfer fails.
//!
//! A transfer first registers a watch, and then checks that no executor has the volume. Each later launch marks the
//! watch before it opens the directory, and the exchange happens under the same lock. So a container has either the
//! old files, and the import fails, or the new ones.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use libactor::sync::lock;

/// The transfers of this process by their names. A file lock would not do, because a task could hold it.
static WATCHED: Mutex<BTreeMap<String, WatchedVolume>> = Mutex::new(BTreeMap::new());

/// An event that disturbs a transfer, the mildest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum VolumeEvent {
    /// A container is about to get the volume.
    #[error("a task has started to use the volume meanwhile")]
    Mounted,
    /// The files of the volume are about to be deleted.
    #[error("the volume was destroyed or replaced meanwhile")]
    Replaced,
}

struct WatchedVolume {
    path: PathBuf,
    worst_event: Option<VolumeEvent>,
}

/// Collects the events of a volume until it is dropped.
#[derive(Debug)]
pub(crate) struct VolumeWatch {
    /// A name that no other transfer has, not even one of a previous agent process.
    pub name: String,
}

impl VolumeWatch {
    pub(crate) fn start(path: PathBuf) -> Self {
        let name = format!("{:016x}", driver::seed());
        lock(&WATCHED).insert(name.clone(), WatchedVolume { path, worst_event: None });
        Self { name }
    }

    /// Fails with the worst event so far.
    pub(crate) fn check(&self) -> Result<(), VolumeEvent> {
        lock(&WATCHED)[&self.name].worst_event.map_or(Ok(()), Err)
    }

    /// Replaces the volume's directory, unless there was an event. Launches wait for `swap`, so it must be quick.
    pub(crate) fn replace<T>(&self, swap: impl FnOnce() -> T) -> Result<T, VolumeEvent> {
        let mut watched = lock(&WATCHED);
        watched[&self.name].worst_event.map_or(Ok(()), Err)?;
        let path = watched[&self.name].path.clone();
        record(&mut watched, &path, VolumeEvent::Replaced);
        Ok(swap())
    }
}

impl Drop for VolumeWatch {
    fn drop(&mut self) {
        lock(&WATCHED).remove(&self.name);
    }
}

fn record(watched: &mut BTreeMap<String, WatchedVolume>, path: &Path, event: VolumeEvent) {
    for volume in watched.values_mut().filter(|volume| volume.path == path) {
        volume.worst_event = volume.worst_event.max(Some(event));
    }
}

/// Reports an event before it takes effect.
pub(super) fn report(path: &Path, event: VolumeEvent) {
    record(&mut lock(&WATCHED), path, event);
}

/// Reports whether the transfer with this name is in progress.
pub(super) fn exists(name: &str) -> bool {
    lock(&WATCHED).contains_key(name)
}
