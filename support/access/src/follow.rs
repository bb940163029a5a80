//! Applies the tokens and revoked nodes of the registry to a daemon.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use libactor::security::Revocations;
use libactor::{Node, Time};
use protocol::UnixTime;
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
        let mut applied = AppliedAccess::default();
        loop {
            let state = access.borrow_and_update().clone();
            let now = clock.now();
            let time = UnixTime(now.time_of_day().as_nanos());
            let older = std::mem::replace(&mut applied, AppliedAccess::new(state, time));
            // Before the accounts, or a new token would be rejected as revoked.
            security.update_revoked(|revoked| applied.update_revocations(&older, revoked));
            applied.update_accounts(&older, &accounts);
            accounts.set_tokens_complete(is_complete);
            tokio::select! {
                changed = access.changed() => match changed {
                    Ok(()) => {}
                    // The daemon is ending.
                    Err(_) => return,
                },
                () = &mut complete, if !is_complete => is_complete = true,
                () = clock.sleep(applied.time_until_check()) => {}
                () = clock.was_set(now) => {}
            }
        }
    });
}

/// A state, and the time of day at which it was applied to the node.
#[derive(Default)]
struct AppliedAccess {
    state: Arc<AccessState>,
    time: UnixTime,
    host_logins: BTreeSet<String>,
}

impl AppliedAccess {
    fn new(state: Arc<AccessState>, time: UnixTime) -> Self {
        let host_logins = valid_host_logins(&state.policy.rules, Time::from_nanos(time.0)).collect();
        Self { state, time, host_logins }
    }

    /// Applies the differences from `older`. Reports whether something is newly rejected.
    fn update_revocations(&self, older: &Self, revoked: &mut Revocations) -> bool {
        // All logins were accepted while they were unknown.
        let mut rejects_more = revoked.logins.is_none();
        let logins = revoked.logins.get_or_insert_default();
        for id in self.changed_logins(older) {
            if self.is_valid_login(id) {
                logins.insert(id.clone());
            } else {
                rejects_more |= logins.remove(id);
            }
        }
        for (name, until) in self.state.revoked_nodes.differences(&older.state.revoked_nodes) {
            if until.is_some() {
                rejects_more |= revoked.nodes.insert(name.clone());
            } else {
                revoked.nodes.remove(name);
            }
        }
        for (name, user) in self.state.policy.directory.users.differences(&older.state.policy.directory.users)
        {
            if user.is_some_and(|user| user.is_removed) {
                rejects_more |= revoked.principals.insert(name.clone());
            } else {
                revoked.principals.remove(name);
            }
        }
        rejects_more
    }

    /// Returns the IDs of the logins whose validity may have changed. The clock may also have been set back.
    fn changed_logins<'a>(&'a self, older: &'a Self) -> impl Iterator<Item = &'a String> {
        let tokens = &self.state.tokens;
        let end = self.time.max(older.time);
        let expiring = tokens.expiring_after(self.time.min(older.time));
        let expired = expiring.take_while(move |(expires, _)| *expires <= end).map(|(_, id)| id);
        let changed = tokens.differences(&older.state.tokens).map(|(id, _)| id);
        changed.chain(expired).chain(self.host_logins.symmetric_difference(&older.host_logins))
    }

    fn is_valid_login(&self, id: &str) -> bool {
        let is_valid = |token: &AccessToken| !token.admits_nodes() && !token.has_expired(self.time);
        self.host_logins.contains(id) || self.state.tokens.get(id).is_some_and(is_valid)
    }

    fn update_accounts(&self, older: &Self, accounts: &Accounts) {
        accounts.set_policy(self.state.policy.clone());
        for (id, token) in self.state.tokens.differences(&older.state.tokens) {
            accounts.set_token(id, token.and_then(token_account));
        }
    }

    fn time_until_check(&self) -> Duration {
        let next = self.state.tokens.expiring_after(self.time).next();
        next.map_or(Duration::MAX, |(expires, _)| Duration::from_nanos(expires.0 - self.time.0))
            .min(MAX_CHECK_INTERVAL)
    }
}

/// Returns the account of a token with which people and frameworks log in. Tokens that admit nodes have none.
fn token_account(token: &AccessToken) -> Option<TokenAccount> {
    (!token.admits_nodes()).then(|| TokenAccount {
        hash: SecretHash::from_bytes(token.hash.0),
        principal: token.principal.clone(),
        role: token.role.clone(),
        expires: token.expires.map(|expires| Time::from_nanos(expires.0)),
    })
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use libactor::login::{LoginError, Token};

    use super::*;
    use crate::edits::tests::{state_of_size, token};
    use crate::shared_map::VISITED_ENTRIES;
    use crate::{PolicyChange, TokenHash};

    fn at(seconds: u64) -> UnixTime {
        UnixTime(seconds * 1_000_000_000)
    }

    #[test]
    fn join_tokens_are_no_logins() {
        let person = Token::generate().unwrap();
        let node = Token::generate().unwrap();
        let mut state = AccessState::default();
        for (secret, role) in [(&person, "viewer"), (&node, "master")] {
            let hash = TokenHash(*secret.secret_hash().as_bytes());
            state.tokens.insert(secret.id().to_owned(), AccessToken { hash, ..token(role, None) });
        }
        let accounts = Accounts::default();
        let applied = AppliedAccess::new(Arc::new(state), at(1));
        applied.update_accounts(&AppliedAccess::default(), &accounts);
        let log_in = |token: &Token| {
            let source = IpAddr::V4(Ipv4Addr::LOCALHOST);
            accounts.log_in(&format!("Bearer {token}"), source, Time::from_nanos(50))
        };
        assert_eq!(log_in(&person).map(|identity| identity.role().to_owned()), Ok("viewer".to_owned()));
        assert_eq!(log_in(&node), Err(LoginError::Rejected));
        assert!(!applied.is_valid_login(node.id()));
        AppliedAccess::default().update_accounts(&applied, &accounts);
        assert_eq!(log_in(&person), Err(LoginError::Rejected));
    }

    #[test]
    fn expired_tokens_are_no_valid_logins() {
        let tokens = [("a", Some(10)), ("b", Some(20)), ("c", None)];
        let tokens = tokens.map(|(id, expires)| (id.to_owned(), token("viewer", expires.map(at))));
        let state = Arc::new(AccessState { tokens: tokens.into_iter().collect(), ..AccessState::default() });
        let mut applied = AppliedAccess::default();
        let mut revoked = Revocations::default();
        for (now, valid, next) in
            [(0, "abc", 10), (9, "abc", 1), (10, "bc", 10), (20, "c", 60), (15, "bc", 5)]
        {
            let older = std::mem::replace(&mut applied, AppliedAccess::new(state.clone(), at(now)));
            applied.update_revocations(&older, &mut revoked);
            let logins = revoked.logins.as_ref().unwrap().difference(&applied.host_logins);
            assert_eq!(logins.cloned().collect::<String>(), valid);
            assert_eq!(applied.time_until_check().as_secs(), next);
        }
    }

    #[test]
    fn revocation_visits_few_tokens_and_users() {
        let mut state = state_of_size(10_000);
        let older = AppliedAccess::new(Arc::new(state.clone()), at(1));
        let mut revoked = Revocations::default();
        assert!(older.update_revocations(&AppliedAccess::default(), &mut revoked));
        state.tokens.insert("new".into(), token("viewer", None));
        let with_login = AppliedAccess::new(Arc::new(state.clone()), at(2));
        assert!(!with_login.update_revocations(&older, &mut revoked), "a login must wake no connection");

        state.tokens.remove("token7");
        state.revoked_nodes.insert("node".into(), at(9));
        state.policy.apply(&PolicyChange::RemoveUser { name: "user7".into() }).unwrap();
        let newer = AppliedAccess::new(Arc::new(state), at(30 * 86_400));
        VISITED_ENTRIES.set(0);
        assert!(newer.update_revocations(&with_login, &mut revoked));
        newer.update_accounts(&with_login, &Accounts::default());
        assert!(VISITED_ENTRIES.get() < 2000, "{}", VISITED_ENTRIES.get());
        let mut expected = Revocations::default();
        newer.update_revocations(&AppliedAccess::default(), &mut expected);
        assert_eq!(revoked, expected);
        assert!(revoked.nodes.contains("node") && revoked.principals.contains("user7"));
        assert!(!revoked.logins.unwrap().contains("token7"));
    }
}
