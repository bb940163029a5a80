//! Project quotas of XFS and ext4. A project is a number that new files inherit from their directory, and the file system
//! limits the space of all files with the same number.
//!
//! The file system is the only record of project IDs. An ID is free if no file has it, so neither a crash nor the
//! removal of a sandbox can leak one. An attribute that only root can write names the project of each tree. Otherwise
//! a task could move its volume into another project, and make the agent change that project's limit.

use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::ops::RangeInclusive;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use libactor::sync::lock;
use linux::if_present;
use linux::task_dir::TaskDir;

use super::syscalls::{self, QuotaRecord};
use super::volumes::{record_id, recorded_id};
use super::walk;

/// `FS_XFLAG_PROJINHERIT` of `linux/fs.h`.
const INHERIT: u32 = 0x200;
/// The project of files without a limit.
const NO_PROJECT: u32 = 0;
/// Extended attribute of a tree whose files have all joined a project. Unlike the project itself, no task can change it.
const PROJECT_ATTRIBUTE: &CStr = c"trusted.meseta.project";
/// The search for a free ID restarts after this many projects. The file system stores a record for each ID that was ever used.
const RESTART_INTERVAL: u64 = 1 << 16;

/// Reason why the directories below a path cannot get quotas.
#[derive(Debug, thiserror::Error)]
pub enum NoQuotas {
    #[error(
        "its file system enforces no project quotas; they need XFS or ext4 with the option prjquota, Linux 5.14, and root"
    )]
    NotEnforced,
    #[error("it belongs to a project already, and projects cannot be nested")]
    Nested,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Checks that the directories below the root of a disk can get quotas.
pub fn check_support(disk: &TaskDir) -> Result<(), NoQuotas> {
    let disk = disk.reopen()?;
    // File systems and kernels without quotas have many different errors. Reading a quota needs the same privilege as setting it.
    if !syscalls::enforces_project_quotas(disk.as_fd()).unwrap_or(false) || read(&disk, NO_PROJECT).is_err() {
        return Err(NoQuotas::NotEnforced);
    }
    if syscalls::inode_attributes(disk.as_fd())?.project != NO_PROJECT {
        return Err(NoQuotas::Nested);
    }
    Ok(())
}

fn read(file: &File, id: u32) -> io::Result<QuotaRecord> {
    if_present(syscalls::project_quota(file.as_fd(), id)).map(Option::unwrap_or_default)
}

fn assign(file: &File, id: u32) -> io::Result<()> {
    let mut attributes = syscalls::inode_attributes(file.as_fd())?;
    attributes.project = id;
    attributes.flags &= !INHERIT;
    if id != NO_PROJECT && file.metadata()?.is_dir() {
        attributes.flags |= INHERIT;
    }
    syscalls::set_inode_attributes(file.as_fd(), &attributes)
}

fn assign_tree(directory: &TaskDir, id: u32) -> io::Result<()> {
    assign(&directory.reopen()?, id)?;
    walk::visit_below(directory, &|file| assign(file, id))
}

/// Removes the files of a tree from their project. May take long.
pub fn release_tree(directory: &TaskDir) -> io::Result<()> {
    assign_tree(directory, NO_PROJECT)
}

/// The project of a sandbox or a volume.
#[derive(Clone, Debug)]
pub struct Project {
    id: u32,
    /// The root of the tree. No task controls the directories above it.
    path: PathBuf,
}

impl Project {
    /// Returns the project that [`ProjectIds::ensure`] has given to a directory, if the directory is still in it.
    pub fn find(path: &Path) -> io::Result<Option<Self>> {
        let directory = TaskDir::open(path)?;
        let Some(id) = recorded_id(&directory, PROJECT_ATTRIBUTE) else { return Ok(None) };
        // A copy of the directory has the attribute, but not the project.
        let is_member = syscalls::inode_attributes(directory.reopen()?.as_fd())?.project == id;
        Ok(is_member.then(|| Self { id, path: path.to_owned() }))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Sets the limit in bytes, or removes it.
    pub fn set_limit(&self, bytes: Option<u64>) -> io::Result<()> {
        let kib = bytes.map_or(0, |bytes| bytes.div_ceil(1024).max(1));
        syscalls::set_project_limit(TaskDir::open(&self.path)?.reopen()?.as_fd(), self.id, kib)
    }

    pub fn used_bytes(&self) -> io::Result<u64> {
        Ok(read(&TaskDir::open(&self.path)?.reopen()?, self.id)?.used_bytes)
    }

    /// Adds the files that will be created in a further directory.
    pub fn add_directory(&self, directory: &TaskDir) -> io::Result<()> {
        assign(&directory.reopen()?, self.id)
    }

    /// Removes a directory from the project if it is a member, so that it accepts hard links to any file.
    pub fn release_directory(&self, directory: &TaskDir) -> io::Result<()> {
        let directory = directory.reopen()?;
        if syscalls::inode_attributes(directory.as_fd())?.project != self.id {
            return Ok(());
        }
        assign(&directory, NO_PROJECT)
    }

    /// Adds the present and future files of a further tree. May take long.
    pub fn add_tree(&self, directory: &TaskDir) -> io::Result<()> {
        assign_tree(directory, self.id)
    }
}

/// Assigns the IDs of projects. The file system is their only record: an ID is free if no file has it.
pub struct ProjectIds {
    range: RangeInclusive<u32>,
    search: Mutex<IdSearch>,
}

struct IdSearch {
    /// The ID to try first.
    start: u32,
    /// Number of IDs that were assigned.
    count: u64,
}

impl ProjectIds {
    pub fn new(range: RangeInclusive<u32>) -> Self {
        Self { search: Mutex::new(IdSearch { start: *range.start(), count: 0 }), range }
    }

    /// Returns the project of a tree. If it has none, creates one without a limit, which may take long.
    pub fn ensure(&self, path: &Path) -> io::Result<Project> {
        if let Some(project) = Project::find(path)? {
            return Ok(project);
        }
        let directory = TaskDir::open(path)?;
        let id = self.claim(&directory.reopen()?)?;
        assign_tree(&directory, id)?;
        record_id(&directory, PROJECT_ATTRIBUTE, id)?;
        Ok(Project { id, path: path.to_owned() })
    }

    fn claim(&self, directory: &File) -> io::Result<u32> {
        let first = *self.range.start();
        let mut search = lock(&self.search);
        for id in (search.start..=*self.range.end()).chain(first..search.start) {
            if read(directory, id)?.used_inodes == 0 {
                syscalls::set_project_limit(directory.as_fd(), id, 0)?;
                assign(directory, id)?;
                search.count += 1;
                search.start = if search.count.is_multiple_of(RESTART_INTERVAL) { first } else { id };
                return Ok(id);
            }
        }
        Err(io::Error::other(
            "sandboxes and volumes use all project IDs; widen the agent's --xfs_project_range",
        ))
    }
}
