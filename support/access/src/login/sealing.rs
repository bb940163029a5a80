//! Encryption of secrets that a program stores.

use std::fmt;

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};

use libactor::entropy;

/// Returns 32 random bytes, or `None` if the operating system provides no randomness.
pub fn random_secret() -> Option<Vec<u8>> {
    Some([entropy()?.to_ne_bytes(), entropy()?.to_ne_bytes()].concat())
}

/// Encrypts and decrypts secrets with ChaCha20-Poly1305. Each one is bound to its name, so that stored secrets cannot be
/// exchanged.
#[derive(Clone)]
pub struct SealingKey {
    cipher: LessSafeKey,
    digest_secret: [u8; 32],
}

impl SealingKey {
    /// Derives the key that belongs to another secret key and a purpose, with HKDF.
    pub fn derive(key: &[u8], purpose: &str) -> Option<Self> {
        let derived = Salt::new(HKDF_SHA256, &[]).extract(key);
        let mut digest_secret = [0; 32];
        derived
            .expand(&[purpose.as_bytes(), b" digests"], HKDF_SHA256)
            .ok()?
            .fill(&mut digest_secret)
            .ok()?;
        let purpose = [purpose.as_bytes()];
        let derived = derived.expand(&purpose, &CHACHA20_POLY1305).ok()?;
        Some(Self { cipher: LessSafeKey::new(UnboundKey::from(derived)), digest_secret })
    }

    /// Returns an independent secret, for digests that must not confirm a guessed value.
    pub fn digest_secret(&self) -> [u8; 32] {
        self.digest_secret
    }

    /// Encrypts a secret. Returns `None` if the operating system provides no randomness.
    pub fn seal(&self, name: &str, secret: &[u8]) -> Option<Vec<u8>> {
        // 96 random bits: a cluster never stores the billions of secrets after which a nonce might repeat.
        let nonce: [u8; NONCE_LEN] = entropy()?.to_ne_bytes()[..NONCE_LEN].try_into().ok()?;
        let mut sealed = secret.to_vec();
        let aad = Aad::from(name.as_bytes());
        self.cipher.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), aad, &mut sealed).ok()?;
        Some([nonce.as_slice(), &sealed].concat())
    }

    /// Decrypts a secret. Returns `None` if it was encrypted with another key or name, or was changed.
    pub fn open(&self, name: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, secret) = sealed.split_at_checked(NONCE_LEN)?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let mut secret = secret.to_vec();
        let length = self.cipher.open_in_place(nonce, Aad::from(name.as_bytes()), &mut secret).ok()?.len();
        secret.truncate(length);
        Some(secret)
    }
}

impl fmt::Debug for SealingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealingKey(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_bound_to_their_key_and_name() {
        let key = SealingKey::derive(b"key", "secrets").unwrap();
        let sealed = key.seal("db", b"hunter2").unwrap();
        assert_eq!(key.open("db", &sealed).as_deref(), Some(&b"hunter2"[..]));
        assert_ne!(key.seal("db", b"hunter2"), Some(sealed.clone()), "equal secrets look different");
        assert_eq!(key.open("other", &sealed), None);
        for other in [SealingKey::derive(b"key", "other"), SealingKey::derive(b"other", "secrets")] {
            assert_eq!(other.unwrap().open("db", &sealed), None);
        }
        for at in 0..sealed.len() {
            let mut damaged = sealed.clone();
            damaged[at] ^= 1;
            assert_eq!(key.open("db", &damaged), None);
            assert_eq!(key.open("db", &sealed[..at]), None);
        }
    }
}
