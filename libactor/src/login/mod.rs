//! Tokens, with which nodes join a closed group and clients log in, and the fingerprints of keys.
//!
//! libactor stores no accounts. It asks the program's [`Policy`](crate::security::Policy) for the identity of a client.

mod encoding;
mod error;
mod key_fingerprint;
mod secret;
#[cfg(test)]
mod tests;
mod token;

pub use error::LoginError;
pub use key_fingerprint::KeyFingerprint;
pub use secret::SecretHash;
pub use token::{Fingerprint, ParseTokenError, Token};
