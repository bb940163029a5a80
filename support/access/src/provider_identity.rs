//! The facts that a user keeps from logins at an identity provider.

use libactor::login::SecretHash;
use protocol::UnixTime;
use serde::{Deserialize, Serialize};

/// A person at an identity provider: the hash of issuer and subject, which is shorter than the two.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ProviderIdentity(String);

impl ProviderIdentity {
    /// Identifies a subject of an issuer.
    pub fn new(issuer: &str, subject: &str) -> Self {
        let hash = SecretHash::of(&format!("{}:{issuer}{subject}", issuer.len()));
        Self(hash.as_bytes()[..16].iter().map(|byte| format!("{byte:02x}")).collect())
    }
}

/// A token that a user has received for a login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IssuedLogin {
    pub token_id: String,
    pub at: UnixTime,
}
