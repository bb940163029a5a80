//! Applies the tokens and revoked nodes of the registry to a daemon.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use libactor::security::Revocations;
use libactor::{Node, Time};
use tokio::sync::watch;

use crate::login::host::valid_host_logins;
use crate::login::{Accounts, SecretHash, TokenAccount};
use crate::{AccessState, AccessToken};

/// Time until the next check if no token expires sooner.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Keeps the accounts and the revocations of a node current, on the thread of the runtime, until the node
/// shuts down. The state may lack valid tokens until `complete` resolves.
pub fn follow(
    node: &Node,
    accounts: Arc<Accounts>,
    mut access: watch::Receiver<Arc<AccessState>>,
    complete: impl Future<Output = ()> + 'static,
) {
    let security = node.security().clone();
    let clock = node.clock().clone();
    libactor::task::spawn_local(async move {
        let mut complete = std::pin::pin!(complete);
        let mut is_complete = false;
        loop {
            let state = access.borrow_and_update().clone();
            let tokens = token_accounts(&state);
            let now = clock.now();
            let (mut logins, next) = valid_logins(&tokens, now.time_of_day());
            logins.extend(valid_host_logins(&state.policy.rules, now.time_of_day()));
            let removed = state.policy.directory.users.iter().filter(|(_, user)| user.is_removed);
            // Before the accounts, or a new token would be rejected as revoked.
            security.set_revoked(Revocations {
                nodes: state.revoked_nodes.keys().cloned().collect(),
                logins: Some(logins),
                principals: removed.map(|(name, _)| name.clone()).collect(),
            });
            accounts.set_policy(state.policy.clone());
            accounts.set_tokens(tokens);
            accounts.set_tokens_complete(is_complete);
            tokio::select! {
                changed = access.changed() => match changed {
                    Ok(()) => {}
                    // The daemon is ending.
                    Err(_) => return,
                },
                () = &mut complete, if !is_complete => is_complete = true,
                () = clock.sleep(next) => {}
                () = clock.was_set(now) => {}
            }
        }
    });
}

/// Returns the tokens with which people and frameworks log in. Tokens that admit nodes are none of them.
fn token_accounts(access: &AccessState) -> BTreeMap<String, TokenAccount> {
    let account = |token: &AccessToken| TokenAccount {
        hash: SecretHash::from_bytes(token.hash.0),
        principal: token.principal.clone(),
        role: token.role.clone(),
        expires: token.expires.map(|expires| Time::from_nanos(expires.0)),
    };
    let logins = access.tokens.iter().filter(|(_, token)| !token.admits_nodes());
    logins.map(|(id, token)| (id.clone(), account(token))).collect()
}

/// Returns the IDs of the tokens that have not expired, and the time until the next check.
fn valid_logins(accounts: &BTreeMap<String, TokenAccount>, now: Time) -> (BTreeSet<String>, Duration) {
    let valid = accounts.iter().filter(|(_, account)| account.expires.is_none_or(|expires| expires > now));
    let ends = valid.clone().filter_map(|(_, account)| Some(account.expires?.since(now)));
    let next = ends.fold(MAX_CHECK_INTERVAL, Duration::min);
    (valid.map(|(id, _)| id.clone()).collect(), next)
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use libactor::login::{LoginError, Token};
    use protocol::UnixTime;

    use super::*;
    use crate::TokenHash;

    #[test]
    fn join_tokens_are_no_logins() {
        let person = Token::generate().unwrap();
        let node = Token::generate().unwrap();
        let token = |token: &Token, role: &str| AccessToken {
            hash: TokenHash(*token.secret_hash().as_bytes()),
            principal: "p".into(),
            role: role.into(),
            created: UnixTime(1),
            expires: Some(UnixTime(100)),
            remaining_uses: None,
        };
        let tokens = [(&person, "viewer"), (&node, "master")];
        let tokens = tokens.map(|(secret, role)| (secret.id().to_owned(), token(secret, role))).into();
        let accounts = Accounts::default();
        accounts.set_tokens(token_accounts(&AccessState { tokens, ..AccessState::default() }));
        let log_in = |token: &Token| {
            let source = IpAddr::V4(Ipv4Addr::LOCALHOST);
            accounts.log_in(&format!("Bearer {token}"), source, Time::from_nanos(50))
        };
        assert_eq!(log_in(&person).map(|identity| identity.role().to_owned()), Ok("viewer".to_owned()));
        assert_eq!(log_in(&node), Err(LoginError::Rejected));
    }

    #[test]
    fn expired_tokens_are_no_valid_logins() {
        let at = |seconds| Time::default() + Duration::from_secs(seconds);
        let account = |expires: Option<u64>| TokenAccount {
            hash: Token::generate().unwrap().secret_hash(),
            principal: "p".to_owned(),
            role: "viewer".to_owned(),
            expires: expires.map(at),
        };
        let accounts = [("a", Some(10)), ("b", Some(20)), ("c", None)];
        let accounts = accounts.map(|(id, expires)| (id.to_owned(), account(expires))).into();
        for (now, valid, next) in [(0, "abc", 10), (9, "abc", 1), (10, "bc", 10), (20, "c", 60)] {
            let (logins, after) = valid_logins(&accounts, at(now));
            assert_eq!((logins.into_iter().collect::<String>().as_str(), after.as_secs()), (valid, next));
        }
    }
}
