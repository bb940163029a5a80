//! Directories whose contents a task controls: sandboxes, volumes and the layers of images.
//!
//! The agent usually runs as root, and a task can put anything into such a directory at any moment. All
//! access therefore goes through [`TaskDir`], which holds a descriptor and has no path to hand out.
//!
//! | attack | defence |
//! |---|---|
//! | `..`, or an absolute path | paths must consist of plain names |
//! | a symbolic link, or a magic link of `/proc` | none is followed, in any component |
//! | a rename between a check and its use | both are done on the same descriptor |
//! | a FIFO or a device | files are located with `O_PATH`, and opened only if they are regular |
//! | a hard link | new files are created exclusively; [`TaskDir::overwrite_file`] rejects shared files |
//! | a mount | removals and measurements do not enter it; a path that names it does, because it is a volume |
//! | a deep or wide tree | walks need a bounded amount of memory, stack and descriptors |
//!
//! A task that can make a hard link to a file can have that file read. Linux permits such links only to
//! files that their creator can read and write (`fs.protected_hardlinks`).
//!
//! Paths are resolved with `openat2`. Where that is missing (before Linux 5.6, and in some containers), they
//! are resolved one name at a time. Resolution never uses `/proc`, so it also works in the mount namespace of
//! a task. Only the methods that open an existing file need the `/proc` of the host.
//!
//! The file `attacks.rs` runs every attack against every method. Add a new method to its table.
//!
//! The `clippy.toml` of the agent and of the containerizer forbid the functions that take a path. Two places use
//! plain paths in an image on purpose, because they must follow its links: the thread that unpacks a layer, and the
//! process that creates mount points. Both have the image as their root directory. The crate cap-std would not
//! suffice, because it follows links that stay beneath a directory, and opens FIFOs and devices.

#[cfg(test)]
mod attacks;
mod file;
mod measure;
mod remove;
mod resolve;

use std::ffi::{CStr, OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{self, AtFlags, CWD, Mode, OFlags, ResolveFlags, Timespec, Timestamps, XattrFlags};
use rustix::io::Errno;

pub use file::{FileKind, FileStatus, TaskFile};
pub use measure::{MAX_OPEN_DEPTH, MAX_QUEUED_DIRECTORIES, TreeUsage};
pub use remove::remove_tree;
use resolve::HANDLE;
pub use resolve::{Create, MAX_RESOLVED_DEPTH, Resolver};

/// Maximum length of an extended attribute that is read, in bytes.
const MAX_ATTRIBUTE_BYTES: usize = 4096;
/// Maximum depth at which [`TaskDir::change_owners`] changes files. Each level needs two descriptors.
const MAX_OWNER_DEPTH: u32 = 128;
const DIRECTORY: OFlags = HANDLE.union(OFlags::DIRECTORY);

/// An open directory whose contents are not trusted. See the [module](self) for the guarantees.
///
/// All paths are relative to the directory. Besides the errors of the file system, every method that takes
/// one fails with [`InvalidInput`](io::ErrorKind::InvalidInput) if it is absolute or contains `..`, and with
/// `ENOTDIR` if one of its directories is a symbolic link. All methods may block.
#[derive(Debug)]
pub struct TaskDir(TaskFile);

/// Whether a path may lead into other mounts than the one in which it starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mounts {
    /// The path may enter any mount.
    Enter,
    /// A path that reaches a mount point fails with `EXDEV`.
    Reject,
}

/// The directory of a path, and the last name in it.
struct Parent<'a> {
    base: &'a TaskDir,
    /// Absent if the path is a single name.
    below: Option<TaskDir>,
    name: &'a OsStr,
}

impl AsFd for Parent<'_> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.below.as_ref().unwrap_or(self.base).as_fd()
    }
}

impl AsFd for TaskDir {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl From<TaskDir> for TaskFile {
    fn from(directory: TaskDir) -> Self {
        directory.0
    }
}

/// Opening a directory.
impl TaskDir {
    /// Opens a directory whose parents no task can change, such as a sandbox.
    ///
    /// # Errors
    /// The path is missing, or its last component is a symbolic link or no directory.
    pub fn open(path: &Path) -> io::Result<Self> {
        // After a trailing slash, the kernel would follow a link in spite of the flag.
        let path = path.components().as_path();
        Ok(Self(fs::open(path, DIRECTORY | OFlags::NOFOLLOW, Mode::empty())?.into()))
    }

    /// Opens a directory and follows all links. The operator must have chosen the whole path, as that of a
    /// disk, or the kernel, as `/proc/PID/root`.
    ///
    /// # Errors
    /// The path is missing, or is no directory.
    pub fn open_trusted(path: &Path) -> io::Result<Self> {
        Ok(Self(fs::open(path, DIRECTORY, Mode::empty())?.into()))
    }

    /// Opens a directory of the image that is the root directory of this process. Follows the links of the
    /// image, but not the magic links of `/proc`, which may lead to the host.
    ///
    /// # Errors
    /// The path is missing, is no directory or has a magic link, or the kernel has no `openat2`.
    pub fn open_in_image(path: &Path, mounts: Mounts) -> io::Result<Self> {
        let resolve = match mounts {
            Mounts::Enter => ResolveFlags::NO_MAGICLINKS,
            Mounts::Reject => ResolveFlags::NO_MAGICLINKS | ResolveFlags::NO_XDEV,
        };
        Ok(Self(fs::openat2(CWD, path, DIRECTORY, Mode::empty(), resolve)?.into()))
    }

    /// Returns another descriptor of the same directory.
    ///
    /// # Errors
    /// The process has no free descriptor.
    pub fn try_clone(&self) -> io::Result<Self> {
        self.0.try_clone().map(Self)
    }

    /// Opens the directory itself for reading, which file locks need.
    ///
    /// # Errors
    /// This process cannot read the directory.
    pub fn reopen(&self) -> io::Result<File> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(fs::openat(self, ".", flags, Mode::empty())?.into())
    }
}

/// Finding and opening what a directory contains.
impl TaskDir {
    /// Locates a file of any kind, and creates its missing parts on request. An empty path stands for this
    /// directory.
    ///
    /// # Errors
    /// The path is missing and `create` does not cover it, or is a symbolic link (`ELOOP`).
    pub fn resolve(&self, path: impl AsRef<Path>, create: Create) -> io::Result<TaskFile> {
        self.0.resolve(path, create)
    }

    /// Opens a directory below this one. An empty path stands for this directory.
    ///
    /// # Errors
    /// The path is missing, or is no directory.
    pub fn directory(&self, path: impl AsRef<Path>) -> io::Result<Self> {
        self.resolve(path, Create::Nothing)?.into_directory()
    }

    /// Returns the status of a file, or that of a symbolic link itself.
    ///
    /// # Errors
    /// The path is missing.
    pub fn status_of(&self, path: impl AsRef<Path>) -> io::Result<FileStatus> {
        let parent = self.parent(path.as_ref())?;
        Ok(fs::statat(&parent, parent.name, AtFlags::SYMLINK_NOFOLLOW)?.into())
    }

    /// Lists the names in this directory, without `.` and `..`. A directory that was removed has none.
    ///
    /// # Errors
    /// This process cannot read the directory.
    pub fn names(&self) -> io::Result<impl Iterator<Item = io::Result<OsString>> + use<>> {
        self.list()
    }

    /// Returns the target of a symbolic link, as text that the task has chosen.
    ///
    /// # Errors
    /// The path is missing, or is no symbolic link.
    pub fn read_link(&self, path: impl AsRef<Path>) -> io::Result<PathBuf> {
        let parent = self.parent(path.as_ref())?;
        let target = fs::readlinkat(&parent, parent.name, Vec::new())?;
        Ok(OsString::from_vec(target.into_bytes()).into())
    }

    /// Opens a regular file for reading.
    ///
    /// # Errors
    /// The path is missing, or is anything else ([`InvalidInput`](io::ErrorKind::InvalidInput)).
    pub fn read_file(&self, path: impl AsRef<Path>) -> io::Result<File> {
        self.locate(path.as_ref())?.read()
    }

    /// Opens a regular file for appending. It may have further names anywhere on its file system, so this
    /// process must have no more rights than the task.
    ///
    /// # Errors
    /// As [`read_file`](Self::read_file).
    pub fn append_to_file(&self, path: impl AsRef<Path>) -> io::Result<File> {
        self.locate(path.as_ref())?.open_regular(OFlags::WRONLY | OFlags::APPEND)
    }

    /// Opens a regular file for writing, without truncating it. A task must not make root write to a file
    /// that it has linked or moved here, so the file must have a single name and the owner of this directory.
    ///
    /// # Errors
    /// As [`read_file`](Self::read_file), also for a file that does not meet these conditions.
    pub fn overwrite_file(&self, path: impl AsRef<Path>) -> io::Result<File> {
        let file = self.locate(path.as_ref())?;
        let status = file.status()?;
        if status.links != 1 || status.uid != self.status()?.uid {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        file.open_regular(OFlags::WRONLY)
    }

    /// Locates a file of any kind, which may be a symbolic link.
    ///
    /// # Errors
    /// The path is missing.
    pub fn locate(&self, path: &Path) -> io::Result<TaskFile> {
        let parent = self.parent(path)?;
        let handle = fs::openat(&parent, parent.name, HANDLE | OFlags::NOFOLLOW, Mode::empty())?;
        Ok(self.0.with_handle(handle))
    }

    /// Resolves all but the last component of a path.
    fn parent<'a>(&'a self, path: &'a Path) -> io::Result<Parent<'a>> {
        resolve::check_plain(path)?;
        let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
        let below = match path.parent().filter(|above| !above.as_os_str().is_empty()) {
            Some(above) => Some(self.directory(above).map_err(link_is_no_directory)?),
            None => None,
        };
        Ok(Parent { base: self, below, name })
    }

    fn list(&self) -> io::Result<Names> {
        match self.reopen() {
            Ok(directory) => Ok(Names(Some(fs::Dir::new(directory)?))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Names(None)),
            Err(error) => Err(error),
        }
    }

    /// Opens a subdirectory that is no mount point. Without `openat2`, a bind mount of the same file system
    /// is not detected.
    fn enter(&self, name: &OsStr) -> io::Result<Self> {
        let flags = DIRECTORY | OFlags::NOFOLLOW;
        match self.0.resolver.open(self, name, flags, ResolveFlags::NO_XDEV | ResolveFlags::NO_SYMLINKS) {
            Err(Errno::NOSYS | Errno::PERM) => {}
            opened => return Ok(Self(self.0.with_handle(opened?))),
        }
        let child = Self(self.0.with_handle(fs::openat(self, name, flags, Mode::empty())?));
        if child.status()?.device != self.status()?.device {
            return Err(Errno::XDEV.into());
        }
        Ok(child)
    }
}

/// Creating, renaming and removing what a directory contains. Modes are reduced by the umask.
impl TaskDir {
    /// Creates a directory in an existing one, and opens it.
    ///
    /// # Errors
    /// The path exists, or the task has replaced the new directory by another kind of file.
    pub fn create_directory(&self, path: impl AsRef<Path>, mode: u32) -> io::Result<Self> {
        let parent = self.parent(path.as_ref())?;
        fs::mkdirat(&parent, parent.name, Mode::from_raw_mode(mode))?;
        let handle = fs::openat(&parent, parent.name, DIRECTORY | OFlags::NOFOLLOW, Mode::empty())?;
        Ok(Self(self.0.with_handle(handle)))
    }

    /// Creates a file in an existing directory, and opens it for reading and writing.
    ///
    /// # Errors
    /// The path exists, even as a dangling link.
    pub fn create_file(&self, path: impl AsRef<Path>, mode: u32) -> io::Result<File> {
        self.create_with(path.as_ref(), OFlags::RDWR, mode)
    }

    /// Creates a file in an existing directory, and opens it for appending.
    ///
    /// # Errors
    /// As [`create_file`](Self::create_file).
    pub fn create_file_to_append(&self, path: impl AsRef<Path>, mode: u32) -> io::Result<File> {
        self.create_with(path.as_ref(), OFlags::WRONLY | OFlags::APPEND, mode)
    }

    fn create_with(&self, path: &Path, access: OFlags, mode: u32) -> io::Result<File> {
        let parent = self.parent(path)?;
        let flags = access | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        Ok(fs::openat(&parent, parent.name, flags, Mode::from_raw_mode(mode))?.into())
    }

    /// Creates a symbolic link with any target.
    ///
    /// # Errors
    /// The path exists.
    pub fn create_symlink(&self, path: impl AsRef<Path>, target: &Path) -> io::Result<()> {
        let parent = self.parent(path.as_ref())?;
        Ok(fs::symlinkat(target, &parent, parent.name)?)
    }

    /// Gives a file a further name below `to`. For a symbolic link, that is a name of the link itself.
    ///
    /// # Errors
    /// The file is missing or a directory, or the new path exists.
    pub fn hard_link(&self, path: impl AsRef<Path>, to: &Self, new_path: impl AsRef<Path>) -> io::Result<()> {
        let old = self.parent(path.as_ref())?;
        let new = to.parent(new_path.as_ref())?;
        Ok(fs::linkat(&old, old.name, &new, new.name, AtFlags::empty())?)
    }

    /// Renames a file within this directory, and replaces what has the new name.
    ///
    /// # Errors
    /// The file is missing, or the new path cannot be replaced.
    pub fn rename(&self, path: impl AsRef<Path>, new_path: impl AsRef<Path>) -> io::Result<()> {
        let old = self.parent(path.as_ref())?;
        let new = self.parent(new_path.as_ref())?;
        Ok(fs::renameat(&old, old.name, &new, new.name)?)
    }

    /// Swaps two files within this directory in one step.
    ///
    /// # Errors
    /// A file is missing, or the file system lacks this operation, as NFS does.
    pub fn exchange(&self, path: impl AsRef<Path>, other_path: impl AsRef<Path>) -> io::Result<()> {
        let one = self.parent(path.as_ref())?;
        let other = self.parent(other_path.as_ref())?;
        Ok(fs::renameat_with(&one, one.name, &other, other.name, fs::RenameFlags::EXCHANGE)?)
    }

    /// Removes a file, or a symbolic link itself.
    ///
    /// # Errors
    /// The path is missing, or is a directory.
    pub fn remove_file(&self, path: impl AsRef<Path>) -> io::Result<()> {
        let parent = self.parent(path.as_ref())?;
        Ok(fs::unlinkat(&parent, parent.name, AtFlags::empty())?)
    }

    /// Removes an empty directory.
    ///
    /// # Errors
    /// The path is missing, or is no empty directory.
    pub fn remove_directory(&self, path: impl AsRef<Path>) -> io::Result<()> {
        let parent = self.parent(path.as_ref())?;
        Ok(fs::unlinkat(&parent, parent.name, AtFlags::REMOVEDIR)?)
    }
}

/// The properties of a directory itself.
impl TaskDir {
    /// Returns the owner, mode and identity of this directory.
    ///
    /// # Errors
    /// The file system fails.
    pub fn status(&self) -> io::Result<FileStatus> {
        self.0.status()
    }

    /// Sets the permission bits of this directory.
    ///
    /// # Errors
    /// This process is neither its owner nor root.
    pub fn set_mode(&self, mode: u32) -> io::Result<()> {
        let mode = Mode::from_raw_mode(mode);
        match fs::chmodat(self, ".", mode, AtFlags::empty()) {
            // Looking up "." needs the permission to search, which the owner may have taken from itself.
            Err(Errno::ACCESS) => Ok(fs::chmod(self.0.magic_link(), mode)?),
            changed => Ok(changed?),
        }
    }

    /// Sets the owner of this directory, and its group if one is given.
    ///
    /// # Errors
    /// This process is not root.
    pub fn set_owner(&self, uid: u32, gid: Option<u32>) -> io::Result<()> {
        self.0.set_owner(uid, gid)
    }

    /// Gives this directory and all files in it that belong to `old_uid` to another user and group. Does not
    /// enter directories of other users, nor those more than 128 levels deep.
    ///
    /// # Errors
    /// This process is not root, or a file has disappeared meanwhile.
    pub fn change_owners(&self, old_uid: u32, uid: u32, gid: u32) -> io::Result<()> {
        change_owners(self.0.try_clone()?, old_uid, uid, gid, MAX_OWNER_DEPTH)
    }

    /// Replaces the user and the group of this directory and of all files in it by those that `map` returns for
    /// them. Does not enter other file systems, nor directories more than 128 levels deep.
    ///
    /// # Errors
    /// This process is not root.
    pub fn map_owners(&self, map: &dyn Fn(u32, u32) -> (u32, u32)) -> io::Result<()> {
        map_owners(&self.0, self.status()?.device, map, MAX_OWNER_DEPTH)
    }

    /// Sets the modification time of this directory, given as the time since 1970.
    ///
    /// # Errors
    /// This process is neither its owner nor root.
    pub fn set_modified(&self, since_epoch: Duration) -> io::Result<()> {
        let times = Timestamps {
            last_access: Timespec { tv_sec: 0, tv_nsec: fs::UTIME_OMIT },
            last_modification: since_epoch.try_into().map_err(io::Error::other)?,
        };
        Ok(fs::utimensat(self, ".", &times, AtFlags::empty())?)
    }

    /// Returns an extended attribute of this directory, or `None` if it is missing or cannot be read.
    pub fn attribute(&self, name: &CStr) -> Option<Vec<u8>> {
        let mut value = [0; MAX_ATTRIBUTE_BYTES];
        let length = fs::fgetxattr(self.reopen().ok()?, name, &mut value[..]).ok()?;
        Some(value[..length].to_vec())
    }

    /// Sets an extended attribute of this directory.
    ///
    /// # Errors
    /// [`Unsupported`](io::ErrorKind::Unsupported) if the file system has no such attributes.
    pub fn set_attribute(&self, name: &CStr, value: &[u8]) -> io::Result<()> {
        Ok(fs::fsetxattr(self.reopen()?, name, value, XattrFlags::empty())?)
    }

    /// Makes the names in this directory durable.
    ///
    /// # Errors
    /// The disk fails.
    pub fn sync(&self) -> io::Result<()> {
        self.reopen()?.sync_all()
    }
}

fn change_owners(file: TaskFile, old_uid: u32, uid: u32, gid: u32, depth: u32) -> io::Result<()> {
    let status = file.status()?;
    if status.uid != old_uid {
        return Ok(());
    }
    if status.kind != FileKind::Directory || depth == 0 {
        return file.set_owner(uid, Some(gid));
    }
    let directory = TaskDir(file);
    for name in directory.list()? {
        change_owners(directory.locate(Path::new(&name?))?, old_uid, uid, gid, depth - 1)?;
    }
    directory.set_owner(uid, Some(gid))
}

fn map_owners(
    file: &TaskFile,
    device: u64,
    map: &dyn Fn(u32, u32) -> (u32, u32),
    depth: u32,
) -> io::Result<()> {
    let status = file.status()?;
    if status.device != device {
        return Ok(());
    }
    if status.kind == FileKind::Directory && depth > 0 {
        let directory = TaskDir(file.try_clone()?);
        for name in directory.list()? {
            match directory.locate(Path::new(&name?)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                found => map_owners(&found?, device, map, depth - 1)?,
            }
        }
    }
    let (uid, gid) = map(status.uid, status.gid);
    if uid == status.uid && gid == status.gid { Ok(()) } else { file.set_owner(uid, Some(gid)) }
}

/// Reports a link in the place of a directory like any other file there.
fn link_is_no_directory(error: io::Error) -> io::Error {
    if Errno::from_io_error(&error) == Some(Errno::LOOP) { Errno::NOTDIR.into() } else { error }
}

/// The names in a directory. Has no listing if the directory was removed.
struct Names(Option<fs::Dir>);

impl Iterator for Names {
    type Item = io::Result<OsString>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let entry = match self.0.as_mut()?.next()? {
                Ok(entry) => entry,
                Err(Errno::NOENT) => return None,
                Err(error) => return Some(Err(error.into())),
            };
            let name = entry.file_name().to_bytes();
            if !matches!(name, b"." | b"..") {
                return Some(Ok(OsStr::from_bytes(name).to_owned()));
            }
        }
    }
}
