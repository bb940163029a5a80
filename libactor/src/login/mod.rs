//! Tokens and passwords, with which nodes join a closed group and clients log in, and the fingerprints of keys.
//!
//! libactor stores no accounts. It asks the program's [`Policy`](crate::security::Policy) for the identity of a client.
//! Tokens, passwords and hashes need the feature `tls`.

#[cfg(feature = "tls")]
mod encoding;
mod error;
mod key_fingerprint;
#[cfg(feature = "tls")]
pub(crate) mod password;
#[cfg(feature = "tls")]
mod secret;
#[cfg(all(test, feature = "tls"))]
mod tests;
#[cfg(feature = "tls")]
mod token;

pub use error::{LoginError, ParseTokenError};
pub use key_fingerprint::KeyFingerprint;
#[cfg(feature = "tls")]
pub use password::Password;
#[cfg(feature = "tls")]
pub use secret::SecretHash;
#[cfg(feature = "tls")]
pub use token::{Fingerprint, Token};
