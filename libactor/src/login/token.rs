//! Tokens: secrets that the program generates, in their text form.

use std::fmt;
use std::str::FromStr;

use ring::{digest, hmac};

use super::ParseTokenError;
use super::encoding::{base32, is_base32};
use super::secret::SecretHash;
use crate::entropy;

/// Length of a token's ID, in characters: 40 bits.
const ID_LENGTH: usize = 8;
/// Length of a token's secret, in characters: 160 bits.
const SECRET_LENGTH: usize = 32;
/// Length of a fingerprint, in bytes.
const FINGERPRINT_BYTES: usize = 20;

/// A token in the form `<id>.<secret>` or `<id>.<secret>.<fingerprint>`.
///
/// `Display` prints the secret: use it only to give the token to its owner. Logs can name the ID.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    id: String,
    secret: String,
    fingerprint: Option<Fingerprint>,
}

/// Identifies a certificate authority: the first 20 bytes of the SHA-256 of its certificate, in base32.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fingerprint(String);

impl Token {
    /// Generates a token. Returns `None` if the operating system provides no randomness.
    pub fn generate() -> Option<Self> {
        let random = [entropy()?.to_ne_bytes(), entropy()?.to_ne_bytes()].concat();
        let id = base32(&random[..5]);
        let secret = base32(&random[5..25]);
        Some(Self { id, secret, fingerprint: None })
    }

    /// Returns the token that belongs to a secret key and a purpose. Everyone who has the key can verify it.
    pub fn derive(key: &[u8], purpose: &str) -> Self {
        let random = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), purpose.as_bytes());
        let id = base32(&random.as_ref()[..5]);
        let secret = base32(&random.as_ref()[5..25]);
        Self { id, secret, fingerprint: None }
    }

    /// Adds the fingerprint of the cluster's authority, so that the owner can verify the cluster.
    pub fn with_fingerprint(self, fingerprint: Fingerprint) -> Self {
        Self { fingerprint: Some(fingerprint), ..self }
    }

    /// Returns the public part, which identifies the token in lists and logs.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the secret part.
    pub fn secret(&self) -> &str {
        &self.secret
    }

    /// Returns the hash of the secret, for storage.
    pub fn secret_hash(&self) -> SecretHash {
        SecretHash::of(&self.secret)
    }

    /// Returns the fingerprint of the cluster's authority, if the token has one.
    pub fn fingerprint(&self) -> Option<&Fingerprint> {
        self.fingerprint.as_ref()
    }
}

impl FromStr for Token {
    type Err = ParseTokenError;

    /// Parses a token. Ignores surrounding whitespace, such as the last newline of a file.
    fn from_str(text: &str) -> Result<Self, ParseTokenError> {
        let text = text.trim();
        if text.is_empty() {
            return Err(ParseTokenError::Empty);
        }
        let parts: Vec<&str> = text.split('.').collect();
        let (id, secret, fingerprint) = match parts[..] {
            [id, secret] => (id, secret, None),
            [id, secret, fingerprint] => (id, secret, Some(fingerprint)),
            _ => return Err(ParseTokenError::Parts(parts.len())),
        };
        Ok(Self {
            id: part("ID", id, ID_LENGTH)?,
            secret: part("secret", secret, SECRET_LENGTH)?,
            fingerprint: fingerprint.map(str::parse).transpose()?,
        })
    }
}

fn part(part: &'static str, text: &str, expected: usize) -> Result<String, ParseTokenError> {
    let actual = text.chars().count();
    if actual != expected {
        return Err(ParseTokenError::Length { part, expected, actual });
    }
    if !is_base32(text) {
        return Err(ParseTokenError::Characters(part));
    }
    Ok(text.to_owned())
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.id, self.secret)?;
        self.fingerprint.iter().try_for_each(|fingerprint| write!(f, ".{fingerprint}"))
    }
}

impl fmt::Debug for Token {
    /// Hides the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({}..)", self.id)
    }
}

impl Fingerprint {
    /// Returns the fingerprint of a certificate in DER.
    pub fn of_certificate(der: &[u8]) -> Self {
        Self(base32(&digest::digest(&digest::SHA256, der).as_ref()[..FINGERPRINT_BYTES]))
    }
}

impl FromStr for Fingerprint {
    type Err = ParseTokenError;

    fn from_str(text: &str) -> Result<Self, ParseTokenError> {
        part("fingerprint", text, FINGERPRINT_BYTES * 8 / 5).map(Self)
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
