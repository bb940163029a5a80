//! Encoding of tokens and revoked nodes.

use access::{AccessPolicy, AccessState, AccessToken, TokenHash};
use bytes::Bytes;
use protocol::UnixTime;
use protocol::wire::registry as stored;
use stored::operation::Operation as Stored;

use super::{Decoded, secrets};
use crate::AccessChange;

pub(super) fn change_to_stored(change: &AccessChange) -> Stored {
    match change {
        AccessChange::CreateToken { id, token } => Stored::CreateToken(token_to_stored((id, token))),
        AccessChange::RevokeToken { id } => Stored::RevokeToken(stored::TokenRef { id: id.clone() }),
        AccessChange::UseToken { id, at } => Stored::UseToken(stored::UseToken { id: id.clone(), at: at.0 }),
        AccessChange::RevokeNode { name, at, until } => {
            Stored::RevokeNode(stored::RevokeNode { name: name.clone(), at: at.0, until: until.0 })
        }
        AccessChange::Keys(change) => Stored::ChangeKeys(to_json(change)),
        AccessChange::Hosts(change) => Stored::ChangeHosts(to_json(change)),
        AccessChange::RotateJoinTokens => Stored::RotateJoinTokens(stored::RotateJoinTokens {}),
        AccessChange::SetSecret { name, value, principals, at } => {
            Stored::SetSecret(secrets::set_to_stored(name, value, principals.as_ref(), *at))
        }
        AccessChange::RemoveSecret { name } => Stored::RemoveSecret(stored::SecretRef { name: name.clone() }),
        AccessChange::Policy(change) => Stored::ChangePolicy(to_json(change)),
    }
}

/// Encodes a part of the policy. Unlike protobuf, its decoder rejects unknown fields, any of which could be a restriction.
pub(super) fn to_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string(value).expect("all keys of a policy must be strings")
}

pub(super) fn from_json<T: serde::de::DeserializeOwned>(json: &str) -> Decoded<T> {
    serde_json::from_slice(json.as_bytes()).map_err(|error| format!("the policy is invalid: {error}"))
}

pub(super) fn changed_policy(json: &str) -> Decoded<AccessChange> {
    from_json(json).map(AccessChange::Policy)
}

pub(super) fn created(stored: stored::Token) -> Decoded<AccessChange> {
    let (id, token) = token(stored)?;
    Ok(AccessChange::CreateToken { id, token })
}

pub(super) fn revoked_node(stored: stored::RevokeNode) -> AccessChange {
    let stored::RevokeNode { name, at, until } = stored;
    AccessChange::RevokeNode { name, at: UnixTime(at), until: UnixTime(until) }
}

fn token_to_stored((id, token): (&String, &AccessToken)) -> stored::Token {
    stored::Token {
        id: id.clone(),
        hash: Bytes::copy_from_slice(&token.hash.0),
        principal: token.principal.clone(),
        role: token.role.clone(),
        created: token.created.0,
        expires: token.expires.map(|time| time.0),
        remaining_uses: token.remaining_uses,
    }
}

fn token(stored: stored::Token) -> Decoded<(String, AccessToken)> {
    let hash = (*stored.hash).try_into().map(TokenHash);
    let token = AccessToken {
        hash: hash.map_err(|_| format!("a token's hash has {} bytes instead of 32", stored.hash.len()))?,
        principal: stored.principal,
        role: stored.role,
        created: UnixTime(stored.created),
        expires: stored.expires.map(UnixTime),
        remaining_uses: stored.remaining_uses,
    };
    Ok((stored.id, token))
}

/// Adds tokens and revoked nodes to an encoded state.
pub(super) fn add_to_stored(access: &AccessState, state: &mut stored::State) {
    state.tokens = access.tokens.iter().map(token_to_stored).collect();
    let revoked = access.revoked_nodes.iter();
    state.revoked_nodes =
        revoked.map(|(name, until)| stored::RevokedNode { name: name.clone(), until: until.0 }).collect();
    state.join_generation = (access.join_generation != 0).then_some(access.join_generation);
    state.keys = (access.keys.generation != 0).then(|| to_json(&access.keys));
    state.policy = (access.policy != AccessPolicy::default()).then(|| to_json(&access.policy));
}

/// Removes tokens and revoked nodes from an encoded state and decodes them.
pub(super) fn take_from_stored(state: &mut stored::State) -> Decoded<AccessState> {
    let revoked = std::mem::take(&mut state.revoked_nodes).into_iter();
    Ok(AccessState {
        tokens: std::mem::take(&mut state.tokens).into_iter().map(token).collect::<Decoded<_>>()?,
        revoked_nodes: revoked.map(|node| (node.name, UnixTime(node.until))).collect(),
        policy: state.policy.take().as_deref().map(from_json).transpose()?.unwrap_or_default(),
        keys: state.keys.as_deref().map(from_json).transpose()?.unwrap_or_default(),
        join_generation: state.join_generation.unwrap_or_default(),
    })
}
