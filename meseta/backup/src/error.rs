//! The failures of backups.

use std::io;
use std::path::{Path, PathBuf};

/// The reason why a backup cannot be written, transferred or read.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum BackupError {
    #[error("cannot {action} {path}: {error}")]
    File { action: &'static str, path: PathBuf, error: io::Error },
    #[error("the file is not a backup, or is damaged or incomplete: {0}")]
    Damaged(String),
    #[error("the backup was written by Meseta {0}, whose format is newer; use that version")]
    Newer(String),
    #[error(
        "the backup was written by an earlier build of Meseta, whose state this program cannot read; restore it with that build"
    )]
    Earlier,
    #[error(transparent)]
    Registry(#[from] registry::codec::Unreadable),
    #[error(
        "the key does not fit this backup; use the newest file that 'meseta cluster backup key' has written for its cluster"
    )]
    WrongKey,
    #[error("the key of the backups is not valid; expected the text that 'meseta cluster backup key' writes")]
    InvalidKey,
    #[error("the key of the backups has been replaced too often")]
    TooManyKeys,
    #[error("only the leading master can create or change the key of the backups")]
    NotLeading,
    #[error("the state of the cluster is not available: {0}")]
    Unavailable(String),
    #[error(
        "{path} has {free_mb} MB free, and a backup needs {needed_mb} MB; free some space, or retain fewer backups"
    )]
    NoSpace { path: PathBuf, free_mb: u64, needed_mb: u64 },
    #[error("expected s3://BUCKET or s3://BUCKET/FOLDER")]
    InvalidUrl,
    #[error(
        "cannot use {url}: {reason}; check AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
    )]
    Bucket { url: String, reason: String },
    #[error("{0} has no backups")]
    NoBackups(String),
    #[error("{place} has backups of several clusters; name one of these files: {newest}")]
    SeveralClusters { place: String, newest: String },
    #[error(transparent)]
    Copy(io::Error),
    #[error("cannot run the work for a backup: {0}")]
    Thread(io::Error),
}

/// Returns a function that adds the action and the path to an error.
pub(crate) fn failed(action: &'static str, path: &Path) -> impl Fn(io::Error) -> BackupError {
    move |error| BackupError::File { action, path: path.to_owned(), error }
}
