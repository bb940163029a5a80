//! Tokens and passwords, with which nodes join a closed group and clients log in, and the fingerprints of keys.
//!
//! libactor stores no accounts. It asks the program's [`Policy`](crate::security::Policy) for the identity of a client.
//! Tokens, passwords and hashes need the feature `encryption`.

#[cfg(feature = "encryption")]
mod encoding;
mod error;
mod key_fingerprint;
#[cfg(feature = "encryption")]
pub(crate) mod password;
#[cfg(feature = "encryption")]
mod secret;
#[cfg(feature = "encryption")]
#[cfg_attr(not(feature = "passwords"), path = "no_spake.rs")]
mod spake;
#[cfg(all(test, feature = "encryption"))]
mod tests;
#[cfg(feature = "encryption")]
mod token;

pub use error::{LoginError, ParseTokenError};
pub use key_fingerprint::KeyFingerprint;
#[cfg(feature = "encryption")]
pub use password::Password;
#[cfg(feature = "encryption")]
pub use secret::SecretHash;
#[cfg(feature = "encryption")]
pub use token::{Fingerprint, Token};
