//! Opens paths below a directory component by component and never follows a symbolic link. The task controls
//! what lies in its sandbox, and the process that opens the path may be root.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Component, Path};

use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, open, openat, openat2};
use nix::sys::stat::{Mode, mkdirat};

/// Selects the missing path components to create.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Create {
    Nothing,
    Directories,
    /// An empty file, and the directories above it.
    File,
}

/// Opens a relative path below a directory, as `O_PATH`: the descriptor locates the file but cannot read it.
///
/// # Errors
/// The path is missing and `create` does not cover it, or a component, including the last, is a symbolic
/// link.
pub(crate) fn open_below(base: &OwnedFd, path: &Path, create: Create) -> io::Result<OwnedFd> {
    if !path.components().all(|name| matches!(name, Component::Normal(_))) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    match open_without_links_at(base, path) {
        Ok(opened) => return Ok(opened),
        Err(error @ nix::Error::ENOENT) if create == Create::Nothing && path != Path::new("") => {
            return Err(error.into());
        }
        // The steps below create components, and also work before Linux 5.6.
        Err(_) => {}
    }
    let mut current = base.try_clone()?;
    let mut names = path.iter().peekable();
    while let Some(name) = names.next() {
        let last = names.peek().is_none();
        let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let flags = if last { flags } else { flags | OFlag::O_DIRECTORY };
        let next = match (openat(&current, name, flags, Mode::empty()), create) {
            (Err(nix::Error::ENOENT), Create::Directories | Create::File) => {
                if create == Create::Directories || !last {
                    mkdirat(&current, name, Mode::from_bits_truncate(0o755))?;
                } else {
                    let new = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_WRONLY | OFlag::O_CLOEXEC;
                    openat(&current, name, new, Mode::from_bits_truncate(0o644))?;
                }
                openat(&current, name, flags, Mode::empty())?
            }
            (opened, _) => opened?,
        };
        current = next;
    }
    match File::from(current.try_clone()?).metadata()?.is_symlink() {
        true => Err(nix::Error::ELOOP.into()),
        false => Ok(current),
    }
}

/// Opens a regular file in a directory. Links, devices and FIFOs are never opened.
///
/// # Errors
/// [`InvalidInput`](io::ErrorKind::InvalidInput) if the name belongs to anything else.
pub(crate) fn open_regular(directory: impl AsFd, name: &str, flags: OFlag) -> io::Result<File> {
    let handle = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let handle = File::from(openat(directory, name, handle, Mode::empty())?);
    if !handle.metadata()?.is_file() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    // Without `O_NONBLOCK`, the owner of the file could delay this call with a lease.
    let flags = flags | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
    Ok(open(format!("/proc/self/fd/{}", handle.as_raw_fd()).as_str(), flags, Mode::empty())?.into())
}

/// Opens any path as `O_PATH`, following symbolic links.
pub(crate) fn open_path(path: &Path) -> io::Result<OwnedFd> {
    Ok(open(path, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty())?)
}

/// Opens a path as `O_PATH` with one system call. Fails if a component is a symbolic link, and before Linux 5.6.
pub(crate) fn open_without_links(path: &Path) -> io::Result<OwnedFd> {
    Ok(open_without_links_at(AT_FDCWD, path)?)
}

fn open_without_links_at(base: impl AsFd, path: &Path) -> nix::Result<OwnedFd> {
    let how =
        OpenHow::new().flags(OFlag::O_PATH | OFlag::O_CLOEXEC).resolve(ResolveFlag::RESOLVE_NO_SYMLINKS);
    openat2(base, path, how)
}

/// Opens any directory as `O_PATH`, following symbolic links.
pub(crate) fn open_directory(path: &Path) -> io::Result<OwnedFd> {
    Ok(open(path, OFlag::O_PATH | OFlag::O_CLOEXEC | OFlag::O_DIRECTORY, Mode::empty())?)
}

/// Opens a directory for reading. Fails if the last component is a symbolic link.
pub(crate) fn open_real_directory(path: &Path) -> io::Result<File> {
    Ok(open(path, OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC, Mode::empty())?.into())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn missing_components_are_created_and_symlinks_are_not_followed() {
        let root = tempfile::tempdir().unwrap();
        let [inside, outside] = ["inside", "outside"].map(|name| root.path().join(name));
        for directory in [&inside, &outside] {
            fs::create_dir(directory).unwrap();
        }
        symlink(&outside, inside.join("link")).unwrap();
        symlink("/no/such/path", inside.join("dangling")).unwrap();
        let base = open_directory(&inside).unwrap();
        open_below(&base, Path::new("a/b"), Create::Directories).unwrap();
        open_below(&base, Path::new("c/file"), Create::File).unwrap();
        assert!(inside.join("a/b").is_dir() && inside.join("c/file").is_file());
        for path in ["link", "link/x", "dangling", "dangling/x", "a/../../outside", "/etc"] {
            assert!(open_below(&base, Path::new(path), Create::Directories).is_err(), "{path}");
        }
        assert_eq!(fs::read_dir(&outside).unwrap().count(), 0);
        let missing = open_below(&base, Path::new("no"), Create::Nothing).unwrap_err();
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
    }
}
