//! The directory in which a transfer has its temporary files, out of the reach of tasks.

use std::io;
use std::path::{Path, PathBuf};

use linux::task_dir::{Create, TaskDir};

use super::VolumeTransfer;
use crate::host::volumes::STAGING;

/// A directory on the disk of a volume that is charged to the volume's team, and is deleted when it is dropped.
pub(super) struct StagingArea {
    pub(super) directory: TaskDir,
    /// The root of the disk.
    pub(super) root: TaskDir,
    /// The path of the directory below that root.
    pub(super) path: PathBuf,
}

impl StagingArea {
    pub(super) fn create(volume: &VolumeTransfer) -> io::Result<Self> {
        // A whole disk has no place outside of its volume.
        let disk = if volume.place.is_whole_disk() { &volume.work_dir } else { &volume.place.root };
        let root = TaskDir::open_trusted(disk)?;
        root.resolve(STAGING, Create::Directories)?.into_directory()?.set_mode(0o700)?;
        let path = Path::new(STAGING).join(&volume.watch.name);
        let area = Self { directory: root.create_directory(&path, 0o700)?, root, path };
        volume.label.write(&disk.join(&area.path))?;
        Ok(area)
    }
}

impl Drop for StagingArea {
    fn drop(&mut self) {
        if let Err(error) = self.root.remove_tree(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "failed to clean up after a transfer; the next start of the agent tries again");
        }
    }
}
