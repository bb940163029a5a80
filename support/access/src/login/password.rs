//! Hashes of passwords.

use libactor::entropy;
use ring::hmac;

/// Hashes passwords with a random key of this process, so that its memory contains none of them in clear. Requests repeat
/// their password, which excludes slow hashes.
pub(super) struct PasswordHasher(hmac::Key);

/// Keyed hash of a principal and its password.
#[derive(Clone, Copy)]
pub(super) struct PasswordHash(hmac::Tag);

impl PasswordHasher {
    pub(super) fn new() -> Self {
        // Without randomness, the hash still hides passwords from a glance at the memory.
        let key = entropy().unwrap_or_default().to_ne_bytes();
        Self(hmac::Key::new(hmac::HMAC_SHA256, &key))
    }

    pub(super) fn hash(&self, principal: &str, password: &str) -> PasswordHash {
        PasswordHash(hmac::sign(&self.0, &Self::message(principal, password)))
    }

    /// Reports whether the hash belongs to this principal and password. The duration does not depend on the hash.
    pub(super) fn verify(&self, principal: &str, password: &str, hash: &PasswordHash) -> bool {
        hmac::verify(&self.0, &Self::message(principal, password), hash.0.as_ref()).is_ok()
    }

    /// Joins both texts unambiguously.
    fn message(principal: &str, password: &str) -> Vec<u8> {
        let length = principal.len().to_le_bytes();
        [&length, principal.as_bytes(), password.as_bytes()].concat()
    }
}
