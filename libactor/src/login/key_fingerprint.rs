//! Fingerprints of public keys.

use std::fmt;

#[cfg(feature = "encryption")]
use ring::digest;
use serde::{Deserialize, Serialize};

/// SHA-256 of a public key in the form of a certificate (`SubjectPublicKeyInfo`). Identifies a node that keeps its key pair.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyFingerprint([u8; 32]);

impl KeyFingerprint {
    /// Returns the fingerprint of a public key in DER format.
    #[cfg(feature = "encryption")]
    pub fn of(public_key: &[u8]) -> Self {
        let mut hash = [0; 32];
        hash.copy_from_slice(digest::digest(&digest::SHA256, public_key).as_ref());
        Self(hash)
    }

    /// Restores a stored fingerprint.
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the fingerprint, for storage.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Display for KeyFingerprint {
    /// Writes the start of the fingerprint, which is enough to compare keys in logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0[..8].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for KeyFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyFingerprint({self})")
    }
}
