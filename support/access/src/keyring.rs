//! The keys that all masters share, and the steps of their rotation.
//!
//! Each master has `security/keyring.json` with the authority, its predecessors' certificates, and the keys of the
//! secrets. The file is replaced atomically, and `authority.crt`, `authority.key` and the join tokens are derived
//! from it. A master without the file imports the first two. The registry has no record of keys before the first
//! rotation.
//!
//! # The steps of a rotation
//! Each step is one `KeyChange` in the registry, which only applies to the generation for which it was prepared.
//! `master/src/group/rotation.rs` derives the next step from the registry alone, so any leader continues.
//!
//! 1. **Start.** The leader commits the new keyring, encrypted once for the old authority and once for the new one.
//!    Each master that applies the entry writes the keyring to its disk, and then trusts only the new authority.
//! 2. **Encrypt again.** The leader replaces the values of the secrets in batches, and the scheduler's private
//!    records too. A secret that was set meanwhile is skipped.
//! 3. **Finish.** When all masters and all peers of the leader show new certificates, the leader commits the keyring
//!    without the old keys.
//!
//! There is no period in which both authorities are trusted. It would keep a stolen key useful for as long as the
//! slowest host is away, and hosts that miss it would need a second mechanism anyway. The price is that a new
//! connection to an agent can fail in the moment before the agent has its new certificate.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use libactor::security::{Authority, SecurityError, read_authority, write_private};
use protocol::UnixTime;
use serde::{Deserialize, Serialize};

use crate::login::{SealingKey, random_secret};

/// File with the keyring, in the directory `security` of a master.
pub const KEYRING_FILE: &str = "keyring.json";
/// Purposes of the keys that encrypt the secrets and the keyring in the registry. They must never change.
const SECRETS_PURPOSE: &str = "meseta secrets 1";
const KEYRING_PURPOSE: &str = "meseta keyring 1";

/// Reason why keys cannot be read, written or replaced.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("a rotation is in progress; 'meseta cluster keys status' shows what it waits for")]
    InProgress,
    #[error("the operating system provides no random numbers")]
    NoRandomness,
    #[error("{KEYRING_FILE} is damaged; copy it from another master")]
    Damaged,
    #[error("cannot read or write the keys of this master: {0}")]
    File(#[from] io::Error),
    #[error(transparent)]
    Authority(#[from] SecurityError),
}

/// The registry's record of the keys. It is empty until the first rotation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterKeys {
    /// Increases with each step of a rotation.
    pub generation: u64,
    /// The keyring in base64, encrypted once for each authority that a master may have.
    pub sealed: Vec<String>,
    /// Agents replace their signing keys when this time changes.
    pub signing_rotated: Option<UnixTime>,
}

/// The keys of a cluster.
#[derive(Clone)]
pub struct Keyring {
    pub authority: Arc<Authority>,
    /// Sources of the keys of the secrets. The first one encrypts. Others exist only during a rotation.
    secret_keys: Vec<Vec<u8>>,
    pub history: KeyHistory,
}

/// The part of a keyring that is not secret.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct KeyHistory {
    /// As in [`ClusterKeys`].
    pub generation: u64,
    pub authority_rotated: Option<UnixTime>,
    pub secrets_rotated: Option<UnixTime>,
    pub signing_rotated: Option<UnixTime>,
    /// The client's ID of the last rotation.
    pub request_id: Option<u64>,
    pub rotation: Option<KeyRotation>,
}

/// A rotation in progress.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeyRotation {
    pub started: UnixTime,
    /// Addresses of the masters that may still exchange the previous authority for the new one.
    pub masters: BTreeSet<String>,
}

/// The keys that a rotation replaces.
#[derive(Debug, Default)]
pub struct RotationPlan {
    pub authority: Option<Authority>,
    pub secrets: bool,
    pub signing: bool,
    /// Addresses of all masters.
    pub masters: BTreeSet<String>,
    pub request_id: Option<u64>,
}

/// A keyring in its file, and encrypted in the registry.
#[derive(Serialize, Deserialize)]
pub struct StoredKeyring {
    /// Certificates and key in PEM format.
    authority: String,
    secret_keys: Vec<Vec<u8>>,
    history: KeyHistory,
}

impl Keyring {
    /// Returns the keyring of a cluster that has not rotated yet: the key of its secrets follows from its authority.
    pub fn new(authority: Authority) -> Self {
        Self {
            secret_keys: vec![authority.key()],
            authority: Arc::new(authority),
            history: KeyHistory::default(),
        }
    }

    /// Reads the keyring in a directory, or else the files of an authority.
    ///
    /// # Errors
    /// A file cannot be read, or is damaged.
    pub fn read(directory: &Path) -> Result<Option<Self>, KeyError> {
        match std::fs::read(directory.join(KEYRING_FILE)) {
            Ok(json) => Self::from_json(&json).map(Some).ok_or(KeyError::Damaged),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Ok(read_authority(directory)?.map(Self::new))
            }
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) fn write(&self, directory: &Path) -> io::Result<()> {
        write_private(&directory.join(KEYRING_FILE), &self.to_json())
    }

    /// Returns the keys of the secrets. The first one encrypts, and all decrypt.
    pub fn sealing_keys(&self) -> Vec<SealingKey> {
        self.secret_keys.iter().filter_map(|source| SealingKey::derive(source, SECRETS_PURPOSE)).collect()
    }

    /// Returns the keyring at the start of a rotation.
    ///
    /// # Errors
    /// Another rotation is in progress, or the new authority is not new.
    pub fn rotated(&self, plan: RotationPlan, now: UnixTime) -> Result<Self, KeyError> {
        if self.history.rotation.is_some() {
            return Err(KeyError::InProgress);
        }
        let mut next = self.clone();
        let mut rotation = KeyRotation { started: now, masters: BTreeSet::new() };
        // The old authority can decrypt the old keyring, so the key of the secrets retires with it.
        if plan.secrets || plan.authority.is_some() {
            next.secret_keys.insert(0, random_secret().ok_or(KeyError::NoRandomness)?);
            next.history.secrets_rotated = Some(now);
        }
        if let Some(authority) = plan.authority {
            next.authority = Arc::new(self.authority.endorse(authority)?);
            next.history.authority_rotated = Some(now);
            rotation.masters = plan.masters;
        }
        if plan.signing {
            next.history.signing_rotated = Some(now);
        }
        next.history.request_id = plan.request_id;
        next.history.rotation = Some(rotation);
        Ok(next)
    }

    /// Returns the keyring at the end of a rotation, without the old keys.
    pub fn finished(&self) -> Self {
        let mut next = self.clone();
        next.secret_keys.truncate(1);
        next.history.rotation = None;
        next
    }

    /// Returns the record that replaces `stored`, and passes `next` to all masters that have its authority or this one.
    ///
    /// # Errors
    /// The system provides no random numbers.
    pub fn hand_over(&self, mut next: Self, stored: &ClusterKeys) -> Result<ClusterKeys, KeyError> {
        // The two differ if the keys were lost, or were restored apart from the registry.
        let generation = stored.generation.max(self.history.generation).saturating_add(1);
        next.history.generation = generation;
        let json = next.to_json();
        let seal = |key: &Vec<u8>| {
            Some(BASE64_STANDARD.encode(SealingKey::derive(key, KEYRING_PURPOSE)?.seal("", &json)?))
        };
        let readers = BTreeSet::from([self.authority.key(), next.authority.key()]);
        let sealed = readers.iter().map(seal).collect::<Option<_>>().ok_or(KeyError::NoRandomness)?;
        Ok(ClusterKeys { generation, sealed, signing_rotated: next.history.signing_rotated })
    }

    /// Returns the keyring in a record, if it is newer than this one and this authority can decrypt it.
    pub fn successor_in(&self, stored: &ClusterKeys) -> Option<Self> {
        if stored.generation <= self.history.generation {
            return None;
        }
        let key = SealingKey::derive(&self.authority.key(), KEYRING_PURPOSE)?;
        Self::from_json(
            &stored.sealed.iter().find_map(|sealed| key.open("", &BASE64_STANDARD.decode(sealed).ok()?))?,
        )
    }

    fn to_json(&self) -> Vec<u8> {
        let Self { authority, secret_keys, history } = self.clone();
        let stored = StoredKeyring { authority: authority.to_pem(), secret_keys, history };
        serde_json::to_vec(&stored).expect("a keyring must have a JSON form")
    }

    /// Returns no error, because that of the parser can quote a key.
    fn from_json(json: &[u8]) -> Option<Self> {
        let StoredKeyring { authority, secret_keys, history } = serde_json::from_slice(json).ok()?;
        let authority = Arc::new(Authority::from_pem(&authority).ok()?);
        (!secret_keys.is_empty()).then_some(Self { authority, secret_keys, history })
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Keyring({})", self.history.generation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_authority_cannot_read_the_keys_of_a_finished_rotation() {
        let authority = || Authority::create(libactor::Time::default()).unwrap();
        let old = Keyring::new(authority());
        let secret = old.sealing_keys()[0].seal("db", b"x").unwrap();
        let reads =
            |keyring: &Keyring| keyring.sealing_keys().iter().any(|key| key.open("db", &secret).is_some());
        let plan = RotationPlan { authority: Some(authority()), ..RotationPlan::default() };
        let started =
            old.hand_over(old.rotated(plan, UnixTime(1)).unwrap(), &ClusterKeys::default()).unwrap();
        let during = old.successor_in(&started).unwrap();
        assert!(reads(&during));
        assert!(matches!(during.rotated(RotationPlan::default(), UnixTime(2)), Err(KeyError::InProgress)));
        let finished = during.hand_over(during.finished(), &started).unwrap();
        let new = during.successor_in(&finished).unwrap();
        assert!(!reads(&new));
        assert!(old.successor_in(&finished).is_none());
        assert!(new.successor_in(&started).is_none(), "replaying the log does not bring old keys back");
    }
}
