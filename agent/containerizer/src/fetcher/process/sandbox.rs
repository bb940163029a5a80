//! Creates files in a sandbox, and nowhere else. Paths are resolved component by component from the open
//! directory of the sandbox, without following symbolic links. An existing file is removed before a new one
//! is created in its place, so that nothing is written through a link.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags, OFlag, openat};
use nix::sys::stat::{Mode, SFlag, fchmod, fstatat, mkdirat};
use nix::unistd::{UnlinkatFlags, linkat, symlinkat, unlinkat};

use crate::fetcher::uri::is_task_output;

/// Maximum length of a path, in bytes. Source: Linux `PATH_MAX`.
const MAX_PATH_BYTES: usize = 4096;
/// Permission bits that a file can get from an archive. Excludes the set-user-ID, set-group-ID and sticky
/// bits.
const PERMISSION_BITS: u32 = 0o777;

/// A path relative to the sandbox, by components. Without any, it is the sandbox itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SandboxPath(Vec<Vec<u8>>);

impl SandboxPath {
    /// Parses a path with `/` between its components.
    pub(super) fn parse(path: &[u8]) -> Result<Self, &'static str> {
        if path.len() > MAX_PATH_BYTES {
            return Err("the path is too long");
        }
        if path.contains(&0) {
            return Err("the path contains a NUL byte");
        }
        if path.starts_with(b"/") {
            return Err("the path is absolute");
        }
        let components: Vec<Vec<u8>> = path
            .split(|byte| *byte == b'/')
            .filter(|component| !component.is_empty() && *component != b".")
            .map(<[u8]>::to_vec)
            .collect();
        if components.iter().any(|component| component == b"..") {
            return Err("the path contains '..'");
        }
        if components.first().is_some_and(|first| is_task_output(first, components.len())) {
            return Err("the file is the task's output");
        }
        Ok(Self(components))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes this many bytes from the end of the last component. Returns `None` if the result is not a
    /// valid path.
    pub(super) fn without_suffix(&self, suffix_length: usize) -> Option<Self> {
        let mut components = self.0.clone();
        let last = components.last_mut()?;
        last.truncate(last.len().saturating_sub(suffix_length));
        Self::parse(&components.join(&b'/')).ok().filter(|path| path.0.len() == components.len())
    }
}

#[derive(Debug)]
pub(super) struct Sandbox {
    root: OwnedFd,
}

const DIRECTORY_FLAGS: OFlag =
    OFlag::O_RDONLY.union(OFlag::O_DIRECTORY).union(OFlag::O_NOFOLLOW).union(OFlag::O_CLOEXEC);

impl Sandbox {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { root: openat(AT_FDCWD, path, DIRECTORY_FLAGS, Mode::empty())? })
    }

    pub(super) fn as_fd(&self) -> BorrowedFd<'_> {
        self.root.as_fd()
    }

    /// Creates a file in the place of an existing one, and its missing parent directories.
    pub(super) fn create(&self, path: &SandboxPath, mode: u32) -> io::Result<File> {
        let (parent, last) = self.parent(path, true)?;
        remove_existing(&parent, last)?;
        let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let file = openat(&parent, last, flags, Mode::S_IRUSR | Mode::S_IWUSR)?;
        fchmod(&file, Mode::from_bits_truncate(mode & PERMISSION_BITS))?;
        Ok(file.into())
    }

    /// Opens a regular file for reading.
    pub(super) fn open_file(&self, path: &SandboxPath) -> io::Result<File> {
        let (parent, last) = self.parent(path, false)?;
        let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC | OFlag::O_NONBLOCK;
        Ok(openat(&parent, last, flags, Mode::empty())?.into())
    }

    /// Removes a file that could not be completed. Errors are ignored: the sandbox of a failed launch may
    /// contain such files.
    pub(super) fn remove(&self, path: &SandboxPath) {
        if let Ok((parent, last)) = self.parent(path, false) {
            let _ = unlinkat(&parent, last, UnlinkatFlags::NoRemoveDir);
        }
    }

    /// Creates a directory and its missing parents. Its owner always gets full access.
    pub(super) fn create_directory(&self, path: &SandboxPath, mode: u32) -> io::Result<()> {
        if path.is_empty() {
            return Ok(());
        }
        let (parent, last) = self.parent(path, true)?;
        let directory = open_directory(&parent, last, true)?;
        fchmod(&directory, Mode::from_bits_truncate((mode & PERMISSION_BITS) | 0o700))?;
        Ok(())
    }

    /// Creates a symbolic link. The target does not matter, because nothing here follows links.
    pub(super) fn create_symlink(&self, path: &SandboxPath, target: &[u8]) -> io::Result<()> {
        let (parent, last) = self.parent(path, true)?;
        remove_existing(&parent, last)?;
        symlinkat(OsStr::from_bytes(target), &parent, last)?;
        Ok(())
    }

    /// Creates a hard link to a regular file of the sandbox.
    pub(super) fn create_hard_link(&self, path: &SandboxPath, target: &SandboxPath) -> io::Result<()> {
        let (from, from_last) = self.parent(target, false)?;
        let stat = fstatat(&from, from_last, AtFlags::AT_SYMLINK_NOFOLLOW)?;
        if SFlag::from_bits_truncate(stat.st_mode & SFlag::S_IFMT.bits()) != SFlag::S_IFREG {
            return Err(io::Error::other("the target of the hard link is not a regular file"));
        }
        let (parent, last) = self.parent(path, true)?;
        if path != target {
            remove_existing(&parent, last)?;
            linkat(&from, from_last, &parent, last, AtFlags::empty())?;
        }
        Ok(())
    }

    /// Opens the parent directory of a path. Returns it with the last component.
    fn parent<'n>(&self, path: &'n SandboxPath, create: bool) -> io::Result<(OwnedFd, &'n [u8])> {
        let (last, parent_directory) = path.0.split_last().ok_or(Errno::EISDIR)?;
        let mut current = self.root.try_clone()?;
        for component in parent_directory {
            current = open_directory(&current, component, create)?;
        }
        Ok((current, last))
    }
}

/// Opens a subdirectory.
fn open_directory(parent_directory: &OwnedFd, component: &[u8], create: bool) -> io::Result<OwnedFd> {
    match openat(parent_directory, component, DIRECTORY_FLAGS, Mode::empty()) {
        Err(Errno::ENOENT) if create => {
            mkdirat(parent_directory, component, Mode::from_bits_truncate(0o755))?;
            Ok(openat(parent_directory, component, DIRECTORY_FLAGS, Mode::empty())?)
        }
        // The error code depends on the kernel's version.
        Err(Errno::ELOOP | Errno::ENOTDIR) => {
            Err(io::Error::other("a file that is not a directory is in the way"))
        }
        other => Ok(other?),
    }
}

/// Removes an existing file, but not a directory.
fn remove_existing(parent: &OwnedFd, last: &[u8]) -> io::Result<()> {
    match unlinkat(parent, last, UnlinkatFlags::NoRemoveDir) {
        Ok(()) | Err(Errno::ENOENT) => Ok(()),
        Err(Errno::EISDIR | Errno::EPERM) => Err(io::Error::other("a directory is in the way")),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_outside_the_sandbox_are_rejected() {
        let components = |path: &str| SandboxPath::parse(path.as_bytes()).map(|path| path.0.len());
        assert_eq!(components("./a//b/./c/"), Ok(3));
        assert_eq!(components("./"), Ok(0));
        for path in
            ["/a", "../a", "a/../b", "a\0b", "stdout", "./stderr", ".meseta-output", "./.meseta-output/x"]
        {
            assert!(components(path).is_err(), "{path}");
        }
        assert_eq!(components("a/stdout"), Ok(2));
        assert_eq!(components("a/.meseta-output"), Ok(2));
        assert!(components(&"a/".repeat(3000)).is_err());
    }

    #[test]
    fn suffix_is_removed() {
        let path = SandboxPath::parse(b"a/b.gz").unwrap();
        assert_eq!(path.without_suffix(3), SandboxPath::parse(b"a/b").ok());
        assert_eq!(SandboxPath::parse(b"a/.gz").unwrap().without_suffix(3), None);
        assert_eq!(SandboxPath::parse(b"stdout.gz").unwrap().without_suffix(3), None);
    }
}
