//! The connection that the requests of one command share.
//!
//! A command asks for the leader, and then sends a few requests in quick succession. Each further connection would
//! cost it one round trip, or two with TLS.

use std::sync::Mutex;
use std::time::Duration;

use libactor::Time;
use libactor::sync::lock;

use crate::http::ServerConnection;
use crate::login::LoginKind;

/// Time after a response in which its connection is used again. It is shorter than the pause of a client that polls,
/// because a new connection detects a failed host much sooner than an old one.
pub(crate) const REUSE_INTERVAL: Duration = Duration::from_millis(250);

/// The connection to the master that has responded last.
#[derive(Debug, Default)]
pub(crate) struct RecentConnection(Mutex<Option<IdleConnection>>);

#[derive(Debug)]
struct IdleConnection {
    connection: ServerConnection,
    /// The login with which the connection was opened.
    login: LoginKind,
    since: Time,
}

impl RecentConnection {
    /// Removes the connection. Returns it if it is recent, and has this address and this login.
    pub(crate) fn take(&self, address: &str, login: LoginKind, now: Time) -> Option<ServerConnection> {
        let idle = lock(&self.0).take_if(|idle| idle.connection.address == address)?;
        (idle.login == login && now.since(idle.since) < REUSE_INTERVAL).then_some(idle.connection)
    }

    /// Closes the connection, so that a client that waits occupies none of the master's.
    pub(crate) fn close(&self) {
        *lock(&self.0) = None;
    }

    pub(crate) fn store(&self, connection: ServerConnection, login: LoginKind, now: Time) {
        *lock(&self.0) = Some(IdleConnection { connection, login, since: now });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_is_reused_only_soon_and_with_the_same_address_and_login() {
        let start = Time::default();
        for (address, login, delay, is_reused) in [
            ("m:1", LoginKind::Configured, Duration::ZERO, true),
            ("m:2", LoginKind::Configured, Duration::ZERO, false),
            ("m:1", LoginKind::Local, Duration::ZERO, false),
            ("m:1", LoginKind::Configured, REUSE_INTERVAL, false),
        ] {
            let recent = RecentConnection::default();
            recent.store(ServerConnection::without_login("m:1"), LoginKind::Configured, start);
            assert_eq!(
                recent.take(address, login, start + delay).is_some(),
                is_reused,
                "{address} {login:?}"
            );
        }
    }
}
