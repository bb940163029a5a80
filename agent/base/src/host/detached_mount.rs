//! Restricts mounts that are attached nowhere.
//!
//! Before Linux 5.12, only an attached mount can change. There the mount is attached in a temporary namespace, changed, and
//! cloned again. Either way, a container never sees it without its restrictions.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};

use linux::procfs::MountEntry;
use linux::task_dir::{Create, FileKind, TaskFile};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns};
use nix::unistd::{chroot, fchdir};

use super::{files, namespace, syscalls};

/// Any directory of the host, which a file system in memory covers in the temporary namespace.
const STAGE: &str = "/dev";
/// The mount point in that file system.
const STAGED: &str = "/dev/meseta-staged";
/// The mount point of the restricted copy.
const RESTRICTED: &str = "/dev/meseta-restricted";
const NOTHING: Option<&str> = None;

/// The flag `nosymfollow` of Linux 5.10, as `statvfs` reports it.
const ST_NOSYMFOLLOW: u64 = 0x2000;
/// The same flag, as `mount` sets it.
const MS_NOSYMFOLLOW: MsFlags = MsFlags::from_bits_retain(0x100);

/// The flags for files that can only be read. `mount`, `mount_setattr` and `statvfs` use the same bits for them.
pub const ONLY_READABLE: MsFlags =
    MsFlags::MS_RDONLY.union(MsFlags::MS_NOSUID).union(MsFlags::MS_NODEV).union(MsFlags::MS_NOEXEC);

/// Returns a detached mount with these flags added to it and to all mounts below it: those of [`ONLY_READABLE`], and
/// either `MS_SLAVE` or `MS_PRIVATE`. The caller must still see the host's files.
pub fn restrict(detached: OwnedFd, flags: MsFlags) -> io::Result<OwnedFd> {
    let propagation = flags & (MsFlags::MS_SLAVE | MsFlags::MS_PRIVATE);
    let flags = flags & ONLY_READABLE;
    match syscalls::set_mount_attributes(detached.as_fd(), propagation, flags.bits()) {
        Ok(()) => Ok(detached),
        Err(error) if syscalls::is_missing(&error) => restrict_attached(detached, propagation, flags),
        Err(error) => Err(error),
    }
}

fn restrict_attached(detached: OwnedFd, propagation: MsFlags, flags: MsFlags) -> io::Result<OwnedFd> {
    if propagation.is_empty() && flags.is_empty() {
        return Ok(detached);
    }
    in_temporary_namespace(|| {
        stage(&TaskFile::from(detached))?;
        let points = staged_points()?;
        if !propagation.is_empty() {
            mount(NOTHING, STAGED, NOTHING, MsFlags::MS_REC | propagation, NOTHING)?;
        } else if points.len() > 1 {
            // The copies of the inner mounts would appear on the host.
            return Err(io::Error::other("a shared volume with mounts inside it needs Linux 5.12"));
        }
        // A task may rename directories meanwhile, and so hide a mount. Therefore the result is built one mount at a time.
        for (point, ids) in &points {
            copy_restricted(point, ids, flags)?;
        }
        syscalls::clone_mount(files::locate(Path::new(RESTRICTED))?.as_fd())
    })
}

/// A thread would be simpler, but a process that has just had one may be unable to join a user namespace.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn in_temporary_namespace<T>(work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let own = File::open("/proc/thread-self/ns/mnt")?;
    let root = files::locate(Path::new("/"))?;
    let working_dir = files::locate(Path::new("."))?;
    let result = namespace::unshare_mounts().and_then(|()| work());
    // This call resets both directories.
    setns(own, CloneFlags::CLONE_NEWNS)?;
    fchdir(&root)?;
    chroot(".")?;
    fchdir(&working_dir)?;
    result
}

#[expect(clippy::disallowed_methods, reason = "no other process sees this file system")]
fn stage(detached: &TaskFile) -> io::Result<()> {
    mount(Some("stage"), STAGE, Some("tmpfs"), MsFlags::empty(), NOTHING)?;
    for point in [STAGED, RESTRICTED] {
        if detached.status()?.kind == FileKind::Directory {
            fs::create_dir(point)?;
        } else {
            File::create_new(point)?;
        }
    }
    syscalls::attach_mount(detached.as_fd(), files::locate(Path::new(STAGED))?.as_fd())
}

/// Returns the mount points relative to [`STAGED`], the outer ones first, with the IDs of the mounts there.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn staged_points() -> io::Result<BTreeMap<PathBuf, Vec<u64>>> {
    let table = fs::read("/proc/thread-self/mountinfo")?;
    let mut points = BTreeMap::from([(PathBuf::new(), Vec::new())]);
    for entry in String::from_utf8_lossy(&table).lines().filter_map(MountEntry::parse) {
        if let Ok(point) = entry.path().strip_prefix(STAGED) {
            points.entry(point.to_owned()).or_default().push(entry.id);
        }
    }
    Ok(points)
}

/// Copies one mount from [`STAGED`] to [`RESTRICTED`], and adds flags to the copy.
fn copy_restricted(point: &Path, ids: &[u64], added: MsFlags) -> io::Result<()> {
    let parent = point.parent().unwrap_or(point);
    let below = |base: &str| files::locate(Path::new(base))?.resolve(parent, Create::Nothing);
    let name = Path::new(point.file_name().unwrap_or_default());
    let copy = copy_between(&below(STAGED)?, &below(RESTRICTED)?, name, ids)?;
    // A remount clears the flags that it does not name.
    let present = rustix::fs::fstatvfs(&copy)?.f_flag.bits();
    let mut flags = (MsFlags::from_bits_truncate(present) & ONLY_READABLE) | added;
    flags.set(MS_NOSYMFOLLOW, present & ST_NOSYMFOLLOW != 0);
    let path = format!("/proc/thread-self/fd/{}", copy.as_raw_fd());
    Ok(mount(NOTHING, path.as_str(), NOTHING, MsFlags::MS_REMOUNT | MsFlags::MS_BIND | flags, NOTHING)?)
}

/// Copies the mount with this name from one view of a directory to another. An empty name stands for the outermost mount.
fn copy_between(from: &TaskFile, to: &TaskFile, name: &Path, ids: &[u64]) -> io::Result<OwnedFd> {
    let source = from.resolve(name, Create::Nothing)?;
    if !name.as_os_str().is_empty() {
        // After a rename, the copy would land in another directory, and expose the files that the mount covers.
        let is_same_place = from.status()?.is_same_file(&to.status()?);
        if !is_same_place || !ids.contains(&syscalls::mount_id(source.as_fd())?) {
            return Err(io::Error::other(
                "a mount inside it is hidden or has moved; mounting that needs Linux 5.12",
            ));
        }
    }
    let copy = syscalls::clone_single_mount(source.as_fd())?;
    syscalls::attach_mount(copy.as_fd(), to.resolve(name, Create::Nothing)?.as_fd())?;
    Ok(copy)
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "no task controls these paths")]
mod tests {
    use nix::sys::statvfs::{FsFlags, statvfs};

    use super::*;

    #[test]
    fn inner_mount_is_not_copied_into_a_directory_that_has_replaced_its_parent() {
        let volume = tempfile::tempdir().unwrap();
        let parent = volume.path().join("parent");
        fs::create_dir_all(parent.join("inner")).unwrap();
        let from = files::locate(&parent).unwrap();
        fs::rename(&parent, volume.path().join("renamed")).unwrap();
        fs::create_dir(&parent).unwrap();
        let to = files::locate(&parent).unwrap();
        let ids = [syscalls::mount_id(from.as_fd()).unwrap()];

        let error = copy_between(&from, &to, Path::new("inner"), &ids).unwrap_err();

        assert!(error.to_string().contains("has moved"), "{error}");
    }

    #[test]
    #[ignore = "system test: needs root"]
    fn old_kernel_restricts_inner_mounts_and_leaves_the_source_alone() {
        let source = tempfile::tempdir().unwrap();
        let target = tempfile::tempdir().unwrap();
        let inner = source.path().join("inner \\040 mount");
        fs::create_dir(&inner).unwrap();
        let test = || {
            namespace::unshare_mounts()?;
            mount(Some("inner"), &inner, Some("tmpfs"), MsFlags::MS_NOEXEC, NOTHING)?;
            let copy = syscalls::clone_mount(files::locate(source.path())?.as_fd())?;
            let working_dir = std::env::current_dir()?;

            let copy = restrict_attached(copy, MsFlags::MS_SLAVE, MsFlags::MS_RDONLY)?;

            syscalls::attach_mount(copy.as_fd(), files::locate(target.path())?.as_fd())?;
            assert!(statvfs(target.path())?.flags().contains(FsFlags::ST_RDONLY));
            let flags = statvfs(&target.path().join(inner.file_name().unwrap()))?.flags();
            assert!(flags.contains(FsFlags::ST_RDONLY | FsFlags::ST_NOEXEC), "{flags:?}");
            assert_eq!(std::env::current_dir()?, working_dir);
            assert!(!Path::new(STAGED).exists());
            fs::write(inner.join("file"), "still writable")
        };
        namespace::on_own_thread(test).unwrap();
    }
}
