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

/// The same for a process that polls the masters for as long as it runs, and whose requests have short timeouts.
pub(crate) const STEADY_REUSE_INTERVAL: Duration = Duration::from_secs(3);
/// Maximum number of idle connections. Only a client with concurrent requests has more than one.
const MAX_IDLE: usize = 4;

/// The connections on which masters have responded last.
#[derive(Debug, Default)]
pub(crate) struct RecentConnection(Mutex<Vec<IdleConnection>>);

#[derive(Debug)]
struct IdleConnection {
    connection: ServerConnection,
    /// The login with which the connection was opened.
    login: LoginKind,
    expires: Time,
}

impl RecentConnection {
    /// Removes and returns a recent connection that has this address and this login.
    pub(crate) fn take(&self, address: &str, login: LoginKind, now: Time) -> Option<ServerConnection> {
        let mut all = lock(&self.0);
        all.retain(|idle| idle.login == login && now < idle.expires);
        let position = all.iter().rposition(|idle| idle.connection.address == address)?;
        Some(all.remove(position).connection)
    }

    /// Closes the connections, so that a client that waits occupies none of the master's.
    pub(crate) fn close(&self) {
        lock(&self.0).clear();
    }

    pub(crate) fn store(&self, connection: ServerConnection, login: LoginKind, expires: Time) {
        let mut all = lock(&self.0);
        if all.len() == MAX_IDLE {
            all.remove(0);
        }
        all.push(IdleConnection { connection, login, expires });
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
            recent.store(
                ServerConnection::without_login("m:1"),
                LoginKind::Configured,
                start + REUSE_INTERVAL,
            );
            assert_eq!(
                recent.take(address, login, start + delay).is_some(),
                is_reused,
                "{address} {login:?}"
            );
        }
    }
}
