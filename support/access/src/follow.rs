//! Applies the tokens and revoked nodes of the registry to a daemon.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use access::AccessState;
use access::login::TokenAccount;
use libactor::security::Revocations;
use libactor::{Node, Time};
use tokio::sync::watch;

use super::policy::DaemonPolicy;
use super::tokens::token_accounts;

/// Time until the next check if no token expires sooner.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Follows the state until the node shuts down. Open nodes need no tokens. The state may lack valid tokens until `complete` resolves.
pub fn follow(
    node: &Node,
    policy: Option<Arc<DaemonPolicy>>,
    mut access: watch::Receiver<Arc<AccessState>>,
    complete: impl Future<Output = ()> + 'static,
) {
    let Some(policy) = policy else { return };
    let (security, clock) = (node.security().clone(), node.clock().clone());
    tokio::task::spawn_local(async move {
        let mut complete = std::pin::pin!(complete);
        let mut is_complete = false;
        loop {
            let state = access.borrow_and_update().clone();
            let accounts = token_accounts(&state);
            let now = clock.now();
            let (logins, next) = valid_logins(&accounts, now.time_of_day());
            // Before the accounts, or a new token would be rejected as revoked.
            security.set_revoked(Revocations {
                nodes: state.revoked_nodes.keys().cloned().collect(),
                logins: Some(logins),
            });
            policy.accounts.set_tokens(accounts);
            policy.accounts.set_tokens_complete(is_complete);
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

/// Returns the IDs of the tokens that have not expired, and the time until the next check.
fn valid_logins(accounts: &BTreeMap<String, TokenAccount>, now: Time) -> (BTreeSet<String>, Duration) {
    let valid = accounts.iter().filter(|(_, account)| account.expires.is_none_or(|expires| expires > now));
    let ends = valid.clone().filter_map(|(_, account)| Some(account.expires?.since(now)));
    let next = ends.fold(MAX_CHECK_INTERVAL, Duration::min);
    (valid.map(|(id, _)| id.clone()).collect(), next)
}

#[cfg(test)]
mod tests {
    use libactor::login::Token;

    use super::*;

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
