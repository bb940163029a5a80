//! Work directory of a component: created if it is missing, writable, and used by one process at a time.

use std::fs::{File, OpenOptions, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use nix::sys::stat::{Mode, umask};

use crate::migrations::{StateFormatError, StateKind};

#[derive(Debug, thiserror::Error)]
pub enum WorkDirError {
    #[error(
        "cannot write to work directory {path}: {error}; choose another --work_dir or fix its permissions"
    )]
    NotWritable { path: PathBuf, error: io::Error },
    #[error(
        "work directory {path} is in use by another {component}; stop that process or choose another --work_dir"
    )]
    InUse { path: PathBuf, component: &'static str },
    #[error(transparent)]
    Format(#[from] StateFormatError),
}

/// Work directory that this process has locked. The lock is released on drop, or by the kernel when the
/// process dies.
#[derive(Debug)]
pub struct WorkDir {
    path: PathBuf,
    _lock: File,
}

impl WorkDir {
    /// Creates the directory if necessary and locks it for a component. All files that this process creates
    /// from now on are inaccessible to other users, unless it sets another mode: they contain the environment
    /// of tasks and other secrets.
    ///
    /// # Errors
    /// See [`WorkDirError`]. A directory with state in another format is not changed: the caller upgrades it.
    pub fn lock(path: &Path, kind: StateKind) -> Result<Self, WorkDirError> {
        kind.check(path)?;
        let locked = Self::lock_any_format(path, kind)?;
        kind.record_if_new(path)?;
        Ok(locked)
    }

    /// Like [`Self::lock`], but neither checks nor records the format of the state.
    ///
    /// # Errors
    /// See [`WorkDirError`]. At most an empty directory and its lock file are left behind.
    pub fn lock_any_format(path: &Path, kind: StateKind) -> Result<Self, WorkDirError> {
        let component = kind.name();
        let failed = |error| WorkDirError::NotWritable { path: path.to_owned(), error };
        umask(Mode::S_IRWXG | Mode::S_IRWXO);
        create_public(path).map_err(failed)?;
        let path = path.canonicalize().map_err(failed)?;
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(path.join(format!("{component}.lock")))
            .map_err(failed)?;
        match journal::lock(&file) {
            Ok(()) => Ok(Self { path, _lock: file }),
            Err(TryLockError::WouldBlock) => Err(WorkDirError::InUse { path, component }),
            Err(TryLockError::Error(error)) => Err(failed(error)),
        }
    }

    /// Returns the absolute path.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Creates a directory and its missing parents. Other users can pass them, whatever the umask of this process
/// is: the sandboxes of their tasks are below.
pub fn create_public(path: &Path) -> io::Result<()> {
    let missing: Vec<&Path> =
        path.ancestors().take_while(|path| !path.as_os_str().is_empty() && !path.exists()).collect();
    std::fs::create_dir_all(path)?;
    missing.into_iter().try_for_each(|path| std::fs::set_permissions(path, Permissions::from_mode(0o755)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::disallowed_methods, reason = "the lock must be in use for a while")]
    fn lock_is_available_shortly_after_its_previous_use() {
        let directory = tempfile::tempdir().unwrap();
        let previous = WorkDir::lock(directory.path(), StateKind::Agent).unwrap();
        // The copy of a process that is being started.
        let copy = previous._lock.try_clone().unwrap();
        drop(previous);
        let starting = std::thread::spawn(move || {
            std::thread::sleep(std::time::Duration::from_millis(20));
            drop(copy);
        });
        let next = WorkDir::lock(directory.path(), StateKind::Agent).unwrap();
        starting.join().unwrap();
        assert!(matches!(WorkDir::lock(directory.path(), StateKind::Agent), Err(WorkDirError::InUse { .. })));
        drop(next);
    }

    #[test]
    fn other_users_can_pass_the_work_directory_but_not_read_new_files() {
        let directory = tempfile::tempdir().unwrap();
        let work_dir = WorkDir::lock(&directory.path().join("a/b"), StateKind::Agent).unwrap();
        std::fs::create_dir(work_dir.path().join("run")).unwrap();
        std::fs::write(work_dir.path().join("run/containers"), "").unwrap();
        let mode =
            |path: &str| std::fs::metadata(work_dir.path().join(path)).unwrap().permissions().mode() & 0o777;
        assert_eq!(
            ["..", ".", "run", "run/containers", "agent.lock"].map(mode),
            [0o755, 0o755, 0o700, 0o600, 0o600]
        );
    }

    #[test]
    fn a_work_directory_is_locked_once_per_component() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a/b");
        let lock = WorkDir::lock(&path, StateKind::Master).unwrap();
        let error = WorkDir::lock(&path, StateKind::Master).unwrap_err().to_string();
        assert!(error.contains("in use by another master"), "{error}");
        WorkDir::lock(&path, StateKind::Agent).unwrap();
        drop(lock);
        WorkDir::lock(&path, StateKind::Master).unwrap();
    }

    #[test]
    fn an_unwritable_directory_is_rejected_with_a_remedy() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let error = WorkDir::lock(&file.path().join("x"), StateKind::Agent).unwrap_err().to_string();
        assert!(error.contains("cannot write to") && error.contains("--work_dir"), "{error}");
    }
}
