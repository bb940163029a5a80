//! Walks through a volume, and describes its files with the IDs of this host.

use std::ffi::OsString;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use linux::if_present;
use linux::task_dir::{FileKind, TaskDir, TaskFile};
use serde::{Deserialize, Serialize};

use super::attributes::FileAttributes;
use super::owners::FileOwner;
use super::{ExportTerms, MAX_DEPTH, TransferError, VolumeTransfer, invalid};
use crate::host::volume_watch::VolumeEvent;

/// The kinds of files that an archive can have.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum EntryKind {
    Directory,
    Regular,
    Fifo,
    /// A symbolic link with its target.
    Symlink(OsString),
}

/// All properties of a file except its content.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct VolumeEntry {
    /// Empty for the top of the volume.
    pub(super) path: OsString,
    pub(super) kind: EntryKind,
    pub(super) owner: FileOwner,
    pub(super) mode: u32,
    pub(super) inode: u64,
    pub(super) links: u64,
    pub(super) size_bytes: u64,
    pub(super) modified_secs: u64,
    pub(super) changed: ChangeTime,
    pub(super) attributes: FileAttributes,
}

/// The last change of a file's content or properties, in nanoseconds since 1970. No task can set this time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ChangeTime(i64);

impl ChangeTime {
    #[allow(clippy::unnecessary_cast, reason = "the types of these fields depend on the processor")]
    pub(super) fn of(file: impl AsFd) -> io::Result<Self> {
        let stat = rustix::fs::fstat(file)?;
        let seconds = stat.st_ctime as i64;
        Ok(Self(seconds.saturating_mul(1_000_000_000).saturating_add(stat.st_ctime_nsec as i64)))
    }

    pub(super) fn later_by(self, span: std::time::Duration) -> Self {
        Self(self.0.saturating_add(i64::try_from(span.as_nanos()).unwrap_or(i64::MAX)))
    }

    pub(super) fn earlier_by(self, span: std::time::Duration) -> Self {
        Self(self.0.saturating_sub(i64::try_from(span.as_nanos()).unwrap_or(i64::MAX)))
    }
}

/// The file that a walk has found changed last. A file counts after its visit, and a directory after all its files,
/// so no file has changed between this time and its visit.
#[derive(Default)]
pub(super) struct LastChange {
    pub(super) time: ChangeTime,
    pub(super) path: PathBuf,
}

struct VolumeWalk<'a, V> {
    volume: &'a VolumeTransfer,
    terms: ExportTerms,
    device: u64,
    is_future: &'a dyn Fn(ChangeTime) -> bool,
    visit: V,
    last_change: LastChange,
}

impl VolumeTransfer {
    /// Visits all files, each directory before its content. Sockets are left out, because they end with their process.
    /// The result ignores the change times for which `is_future` is true.
    pub(super) fn walk(
        &self,
        terms: ExportTerms,
        is_future: &dyn Fn(ChangeTime) -> bool,
        visit: impl FnMut(&VolumeEntry, &TaskFile) -> io::Result<()>,
    ) -> Result<LastChange, TransferError> {
        let device = self.directory.status()?.device;
        let mut walk =
            VolumeWalk { volume: self, terms, device, is_future, visit, last_change: LastChange::default() };
        walk.add(self.directory.try_clone()?.into(), Path::new(""))?;
        self.check_undisturbed(terms)?;
        Ok(walk.last_change)
    }

    pub(super) fn check_undisturbed(&self, terms: ExportTerms) -> Result<(), VolumeEvent> {
        match self.watch.check() {
            Err(VolumeEvent::Mounted) if terms.is_live => Ok(()),
            checked => checked,
        }
    }
}

impl<V: FnMut(&VolumeEntry, &TaskFile) -> io::Result<()>> VolumeWalk<'_, V> {
    fn add(&mut self, file: TaskFile, path: &Path) -> Result<(), TransferError> {
        self.volume.check_undisturbed(self.terms)?;
        let failed = |source| TransferError::File { path: path.to_owned(), source };
        let Some(entry) = self.describe(&file, path).map_err(failed)? else { return Ok(()) };
        (self.visit)(&entry, &file).map_err(failed)?;
        if entry.kind == EntryKind::Directory {
            self.add_children(&file.try_clone()?.into_directory()?, path)?;
        }
        let time = ChangeTime::of(&file)?;
        if time > self.last_change.time && !(self.is_future)(time) {
            self.last_change = LastChange { time, path: path.to_owned() };
        }
        Ok(())
    }

    fn add_children(&mut self, directory: &TaskDir, path: &Path) -> Result<(), TransferError> {
        for name in directory.names()? {
            let name = PathBuf::from(name?);
            let path = path.join(&name);
            // This directory belongs to the file system, and only root can read it.
            if self.volume.place.is_whole_disk() && path == Path::new("lost+found") {
                continue;
            }
            // The removal of a file counts as a change of its directory.
            match if_present(directory.locate(&name)) {
                Ok(Some(file)) => self.add(file, &path)?,
                Ok(None) => {}
                Err(source) => return Err(TransferError::File { path, source }),
            }
        }
        Ok(())
    }

    fn describe(&self, file: &TaskFile, path: &Path) -> io::Result<Option<VolumeEntry>> {
        if path.iter().count() > MAX_DEPTH {
            return Err(invalid("it is nested too deeply"));
        }
        // First, so that any change of the other properties makes this time outdated.
        let changed = ChangeTime::of(file)?;
        let status = file.status()?;
        let kind = match status.kind {
            FileKind::Directory if status.device != self.device => {
                return Err(invalid("it is on another file system"));
            }
            FileKind::Directory => EntryKind::Directory,
            FileKind::RegularFile => EntryKind::Regular,
            FileKind::Fifo => EntryKind::Fifo,
            FileKind::Symlink => {
                let target = rustix::fs::readlinkat(file, "", Vec::new())?;
                EntryKind::Symlink(OsString::from_vec(target.into_bytes()))
            }
            FileKind::Socket => return Ok(None),
            _ => return Err(invalid("it is a device, which cannot be copied; remove it from the volume")),
        };
        // A task may have moved a file of anybody into its volume.
        let public = if kind == EntryKind::Directory { 0o005 } else { 0o004 };
        if !(self.terms.reads_as_root
            || self.volume.owners.includes(status.uid)
            || status.mode & public == public)
        {
            let problem = "it is a private file of another user, which only an administrator can export";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, problem));
        }
        Ok(Some(VolumeEntry {
            path: path.into(),
            kind,
            owner: FileOwner { uid: status.uid, gid: status.gid },
            mode: status.mode,
            inode: status.inode,
            links: status.links,
            size_bytes: status.size,
            modified_secs: u64::try_from(status.modified_nanos / 1_000_000_000).unwrap_or(0),
            changed,
            attributes: FileAttributes::read(file, self.terms.reads_as_root)?,
        }))
    }
}
