//! Fills an empty directory with a copy of another one. Running tasks may change both meanwhile.

use std::ffi::OsStr;
use std::fs::Permissions;
use std::io::{self, Read};
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use linux::task_dir::{FileKind, FileStatus, TaskDir};

use super::image::room;
use crate::host::context::During;
use crate::host::os::DiskSpace;
use crate::plan::UserIds;

/// The copy while it is incomplete. The next launch removes it after a crash.
pub(super) const PARTIAL: &str = ".meseta-seeding";
/// The complete copy, until its entries have moved up. The next launch continues that after a crash.
const COMPLETE: &str = ".meseta-seeded";
/// Maximum depth of directories. Each level takes three descriptors.
pub(super) const MAX_DEPTH: usize = 64;
/// Number of bytes between two checks of the free space.
pub(super) const CHUNK_BYTES: u64 = 4 << 20;

/// The rules for the owners of a copy.
#[derive(Clone, Copy, Default)]
pub(super) struct SeedCopier<'a> {
    /// The owner of all copies, instead of the owners of their sources.
    pub(super) new_owner: Option<&'a UserIds>,
    /// The only user whose files may be read. A user can move the files of others into a sandbox.
    pub(super) source_uid: Option<u32>,
}

/// Reports whether a copy into a directory was interrupted, and must be repeated.
pub(super) fn has_partial_copy(directory: &TaskDir) -> bool {
    directory.status_of(PARTIAL).is_ok()
}

/// Completes or removes an interrupted copy. Returns whether the directory is empty then.
pub(super) fn settle(directory: &TaskDir) -> io::Result<bool> {
    if has_partial_copy(directory) {
        directory.remove_tree(PARTIAL)?;
    }
    if directory.status_of(COMPLETE).is_ok() {
        for name in directory.directory(COMPLETE)?.names()? {
            let name = name?;
            if directory.locate(Path::new(&name)).is_err() {
                directory.rename(Path::new(COMPLETE).join(&name), &name)?;
            }
        }
        directory.remove_tree(COMPLETE)?;
        directory.sync()?;
    }
    Ok(directory.names()?.next().is_none())
}

impl SeedCopier<'_> {
    /// Gives an empty directory the owner, the mode and the content of another one.
    pub(super) fn fill(self, target: &TaskDir, source: &TaskDir) -> io::Result<()> {
        self.copy_access(target, &self.check(source.status()?)?)?;
        if source.names()?.next().is_none() {
            return Ok(());
        }
        let copied = self.copy_entries(&target.create_directory(PARTIAL, 0o700)?, source, 0).and_then(|()| {
            nix::unistd::syncfs(target.reopen()?)?;
            target.rename(PARTIAL, COMPLETE)
        });
        copied.and(settle(target).map(drop))
    }

    /// Returns the status that the copy of a file gets.
    pub(super) fn check(self, status: FileStatus) -> io::Result<FileStatus> {
        if self.source_uid.is_some_and(|uid| uid != status.uid) {
            return Err(io::Error::other("it belongs to another user"));
        }
        Ok(self.new_owner.map_or(status, |owner| FileStatus { uid: owner.uid, gid: owner.gid, ..status }))
    }

    pub(super) fn copy_access(self, target: &TaskDir, status: &FileStatus) -> io::Result<()> {
        target.set_owner(status.uid, Some(status.gid))?;
        target.set_mode(status.mode)
    }

    fn copy_entries(self, target: &TaskDir, source: &TaskDir, depth: usize) -> io::Result<()> {
        if depth > MAX_DEPTH {
            return Err(io::Error::other(format!("it has more than {MAX_DEPTH} levels")));
        }
        for name in source.names()? {
            let name = name?;
            self.copy_entry(target, &name, source, &name, depth)
                .during(format_args!("'{:.40}'", name.to_string_lossy()))?;
        }
        Ok(())
    }

    /// Copies `path` in `source` to `name` in `target`.
    pub(super) fn copy_entry(
        self,
        target: &TaskDir,
        name: &OsStr,
        source: &TaskDir,
        path: &OsStr,
        depth: usize,
    ) -> io::Result<()> {
        ensure_room(target)?;
        let entry = source.locate(Path::new(path))?;
        let status = self.check(entry.status()?)?;
        match status.kind {
            FileKind::Directory => {
                let copy = target.create_directory(name, 0o700)?;
                self.copy_entries(&copy, &entry.into_directory()?, depth + 1)?;
                self.copy_access(&copy, &status)
            }
            FileKind::Symlink => {
                target.create_symlink(name, &source.read_link(path)?)?;
                target.locate(Path::new(name))?.set_owner(status.uid, Some(status.gid))
            }
            FileKind::RegularFile => {
                let content = entry.read()?;
                let mut copy = target.create_file(name, 0o600)?;
                while io::copy(&mut (&content).take(CHUNK_BYTES), &mut copy)? == CHUNK_BYTES {
                    ensure_room(target)?;
                }
                copy.set_modified(
                    UNIX_EPOCH + Duration::from_nanos(status.modified_nanos.max(0).unsigned_abs()),
                )?;
                fchown(&copy, Some(status.uid), Some(status.gid))?;
                // An image must not place programs with the set-user-ID bit on the host.
                copy.set_permissions(Permissions::from_mode(status.mode & 0o777))
            }
            // Sockets and pipes have no content.
            _ => Ok(()),
        }
    }
}

fn ensure_room(directory: &TaskDir) -> io::Result<()> {
    match room::shortage(DiskSpace::of(directory.reopen()?)?) {
        Some(resource) => Err(io::Error::other(format!("the disk of the agent lacks free {resource}"))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_copy_is_removed_or_completed() {
        let temporary = tempfile::tempdir().unwrap();
        let volume = TaskDir::open(temporary.path()).unwrap();
        volume.create_directory(PARTIAL, 0o700).unwrap().create_file("half", 0o600).unwrap();
        assert!(settle(&volume).unwrap());
        volume.create_directory(COMPLETE, 0o700).unwrap().create_file("whole", 0o600).unwrap();
        assert!(!settle(&volume).unwrap());
        assert_eq!(Vec::from_iter(volume.names().unwrap().map(Result::unwrap)), ["whole"]);
    }

    #[test]
    fn copy_follows_no_link_and_reads_no_file_of_another_user() {
        let temporary = tempfile::tempdir().unwrap();
        let root = TaskDir::open(temporary.path()).unwrap();
        let source = root.create_directory("source", 0o700).unwrap();
        let target = root.create_directory("target", 0o700).unwrap();
        source.create_symlink("link", Path::new("/etc")).unwrap();
        source.create_file("program", 0o4700).unwrap();
        let source_uid = Some(source.status().unwrap().uid + 1);
        assert!(SeedCopier { source_uid, new_owner: None }.fill(&target, &source).is_err());
        SeedCopier::default().fill(&target, &source).unwrap();
        assert_eq!(target.read_link("link").unwrap(), Path::new("/etc"));
        assert_eq!(target.status_of("program").unwrap().mode, 0o700);
    }
}
