//! The keys that encrypt backups, and their place in the registry.
//!
//! Backups must work without configuration, so the leader creates the key and stores it under `backup/keys` in the
//! administrators' part of the store. That gives administrators no new power, because they can already add a master.
//! No default can put the key into a safe place outside the cluster. Instead, the cluster records whether somebody
//! has saved the key, and warns until then.
//!
//! A key that was derived from the authority would not do, because a rotation would silently outdate the operator's
//! copy. The agents do not get the key, because one stolen agent could then read all secrets. If a passphrase were
//! required, clusters without that setting would have no backups at all.

use std::str::FromStr;

use age::pq::{Identity, Recipient};
use age::secrecy::ExposeSecret;
use api::backups::{BackupKeyFile, BackupKeyRequest};
use protocol::store::{StoreEntry, Transaction};
use registry::{ADMINISTRATORS, State};

use crate::BackupError;
use crate::limits::MAX_KEYS;

/// Name of the copy of the keys in the directory `security` of a master. It serves if the registry is damaged.
pub const KEY_FILE: &str = "backup.key";
/// Key of the store with the text of the key file.
const STORED_KEYS: &str = "backup/keys";
/// Key of the store that exists if an administrator has saved that text.
const SAVED: &str = "backup/saved";

/// The keys of all backups of a cluster, the oldest first. There is at least one.
#[derive(Clone)]
pub struct BackupKeys(pub(crate) Vec<Identity>);

impl BackupKeys {
    pub(crate) fn generate() -> Self {
        Self(vec![Identity::generate()])
    }

    /// Returns the public key for new backups.
    pub(crate) fn recipient(&self) -> Recipient {
        self.0.last().expect("there must be a key").to_public()
    }

    /// Returns the keys as an identity file of age.
    pub fn file(&self) -> BackupKeyFile {
        let mut text =
            "# Decrypts the backups of a Meseta cluster. Store it outside that cluster.\n".to_owned();
        for key in &self.0 {
            text.push_str(key.to_string().expose_secret());
            text.push('\n');
        }
        BackupKeyFile { text, version: self.0.len() }
    }
}

impl FromStr for BackupKeys {
    type Err = BackupError;

    fn from_str(text: &str) -> Result<Self, BackupError> {
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        let keys: Option<Vec<Identity>> = lines.map(|line| line.parse().ok()).collect();
        keys.filter(|keys| !keys.is_empty()).map(Self).ok_or(BackupError::InvalidKey)
    }
}

/// The keys after a request.
pub(crate) struct KeyUpdate {
    pub(crate) keys: BackupKeys,
    /// Must be committed before the keys are used, unless it has no writes.
    pub(crate) transaction: Transaction,
}

fn entry(state: &State, key: &str) -> Option<StoreEntry> {
    state.store.get(ADMINISTRATORS)?.get(key).entries.pop()
}

/// Reports whether an administrator has saved the current keys.
pub(crate) fn is_saved(state: &State) -> bool {
    entry(state, SAVED).is_some()
}

/// Applies a request to the keys in a registry. Creates the first key if there is none.
pub(crate) fn update(state: &State, request: &BackupKeyRequest) -> Result<KeyUpdate, BackupError> {
    let stored = entry(state, STORED_KEYS);
    let mut transaction =
        Transaction::default().if_version(STORED_KEYS, stored.as_ref().map_or(0, |entry| entry.version));
    let mut keys = match &stored {
        Some(entry) => String::from_utf8_lossy(&entry.value).parse()?,
        None => BackupKeys::generate(),
    };
    let rotates = request.rotate == Some(keys.0.len());
    if rotates {
        if keys.0.len() >= MAX_KEYS {
            return Err(BackupError::TooManyKeys);
        }
        keys.0.push(Identity::generate());
    }
    if rotates || stored.is_none() {
        transaction = transaction.put(STORED_KEYS, keys.file().text).remove(SAVED);
    } else if request.saved == Some(keys.0.len()) {
        transaction = transaction.put(SAVED, "true");
    }
    Ok(KeyUpdate { keys, transaction })
}
