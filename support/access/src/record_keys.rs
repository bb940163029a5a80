//! Encrypts the scheduler's [private records](protocol::store::PRIVATE_PREFIXES), and the values of the other clients of the
//! store, with the keys of the secrets.
//!
//! Each such record is sealed before it is written, so no log, snapshot or backup has the content. The leader
//! seals the records again during a rotation (`master/src/group/rotation.rs`). An open cluster has no keys, and stores
//! its records as they are.
//!
//! ```text
//! value = mark, origin of the seal u8, nonce, encrypted content, tag
//! ```

use protocol::store::{SEAL_MARK, is_sealed};

use crate::keyring::KeyError;
use crate::login::SealingKey;

/// The master that has sealed a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum SealOrigin {
    /// The leader, whose keys are current.
    Leader = 0,
    /// Each master for itself, while it was stopped. It may have missed a rotation, so the leader replaces the seal.
    StoppedMaster = 1,
}

impl SealOrigin {
    /// Returns `None` for a value that is not sealed.
    pub fn of(stored: &[u8]) -> Option<Self> {
        [Self::Leader, Self::StoppedMaster]
            .into_iter()
            .find(|origin| is_sealed(stored) && stored[SEAL_MARK.len()] == *origin as u8)
    }
}

/// The keys of the secrets. The first one encrypts, and all decrypt. An open cluster has none.
#[derive(Clone, Debug, Default)]
pub struct RecordKeys(pub Vec<SealingKey>);

/// Size of the mark and the origin, in bytes.
const HEADER_BYTES: usize = SEAL_MARK.len() + 1;

/// Returns the name to which a record is bound. The name of no secret has two colons.
fn bound_name(key: &str) -> String {
    format!("::{key}")
}

impl RecordKeys {
    /// Returns the stored form of a record.
    ///
    /// # Errors
    /// The operating system provides no random numbers.
    pub fn seal(&self, key: &str, content: &[u8], origin: SealOrigin) -> Result<Vec<u8>, KeyError> {
        let Some(newest) = self.0.first() else { return Ok(content.to_vec()) };
        let sealed = newest.seal(&bound_name(key), content).ok_or(KeyError::NoRandomness)?;
        Ok([SEAL_MARK, &[origin as u8], sealed.as_slice()].concat())
    }

    /// Returns the content of a stored record, unless it is damaged or its key is lost.
    pub fn open(&self, key: &str, stored: &[u8]) -> Option<Vec<u8>> {
        if !is_sealed(stored) {
            return Some(stored.to_vec());
        }
        self.0.iter().find_map(|one| one.open(&bound_name(key), &stored[HEADER_BYTES..]))
    }

    /// Reports whether the leader has sealed a record with the newest key.
    pub fn is_current(&self, key: &str, stored: &[u8]) -> bool {
        SealOrigin::of(stored) == Some(SealOrigin::Leader)
            && self
                .0
                .first()
                .is_some_and(|newest| newest.open(&bound_name(key), &stored[HEADER_BYTES..]).is_some())
    }

    /// Returns a secret for the digests of private values. It changes with the newest key.
    pub fn digest_secret(&self) -> [u8; 32] {
        self.0.first().map(SealingKey::digest_secret).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(sources: &[&str]) -> RecordKeys {
        RecordKeys(
            sources.iter().map(|source| SealingKey::derive(source.as_bytes(), "test").unwrap()).collect(),
        )
    }

    #[test]
    fn record_opens_under_its_name_until_its_key_retires() {
        let stored = keys(&["old"]).seal("a", b"{}", SealOrigin::Leader).unwrap();
        assert_eq!(stored.len(), 2 + protocol::store::SEAL_BYTES);
        assert!(keys(&["old"]).is_current("a", &stored));
        let rotating = keys(&["new", "old"]);
        assert!(!rotating.is_current("a", &stored));
        assert_eq!(rotating.open("a", &stored).unwrap(), b"{}");
        assert_eq!(rotating.open("b", &stored), None);
        assert_eq!(keys(&["new"]).open("a", &stored), None);
        assert_ne!(rotating.digest_secret(), keys(&["old"]).digest_secret());
    }

    #[test]
    fn records_of_an_open_cluster_and_of_a_stopped_master_are_readable_but_outdated() {
        let own = keys(&["key"]);
        for sealer in [keys(&[]), own.clone()] {
            let stored = sealer.seal("a", b"{}", SealOrigin::StoppedMaster).unwrap();
            assert_eq!(own.open("a", &stored).unwrap(), b"{}");
            assert!(!own.is_current("a", &stored));
        }
    }
}
