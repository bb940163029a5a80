//! The file that names the format of a directory's state, such as `master.format`.
//!
//! Opening a database changes its files, and an agent removes containers whose records it cannot read. So a process
//! reads this file first, and leaves state in an unknown format untouched. Early development builds wrote no such
//! file, and the version numbers within their records have other meanings.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use libactor::security::write_private;
use registry::DataFormat;

/// The kind of state in a directory. Several kinds can share one directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateKind {
    Master,
    Agent,
    /// The `--runtime_dir` of an agent.
    Runtime,
    /// The directory of `meseta local`.
    Local,
}

/// The reason why the state in a directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StateFormatError {
    #[error(
        "{path} contains the state of an earlier build of Meseta, which this program cannot read and has not changed. \
         To keep that state, run the earlier build. To start over, {}",
        .kind.remedy()
    )]
    Earlier { path: PathBuf, kind: StateKind },
    #[error("{path} belongs to an agent of Apache Mesos; choose another --runtime_dir")]
    Mesos { path: PathBuf },
    #[error(
        "{path} contains state in format {format}, which a newer release of Meseta has written. This program has not changed \
         it; run that release, or see 'meseta help operations/upgrades' for the way back"
    )]
    Newer { path: PathBuf, format: DataFormat },
    #[error(
        "{file} is damaged; if this release has written the directory, write the number {} into that file",
        DataFormat::CURRENT
    )]
    Damaged { file: PathBuf },
    #[error("cannot read {file}: {error}; choose another directory or fix its permissions")]
    Unreadable { file: PathBuf, error: io::Error },
    #[error(
        "cannot write to {directory}: {error}; choose another directory, or fix its permissions or its disk"
    )]
    Unwritable { directory: PathBuf, error: io::Error },
}

impl StateKind {
    /// Returns the name for files and messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Agent => "agent",
            Self::Runtime => "runtime",
            Self::Local => "local",
        }
    }

    /// Returns the path of the file with the format.
    pub fn format_file(self, directory: &Path) -> PathBuf {
        directory.join(format!("{}.format", self.name()))
    }

    /// Returns the entries in which the builds without a format file stored their state.
    fn unmarked_entries(self) -> &'static [&'static str] {
        match self {
            Self::Master => &["replica", "accounting.db", "recovery.ready"],
            Self::Agent => &["checkpoint", "run/containers"],
            Self::Runtime => &["containers"],
            Self::Local => &["local-master", "agent-0"],
        }
    }

    fn remedy(self) -> &'static str {
        match self {
            Self::Master => "move the directory away or choose another --work_dir",
            Self::Agent => {
                "end its tasks with the earlier build (--recover=cleanup) or a reboot, and then move the directory away \
                 or choose another --work_dir"
            }
            Self::Runtime => {
                "end its tasks with the earlier build (--recover=cleanup) or a reboot, and then move the directory away \
                 or choose another --runtime_dir"
            }
            Self::Local => {
                "choose another --work_dir, or delete the state with 'meseta local stop --delete' and the same --work_dir"
            }
        }
    }

    /// Checks that a directory has no state of this kind, or state that this program can use or upgrade. Changes nothing.
    ///
    /// # Errors
    /// See [`StateFormatError`].
    pub fn check(self, directory: &Path) -> Result<(), StateFormatError> {
        let path = directory.to_owned();
        match self.read_format(directory)? {
            Some(format) if format > DataFormat::CURRENT => Err(StateFormatError::Newer { path, format }),
            Some(format) if format >= DataFormat::OLDEST => Ok(()),
            // In a runtime directory of Meseta, this entry is a file.
            None if self == Self::Runtime && directory.join("containers").is_dir() => {
                Err(StateFormatError::Mesos { path })
            }
            None if !self.has_entries(directory)? => Ok(()),
            Some(_) | None => Err(StateFormatError::Earlier { path, kind: self }),
        }
    }

    /// Checks a directory, and returns its format if it needs an upgrade.
    pub(super) fn outdated_format(self, directory: &Path) -> Result<Option<DataFormat>, StateFormatError> {
        self.check(directory)?;
        Ok(self.read_format(directory)?.filter(|format| *format < DataFormat::CURRENT))
    }

    fn read_format(self, directory: &Path) -> Result<Option<DataFormat>, StateFormatError> {
        let file = self.format_file(directory);
        match fs::read(&file) {
            Ok(bytes) => String::from_utf8_lossy(&bytes)
                .trim()
                .parse()
                .map(|number| Some(DataFormat(number)))
                .map_err(|_| StateFormatError::Damaged { file }),
            Err(error) if is_missing(&error) => Ok(None),
            Err(error) => Err(StateFormatError::Unreadable { file, error }),
        }
    }

    fn has_entries(self, directory: &Path) -> Result<bool, StateFormatError> {
        for name in self.unmarked_entries() {
            let file = directory.join(name);
            match fs::symlink_metadata(&file) {
                Ok(_) if is_empty_directory(&file) => {}
                Ok(_) => return Ok(true),
                Err(error) if is_missing(&error) => {}
                Err(error) => return Err(StateFormatError::Unreadable { file, error }),
            }
        }
        Ok(false)
    }

    /// Like [`Self::record`], but leaves the format of existing state, which an upgrade may still need.
    ///
    /// # Errors
    /// As [`Self::record`].
    pub fn record_if_new(self, directory: &Path) -> Result<(), StateFormatError> {
        if self.read_format(directory)?.is_some() { Ok(()) } else { self.record(directory) }
    }

    /// Records the current format durably, before a directory gets any state in it. A later call writes nothing, so that
    /// a daemon can restart with a full disk.
    ///
    /// # Errors
    /// The directory cannot be read or written.
    pub fn record(self, directory: &Path) -> Result<(), StateFormatError> {
        if self.read_format(directory)? >= Some(DataFormat::CURRENT) {
            return Ok(());
        }
        self.write_format(directory, DataFormat::CURRENT)
    }

    pub(super) fn write_format(self, directory: &Path, format: DataFormat) -> Result<(), StateFormatError> {
        write_private(&self.format_file(directory), format!("{format}\n").as_bytes())
            .map_err(|error| StateFormatError::Unwritable { directory: directory.to_owned(), error })
    }
}

/// Reports whether a path leads to a directory without state, such as a prepared mount point.
fn is_empty_directory(path: &Path) -> bool {
    let Ok(mut entries) = fs::read_dir(path) else { return false };
    entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "lost+found"))
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_is_accepted_only_with_a_known_format() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let kind = StateKind::Master;
        kind.check(path).unwrap();
        fs::create_dir_all(registry::disk::directory(path).join("journal")).unwrap();
        StateKind::Agent.record(path).unwrap();
        assert!(matches!(kind.check(path), Err(StateFormatError::Earlier { .. })));
        kind.record(path).unwrap();
        kind.check(path).unwrap();
        for (content, expected) in [("1\n", "earlier build"), ("999\n", "newer release"), ("", "is damaged")]
        {
            fs::write(kind.format_file(path), content).unwrap();
            let error = kind.check(path).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn prepared_mount_point_is_accepted() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["replica", "replica/lost+found"] {
            fs::create_dir(directory.path().join(name)).unwrap();
            StateKind::Master.check(directory.path()).unwrap();
        }
    }

    #[test]
    fn runtime_directory_of_mesos_is_recognized() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("containers")).unwrap();
        assert!(matches!(StateKind::Runtime.check(directory.path()), Err(StateFormatError::Mesos { .. })));
    }
}
