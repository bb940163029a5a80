//! Sends a GET request to a server on the loopback address and returns the status code of the response.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use super::tls;
use crate::limits::{MAX_PROBE_BODY, MAX_PROBE_HEAD, MAX_PROBE_REDIRECTS, PROBE_BODY_TIMEOUT};

/// The URL of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) secure: bool,
    pub(super) address: SocketAddr,
    /// Starts with a slash, and is escaped for the request line.
    path: String,
}

/// The relevant parts of a response's head.
#[derive(Debug, Default, PartialEq, Eq)]
struct Head {
    code: u16,
    location: Option<String>,
    content_length: Option<usize>,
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
            match byte {
                0x21..=0x7e => escaped.push(char::from(byte)),
                other => escaped.push_str(&format!("%{other:02X}")),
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
pub(super) async fn get(mut target: Target) -> Result<u16, String> {
    for _ in 0..=MAX_PROBE_REDIRECTS {
        let head = request(&target).await?;
        let next = match head.code {
            301 | 302 | 303 | 307 | 308 => head.location.and_then(|to| target.resolve(&to)),
            _ => None,
        };
        match next {
            Some(next) => target = next,
            None => return Ok(head.code),
        }
    }
    Err(format!("more than {MAX_PROBE_REDIRECTS} redirects"))
}

async fn request(target: &Target) -> Result<Head, String> {
    let address = target.address;
    let stream =
        TcpStream::connect(address).await.map_err(|error| format!("cannot connect to {address}: {error}"))?;
    if target.secure {
        let stream = tls::connect(stream, address.ip())
            .await
            .map_err(|error| format!("TLS handshake with {address} failed: {error}"))?;
        exchange(stream, target).await
    } else {
        exchange(stream, target).await
    }
}

async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, target: &Target) -> Result<Head, String> {
    let Target { path, address, .. } = target;
    // With `Via`, a daemon on this host does not take the probe of an executor of root for a request of root.
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: {address}\r\nUser-Agent: meseta\r\nVia: 1.1 meseta\r\nAccept: */*\r\nConnection: close\r\n\r\n"
    );
    let failed = |error: std::io::Error| format!("no response from {address}: {error}");
    stream.write_all(request.as_bytes()).await.map_err(failed)?;
    stream.flush().await.map_err(failed)?;
    let mut read = Vec::new();
    let head = loop {
        if let Some((head, length)) =
            parse(&read).map_err(|why| format!("invalid response from {address}: {why}"))?
        {
            read.drain(..length);
            if head.code >= 200 {
                break head;
            }
            continue;
        }
        if read.len() > MAX_PROBE_HEAD {
            return Err(format!("invalid response from {address}: the head exceeds {MAX_PROBE_HEAD} bytes"));
        }
        if stream.read_buf(&mut read).await.map_err(failed)? == 0 {
            return Err(format!("{address} closed the connection without a response"));
        }
    };
    let rest = head.content_length.unwrap_or(MAX_PROBE_BODY).min(MAX_PROBE_BODY).saturating_sub(read.len());
    // The status is known: neither a timeout nor an error matters.
    let _ = tokio::time::timeout(PROBE_BODY_TIMEOUT, discard(stream, rest)).await;
    Ok(head)
}

/// Reads and discards up to `rest` bytes.
async fn discard(mut stream: impl AsyncRead + Unpin, mut rest: usize) {
    let mut buffer = [0; 4096];
    while rest > 0 {
        match stream.read(&mut buffer).await {
            Ok(read) if read > 0 => rest = rest.saturating_sub(read),
            _ => return,
        }
    }
}

/// Parses the head of a response. Returns it with its length, or `None` if it is incomplete.
fn parse(read: &[u8]) -> Result<Option<(Head, usize)>, String> {
    const PREFIX: &[u8] = b"HTTP/1.";
    let common = PREFIX.len().min(read.len());
    if read[..common] != PREFIX[..common] {
        return Err("it is not HTTP/1".to_owned());
    }
    let Some(length) = head_length(read) else { return Ok(None) };
    let text = String::from_utf8_lossy(&read[..length]);
    let mut lines = text.lines();
    let status = lines.next().and_then(|line| line.split_whitespace().nth(1));
    let code = status.filter(|code| code.len() == 3).and_then(|code| code.parse().ok());
    let mut head = Head { code: code.ok_or("it has no status code")?, ..Head::default() };
    for (name, value) in lines.filter_map(|line| line.split_once(':')) {
        if name.eq_ignore_ascii_case("location") {
            head.location = Some(value.trim().to_owned());
        } else if name.eq_ignore_ascii_case("content-length") {
            head.content_length = value.trim().parse().ok();
        }
    }
    Ok(Some((head, length)))
}

/// Returns the length of the head with the empty line that ends it.
fn head_length(read: &[u8]) -> Option<usize> {
    let end = |pattern: &[u8]| {
        read.windows(pattern.len()).position(|window| window == pattern).map(|at| at + pattern.len())
    };
    [end(b"\r\n\r\n"), end(b"\n\n")].into_iter().flatten().min()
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

    #[test]
    fn incomplete_heads_are_not_parsed() {
        let whole = b"HTTP/1.1 302 Found\r\nlocation:  /x \r\nContent-Length: 3\r\n\r\nabc";
        let length = whole.len() - 3;
        for end in 0..length {
            assert_eq!(parse(&whole[..end]), Ok(None), "{end}");
        }
        let head = Head { code: 302, location: Some("/x".to_owned()), content_length: Some(3) };
        assert_eq!(parse(whole), Ok(Some((head, length))));
        let bare = Head { code: 200, ..Head::default() };
        assert_eq!(parse(b"HTTP/1.0 200\n\n"), Ok(Some((bare, 14))));
    }

    #[test]
    fn invalid_responses_are_rejected() {
        for bad in [&b"SSH-2.0-x\r\n"[..], b"HTTP/2 200\r\n\r\n", b"\0"] {
            assert_eq!(parse(bad), Err("it is not HTTP/1".to_owned()));
        }
        for bad in
            [&b"HTTP/1.1\r\n\r\n"[..], b"HTTP/1.1 20\r\n\r\n", b"HTTP/1.1 abc\r\n\r\n", b"HTTP/1.1 -20 x\n\n"]
        {
            assert_eq!(parse(bad), Err("it has no status code".to_owned()));
        }
    }
}
