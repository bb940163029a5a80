//! Errors of a journal.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

/// Why a journal can't be used.
#[derive(Debug)]
pub enum JournalError {
    /// A system call failed.
    Io {
        /// The operation that failed, as a verb phrase that takes `path` as its object: 'open', 'create the directory'.
        operation: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// Another process has the journal open.
    InUse { directory: PathBuf },
    /// The journal's contents can't be used.
    Fault { directory: PathBuf, fault: Fault },
}

/// Why the contents of a journal can't be used. The text does not name the directory: callers add it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    Damaged(String),
    /// A newer version of the program wrote it.
    Newer(String),
}

impl Fault {
    /// Replaces the text, for example to add context to it.
    pub fn map(self, f: impl FnOnce(String) -> String) -> Self {
        match self {
            Self::Damaged(reason) => Self::Damaged(f(reason)),
            Self::Newer(reason) => Self::Newer(f(reason)),
        }
    }

    pub(super) fn at(self, directory: &Path) -> JournalError {
        JournalError::Fault { directory: directory.to_owned(), fault: self }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Damaged(reason) | Self::Newer(reason) => f.write_str(reason),
        }
    }
}

/// Adds the operation and its path to an I/O error.
pub(super) trait IoContext<T> {
    fn context(self, operation: &'static str, path: &Path) -> Result<T, JournalError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, operation: &'static str, path: &Path) -> Result<T, JournalError> {
        self.map_err(|source| JournalError::Io { operation, path: path.to_owned(), source })
    }
}
