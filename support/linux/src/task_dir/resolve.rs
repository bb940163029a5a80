//! Resolves paths: with `openat2`, which has no race between resolving and opening, or one name at a time.
//!
//! The second method opens each component without following links. It keeps the parent directories open, and
//! resolves `..` in the target of a link from these, never through the file system.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path};

use rustix::fs::{self, CWD, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;

use super::{FileKind, TaskFile};

/// Maximum depth of a path that may have links or `..`, if it is resolved one name at a time. Each level
/// needs a descriptor.
pub const MAX_RESOLVED_DEPTH: usize = 128;
/// Maximum number of symbolic links in one path. Source: Linux.
const MAX_LINKS: usize = 40;
/// Maximum number of attempts while directories are renamed.
const MAX_ATTEMPTS: usize = 8;
/// Flags of a descriptor that only locates its file.
pub(super) const HANDLE: OFlags = OFlags::PATH.union(OFlags::CLOEXEC);

/// The method by which paths are resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolver {
    /// By the kernel if possible, and otherwise one name at a time.
    Kernel,
    /// One name at a time, so that tests cover this method on every kernel.
    Names,
}

impl Resolver {
    /// Calls `openat2`, or fails like a kernel without it.
    pub(super) fn open(
        self,
        base: impl AsFd,
        path: impl AsRef<Path>,
        flags: OFlags,
        resolve: ResolveFlags,
    ) -> Result<OwnedFd, Errno> {
        match self {
            Self::Kernel => fs::openat2(base, path.as_ref(), flags, Mode::empty(), resolve),
            Self::Names => Err(Errno::NOSYS),
        }
    }
}

/// The missing components of a path that are created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Create {
    /// None: the path must exist.
    Nothing,
    /// All of them, as directories with the mode 755 less the umask.
    Directories,
    /// An empty file with the mode 644 less the umask, and the directories above it.
    File,
}

/// The treatment of symbolic links.
#[derive(Clone, Copy)]
enum Links<'a> {
    Rejected,
    /// Links are followed as long as they stay beneath the base, which has this path.
    Beneath(&'a Path),
}

/// Checks that a path consists of names only.
pub(super) fn check_plain(path: &Path) -> io::Result<()> {
    if path.components().all(|component| matches!(component, Component::Normal(_))) {
        Ok(())
    } else {
        Err(io::ErrorKind::InvalidInput.into())
    }
}

/// Resolves a relative path that has no links.
pub(super) fn below(base: &TaskFile, path: &Path, create: Create) -> io::Result<OwnedFd> {
    check_plain(path)?;
    let Some(last) = path.file_name() else { return base.as_fd().try_clone_to_owned() };
    match base.resolver.open(base, path, HANDLE, ResolveFlags::NO_SYMLINKS) {
        Ok(handle) => return Ok(handle),
        Err(Errno::NOENT) if create == Create::Nothing => return Err(Errno::NOENT.into()),
        // The steps below create what is missing, and report the same errors on all kernels.
        Err(_) => {}
    }
    let create_above = if create == Create::Nothing { Create::Nothing } else { Create::Directories };
    let mut current = base.as_fd().try_clone_to_owned()?;
    for name in path.parent().into_iter().flatten() {
        current = open_or_create(&current, name, OFlags::DIRECTORY, create_above)?;
    }
    let handle = open_or_create(&current, last, OFlags::empty(), create)?;
    if kind(&handle)? == FileKind::Symlink {
        return Err(Errno::LOOP.into());
    }
    Ok(handle)
}

fn open_or_create(parent: &OwnedFd, name: &OsStr, flags: OFlags, create: Create) -> Result<OwnedFd, Errno> {
    let open = || fs::openat(parent, name, flags | HANDLE | OFlags::NOFOLLOW, Mode::empty());
    match open() {
        Err(Errno::NOENT) => {}
        opened => return opened,
    }
    let created = match create {
        Create::Nothing => Err(Errno::NOENT),
        Create::Directories => fs::mkdirat(parent, name, Mode::from_raw_mode(0o755)),
        Create::File => {
            let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
            fs::openat(parent, name, flags, Mode::from_raw_mode(0o644)).map(drop)
        }
    };
    match created {
        // Containers that share a volume may create the same path at the same time.
        Ok(()) | Err(Errno::EXIST) => open(),
        Err(error) => Err(error),
    }
}

/// Resolves any path of this process that has no links.
pub(super) fn without_links(path: &Path, resolver: Resolver) -> io::Result<OwnedFd> {
    match resolver.open(CWD, path, HANDLE, ResolveFlags::NO_SYMLINKS) {
        Err(Errno::NOSYS | Errno::PERM) => {}
        opened => return Ok(opened?),
    }
    let start = fs::open(if path.is_absolute() { "/" } else { "." }, HANDLE, Mode::empty())?;
    walk(start.as_fd(), path, Links::Rejected)
}

/// Resolves a relative path whose links stay beneath the base.
pub(super) fn beneath(base: &TaskFile, path: &Path, base_path: &Path) -> io::Result<OwnedFd> {
    if path.is_absolute() {
        return Err(Errno::XDEV.into());
    }
    if path.as_os_str().is_empty() {
        return base.as_fd().try_clone_to_owned();
    }
    for _ in 0..MAX_ATTEMPTS {
        match base.resolver.open(base, path, HANDLE, ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS) {
            // A directory was renamed during the resolution.
            Err(Errno::AGAIN) => {}
            // The kernel rejects every absolute link, even one that leads beneath the base.
            Err(Errno::XDEV | Errno::NOSYS | Errno::PERM) => break,
            opened => return Ok(opened?),
        }
    }
    walk(base.as_fd(), path, Links::Beneath(base_path))
}

/// Resolves a path one name at a time.
fn walk(base: BorrowedFd<'_>, path: &Path, links: Links<'_>) -> io::Result<OwnedFd> {
    let mut passed: Vec<OwnedFd> = Vec::new();
    let mut ahead = reversed_components(path);
    let mut followed = 0;
    while let Some(name) = ahead.pop() {
        if name == ".." {
            passed.pop().ok_or(Errno::XDEV)?;
            continue;
        }
        let here = passed.last().map_or(base, AsFd::as_fd);
        let next = fs::openat(here, &name, HANDLE | OFlags::NOFOLLOW, Mode::empty())?;
        let kind = kind(&next)?;
        if kind == FileKind::Symlink {
            followed += 1;
            let base_path = match links {
                Links::Beneath(base_path) if followed <= MAX_LINKS => base_path,
                Links::Beneath(_) | Links::Rejected => return Err(Errno::LOOP.into()),
            };
            // Magic links of `/proc` are followed by their text too, so they cannot lead outside.
            let target = fs::readlinkat(&next, "", Vec::new())?;
            let mut target = Path::new(OsStr::from_bytes(target.as_bytes()));
            if target.is_absolute() {
                target = target.strip_prefix(base_path).map_err(|_| Errno::XDEV)?;
                passed.clear();
            }
            ahead.extend(reversed_components(target));
        } else if kind != FileKind::Directory && !ahead.is_empty() {
            return Err(Errno::NOTDIR.into());
        } else if passed.len() >= MAX_RESOLVED_DEPTH {
            return Err(Errno::NAMETOOLONG.into());
        } else {
            passed.push(next);
        }
    }
    passed.pop().map_or_else(|| base.try_clone_to_owned(), Ok)
}

fn reversed_components(path: &Path) -> Vec<OsString> {
    let names = path.components().rev().filter_map(|component| match component {
        Component::Normal(name) => Some(name.to_owned()),
        Component::ParentDir => Some(OsString::from("..")),
        Component::Prefix(_) | Component::RootDir | Component::CurDir => None,
    });
    names.collect()
}

fn kind(handle: &OwnedFd) -> Result<FileKind, Errno> {
    Ok(FileKind::from_raw_mode(fs::fstat(handle)?.st_mode))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::task_dir::TaskDir;

    #[test]
    fn missing_components_are_created_and_symlinks_are_not_followed() {
        let root = tempfile::tempdir().unwrap();
        let [inside, outside] = ["inside", "outside"].map(|name| root.path().join(name));
        for directory in [&inside, &outside] {
            fs::create_dir(directory).unwrap();
        }
        symlink(&outside, inside.join("link")).unwrap();
        symlink("/no/such/path", inside.join("dangling")).unwrap();
        let base = TaskDir::open(&inside).unwrap();
        base.resolve("a/b", Create::Directories).unwrap();
        base.resolve("c/file", Create::File).unwrap();
        assert!(inside.join("a/b").is_dir() && inside.join("c/file").is_file());
        for path in ["link", "link/x", "dangling", "dangling/x", "a/../../outside", "/etc"] {
            assert!(base.resolve(path, Create::Directories).is_err(), "{path}");
        }
        assert_eq!(fs::read_dir(&outside).unwrap().count(), 0);
        let missing = base.resolve("no", Create::Nothing).unwrap_err();
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn only_trusted_paths_may_end_with_a_link() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("directory")).unwrap();
        symlink("directory", root.path().join("link")).unwrap();
        for name in ["link", "link/", "link/."] {
            let path = root.path().join(name);
            assert!(TaskDir::open_trusted(&path).is_ok(), "{name}");
            assert!(TaskDir::open(&path).is_err(), "{name}");
            for resolver in [Resolver::Kernel, Resolver::Names] {
                assert!(TaskFile::locate_with(&path, resolver).is_err(), "{name}");
            }
        }
    }

    #[test]
    fn magic_links_do_not_lead_out_of_an_image() {
        use crate::task_dir::Mounts;

        assert!(TaskDir::open_in_image(Path::new("/proc/self"), Mounts::Enter).is_ok());
        assert!(TaskDir::open_in_image(Path::new("/proc/self"), Mounts::Reject).is_err());
        assert!(TaskDir::open_in_image(Path::new("/proc/self/root"), Mounts::Enter).is_err());
    }
}
