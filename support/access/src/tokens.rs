//! Tokens and revoked nodes: stored in the registry, and sent to every node that checks logins or certificates.

use std::fmt;

use serde::{Deserialize, Serialize};

use protocol::UnixTime;

use crate::keyring::ClusterKeys;
use crate::policy::AccessPolicy;
use crate::shared_map::SharedMap;
use crate::token_table::TokenTable;

/// Name of the actors that publish the [`AccessState`]. There is one beside each master.
pub const ACCESS: &str = "access";

/// Roles of nodes. Tokens with these roles admit nodes to the cluster and are no logins for people.
pub const NODE_ROLES: [&str; 2] = ["agent", "master"];

/// Valid tokens and revoked nodes of a cluster. Copies are cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessState {
    /// Tokens by ID. Some may have expired.
    pub tokens: TokenTable,
    /// Names of nodes whose certificates are rejected, and the time after which these have expired anyway.
    pub revoked_nodes: SharedMap<String, UnixTime>,
    /// Number of times that the join tokens of the masters have been replaced.
    pub join_generation: u64,
    /// Teams, users and ACLs.
    pub policy: AccessPolicy,
    /// The result of the last rotation of keys.
    pub keys: ClusterKeys,
}

/// A token without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessToken {
    /// Hash of the secret.
    pub hash: TokenHash,
    /// Name of the person, framework or node that uses the token.
    pub principal: String,
    /// A [`Level`](super::Level), or one of [`NODE_ROLES`].
    pub role: String,
    /// Time of the creation.
    pub created: UnixTime,
    /// End of the validity. Absent: valid until it is revoked.
    pub expires: Option<UnixTime>,
    /// Number of nodes that can still join with the token. Absent: unlimited.
    pub remaining_uses: Option<u32>,
}

/// SHA-256 of a token's secret.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TokenHash(pub [u8; 32]);

impl fmt::Debug for TokenHash {
    /// Hides the hash: it must not appear in logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenHash(..)")
    }
}

impl AccessToken {
    /// Reports whether the token admits nodes to the cluster.
    pub fn admits_nodes(&self) -> bool {
        NODE_ROLES.contains(&self.role.as_str())
    }

    /// Reports whether the token has expired at `now`.
    pub fn has_expired(&self, now: UnixTime) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }
}

impl AccessState {
    /// Returns the part that agents need: everything except the keyring and the tokens that admit nodes.
    pub fn for_agents(&self) -> Self {
        self.for_agents_after(&Self::default(), &Self::default())
    }

    /// Does the same as [`Self::for_agents`] with less work, given an older state and its part for agents.
    pub fn for_agents_after(&self, older: &Self, older_part: &Self) -> Self {
        let mut tokens = older_part.tokens.clone();
        for (id, token) in self.tokens.differences(&older.tokens) {
            tokens.set(id.clone(), token.filter(|token| !token.admits_nodes()).cloned());
        }
        Self {
            tokens,
            revoked_nodes: self.revoked_nodes.clone(),
            join_generation: self.join_generation,
            policy: self.policy.clone(),
            keys: ClusterKeys { sealed: Vec::new(), ..self.keys },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_get_no_join_tokens() {
        let token = |role: &str| AccessToken {
            hash: TokenHash([7; 32]),
            principal: "p".into(),
            role: role.into(),
            created: UnixTime(1),
            expires: Some(UnixTime(5)),
            remaining_uses: None,
        };
        let tokens = ["admin", "agent", "master", "viewer"].map(|role| (role.to_owned(), token(role)));
        let revoked_nodes = SharedMap::from_iter([("n1".to_owned(), UnixTime(9))]);
        let state = AccessState {
            tokens: tokens.into_iter().collect(),
            revoked_nodes,
            join_generation: 2,
            keys: ClusterKeys { sealed: vec!["keyring".to_owned()], ..ClusterKeys::default() },
            ..AccessState::default()
        };
        let sent = state.for_agents();
        assert_eq!(sent.tokens.keys().collect::<Vec<_>>(), ["admin", "viewer"]);
        assert!(sent.keys.sealed.is_empty());
        assert_eq!(sent.revoked_nodes, state.revoked_nodes);
        assert!(!format!("{state:?}").contains("7, 7"), "hashes are hidden");
    }
}
