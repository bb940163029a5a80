//! The backup that a master writes before it upgrades its data, as the way back to the previous release.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use api::backups::BackupKeyRequest;
use jiff::Timestamp;
use registry::{ClusterId, MemberId, State};

use crate::catalog::BackupName;
use crate::error::failed;
use crate::service::{read_security, write_file};
use crate::{Archive, BackupError, BackupManifest, keys};

/// The data of a master that has not started.
pub struct StoppedMaster<'a> {
    /// Distinguishes the masters that share a directory for their backups.
    pub id: MemberId,
    /// The cluster to which the registry belongs.
    pub cluster: ClusterId,
    /// The registry, in the format of the previous release.
    pub state: State,
    /// The directory with the authority and the other keys.
    pub security: &'a Path,
    /// The accounting database.
    pub history: &'a Path,
}

/// The files of the backup before an upgrade. Retention does not recognize their names, so only an operator removes them.
#[derive(Debug)]
pub struct UpgradeBackup {
    /// The encrypted backup.
    pub file: PathBuf,
    /// A copy of its key. A cluster without backups has no key yet, and will later create another one.
    pub key: PathBuf,
    /// Sentences about content that is missing.
    pub warnings: Vec<String>,
}

impl UpgradeBackup {
    /// Removes the files of an upgrade that has failed. A master that restarts again and again would fill the disk with them.
    pub fn discard(&self) {
        for path in [&self.file, &self.key] {
            if let Err(error) = fs::remove_file(path)
                && path.exists()
            {
                tracing::warn!(path = %path.display(), %error, "cannot remove a file of a failed upgrade");
            }
        }
    }
}

impl StoppedMaster<'_> {
    /// Writes and verifies a backup in `directory`. Its key goes into `key_directory`, which no other host shares.
    ///
    /// # Errors
    /// A file cannot be read or written, or the disk is nearly full.
    pub fn back_up(
        self,
        directory: &Path,
        key_directory: &Path,
        time: Timestamp,
    ) -> Result<UpgradeBackup, BackupError> {
        let keys = keys::update(&self.state, &BackupKeyRequest::default())?.keys;
        let name = BackupName { time, cluster: self.cluster.into() };
        let file = directory.join(format!("before-upgrade-{}-{name}", self.id));
        let key = key_directory.join(format!("before-upgrade-{}-{name}.key", self.id));
        // A backup is useless without its key, so a crash must not leave one.
        libactor::security::write_private(&key, keys.file().text.as_bytes())
            .map_err(failed("write", &key))?;
        let mut written = UpgradeBackup { file, key, warnings: Vec::new() };
        let manifest = BackupManifest {
            format: self.state.format.0,
            // Tells the operator which release the data came from.
            version: self.state.leader.as_ref().map(|leader| leader.version.clone()).unwrap_or_default(),
            created_at: name.created_at(),
            history_bytes: 0,
            warnings: Vec::new(),
        };
        let result = read_security(self.security).and_then(|security| {
            let mut archive = Archive { manifest, state: Arc::new(self.state), security };
            fs::create_dir_all(directory).map_err(failed("create", directory))?;
            write_file(&mut archive, self.history, &keys, self.id, directory, &written.file)?;
            Ok(archive.manifest.warnings)
        });
        written.warnings = result.inspect_err(|_| written.discard())?;
        Ok(written)
    }
}
