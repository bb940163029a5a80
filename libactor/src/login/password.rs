//! Passwords with which nodes join, and the exchange in which two nodes prove that they have the same one.
//!
//! A node with only a password cannot recognize its cluster by a certificate, so it may be talking to an impostor. The
//! exchange is therefore SPAKE2 (RFC 9382), whose messages give neither side, nor an observer, anything against which
//! they could test a list of passwords. Each connection confirms or refutes one guess.

use std::fmt;

use ring::{digest, hmac};

use super::Fingerprint;
use super::spake::Spake;
use crate::security::SecurityError;

/// A principal with its password. Nodes can only join with it if both sides have the feature `passwords`.
#[derive(Clone)]
pub struct Password {
    principal: String,
    secret: digest::Digest,
    /// The authority that the node has joined before. Others who have the password cannot take its place.
    pub(crate) known_authority: Option<Fingerprint>,
}

/// The part of a node in an exchange.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Side {
    Joining,
    Authority,
}

/// An exchange that waits for the message of the other side.
pub(crate) struct PasswordExchange {
    state: Spake,
    /// The message for the other side.
    pub(crate) message: Vec<u8>,
}

/// The result of an exchange. Both sides have the same one only if they agree on the password and on the authority.
pub(crate) struct SharedKey(hmac::Key);

impl Password {
    /// Creates the login of a principal.
    pub fn new(principal: &str, secret: &[u8]) -> Self {
        let secret = digest::digest(&digest::SHA256, secret);
        Self { principal: principal.to_owned(), secret, known_authority: None }
    }

    /// Returns the name that logs in.
    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// Starts an exchange. Each side names the authority of the TLS connection as it sees it, so an impostor that relays
    /// the messages to the real cluster gets two different keys.
    ///
    /// # Errors
    /// The build lacks the feature `passwords`.
    pub(crate) fn start(
        &self,
        side: Side,
        authority: &Fingerprint,
    ) -> Result<PasswordExchange, SecurityError> {
        let (state, message) =
            Spake::start(side, self.secret.as_ref(), &self.principal, &authority.to_string())?;
        Ok(PasswordExchange { state, message })
    }
}

impl fmt::Debug for Password {
    /// Hides the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Password({:?})", self.principal)
    }
}

impl Side {
    /// Returns the text that this side signs, so that its proof cannot be sent back as that of the other.
    fn label(self) -> &'static [u8] {
        match self {
            Self::Joining => b"joining node",
            Self::Authority => b"authority",
        }
    }
}

impl PasswordExchange {
    /// Returns the key, or `None` if the message of the other side is malformed.
    pub(crate) fn finish(self, message: &[u8]) -> Option<SharedKey> {
        let key = self.state.finish(message)?;
        Some(SharedKey(hmac::Key::new(hmac::HMAC_SHA256, &key)))
    }
}

impl SharedKey {
    /// Returns the proof that a side has this key.
    pub(crate) fn proof(&self, side: Side) -> Vec<u8> {
        hmac::sign(&self.0, side.label()).as_ref().to_vec()
    }

    /// Checks a proof in constant time.
    pub(crate) fn accepts(&self, side: Side, proof: &[u8]) -> bool {
        hmac::verify(&self.0, side.label(), proof).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the keys of a node that expects `a:right` at the authority `real`, and of the other side.
    fn keys(other: &Password, authority: &[u8]) -> (SharedKey, SharedKey) {
        let joining =
            Password::new("a", b"right").start(Side::Joining, &Fingerprint::of_certificate(b"real")).unwrap();
        let serving = other.start(Side::Authority, &Fingerprint::of_certificate(authority)).unwrap();
        let first = joining.message.clone();
        (joining.finish(&serving.message).unwrap(), serving.finish(&first).unwrap())
    }

    #[test]
    fn proofs_need_the_same_principal_password_and_authority() {
        for (principal, secret, authority, expected) in [
            ("a", "right", "real", true),
            ("b", "right", "real", false),
            ("a", "wrong", "real", false),
            ("a", "right", "relay", false),
        ] {
            let (joining, serving) = keys(&Password::new(principal, secret.as_bytes()), authority.as_bytes());
            assert_eq!(serving.accepts(Side::Joining, &joining.proof(Side::Joining)), expected);
            assert_eq!(joining.accepts(Side::Authority, &serving.proof(Side::Authority)), expected);
            assert!(!joining.accepts(Side::Authority, &joining.proof(Side::Joining)));
        }
    }

    #[test]
    fn malformed_messages_give_no_key() {
        for message in [&[][..], b"B", &[b'A'; 33], &[b'B'; 34], &[0; 33]] {
            let exchange =
                Password::new("a", b"b").start(Side::Joining, &Fingerprint::of_certificate(b"")).unwrap();
            assert!(exchange.finish(message).is_none());
        }
    }
}
