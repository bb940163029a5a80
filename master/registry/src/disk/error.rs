//! Errors of a replica's directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use journal::{DescribeFault, Fault, JournalError};

/// Why a replica's directory cannot be used. The messages are for operators and name the remedy.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    #[error("can't {doing} {}: {source}", .path.display())]
    Io {
        /// The attempted operation.
        doing: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error("{} is in use by another process: is this master running already?", .directory.display())]
    InUse { directory: PathBuf },
    /// Data is missing, or differs from what was written.
    #[error(
        "the replica in {} is damaged: {what}. To move the directory aside and fetch the state from another \
         master, run: {}",
        .directory.display(), repair_command(.directory)
    )]
    Damaged { directory: PathBuf, what: String },
    /// A newer version has written the data.
    #[error(
        "the replica in {} was written by a newer version of this program: {what}. Start that version again, or move the \
         directory aside and fetch the state from another master: {}",
        .directory.display(), repair_command(.directory)
    )]
    Newer { directory: PathBuf, what: String },
}

fn repair_command(directory: &Path) -> String {
    let work_dir = directory.parent().unwrap_or(directory);
    format!("meseta cluster master repair --work_dir={} --from-peer=HOST:PORT", work_dir.display())
}

/// Adds the directory to a fault.
pub(super) trait At {
    fn at(self, directory: &Path) -> DiskError;
}

impl At for Fault {
    fn at(self, directory: &Path) -> DiskError {
        let directory = directory.to_owned();
        match self {
            Self::Damaged(what) => DiskError::Damaged { directory, what },
            Self::Newer(what) => DiskError::Newer { directory, what },
        }
    }
}

impl From<JournalError> for DiskError {
    fn from(error: JournalError) -> Self {
        match error {
            JournalError::Io { operation: doing, path, source } => Self::Io { doing, path, source },
            JournalError::InUse { directory } => Self::InUse { directory },
            JournalError::Fault { directory, fault } => fault.at(&directory),
        }
    }
}

/// Returns the function that describes damage found in a replica's directory.
pub(super) fn words(directory: &Path) -> DescribeFault {
    let directory = directory.to_owned();
    Arc::new(move |fault: &Fault| fault.clone().at(&directory).to_string())
}

/// Adds the attempted operation and the path to an IO error.
pub(super) trait IoContext<T> {
    fn context(self, doing: &'static str, path: &Path) -> Result<T, DiskError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, doing: &'static str, path: &Path) -> Result<T, DiskError> {
        self.map_err(|source| DiskError::Io { doing, path: path.to_owned(), source })
    }
}
