//! Free space and inodes on the disk of the images.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};

use super::store::ImageStore;
use crate::host::os::DiskSpace;

/// Free space that a pull leaves, in bytes, so that no container is killed because of a full disk. Not in Mesos.
const RESERVED_BYTES: u64 = 64 << 20;
/// Free inodes that a pull leaves. Not in Mesos.
const RESERVED_INODES: u64 = 4096;
/// On small disks, a pull leaves at most one part in this many.
const SMALL_DISK_DIVISOR: u64 = 10;

/// Returns the resource of which a pull must use no more, as a message names it.
pub(super) fn shortage(disk: DiskSpace) -> Option<&'static str> {
    if disk.bytes.is_below(RESERVED_BYTES.min(disk.bytes.total / SMALL_DISK_DIVISOR)) {
        Some("space")
    } else if disk.inodes.is_below(RESERVED_INODES.min(disk.inodes.total / SMALL_DISK_DIVISOR)) {
        Some("inodes")
    } else {
        None
    }
}

/// Removes unused images for a pull. The work is done by a thread of its own, because the thread that unpacks a layer has
/// that layer as its root directory.
pub(super) struct RoomMaker {
    /// Each request is the channel for its result.
    requests: SyncSender<SyncSender<io::Result<()>>>,
}

impl RoomMaker {
    /// Runs work that can request room in a store.
    pub(super) fn with<T>(store: &ImageStore, work: impl FnOnce(&Self) -> T) -> io::Result<T> {
        let (requests, inbox) = sync_channel::<SyncSender<io::Result<()>>>(0);
        let serve = move || inbox.iter().try_for_each(|reply| reply.send(store.make_room()));
        std::thread::scope(|scope| {
            std::thread::Builder::new().name("image-room".into()).spawn_scoped(scope, serve)?;
            let maker = Self { requests };
            Ok(work(&maker))
        })
    }

    /// Returns when the pull may write to a disk in this state.
    ///
    /// # Errors
    /// The disk is full although everything unused has been removed.
    pub(super) fn ensure(&self, disk: DiskSpace) -> io::Result<()> {
        if shortage(disk).is_none() {
            return Ok(());
        }
        let (reply, result) = sync_channel(1);
        self.requests.send(reply).map_err(io::Error::other)?;
        result.recv().map_err(io::Error::other)?
    }
}
