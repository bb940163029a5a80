//! Exports persistent volumes as tar archives, and imports them.
//!
//! The agent is root, and neither the files nor the archives are trusted, so all access goes through [`TaskDir`].
//!
//! | module | content |
//! |---|---|
//! | `export`, `import` | write and read archives |
//! | `snapshot` | captures one moment of a volume that is in use |
//! | `entries` | walks through a volume |
//! | `owners` | translates between the owners in an archive and those on this host |
//! | `attributes`, `notes` | the extended attributes of files, and the facts about a volume, in an archive |
//! | `staging` | the temporary files of imports and snapshots |
//!
//! An import reproduces an exported volume exactly, or fails before it changes anything. Archives of other programs have
//! the owners of another host, so their files go to the volume's account, and lose their privileges.
//!
//! Clients connect to the agent with a ticket for one volume, or else through the master's relay. The agent decides
//! by the team of the volume's role.
//!
//! Each item names a threat, and the defence against it.
//!
//! - Links, `..`, FIFOs, and renames by a running task: all access goes through `TaskDir`.
//! - A task has moved a private file of another user into its volume: the export fails, unless the client may run
//!   tasks as root.
//! - An archive names foreign owners, or has set-ID programs: owners are limited to the volume's account and its
//!   range for images, and a program gets only rights that the client's tasks can have.
//! - Bombs, huge headers, endless or deep entries: the size of the volume, with at least 4 KB for each entry; 4 MB
//!   for headers; 100 levels; the free space of the disk.
//! - A cut stream looks complete: a failed export writes no end marker and aborts its response; an import requires
//!   the marker.
//! - A crash during an import: the files are unpacked into `volumes/imports`, synced, and exchanged by one
//!   `renameat2`; the next start deletes leftovers.
//! - Slow or many clients: two transfers for each principal on an agent, and five minutes without progress.
//!
//! A new volume has no account yet, and accounts have other numbers on each host. So an archive marks the files of
//! the account by a name. An import into an unused volume gives these files to the same account, if the client may use
//! it. Otherwise they go to a reserved ID, and the first launch passes them on to its user.

mod attributes;
mod entries;
mod export;
mod import;
mod notes;
mod owners;
mod snapshot;
mod staging;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};

use linux::task_dir::{TaskDir, TreeUsage};
use protocol::{Resource, TeamName};

use crate::host::disk_label::DiskLabel;
use crate::host::os;
use crate::host::volume_watch::{VolumeEvent, VolumeWatch};
use crate::host::volumes::{VolumeDirectory, requested_bytes};
pub use export::ExportTerms;
pub use import::ImportTerms;
use owners::VolumeOwners;
pub use snapshot::{SnapshotObstacle, VolumeSnapshot};

/// Maximum number of names in a path. Each level needs up to two descriptors.
const MAX_DEPTH: usize = 100;

/// The reason why an export or an import has failed.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// The disk or the connection has failed, or the archive is damaged.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// One file cannot be transferred.
    #[error("'{:.200}': {source}", path.to_string_lossy())]
    File {
        /// The path within the volume.
        path: PathBuf,
        /// The problem of this file.
        source: io::Error,
    },
    /// The volume has got another use.
    #[error(transparent)]
    Disturbed(#[from] VolumeEvent),
    /// No moment of a volume in use could be captured.
    #[error("no consistent copy: {0}; use a backup command")]
    Busy(#[from] SnapshotObstacle),
    /// The import would delete files without a confirmation.
    #[error("the volume is not empty; add --replace to delete its files")]
    NotEmpty,
    /// The files of the archive exceed the size of the volume.
    #[error(
        "the files of the archive are larger than the volume; use 'meseta volume grow' first, or --grow for a move or a restore"
    )]
    TooLarge,
    /// The directory of the volume cannot be exchanged.
    #[error("a volume on a MOUNT disk cannot be replaced in one step; unpack the archive in a task")]
    WholeDisk,
}

/// A volume that is open for one export or import. All methods may block.
#[derive(Debug)]
pub struct VolumeTransfer {
    work_dir: PathBuf,
    place: VolumeDirectory,
    directory: TaskDir,
    owners: VolumeOwners,
    watch: VolumeWatch,
    /// For imported files, and the copies of a snapshot.
    label: DiskLabel,
}

impl VolumeTransfer {
    /// Opens a volume. The transfer detects the containers that start from now on; the caller must check for earlier
    /// ones afterwards. `first_id` is `--user_namespace_first_id`.
    ///
    /// # Errors
    /// The resource is no volume, or its directory is missing or was replaced.
    pub fn open(work_dir: &Path, resource: &Resource, first_id: u32) -> Result<Self, TransferError> {
        let volume = resource.volume().ok_or(io::Error::from(io::ErrorKind::InvalidInput))?;
        let place = VolumeDirectory::of(work_dir, resource, volume);
        let watch = VolumeWatch::start(place.path());
        let directory = place.open()?;
        let owners = VolumeOwners::of(&directory, first_id)?;
        let label = DiskLabel { team: TeamName::default(), requested_bytes: requested_bytes(resource) };
        Ok(Self { work_dir: work_dir.to_owned(), place, directory, owners, watch, label })
    }

    /// Charges the files of an import or a snapshot to a team.
    pub fn charge_to(&mut self, team: TeamName) {
        self.label.team = team;
    }

    /// Reports whether the volume belongs to root, so that a transfer needs the right to run tasks as root.
    pub fn belongs_to_root(&self) -> bool {
        os::is_root() && self.owners.account.uid == 0
    }

    /// Measures the files. `should_continue` is called regularly.
    ///
    /// # Errors
    /// The disk fails, or `should_continue` returns false.
    pub fn measure(&self, should_continue: &mut dyn FnMut() -> bool) -> Result<TreeUsage, TransferError> {
        Ok(self.directory.measure(&|_| false, should_continue)?)
    }
}

fn invalid(problem: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem)
}
