//! Reads pieces of snapshots for other masters.

use std::sync::{Arc, Mutex};

use libactor::Pid;
use libactor::sync::lock;

use super::DiskEvent;
use super::events::EventSender;
use super::queue::Queue;
use super::snapshot_file::SnapshotFile;
use crate::replication::{Body, Parcel};

/// The newest snapshot and the one that it replaced. The file of the latter is deleted but stays open, so that a
/// transfer in progress can finish.
#[derive(Debug)]
pub(super) struct ServedSnapshots(Mutex<(Arc<SnapshotFile>, Option<Arc<SnapshotFile>>)>);

impl ServedSnapshots {
    pub(super) fn new(newest: SnapshotFile) -> Self {
        Self(Mutex::new((Arc::new(newest), None)))
    }

    pub(super) fn newest(&self) -> Arc<SnapshotFile> {
        lock(&self.0).0.clone()
    }

    pub(super) fn replace(&self, newest: SnapshotFile) {
        let mut files = lock(&self.0);
        let replaced = std::mem::replace(&mut files.0, Arc::new(newest));
        files.1 = Some(replaced);
    }

    fn find(&self, index: u64) -> Option<Arc<SnapshotFile>> {
        let files = lock(&self.0);
        let both = [Some(&files.0), files.1.as_ref()];
        both.into_iter().flatten().find(|file| file.position.index == index).cloned()
    }
}

/// Another master's request for a piece of a snapshot.
#[derive(Debug)]
pub(super) struct PieceRequest {
    pub(super) to: Pid,
    pub(super) parcel: Parcel,
    pub(super) index: u64,
    pub(super) offset: u64,
}

/// Serves requests until the queue is closed.
pub(super) fn read_pieces(
    queue: &Queue<PieceRequest>,
    served_snapshots: &ServedSnapshots,
    events: &EventSender,
) {
    while let Some(wanted) = queue.take_all() {
        for wanted in wanted {
            if let Some(event) = read_piece(served_snapshots, wanted) {
                events.send(event);
            }
        }
    }
}

fn read_piece(served_snapshots: &ServedSnapshots, wanted: PieceRequest) -> Option<DiskEvent> {
    let PieceRequest { to, mut parcel, index, offset } = wanted;
    let file = served_snapshots.find(index)?;
    match file.piece(offset) {
        Ok(bytes) => {
            parcel.body = Body::Piece { index, offset, total: file.bytes, bytes: bytes? };
            Some(DiskEvent::Piece(to, parcel))
        }
        Err(error) => {
            tracing::error!(
                "cannot send snapshot {}: {error}. A new snapshot will replace it",
                file.path().display()
            );
            Some(DiskEvent::SnapshotDamaged(index))
        }
    }
}
