//! Sends a GET request to a server on the loopback address and returns the status code of the response.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use net_client::http::{self, Encryption, GetError};

use crate::limits::{MAX_PROBE_BODY, MAX_PROBE_REDIRECTS, PROBE_BODY_TIMEOUT};

/// With `Via`, a daemon on this host does not take the probe of an executor of root for a request of root.
const HEADERS: [(&str, &str); 3] = [("user-agent", "meseta"), ("via", "1.1 meseta"), ("accept", "*/*")];

/// The URL of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) secure: bool,
    pub(super) address: SocketAddr,
    /// Starts with a slash, and is escaped for the request line.
    path: String,
}

/// The reason why a probe has no status code.
#[derive(Debug, thiserror::Error)]
pub(super) enum HttpProbeError {
    #[error(transparent)]
    Request(#[from] GetError),
    #[error("more than {MAX_PROBE_REDIRECTS} redirects")]
    Redirects,
}

pub(super) fn loopback(ipv6: bool) -> IpAddr {
    if ipv6 { Ipv6Addr::LOCALHOST.into() } else { Ipv4Addr::LOCALHOST.into() }
}

impl Target {
    /// Creates a target. Characters of `path` that a request line cannot contain are escaped.
    pub(super) fn new(secure: bool, address: SocketAddr, path: &str) -> Self {
        let path = path.split('#').next().unwrap_or_default();
        let mut escaped = String::with_capacity(path.len() + 1);
        if !path.starts_with('/') {
            escaped.push('/');
        }
        for byte in path.bytes() {
            if byte.is_ascii_graphic() && !b"\"<>`".contains(&byte) {
                escaped.push(char::from(byte));
            } else {
                escaped.push_str(&format!("%{byte:02X}"));
            }
        }
        Self { secure, address, path: escaped }
    }

    /// Resolves the `Location` of a redirect. Returns `None` if it is invalid or names another host.
    fn resolve(&self, location: &str) -> Option<Self> {
        let location = location.trim();
        let has_scheme = location.split(['/', '?', '#']).next().is_some_and(|first| first.contains(':'));
        let (secure, rest) = match location.split_once("//") {
            Some(("", rest)) => (self.secure, rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http:") => (false, rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https:") => (true, rest),
            _ if location.is_empty() || has_scheme => return None,
            _ if location.starts_with('/') => return Some(Self::new(self.secure, self.address, location)),
            _ => {
                let path = self.path.split('?').next().unwrap_or_default();
                // A query alone replaces only the query.
                let end = if location.starts_with('?') { path.len() } else { path.rfind('/')? + 1 };
                return Some(Self::new(self.secure, self.address, &format!("{}{location}", &path[..end])));
            }
        };
        let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
        let (authority, path) = rest.split_at(end);
        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => (host, port.parse().ok()?),
            _ => (authority, if secure { 443 } else { 80 }),
        };
        let ip = match host {
            "127.0.0.1" => loopback(false),
            "[::1]" => loopback(true),
            "localhost" => self.address.ip(),
            _ => return None,
        };
        Some(Self::new(secure, SocketAddr::new(ip, port), path))
    }
}

/// Returns the status code of the response. Follows redirects to this host; other redirects are final responses.
///
/// # Cancel safety
/// Dropping the future closes the connection.
pub(super) async fn get(mut target: Target) -> Result<u16, HttpProbeError> {
    for _ in 0..=MAX_PROBE_REDIRECTS {
        let encryption = if target.secure { Encryption::UnverifiedTls } else { Encryption::None };
        let response = http::get(target.address, encryption, &target.path, &HEADERS).await?;
        let code = response.status.as_u16();
        let next = match code {
            301 | 302 | 303 | 307 | 308 => response.location().and_then(|location| target.resolve(&location)),
            _ => None,
        };
        // The status is known, so it does not matter whether the body arrives in time.
        let _ = tokio::time::timeout(PROBE_BODY_TIMEOUT, response.discard(MAX_PROBE_BODY)).await;
        match next {
            Some(next) => target = next,
            None => return Ok(code),
        }
    }
    Err(HttpProbeError::Redirects)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(path: &str) -> Target {
        Target::new(false, "127.0.0.1:8080".parse().unwrap(), path)
    }

    #[test]
    fn paths_are_escaped() {
        for (given, sent) in
            [("", "/"), ("/a?b=c&d", "/a?b=c&d"), ("/a b\r\nX: y", "/a%20b%0D%0AX:%20y"), ("/ä#x", "/%C3%A4")]
        {
            assert_eq!(target(given).path, sent);
        }
        assert_eq!(target("/<a>?b=\"c\"").path, "/%3Ca%3E?b=%22c%22");
    }

    #[test]
    fn redirects_to_other_hosts_are_not_followed() {
        let from = target("/a/b?c=d");
        let to = |secure, address: &str, path: &str| Target::new(secure, address.parse().unwrap(), path);
        for (location, wanted) in [
            ("/login", Some(target("/login"))),
            ("login?x", Some(target("/a/login?x"))),
            ("/down?next=http://x/", Some(target("/down?next=http://x/"))),
            ("down?next=http://x/", Some(target("/a/down?next=http://x/"))),
            ("?e=/f", Some(target("/a/b?e=/f"))),
            ("mailto:a", None),
            ("http://127.0.0.1/x", Some(to(false, "127.0.0.1:80", "/x"))),
            ("HTTPS://localhost:8443", Some(to(true, "127.0.0.1:8443", "/"))),
            ("//[::1]:9/y", Some(to(false, "[::1]:9", "/y"))),
            ("http://[::1]?q", Some(to(false, "[::1]:80", "/?q"))),
            ("http://example.com/", None),
            ("http://127.0.0.1:99999/", None),
            ("http://127.0.0.1@example.com/", None),
            ("ftp://127.0.0.1/", None),
            ("", None),
        ] {
            assert_eq!(from.resolve(location), wanted, "{location}");
        }
    }
}
