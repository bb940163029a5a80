//! Restricts mounts that are attached nowhere.
//!
//! Before Linux 5.12, only an attached mount can change. There the mount is attached in a temporary namespace, changed, and
//! cloned again. Either way, a container never sees it without its restrictions.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::Path;

use linux::procfs::MountEntry;
use linux::task_dir::{FileKind, TaskFile};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns};
use nix::unistd::{chroot, fchdir};

use super::syscalls::{self, MOUNT_NODEV, MOUNT_NOEXEC, MOUNT_NOSUID, MOUNT_READ_ONLY};
use super::{files, namespace};

/// Any directory of the host, which a file system in memory covers in the temporary namespace.
const STAGE: &str = "/dev";
/// The mount point in that file system.
const STAGED: &str = "/dev/meseta-staged";
const NOTHING: Option<&str> = None;

/// One restriction, as `mount`, `mount_setattr` and `mountinfo` name it.
struct MountRestriction {
    flag: MsFlags,
    attribute: u64,
    option: &'static str,
}

const RESTRICTIONS: [MountRestriction; 4] = [
    MountRestriction { flag: MsFlags::MS_RDONLY, attribute: MOUNT_READ_ONLY, option: "ro" },
    MountRestriction { flag: MsFlags::MS_NOSUID, attribute: MOUNT_NOSUID, option: "nosuid" },
    MountRestriction { flag: MsFlags::MS_NODEV, attribute: MOUNT_NODEV, option: "nodev" },
    MountRestriction { flag: MsFlags::MS_NOEXEC, attribute: MOUNT_NOEXEC, option: "noexec" },
];

/// The flags for files that can only be read.
pub(crate) const ONLY_READABLE: MsFlags =
    MsFlags::MS_RDONLY.union(MsFlags::MS_NOSUID).union(MsFlags::MS_NODEV).union(MsFlags::MS_NOEXEC);

/// Returns a detached mount with these flags added to it and to all mounts below it: those of [`ONLY_READABLE`], and
/// either `MS_SLAVE` or `MS_PRIVATE`. The caller must still see the host's files.
pub(crate) fn restrict(detached: OwnedFd, flags: MsFlags) -> io::Result<OwnedFd> {
    let propagation = flags & (MsFlags::MS_SLAVE | MsFlags::MS_PRIVATE);
    let attributes =
        RESTRICTIONS.iter().filter(|one| flags.contains(one.flag)).map(|one| one.attribute).sum();
    match syscalls::set_mount_attributes(detached.as_fd(), propagation, attributes) {
        Ok(()) => Ok(detached),
        Err(error) if syscalls::is_missing(&error) => {
            restrict_attached(detached, propagation, flags & ONLY_READABLE)
        }
        Err(error) => Err(error),
    }
}

fn restrict_attached(detached: OwnedFd, propagation: MsFlags, flags: MsFlags) -> io::Result<OwnedFd> {
    in_temporary_namespace(|| {
        stage(&TaskFile::from(detached))?;
        if !propagation.is_empty() {
            mount(NOTHING, STAGED, NOTHING, MsFlags::MS_REC | propagation, NOTHING)?;
        }
        if !flags.is_empty() {
            remount_staged(flags)?;
        }
        syscalls::clone_mount(files::locate(Path::new(STAGED))?.as_fd())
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
    if detached.status()?.kind == FileKind::Directory {
        fs::create_dir(STAGED)?;
    } else {
        File::create_new(STAGED)?;
    }
    syscalls::attach_mount(detached.as_fd(), files::locate(Path::new(STAGED))?.as_fd())
}

#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn remount_staged(added: MsFlags) -> io::Result<()> {
    let table = fs::read("/proc/thread-self/mountinfo")?;
    let table = String::from_utf8_lossy(&table);
    let entries = table.lines().filter_map(MountEntry::parse);
    let staged: Vec<_> = entries.filter(|entry| entry.path().starts_with(STAGED)).collect();
    for entry in &staged {
        let point = TaskFile::locate(&entry.path())?;
        // A task may rename the directories on the way. Of several mounts at one point, only the top one is visible.
        let id = syscalls::mount_id(point.as_fd())?;
        let Some(top) = staged.iter().find(|other| other.id == id && other.point == entry.point) else {
            return Err(io::Error::other(
                "a mount below it is hidden or has moved; restricting that needs Linux 5.12",
            ));
        };
        // A remount clears the flags that it does not name.
        let present: MsFlags =
            RESTRICTIONS.iter().filter(|one| top.has_flag(one.option)).map(|one| one.flag).collect();
        let path = format!("/proc/thread-self/fd/{}", point.as_fd().as_raw_fd());
        mount(
            NOTHING,
            path.as_str(),
            NOTHING,
            MsFlags::MS_REMOUNT | MsFlags::MS_BIND | present | added,
            NOTHING,
        )?;
    }
    Ok(())
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "no task controls these paths")]
mod tests {
    use nix::sys::statvfs::{FsFlags, statvfs};

    use super::*;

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
