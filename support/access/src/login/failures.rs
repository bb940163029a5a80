//! Counts of failed logins per source address.

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use super::limits::{
    FAILURE_WINDOW, MAX_FAILURES, MAX_KNOWN_PRINCIPAL_BYTES, MAX_KNOWN_PRINCIPALS, MAX_SOURCES,
};
use libactor::Time;

/// Subject of a failed login.
#[derive(Clone, Copy, Debug)]
pub(super) enum Attempt<'a> {
    /// Login with a token only.
    Token,
    /// Login with the password of this principal.
    Password(&'a str),
}

/// Recent failures of all sources.
#[derive(Default)]
pub(super) struct Failures {
    sources: BTreeMap<IpAddr, SourceFailures>,
}

#[derive(Default)]
struct SourceFailures {
    /// Failures of tokens. They are not guesses, and do not delay passwords.
    tokens: Window,
    /// Failures of principals that have never logged in from this address.
    passwords: Window,
    /// Failures of principals that have logged in from this address.
    known: BTreeMap<String, Window>,
    changed: Time,
}

/// Times of the most recent failures, at most [`MAX_FAILURES`].
#[derive(Default)]
struct Window(VecDeque<Time>);

impl Failures {
    /// Returns how long this source must wait before its next login is checked, or `None` if it need not wait.
    pub(super) fn delay(&self, address: IpAddr, attempt: Attempt<'_>, now: Time) -> Option<Duration> {
        let source = self.sources.get(&network(address))?;
        let window = match attempt {
            Attempt::Token => &source.tokens,
            Attempt::Password(principal) => source.known.get(principal).unwrap_or(&source.passwords),
        };
        window.delay(now)
    }

    pub(super) fn record_failure(&mut self, address: IpAddr, attempt: Attempt<'_>, now: Time) {
        let source = self.source(address, now);
        let window = match attempt {
            Attempt::Token => &mut source.tokens,
            Attempt::Password(principal) => source.known.get_mut(principal).unwrap_or(&mut source.passwords),
        };
        window.record(now);
    }

    /// Gives a principal its own count at this address. Failures of others remain, or an attacker with a password could
    /// reset them.
    pub(super) fn record_success(&mut self, address: IpAddr, principal: &str, now: Time) {
        let known = self.sources.get(&network(address)).and_then(|source| source.known.get(principal));
        if known.is_some_and(|window| window.0.is_empty()) || principal.len() > MAX_KNOWN_PRINCIPAL_BYTES {
            return;
        }
        let source = self.source(address, now);
        source.known.insert(principal.to_owned(), Window::default());
        if source.known.len() > MAX_KNOWN_PRINCIPALS {
            // Failures since the last success show which principals are less likely to return.
            let oldest = source.known.iter().filter(|(name, _)| *name != principal);
            let dropped = oldest.max_by_key(|(_, window)| window.0.len()).map(|(name, _)| name.clone());
            dropped.map(|name| source.known.remove(&name));
        }
    }

    /// Returns the record of a source. Creates it if there is none, in place of the oldest if there are too many.
    fn source(&mut self, address: IpAddr, now: Time) -> &mut SourceFailures {
        let network = network(address);
        if self.sources.len() >= MAX_SOURCES && !self.sources.contains_key(&network) {
            let oldest =
                self.sources.iter().min_by_key(|(_, source)| source.changed).map(|(address, _)| *address);
            oldest.map(|address| self.sources.remove(&address));
        }
        let source = self.sources.entry(network).or_default();
        source.changed = now;
        source
    }

    #[cfg(test)]
    pub(super) fn sources(&self) -> usize {
        self.sources.len()
    }
}

impl Window {
    fn delay(&self, now: Time) -> Option<Duration> {
        let oldest = self.0.front().filter(|_| self.0.len() >= MAX_FAILURES)?;
        let end = *oldest + FAILURE_WINDOW;
        (end > now).then(|| end.since(now))
    }

    fn record(&mut self, now: Time) {
        if self.0.len() >= MAX_FAILURES {
            self.0.pop_front();
        }
        self.0.push_back(now);
    }
}

/// Returns the address that counts as one source: an IPv6 client can choose among all addresses of its /64.
pub(crate) fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}
