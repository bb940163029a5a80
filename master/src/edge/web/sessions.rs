//! Sessions of browsers, and the tickets in links that work once.
//!
//! A browser exchanges its login for a session, so that it stores no password or token. It sends the session in the header
//! `Authorization`. A cookie would also be sent to tasks that listen on other ports of the master's host.
//!
//! Sessions are not replicated: for a browser, another master is another site, with a storage of its own.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use libactor::login::SecretHash;
use libactor::sync::lock;
use libactor::{Identity, Time};

const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 3600);
pub(super) const TICKET_LIFETIME: Duration = Duration::from_secs(300);
/// Maximum number of sessions and tickets of one principal. A further one replaces that which expires first.
const MAX_PER_LOGIN: usize = 16;
/// Maximum number of all sessions and tickets, beyond which only administrators get one.
const MAX_GRANTS: usize = 65_536;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GrantKind {
    Session,
    /// Valid for one request.
    Ticket,
}

impl GrantKind {
    /// Returns the kind that the scheme of an `Authorization` header names.
    pub(super) fn of(authorization: &str) -> Option<Self> {
        [Self::Session, Self::Ticket].into_iter().find(|kind| authorization.starts_with(kind.scheme()))
    }

    fn scheme(self) -> &'static str {
        match self {
            Self::Session => "Session ",
            Self::Ticket => "Ticket ",
        }
    }
}

/// Sessions and tickets of one master, with their ends, by the hash of their `Authorization` header. They are not replicated.
/// Each has the identity of its login, so that the node rejects it when that token is revoked.
#[derive(Debug, Default)]
pub struct BrowserSessions(Mutex<BTreeMap<[u8; 32], (Identity, Time)>>);

impl BrowserSessions {
    /// Reports whether an `Authorization` header contains a session or a ticket.
    pub fn is_used_by(authorization: &str) -> bool {
        GrantKind::of(authorization).is_some()
    }

    /// Returns the identity that an `Authorization` header proves. A ticket is invalid afterwards.
    pub fn log_in(&self, authorization: &str, now: Time) -> Option<Identity> {
        let (identity, expires) = match GrantKind::of(authorization)? {
            GrantKind::Session => lock(&self.0).get(&key(authorization)).cloned(),
            GrantKind::Ticket => lock(&self.0).remove(&key(authorization)),
        }?;
        (now < expires).then_some(identity)
    }

    /// Returns the secret of a new session, or `None` if there are too many.
    pub fn start(&self, identity: &Identity, now: Time) -> Option<String> {
        self.grant(GrantKind::Session, identity, now)
    }

    /// Returns a new secret, or `None` if there are too many or the system provides no randomness.
    pub(super) fn grant(&self, kind: GrantKind, identity: &Identity, now: Time) -> Option<String> {
        let secret = format!("{:032x}", libactor::entropy()?);
        let mut grants = lock(&self.0);
        grants.retain(|_, (_, expires)| now < *expires);
        let own = grants.iter().filter(|(_, (owner, _))| {
            owner.principal() == identity.principal() && owner.role() == identity.role()
        });
        if own.clone().count() >= MAX_PER_LOGIN {
            let first = *own.min_by_key(|(_, (_, expires))| *expires)?.0;
            grants.remove(&first);
        }
        if grants.len() >= MAX_GRANTS && identity.role() != Identity::TRUSTED_ROLE {
            return None;
        }
        let lifetime = if kind == GrantKind::Session { SESSION_LIFETIME } else { TICKET_LIFETIME };
        grants.insert(key(&format!("{}{secret}", kind.scheme())), (identity.clone(), now + lifetime));
        Some(secret)
    }

    pub(super) fn log_out(&self, authorization: &str) {
        lock(&self.0).remove(&key(authorization));
    }
}

fn key(authorization: &str) -> [u8; 32] {
    *SecretHash::of(authorization).as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Time = Time::from_nanos(0);

    fn grant(sessions: &BrowserSessions, kind: GrantKind, name: &str) -> String {
        let identity = Identity::verified("viewer", Some(name.to_owned()));
        format!("{}{}", kind.scheme(), sessions.grant(kind, &identity, START).unwrap())
    }

    #[test]
    fn tickets_work_once_and_expire() {
        let sessions = BrowserSessions::default();
        let [used, late] = [(); 2].map(|()| grant(&sessions, GrantKind::Ticket, "alice"));
        assert_eq!(sessions.log_in(&used.replace("Ticket", "Session"), START), None);
        assert_eq!(sessions.log_in(&used, START).unwrap().principal(), Some("alice"));
        assert_eq!(sessions.log_in(&used, START), None);
        assert_eq!(sessions.log_in(&late, START + TICKET_LIFETIME), None);
    }

    #[test]
    fn sessions_expire_and_displace_only_those_of_the_same_login() {
        let sessions = BrowserSessions::default();
        let alice = grant(&sessions, GrantKind::Session, "alice");
        for _ in 0..2 * MAX_PER_LOGIN {
            grant(&sessions, GrantKind::Session, "bob");
        }
        assert_eq!(lock(&sessions.0).len(), MAX_PER_LOGIN + 1);
        assert!(sessions.log_in(&alice, START + TICKET_LIFETIME).is_some());
        assert_eq!(sessions.log_in(&alice, START + SESSION_LIFETIME), None);
    }
}
