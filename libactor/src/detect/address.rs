//! Addresses of nodes in text form.

use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;

use crate::limits::DETECT_ADDRESSES;

/// Maximum length of a host name, in bytes. Source: RFC 1035.
const MAX_HOST_BYTES: usize = 253;

/// Address of a node: `host:port`, `ip:port` or `[v6]:port`. A name before it, as in `leader@host:port`, is
/// ignored, because the group announces which actor leads. Host names are resolved again at each attempt.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// Host name or IP address, without brackets.
    pub host: String,
    /// Port of the node; not 0.
    pub port: u16,
}

/// Reason why a text is not a list of addresses.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The list is empty.
    #[error("expected at least one address: host:port, or several separated by commas")]
    Empty,
    /// The list is too long.
    #[error("expected at most {DETECT_ADDRESSES} addresses")]
    TooMany,
    /// An address is invalid.
    #[error("'{text}' is not an address: expected host:port")]
    Unreadable {
        /// The invalid address, shortened if it is long.
        text: String,
    },
}

impl Address {
    /// Parses a comma-separated list.
    ///
    /// # Errors
    /// Names the invalid address.
    pub fn list(text: &str) -> Result<Vec<Self>, AddressError> {
        let parts = || text.split(',').map(str::trim).filter(|part| !part.is_empty());
        match parts().take(DETECT_ADDRESSES + 1).count() {
            0 => Err(AddressError::Empty),
            1..=DETECT_ADDRESSES => parts().map(str::parse).collect(),
            _ => Err(AddressError::TooMany),
        }
    }

    /// Returns the IP address, if `host` is one.
    pub fn ip(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }
}

impl From<SocketAddr> for Address {
    fn from(address: SocketAddr) -> Self {
        Self { host: address.ip().to_string(), port: address.port() }
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let reject = || AddressError::Unreadable { text: text.chars().take(80).collect() };
        let place = match text.split_once('@') {
            Some((name, place)) if crate::valid_name(name) => place,
            Some(_) => return Err(reject()),
            None => text,
        };
        let (host, port) = place.rsplit_once(':').ok_or_else(reject)?;
        let host = match host.strip_prefix('[').and_then(|inner| inner.strip_suffix(']')) {
            Some(inner) if inner.parse::<std::net::Ipv6Addr>().is_ok() => inner,
            Some(_) => return Err(reject()),
            None if host.contains(':') => return Err(reject()),
            None => host,
        };
        let readable = (1..=MAX_HOST_BYTES).contains(&host.len())
            && !host.starts_with('-')
            && !host.contains(|c: char| c.is_control() || c.is_whitespace() || c == '/' || c == '@');
        let port = port.parse().ok().filter(|port| *port != 0).ok_or_else(reject)?;
        if !readable {
            return Err(reject());
        }
        Ok(Self { host: host.to_owned(), port })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// The error of the system's resolver for a host name.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct ResolveError(Arc<io::Error>);

impl From<io::Error> for ResolveError {
    fn from(error: io::Error) -> Self {
        Self(Arc::new(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_and_formatted() {
        for (text, printed) in [
            ("localhost:5050", "localhost:5050"),
            ("10.0.0.1:5050", "10.0.0.1:5050"),
            ("master@10.0.0.1:5050", "10.0.0.1:5050"),
            ("[::1]:5050", "[::1]:5050"),
            ("other@[::1]:1", "[::1]:1"),
        ] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), printed);
        }
        for text in [
            "",
            "host",
            "host:",
            "host:0",
            "host:99999",
            ":5050",
            "@h:1",
            "a@b@c:1",
            "::1:5050",
            "[x]:1",
            "a b:1",
            "zk://a:1/x",
        ] {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
    }

    #[test]
    fn address_lists_have_a_minimum_and_maximum_length() {
        assert_eq!(Address::list("a:1, b:2,").unwrap().len(), 2);
        assert_eq!(Address::list(" , "), Err(AddressError::Empty));
        assert_eq!(Address::list(&vec!["a:1"; DETECT_ADDRESSES + 1].join(",")), Err(AddressError::TooMany));
    }
}
