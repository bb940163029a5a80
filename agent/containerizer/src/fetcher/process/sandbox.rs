//! Creates files in a sandbox, and nowhere else. An existing file is removed before a new one is created in its
//! place, so that nothing is written through a link.

use std::ffi::OsStr;
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use linux::task_dir::{Create, FileKind, TaskDir};
use nix::libc::{EISDIR, ELOOP, ENOTDIR, EPERM};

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
    pub(super) root: TaskDir,
    /// Whether only their owner may read the new files.
    pub(super) is_private: bool,
}

impl Sandbox {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { root: TaskDir::open(path)?, is_private: false })
    }

    /// Creates a file in the place of an existing one, and its missing parent directories.
    pub(super) fn create(&self, path: &SandboxPath, mode: u32) -> io::Result<File> {
        let (parent, name) = self.parent(path, Create::Directories)?;
        remove_existing(&parent, name)?;
        let file = parent.create_file(name, 0o600)?;
        let allowed = if self.is_private { 0o700 } else { PERMISSION_BITS };
        file.set_permissions(Permissions::from_mode(mode & allowed))?;
        Ok(file)
    }

    /// Opens a regular file for reading.
    pub(super) fn open_file(&self, path: &SandboxPath) -> io::Result<File> {
        let (parent, name) = self.parent(path, Create::Nothing)?;
        parent.read_file(name)
    }

    /// Removes a file that could not be completed. Errors are ignored: the sandbox of a failed launch may
    /// contain such files.
    pub(super) fn remove(&self, path: &SandboxPath) {
        if let Ok((parent, name)) = self.parent(path, Create::Nothing) {
            let _ = parent.remove_file(name);
        }
    }

    /// Creates a directory and its missing parents. Its owner always gets full access.
    pub(super) fn create_directory(&self, path: &SandboxPath, mode: u32) -> io::Result<()> {
        if path.is_empty() {
            return Ok(());
        }
        self.directory(&path.0, Create::Directories)?.set_mode((mode & PERMISSION_BITS) | 0o700)
    }

    /// Creates a symbolic link. The target does not matter, because nothing here follows links.
    pub(super) fn create_symlink(&self, path: &SandboxPath, target: &[u8]) -> io::Result<()> {
        let (parent, name) = self.parent(path, Create::Directories)?;
        remove_existing(&parent, name)?;
        parent.create_symlink(name, Path::new(OsStr::from_bytes(target)))
    }

    /// Creates a hard link to a regular file of the sandbox.
    pub(super) fn create_hard_link(&self, path: &SandboxPath, target: &SandboxPath) -> io::Result<()> {
        let (target_parent, target_name) = self.parent(target, Create::Nothing)?;
        if target_parent.status_of(target_name)?.kind != FileKind::RegularFile {
            return Err(io::Error::other("the target of the hard link is not a regular file"));
        }
        let (parent, name) = self.parent(path, Create::Directories)?;
        if path != target {
            remove_existing(&parent, name)?;
            target_parent.hard_link(target_name, &parent, name)?;
        }
        Ok(())
    }

    /// Opens the parent directory of a path. Returns it with the last component.
    fn parent<'n>(&self, path: &'n SandboxPath, create: Create) -> io::Result<(TaskDir, &'n OsStr)> {
        let (name, above) = path.0.split_last().ok_or(io::Error::from_raw_os_error(EISDIR))?;
        Ok((self.directory(above, create)?, OsStr::from_bytes(name)))
    }

    fn directory(&self, components: &[Vec<u8>], create: Create) -> io::Result<TaskDir> {
        let path: PathBuf = components.iter().map(|name| OsStr::from_bytes(name)).collect();
        match self.root.resolve(path, create).and_then(|found| found.into_directory()) {
            Err(error) if matches!(error.raw_os_error(), Some(ELOOP | ENOTDIR)) => {
                Err(io::Error::other("a file that is not a directory is in the way"))
            }
            opened => opened,
        }
    }
}

/// Removes an existing file, but not a directory.
fn remove_existing(parent: &TaskDir, name: &OsStr) -> io::Result<()> {
    match parent.remove_file(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) if matches!(error.raw_os_error(), Some(EISDIR | EPERM)) => {
            Err(io::Error::other("a directory is in the way"))
        }
        removed => removed,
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
