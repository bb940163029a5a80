//! Resolves paths beneath a root, and no others.
//!
//! The first method is a system call (`openat2` with `RESOLVE_BENEATH`), which resolves and opens in one
//! step, without a race between them. However, it rejects every absolute symbolic link, also one that points
//! beneath the root, and old kernels and some sandboxes do not provide the call. The second method opens each
//! component in turn without following links, and keeps the parent directories open. It resolves `..` in the
//! target of a link from these directories, never through the file system.
//!
//! The result is a handle that cannot be read (`O_PATH`), so opening a FIFO does not block and devices are
//! not touched. After its type has been checked, the same file is opened through the handle.

use std::ffi::OsString;
use std::fs::File;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Component, Path};
use std::sync::Arc;

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, open, openat, openat2, readlinkat};
use nix::sys::stat::{FileStat, Mode, SFlag, fstat};

use super::limits::{DEPTH, LINKS, RETRIES};

const HANDLE: OFlag = OFlag::O_PATH.union(OFlag::O_CLOEXEC);

/// Method of path resolution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResolveMethod {
    /// By the kernel if possible, otherwise component by component.
    Kernel,
    /// Component by component. Tests use it on every kernel.
    Names,
}

/// A root directory that stays open during one request.
#[derive(Debug)]
pub(super) struct Root {
    handle: OwnedFd,
    path: Arc<Path>,
    way: ResolveMethod,
}

impl Root {
    /// Opens a root. Its path had no symbolic link when it was attached. If it has one now, it has been
    /// replaced, which is an error.
    pub(super) fn open(path: Arc<Path>, way: ResolveMethod) -> Result<Self, Errno> {
        let how = OpenHow::new()
            .flags(HANDLE)
            .resolve(ResolveFlag::RESOLVE_NO_SYMLINKS | ResolveFlag::RESOLVE_NO_MAGICLINKS);
        let found = match way {
            ResolveMethod::Kernel => openat2(AT_FDCWD, &*path, how),
            ResolveMethod::Names => Err(Errno::ENOSYS),
        };
        let handle = match found {
            Err(Errno::ENOSYS | Errno::EPERM) => {
                let top = open("/", HANDLE, Mode::empty())?;
                walk(&top, Path::new("/"), &path, Links::Rejected)?
            }
            other => other?,
        };
        Ok(Self { handle, path, way })
    }

    /// Returns a handle of the file or directory at a path beneath the root. An empty path stands for the
    /// root itself. The handle is never a symbolic link. Paths that lead outside return `EXDEV` or `ELOOP`.
    pub(super) fn find(&self, rest: &Path) -> Result<OwnedFd, Errno> {
        if self.way == ResolveMethod::Names || rest.as_os_str().is_empty() {
            return walk(&self.handle, &self.path, rest, Links::Beneath);
        }
        let how = OpenHow::new()
            .flags(HANDLE)
            .resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_MAGICLINKS);
        for _ in 0..RETRIES {
            match openat2(&self.handle, rest, how) {
                // A directory was renamed during the resolution.
                Err(Errno::EAGAIN) => {}
                // The path may contain an absolute link that leads beneath the root, or the system call is
                // not available.
                Err(Errno::EXDEV | Errno::ENOSYS | Errno::EPERM) => break,
                other => return other,
            }
        }
        walk(&self.handle, &self.path, rest, Links::Beneath)
    }
}

/// Treatment of symbolic links.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Links {
    Rejected,
    /// Links are followed as long as they stay beneath the root.
    Beneath,
}

/// Resolves `rest` component by component, starting at `base`, whose real path is `at`.
fn walk(base: &OwnedFd, at: &Path, rest: &Path, links: Links) -> Result<OwnedFd, Errno> {
    let mut passed: Vec<OwnedFd> = Vec::new();
    let mut ahead = reversed_components(rest);
    let mut followed = 0;
    while let Some(name) = ahead.pop() {
        if name == ".." {
            passed.pop().ok_or(Errno::EXDEV)?;
            continue;
        }
        let here = passed.last().unwrap_or(base);
        let next = openat(here, name.as_os_str(), HANDLE | OFlag::O_NOFOLLOW, Mode::empty())?;
        let kind = kind(&fstat(&next)?);
        if kind == SFlag::S_IFLNK {
            followed += 1;
            if links == Links::Rejected || followed > LINKS {
                return Err(Errno::ELOOP);
            }
            // Magic links of `/proc` are followed by their text too, so they cannot lead outside.
            let target = readlinkat(&next, "")?;
            let mut target = Path::new(&target);
            if target.is_absolute() {
                target = target.strip_prefix(at).map_err(|_| Errno::EXDEV)?;
                passed.clear();
            }
            ahead.extend(reversed_components(target));
        } else if kind != SFlag::S_IFDIR && !ahead.is_empty() {
            return Err(Errno::ENOTDIR);
        } else if passed.len() >= DEPTH {
            return Err(Errno::ENAMETOOLONG);
        } else {
            passed.push(next);
        }
    }
    passed.pop().map_or_else(|| base.try_clone().map_err(system), Ok)
}

/// Returns the components of a path in reverse order.
fn reversed_components(path: &Path) -> Vec<OsString> {
    let names = path.components().rev().filter_map(|component| match component {
        Component::Normal(name) => Some(name.to_owned()),
        Component::ParentDir => Some(OsString::from("..")),
        _ => None,
    });
    names.collect()
}

/// Returns the file type.
pub(super) fn kind(stat: &FileStat) -> SFlag {
    SFlag::from_bits_truncate(stat.st_mode & SFlag::S_IFMT.bits())
}

/// Opens a regular file for reading through its handle.
pub(super) fn open_file(handle: &OwnedFd) -> Result<File, Errno> {
    let flags = OFlag::O_RDONLY | OFlag::O_CLOEXEC | OFlag::O_NONBLOCK | OFlag::O_NOCTTY;
    // Opens the file of the handle, not a file that has replaced it at the same path.
    Ok(open(format!("/proc/self/fd/{}", handle.as_raw_fd()).as_str(), flags, Mode::empty())?.into())
}

/// Opens a directory for listing through its handle.
pub(super) fn open_directory(handle: &OwnedFd) -> Result<OwnedFd, Errno> {
    openat(handle, ".", OFlag::O_RDONLY | OFlag::O_CLOEXEC | OFlag::O_DIRECTORY, Mode::empty())
}

/// Returns the error number of a standard library error.
pub(super) fn system(error: std::io::Error) -> Errno {
    error.raw_os_error().map_or(Errno::EIO, Errno::from_raw)
}
