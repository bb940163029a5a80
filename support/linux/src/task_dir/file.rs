//! Files that have been located, but not opened.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;

/// The kind of a file: regular, directory, symbolic link and so on.
pub use rustix::fs::FileType as FileKind;
use rustix::fs::{self, AtFlags, Gid, Mode, OFlags, Stat, Uid};
use rustix::io::Errno;

use super::TaskDir;
use super::resolve::{self, Create, Resolver};

/// A file of any kind that a task may control. The descriptor only locates it (`O_PATH`), so a FIFO has not
/// blocked and a device has not been touched. It can be the source or the target of a mount.
#[derive(Debug)]
pub struct TaskFile {
    handle: OwnedFd,
    pub(super) resolver: Resolver,
}

/// The status of a file, as `stat` reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileStatus {
    /// Whether the file is regular, a directory or something else.
    pub kind: FileKind,
    /// Permission bits, with the set-ID and sticky bits.
    pub mode: u32,
    /// ID of the owner.
    pub uid: u32,
    /// ID of the group.
    pub gid: u32,
    /// Number of the device that stores the file.
    pub device: u64,
    /// Number of the file on that device.
    pub inode: u64,
    /// Number of hard links.
    pub links: u64,
    /// Length of the content, in bytes.
    pub size: u64,
    /// Space that the file takes on its disk, in bytes.
    pub allocated_bytes: u64,
    /// Modification time, in nanoseconds since 1970.
    pub modified_nanos: i64,
}

impl From<Stat> for FileStatus {
    #[allow(clippy::unnecessary_cast, reason = "the types of these fields depend on the processor")]
    fn from(stat: Stat) -> Self {
        let modified_seconds = stat.st_mtime as i64;
        Self {
            kind: FileKind::from_raw_mode(stat.st_mode),
            mode: stat.st_mode & 0o7777,
            uid: stat.st_uid,
            gid: stat.st_gid,
            device: stat.st_dev as u64,
            inode: stat.st_ino as u64,
            links: stat.st_nlink as u64,
            size: u64::try_from(stat.st_size).unwrap_or(0),
            // POSIX defines the unit of blocks as 512 bytes.
            allocated_bytes: u64::try_from(stat.st_blocks).unwrap_or(0).saturating_mul(512),
            modified_nanos: modified_seconds
                .saturating_mul(1_000_000_000)
                .saturating_add(stat.st_mtime_nsec as i64),
        }
    }
}

impl FileStatus {
    /// Returns whether both are the status of the same file.
    pub fn is_same_file(&self, other: &Self) -> bool {
        self.device == other.device && self.inode == other.inode
    }
}

impl From<OwnedFd> for TaskFile {
    fn from(handle: OwnedFd) -> Self {
        Self { handle, resolver: Resolver::Kernel }
    }
}

impl From<TaskFile> for OwnedFd {
    fn from(file: TaskFile) -> Self {
        file.handle
    }
}

impl AsFd for TaskFile {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.handle.as_fd()
    }
}

impl TaskFile {
    /// Locates a file by a path of which a task may control any part.
    ///
    /// # Errors
    /// The path is missing, or one of its components is a symbolic link (`ELOOP`).
    pub fn locate(path: &Path) -> io::Result<Self> {
        Self::locate_with(path, Resolver::Kernel)
    }

    /// Works like [`locate`](Self::locate). The resolver also applies to all paths below the file.
    ///
    /// # Errors
    /// As [`locate`](Self::locate).
    pub fn locate_with(path: &Path, resolver: Resolver) -> io::Result<Self> {
        Ok(Self { handle: resolve::without_links(path, resolver)?, resolver })
    }

    /// Locates a file below this one, like [`TaskDir::resolve`]. An empty path stands for this file, which
    /// then need not be a directory.
    ///
    /// # Errors
    /// As [`TaskDir::resolve`].
    pub fn resolve(&self, path: impl AsRef<Path>, create: Create) -> io::Result<Self> {
        Ok(self.with_handle(resolve::below(self, path.as_ref(), create)?))
    }

    /// Locates a file below this one, and follows symbolic links as long as they stay beneath it. The result
    /// is never a link. An absolute link stays beneath if it starts with `own_path`, the path of this file.
    ///
    /// # Errors
    /// The path is missing, leads outside (`EXDEV`), or has a magic link or too many links (`ELOOP`).
    pub fn resolve_beneath(&self, path: &Path, own_path: &Path) -> io::Result<Self> {
        Ok(self.with_handle(resolve::beneath(self, path, own_path)?))
    }

    /// Returns the kind, owner and size of this file.
    ///
    /// # Errors
    /// The file system fails.
    pub fn status(&self) -> io::Result<FileStatus> {
        Ok(fs::fstat(self)?.into())
    }

    /// Returns this file as a directory.
    ///
    /// # Errors
    /// `ENOTDIR` if it is anything else.
    pub fn into_directory(self) -> io::Result<TaskDir> {
        if self.status()?.kind != FileKind::Directory {
            return Err(Errno::NOTDIR.into());
        }
        Ok(TaskDir(self))
    }

    /// Opens this file for reading.
    ///
    /// # Errors
    /// [`InvalidInput`](io::ErrorKind::InvalidInput) if it is no regular file.
    pub fn read(&self) -> io::Result<File> {
        self.open_regular(OFlags::RDONLY)
    }

    /// Opens this file for reading and writing without blocking, if it is a certain character device.
    ///
    /// # Errors
    /// [`InvalidInput`](io::ErrorKind::InvalidInput) if it is anything else.
    pub fn open_device(&self, major: u32, minor: u32) -> io::Result<File> {
        let stat = fs::fstat(self)?;
        let is_device = FileKind::from_raw_mode(stat.st_mode) == FileKind::CharacterDevice;
        if !is_device || stat.st_rdev != fs::makedev(major, minor) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        self.reopen(OFlags::RDWR)
    }

    /// Sets the owner of this file, and its group if one is given.
    ///
    /// # Errors
    /// This process is not root.
    pub fn set_owner(&self, uid: u32, gid: Option<u32>) -> io::Result<()> {
        let uid = Some(Uid::from_raw_unchecked(uid));
        Ok(fs::chownat(self, "", uid, gid.map(Gid::from_raw_unchecked), AtFlags::EMPTY_PATH)?)
    }

    /// Returns another descriptor of the same file.
    ///
    /// # Errors
    /// The process has no free descriptor.
    pub fn try_clone(&self) -> io::Result<Self> {
        Ok(self.with_handle(self.handle.try_clone()?))
    }

    /// Wraps a file that was found below this one.
    pub(super) fn with_handle(&self, handle: OwnedFd) -> Self {
        Self { handle, resolver: self.resolver }
    }

    pub(super) fn open_regular(&self, access: OFlags) -> io::Result<File> {
        if self.status()?.kind != FileKind::RegularFile {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        self.reopen(access)
    }

    fn reopen(&self, access: OFlags) -> io::Result<File> {
        // Without `O_NONBLOCK`, the owner of the file could delay this call with a lease.
        let flags = access | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        Ok(fs::open(self.magic_link(), flags, Mode::empty())?.into())
    }

    /// Returns a path that leads to this very file, even if another one has taken its name.
    pub(super) fn magic_link(&self) -> String {
        format!("/proc/self/fd/{}", self.handle.as_raw_fd())
    }
}
