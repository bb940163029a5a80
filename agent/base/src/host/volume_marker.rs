//! The marker by which a directory is recognized as a certain volume.
//!
//! The path of a volume does not prove that: its disk may be unmounted or exchanged, or somebody may have created a
//! missing directory again. The marker is an extended attribute, so it stays with the files and is none of them.

use std::ffi::CStr;
use std::io;

use linux::task_dir::TaskDir;
use rustix::fs::{XattrFlags, fremovexattr, fsetxattr};
use rustix::io::Errno;

/// The attributes in the order of preference. Tasks cannot change the first one, but only root can set it.
const ATTRIBUTES: [&CStr; 2] = [c"trusted.meseta.volume", c"user.meseta.volume"];

/// The reason why a directory is not the volume that its path names.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WrongDirectory {
    #[error(
        "it is empty, and not the directory that was created for this volume; put that directory back, or else restore a backup"
    )]
    Empty,
    #[error(
        "this disk holds the volume '{0:.300}'; mount the right disk there, or delete its files if that volume is gone"
    )]
    OtherVolume(String),
    #[error(
        "this disk lacks the volume's marker; mount the right disk there, or if this is the right one, run: setfattr -n \
         user.meseta.volume -v '{0}' DIRECTORY"
    )]
    Unmarked(String),
}

impl From<WrongDirectory> for io::Error {
    fn from(problem: WrongDirectory) -> Self {
        Self::other(problem)
    }
}

/// The role and the ID of a volume, which are unique on its agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VolumeMarker(String);

impl VolumeMarker {
    pub(crate) fn new(role: &str, id: &str) -> Self {
        Self(format!("{role}/{id}"))
    }

    fn read(directory: &TaskDir) -> Option<Self> {
        let value = ATTRIBUTES.iter().find_map(|name| directory.attribute(name))?;
        Some(Self(String::from_utf8_lossy(&value).into_owned()))
    }

    /// Marks a directory durably, unless its file system has no extended attributes.
    pub(crate) fn write(&self, directory: &TaskDir) -> io::Result<()> {
        match self.set(directory, XattrFlags::empty())? {
            Ok(()) => directory.sync(),
            Err(errno) if is_unsupported(errno) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Sets the first attribute that this process may set, and returns the result of the last attempt.
    fn set(&self, directory: &TaskDir, flags: XattrFlags) -> io::Result<rustix::io::Result<()>> {
        let file = directory.reopen()?;
        let [trusted, user] = ATTRIBUTES;
        let set = |name: &CStr| fsetxattr(&file, name, self.0.as_bytes(), flags);
        Ok(set(trusted).or_else(|errno| if is_unsupported(errno) { set(user) } else { Err(errno) }))
    }

    /// Removes the marker of a disk whose volume was erased.
    pub(crate) fn remove(disk: &TaskDir) -> io::Result<()> {
        for name in ATTRIBUTES.into_iter().filter(|name| disk.attribute(name).is_some()) {
            fremovexattr(disk.reopen()?, name)?;
        }
        disk.sync()
    }

    /// Reports whether a directory without a marker could have got one. Changes nothing.
    fn is_supported_by(&self, directory: &TaskDir) -> io::Result<bool> {
        Ok(!self.set(directory, XattrFlags::REPLACE)?.is_err_and(is_unsupported))
    }

    /// Checks a directory whose path has the volume's ID. Files there are an operator's copy, which gets the marker.
    pub(crate) fn check_directory(&self, directory: &TaskDir) -> io::Result<()> {
        let found = Self::read(directory);
        if found.as_ref() == Some(self) {
            Ok(())
        } else if !is_empty(directory)? {
            self.write(directory)
        } else if found.is_some() || self.is_supported_by(directory)? {
            Err(WrongDirectory::Empty.into())
        } else {
            Ok(())
        }
    }

    /// Checks the root of a disk that belongs to one volume. Files there prove nothing.
    pub(crate) fn check_disk(&self, disk: &TaskDir) -> io::Result<()> {
        match Self::read(disk) {
            Some(found) if found == *self => Ok(()),
            Some(other) => Err(WrongDirectory::OtherVolume(other.0).into()),
            None if !self.is_supported_by(disk)? => Ok(()),
            None => Err(WrongDirectory::Unmarked(self.0.clone()).into()),
        }
    }

    /// Checks that an erasure harms no other volume. An empty disk without a marker was erased before, or replaces a
    /// broken one.
    pub(crate) fn check_erasable(&self, disk: &TaskDir) -> io::Result<()> {
        if Self::read(disk).is_none() && is_empty(disk)? { Ok(()) } else { self.check_disk(disk) }
    }

    /// Checks that a new volume can have a disk: its files, if it has any, are not those of an earlier volume, which may
    /// have been destroyed while the disk was away.
    pub(crate) fn check_unclaimed(disk: &TaskDir) -> io::Result<()> {
        match Self::read(disk) {
            Some(other) if !is_empty(disk)? => Err(WrongDirectory::OtherVolume(other.0).into()),
            Some(_) | None => Ok(()),
        }
    }
}

/// Reports whether a directory has no more than a new file system.
fn is_empty(directory: &TaskDir) -> io::Result<bool> {
    for name in directory.names()? {
        if name? != "lost+found" {
            return Ok(false);
        }
    }
    Ok(true)
}

fn is_unsupported(errno: Errno) -> bool {
    [Errno::NOTSUP, Errno::PERM, Errno::ACCESS, Errno::ROFS].contains(&errno)
}
