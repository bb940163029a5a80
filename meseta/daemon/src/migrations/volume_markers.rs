//! Gives the volumes of format 5 their markers. Only the checkpoint lists the volumes on all disks, so the step leaves a
//! request, which is carried out once the checkpoint is open.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use agent::checkpoint::OpenCheckpoint;
use agent::core::checkpoint::{Record, RecordKey, VolumeChangeKind};
use containerizer::host::volumes;

use super::UpgradeError;

/// This file in a work directory says that its volumes may lack their markers.
const REQUEST: &str = "volumes-unmarked";

pub(super) fn request(work_dir: &Path) -> io::Result<()> {
    File::create(work_dir.join(REQUEST))?;
    File::open(work_dir)?.sync_all()
}

/// Marks the volumes that an agent of an earlier release has created.
///
/// # Errors
/// The work directory cannot be written. The next start continues.
pub fn mark_old_volumes(work_dir: &Path, checkpoint: &OpenCheckpoint) -> Result<(), UpgradeError> {
    if !work_dir.join(REQUEST).exists() {
        return Ok(());
    }
    mark(work_dir, checkpoint).map_err(|error| UpgradeError::Step { path: work_dir.to_owned(), error })
}

fn mark(work_dir: &Path, checkpoint: &OpenCheckpoint) -> io::Result<()> {
    if let Some(Record::Resources(record)) = checkpoint.records.0.get(&RecordKey::Resources) {
        volumes::mark_existing(work_dir, &record.changed);
        // A disk whose erasure is pending still has the files of its former volume.
        for change in record.volume_changes.iter().filter(|change| change.kind == VolumeChangeKind::Erase) {
            volumes::mark_existing(work_dir, &change.volumes);
        }
    }
    fs::remove_file(work_dir.join(REQUEST))?;
    File::open(work_dir)?.sync_all()
}
