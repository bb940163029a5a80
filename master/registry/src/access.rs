//! Tokens and revoked nodes in the registry.

use std::collections::BTreeSet;
use std::sync::Arc;

use access::{AccessState, AccessToken, CHOSEN_NAME_SUFFIX, PolicyChange, PolicyRejection, ProviderLogin};
use protocol::{TeamName, UnixTime};
use serde::{Deserialize, Serialize};

use super::{HostChange, KeyChange, MAX_ASSIGNED_ATTRIBUTES, SealedValue, State};

/// Maximum number of tokens. Expired ones make room for new ones. Not in Mesos: every agent receives the list.
pub const MAX_TOKENS: usize = 40_000;
/// Number of tokens from which on only administrators can create further ones.
const MAX_TOKENS_FOR_LOGINS: usize = 30_000;
/// Maximum number of revoked nodes. Not in Mesos: every agent receives the list.
pub const MAX_REVOKED_NODES: usize = 10_000;

/// A change of tokens, revoked nodes or secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessChange {
    CreateToken {
        id: String,
        token: AccessToken,
    },
    RevokeToken {
        id: String,
    },
    /// Counts a node that joins with a token. The result says whether it may.
    UseToken {
        id: String,
        at: UnixTime,
    },
    /// Rejects the certificates of a node from now on.
    RevokeNode {
        name: String,
        at: UnixTime,
        /// Time after which all certificates of this name have expired.
        until: UnixTime,
    },
    /// Invalidates the join tokens that the masters derive from the generation.
    RotateJoinTokens,
    /// Stores a secret, or replaces its value.
    SetSecret {
        name: String,
        value: SealedValue,
        /// Principals that may use the secret. Absent: as before.
        principals: Option<BTreeSet<String>>,
        at: UnixTime,
    },
    RemoveSecret {
        name: String,
    },
    /// Changes the attributes that hosts of agents may have.
    Hosts(HostChange),
    /// Changes teams, users or rules.
    Policy(Box<PolicyChange>),
    /// Performs a step of a rotation of keys.
    Keys(Box<KeyChange>),
}

/// Reason why a change had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessRejection {
    #[error("a token with this ID exists already: repeat the request")]
    TokenExists,
    #[error("there are already {MAX_TOKENS} valid tokens: revoke some of them first")]
    TooManyTokens,
    #[error("the cluster has too many valid tokens for a further login: an administrator must revoke some")]
    TooManyLogins,
    #[error("there is no such token, or it was revoked: 'meseta auth token list' shows all")]
    UnknownToken,
    #[error("the token has expired: create another one")]
    ExpiredToken,
    #[error("the token was used as often as allowed: create another one")]
    UsedToken,
    #[error("there are already {MAX_REVOKED_NODES} revoked nodes with valid certificates")]
    TooManyRevokedNodes,
    #[error("at most {MAX_ASSIGNED_ATTRIBUTES} different attributes can be assigned: reuse earlier values")]
    TooManyAttributes,
    #[error(
        "a token gives attributes only to new hosts: join with a token without attributes, and let an administrator \
         run 'meseta host assign'"
    )]
    KnownHost,
    #[error(
        "the team has reached its limit of secrets: remove some, or ask an administrator to raise --max_secrets"
    )]
    TooManySecrets,
    #[error("the secrets are too large together: remove some of them first")]
    TooLargeSecrets,
    #[error("there is no such secret: 'meseta secret list' shows all")]
    UnknownSecret,
    #[error("the keys have changed in the meantime: 'meseta cluster keys status' shows them")]
    KeysChanged,
    #[error(transparent)]
    Policy(#[from] PolicyRejection),
}

impl State {
    pub(super) fn change_access(&mut self, change: &AccessChange) -> Result<(), AccessRejection> {
        let access = &mut self.access;
        match change {
            AccessChange::CreateToken { id, token } => create_token(Arc::make_mut(access), id, token),
            AccessChange::RevokeToken { id } => {
                Arc::make_mut(access).tokens.remove(id).map(drop).ok_or(AccessRejection::UnknownToken)
            }
            AccessChange::UseToken { id, at } => use_token(Arc::make_mut(access), id, *at),
            AccessChange::RevokeNode { name, at, until } => {
                revoke_node(Arc::make_mut(access), name, *at, *until)
            }
            AccessChange::Keys(change) => self.change_keys(change),
            AccessChange::Hosts(change) => self.change_hosts(change),
            AccessChange::RotateJoinTokens => {
                let access = Arc::make_mut(access);
                access.join_generation = access.join_generation.saturating_add(1);
                Ok(())
            }
            AccessChange::SetSecret { name, value, principals, at } => {
                self.set_secret(name, value, principals.as_ref(), *at)
            }
            AccessChange::RemoveSecret { name } => self.remove_secret(name),
            AccessChange::Policy(change) => change_policy(Arc::make_mut(access), change),
        }
    }
}

fn change_policy(access: &mut AccessState, change: &PolicyChange) -> Result<(), AccessRejection> {
    // The new team would take over the personal team of that principal.
    if let PolicyChange::CreateTeam { name, .. } = change
        && !logins_of(access, name.as_str()).is_empty()
    {
        return Err(PolicyRejection::NameTaken.into());
    }
    if let PolicyChange::LogIn(login) = change {
        // A principal with only a token has no record, but may own jobs and secrets.
        if login.name.ends_with(CHOSEN_NAME_SUFFIX)
            && !access.policy.directory.users.contains_key(&login.name)
            && (!logins_of(access, &login.name).is_empty() || access.policy.directory.has_left(&login.name))
        {
            return Err(PolicyRejection::NameTaken.into());
        }
        return log_in(access, change, login);
    }
    access.policy.apply(change)?;
    if let PolicyChange::RemoveUser { name } = change {
        let ids = logins_of(access, name);
        remove_tokens(access, ids);
    }
    Ok(())
}

/// Returns the IDs of the tokens with which a principal logs in.
fn logins_of(access: &AccessState, principal: &str) -> Vec<String> {
    let logins = access.tokens.of_principal(principal).filter(|(_, token)| !token.admits_nodes());
    logins.map(|(id, _)| id.clone()).collect()
}

/// Returns the IDs of the tokens that a user has received from the identity provider's logins.
fn issued_to<'a>(access: &'a AccessState, name: &str) -> impl Iterator<Item = &'a String> + use<'a> {
    let user = access.policy.directory.users.get(name);
    user.into_iter().flat_map(|user| &user.logins).map(|login| &login.token_id)
}

fn remove_tokens(access: &mut AccessState, ids: Vec<String>) {
    for id in ids {
        access.tokens.remove(&id);
    }
}

/// Records a login and stores its token. Removes the tokens of logins that it replaces, or that have expired.
fn log_in(
    access: &mut AccessState,
    change: &PolicyChange,
    login: &ProviderLogin,
) -> Result<(), AccessRejection> {
    let Some((id, token)) = &login.token else { return Ok(access.policy.apply(change)?) };
    if access.tokens.contains_key(id) {
        return Err(AccessRejection::TokenExists);
    }
    if access.tokens.len() - access.tokens.expired(token.created).count() >= MAX_TOKENS_FOR_LOGINS {
        return Err(AccessRejection::TooManyLogins);
    }
    let mut obsolete: Vec<String> = issued_to(access, &login.name).cloned().collect();
    access.policy.apply(change)?;
    obsolete.retain(|old| issued_to(access, &login.name).all(|remaining| remaining != old));
    for (expired_id, expired) in access.tokens.expired(token.created) {
        if issued_to(access, &expired.principal).any(|issued| issued == expired_id) {
            obsolete.push(expired_id.clone());
        }
    }
    remove_tokens(access, obsolete);
    create_token(access, id, token)
}

fn create_token(access: &mut AccessState, id: &str, token: &AccessToken) -> Result<(), AccessRejection> {
    if access.tokens.contains_key(id) {
        return Err(AccessRejection::TokenExists);
    }
    if access.tokens.len() >= MAX_TOKENS {
        let useless = access
            .tokens
            .iter()
            .filter(|(_, old)| old.has_expired(token.created) || old.remaining_uses == Some(0));
        let ids = useless.map(|(id, _)| id.clone()).collect();
        remove_tokens(access, ids);
    }
    if access.tokens.len() >= MAX_TOKENS {
        return Err(AccessRejection::TooManyTokens);
    }
    access.tokens.insert(id.to_owned(), token.clone());
    if !token.admits_nodes() && access.policy.directory.has_left(&token.principal) {
        Arc::make_mut(&mut access.policy.directory)
            .abandoned_teams
            .remove(&TeamName::personal(&token.principal));
    }
    Ok(())
}

fn use_token(access: &mut AccessState, id: &str, at: UnixTime) -> Result<(), AccessRejection> {
    let mut token = access.tokens.get(id).ok_or(AccessRejection::UnknownToken)?.clone();
    if token.has_expired(at) {
        return Err(AccessRejection::ExpiredToken);
    }
    if let Some(remaining) = &mut token.remaining_uses {
        *remaining = remaining.checked_sub(1).ok_or(AccessRejection::UsedToken)?;
        access.tokens.insert(id.to_owned(), token);
    }
    Ok(())
}

fn revoke_node(
    access: &mut AccessState,
    name: &str,
    at: UnixTime,
    until: UnixTime,
) -> Result<(), AccessRejection> {
    let is_full = |access: &AccessState| {
        access.revoked_nodes.len() >= MAX_REVOKED_NODES && !access.revoked_nodes.contains_key(name)
    };
    if is_full(access) {
        let valid = access.revoked_nodes.iter().filter(|(_, until)| **until > at);
        access.revoked_nodes = valid.map(|(name, until)| (name.clone(), *until)).collect();
    }
    if is_full(access) {
        return Err(AccessRejection::TooManyRevokedNodes);
    }
    let end = access.revoked_nodes.get_or_default(name.to_owned());
    *end = until.max(*end);
    Ok(())
}

#[cfg(test)]
mod tests {
    use access::TokenHash;

    use super::*;

    fn create(id: &str, expires: Option<u64>, uses: Option<u32>) -> AccessChange {
        let token = AccessToken {
            hash: TokenHash([1; 32]),
            principal: "p".into(),
            role: "agent".into(),
            created: UnixTime(10),
            expires: expires.map(UnixTime),
            remaining_uses: uses,
        };
        AccessChange::CreateToken { id: id.into(), token }
    }

    fn log_in_at(state: &mut State, minute: u64) -> Result<(), AccessRejection> {
        let AccessChange::CreateToken { id, mut token } = create(&format!("login{minute}"), None, None)
        else {
            unreachable!()
        };
        token.created = UnixTime(minute * 60_000_000_000);
        let identity = access::ProviderIdentity::new("issuer", "1");
        let login = ProviderLogin {
            name: "p".into(),
            identity,
            groups: BTreeSet::new(),
            account: None,
            token: Some((id, token)),
        };
        state.change_access(&AccessChange::Policy(Box::new(PolicyChange::LogIn(login))))
    }

    #[test]
    fn logins_replace_only_their_own_tokens_and_leave_room_for_administrators() {
        let mut state = State::default();
        state.change_access(&create("given", None, None)).unwrap();
        for minute in 0..8 {
            log_in_at(&mut state, minute).unwrap();
        }
        assert_eq!(log_in_at(&mut state, 9), Err(PolicyRejection::TooManyLogins.into()));
        log_in_at(&mut state, 10).unwrap();
        let exists =
            ["given", "login0", "login1", "login9", "login10"].map(|id| state.access.tokens.contains_key(id));
        assert_eq!(exists, [true, false, true, false, true]);
        for number in 0..MAX_TOKENS_FOR_LOGINS {
            state.change_access(&create(&number.to_string(), None, None)).unwrap();
        }
        assert_eq!(log_in_at(&mut state, 60), Err(AccessRejection::TooManyLogins));
    }

    #[test]
    fn uses_of_a_token_are_limited() {
        let mut state = State::default();
        state.change_access(&create("t", Some(20), Some(2))).unwrap();
        let mut join = |at| state.change_access(&AccessChange::UseToken { id: "t".into(), at: UnixTime(at) });
        assert_eq!(join(11), Ok(()));
        assert_eq!(join(20), Err(AccessRejection::ExpiredToken));
        assert_eq!(join(12), Ok(()));
        assert_eq!(join(13), Err(AccessRejection::UsedToken));
        state.change_access(&AccessChange::RevokeToken { id: "t".into() }).unwrap();
        let join = state.change_access(&AccessChange::UseToken { id: "t".into(), at: UnixTime(13) });
        assert_eq!(join, Err(AccessRejection::UnknownToken));
    }

    #[test]
    fn expired_tokens_make_room_and_valid_ones_stay() {
        let mut state = State::default();
        for number in 0..MAX_TOKENS {
            let expires = (number == 3).then_some(10);
            state.change_access(&create(&number.to_string(), expires, None)).unwrap();
        }
        assert_eq!(state.change_access(&create("0", None, None)), Err(AccessRejection::TokenExists));
        assert_eq!(state.change_access(&create("new", None, None)), Ok(()));
        assert!(!state.access.tokens.contains_key("3"));
        assert_eq!(state.change_access(&create("newer", None, None)), Err(AccessRejection::TooManyTokens));
        assert_eq!(state.access.tokens.len(), MAX_TOKENS);
    }

    #[test]
    fn revoked_nodes_are_forgotten_when_their_certificates_have_expired() {
        let mut state = State::default();
        let mut revoke = |name: &str, at, until| {
            let at = UnixTime(at);
            let until = UnixTime(until);
            state.change_access(&AccessChange::RevokeNode { name: name.into(), at, until })
        };
        revoke("a", 1, 50).unwrap();
        revoke("a", 2, 40).unwrap();
        for number in 1..MAX_REVOKED_NODES {
            revoke(&number.to_string(), 3, 60).unwrap();
        }
        assert_eq!(revoke("b", 49, 90), Err(AccessRejection::TooManyRevokedNodes));
        assert_eq!(revoke("b", 50, 90), Ok(()));
        assert!(!state.access.revoked_nodes.contains_key("a"));
    }

    #[test]
    fn chosen_name_does_not_take_over_the_principal_of_a_token() {
        let mut state = State::default();
        let AccessChange::CreateToken { id, mut token } = create("given", None, None) else { unreachable!() };
        token.principal = "p@oidc".into();
        token.role = "framework".into();
        state.change_access(&AccessChange::CreateToken { id, token }).unwrap();
        let identity = access::ProviderIdentity::new("issuer", "1");
        let login = ProviderLogin {
            name: "p@oidc".into(),
            identity,
            groups: BTreeSet::new(),
            account: None,
            token: None,
        };
        let change = AccessChange::Policy(Box::new(PolicyChange::LogIn(login)));
        assert_eq!(state.change_access(&change), Err(PolicyRejection::NameTaken.into()));
    }

    #[test]
    fn login_copies_few_tokens() {
        let mut state = State::default();
        for number in 0..10_000 {
            state.change_access(&create(&number.to_string(), None, None)).unwrap();
        }
        let before = state.access.clone();
        log_in_at(&mut state, 0).unwrap();
        assert!(state.access.tokens.unshared_len(&before.tokens) <= 257);
    }
}
