//! Identity of the sender of a message or request.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::login::KeyFingerprint;

/// Facts about a sender that this node has verified.
///
/// The program defines the roles. libactor itself knows only [`Identity::TRUSTED_ROLE`], which may do everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Identity {
    /// Nothing is known about the sender.
    #[default]
    Anonymous,
    /// The sender belongs to this process, or the node does not distinguish senders.
    Trusted,
    /// The sender has proven its identity, for example by a certificate or a password.
    Verified(Arc<VerifiedIdentity>),
}

/// A proven identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedIdentity {
    /// Determines what the sender may do.
    pub role: String,
    /// Name of the person or program, as it appears in logs. Absent for processes that are known only by their
    /// user.
    pub principal: Option<String>,
    /// The sender's node. Present if a certificate has proven the identity.
    pub node: Option<VerifiedNode>,
    /// ID of the sender's token, by which it can be revoked. Present if a token has proven the identity.
    pub login: Option<String>,
}

/// A node that has proven its identity by a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedNode {
    /// Name by which the node can be revoked.
    pub name: String,
    /// Fingerprint of the node's public key. The node keeps its key when it gets another certificate.
    pub key: KeyFingerprint,
    /// Whether the node connects from the host with its own address, and not through a proxy or NAT.
    pub is_direct: bool,
}

impl Identity {
    /// Role of senders that may do everything.
    pub const TRUSTED_ROLE: &str = "admin";

    /// Returns the identity of a sender that has proven its role and name.
    pub fn verified(role: impl Into<String>, principal: Option<String>) -> Self {
        Self::Verified(Arc::new(VerifiedIdentity { role: role.into(), principal, node: None, login: None }))
    }

    /// Returns the role, or an empty text for anonymous senders.
    pub fn role(&self) -> &str {
        match self {
            Self::Anonymous => "",
            Self::Trusted => Self::TRUSTED_ROLE,
            Self::Verified(verified) => &verified.role,
        }
    }

    /// Returns the node of the sender, if a certificate has proven the identity.
    pub fn node(&self) -> Option<&VerifiedNode> {
        match self {
            Self::Anonymous | Self::Trusted => None,
            Self::Verified(verified) => verified.node.as_ref(),
        }
    }

    /// Returns the name of the sender, if it has one.
    pub fn principal(&self) -> Option<&str> {
        match self {
            Self::Anonymous | Self::Trusted => None,
            Self::Verified(verified) => verified.principal.as_deref(),
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self, self.principal()) {
            (Self::Anonymous, _) => f.write_str("anonymous"),
            (_, None) => f.write_str(self.role()),
            (_, Some(principal)) => write!(f, "{principal} ({})", self.role()),
        }
    }
}
