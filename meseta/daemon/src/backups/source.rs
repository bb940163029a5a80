//! Finds and opens the backup that an operator names.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use backup::{Archive, BackupError, BackupKeys, BucketUrl};
use registry::DataFormat;

use crate::migrations;

/// Number of bytes that are read of a key file. An operator may name a backup by mistake.
const MAX_KEY_FILE_BYTES: u64 = 1 << 20;

/// A backup, or a place whose newest backup is meant.
#[derive(Clone, Debug)]
pub enum BackupSource {
    Local(PathBuf),
    Bucket(BucketUrl),
}

/// A verified backup.
pub struct OpenedBackup {
    /// Its path or URL.
    pub location: String,
    pub archive: Archive,
}

impl FromStr for BackupSource {
    type Err = BackupError;

    fn from_str(text: &str) -> Result<Self, BackupError> {
        if text.contains("://") { text.parse().map(Self::Bucket) } else { Ok(Self::Local(text.into())) }
    }
}

impl BackupSource {
    /// Reads the backup as [`Archive::read`] does, and upgrades its registry. A download needs space in the directory `scratch`.
    ///
    /// # Errors
    /// There is no such backup, it is damaged, or no key fits.
    pub fn open(&self, keys: &BackupKeys, scratch: &Path, history: Option<&Path>) -> Result<OpenedBackup> {
        let mut file;
        let location = match self {
            Self::Local(path) => {
                let path = if path.is_dir() { backup::newest_in(path)? } else { path.clone() };
                file = File::open(&path).with_context(|| format!("cannot open {}", path.display()))?;
                path.display().to_string()
            }
            Self::Bucket(url) => {
                file = tempfile::tempfile_in(scratch)
                    .with_context(|| format!("cannot write to {}", scratch.display()))?;
                let url = url.download(&mut file)?;
                file.rewind()?;
                url.to_string()
            }
        };
        let mut archive =
            Archive::read(&mut file, keys, history).with_context(|| format!("cannot use {location}"))?;
        migrations::REGISTRY.convert(Arc::make_mut(&mut archive.state), DataFormat::CURRENT);
        Ok(OpenedBackup { location, archive })
    }
}

/// Reads a file that `meseta cluster backup key` has written.
///
/// # Errors
/// The file cannot be read, or has another content.
pub fn read_keys(path: &Path) -> Result<BackupKeys> {
    let failed = || format!("cannot read the key in {}", path.display());
    let text = File::open(path).and_then(|file| io::read_to_string(file.take(MAX_KEY_FILE_BYTES)));
    text.with_context(failed)?.parse().with_context(failed)
}
