//! Downloads by HTTP, which continue after passing errors.

use std::io::{self, ErrorKind, Read};

use http::{HeaderValue, StatusCode};
use ring::digest;
use ureq::tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem};

use super::{BUFFER_BYTES, ProcessError, count_progress};
use crate::fetcher::job::{CERTIFICATES_VARIABLE, Limits};
use crate::host::retry::{Retries, Trouble};

/// Default paths of trusted certificates. If none exists, Mozilla's list is used, which the `webpki-roots`
/// crate contains.
const SYSTEM_CERTIFICATES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];
/// Maximum number of redirects. Not in Mesos.
const MAX_REDIRECTS: u32 = 10;

/// Sends the request. Returns a reader of the response body.
pub(super) fn open(url: &str, limits: Limits) -> Result<Box<dyn Read>, ProcessError> {
    let stall_timeout = limits.stall_timeout;
    let config = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(MAX_REDIRECTS)
        // A reused connection may be closed by the server before it serves a redirect.
        .max_idle_connections(0)
        .user_agent(concat!("meseta/", env!("CARGO_PKG_VERSION")))
        .proxy(ureq::Proxy::try_from_env())
        .timeout_resolve(Some(stall_timeout))
        .timeout_connect(Some(stall_timeout))
        .timeout_recv_response(Some(stall_timeout))
        .timeout_per_read(Some(stall_timeout));
    // Always set, because a redirect may lead from `http` to `https`.
    let config = config.tls_config(
        TlsConfig::builder().root_certs(trusted_certificates().map_err(ProcessError::Http)?).build(),
    );
    let mut download = Download {
        client: ureq::Agent::new_with_config(config.build()),
        url: url.to_owned(),
        body: Box::new(io::empty()),
        version: None,
        delivered_bytes: 0,
        delivered_sum: digest::Context::new(&digest::SHA256),
        retries: Retries::new(limits.retry_time),
    };
    let connected = download.request().or_else(|error| download.recover(error));
    connected.map_err(|error| ProcessError::Http(error.to_string()))?;
    Ok(Box::new(download))
}

/// The content of a URL, read over as many connections as it takes.
struct Download {
    client: ureq::Agent,
    url: String,
    body: Box<dyn Read>,
    /// The strong `ETag` of the content. Without one, a later part could belong to another version of the file.
    version: Option<HeaderValue>,
    delivered_bytes: u64,
    delivered_sum: digest::Context,
    retries: Retries,
}

impl Download {
    /// Repeats the request until it succeeds, or the error is final.
    fn recover(&mut self, mut error: io::Error) -> io::Result<()> {
        self.body = Box::new(io::empty());
        self.retries.advance_to(self.delivered_bytes);
        loop {
            self.retries.wait(error, |_| {
                count_progress();
                Ok(())
            })?;
            match self.request() {
                Ok(()) => return Ok(()),
                Err(next) => error = next,
            }
        }
    }

    /// Requests the content that has not been delivered yet.
    fn request(&mut self) -> io::Result<()> {
        let mut request = self.client.get(&self.url);
        let version = self.version.as_ref().filter(|_| self.delivered_bytes > 0);
        if let Some(version) = version {
            request = request
                .header("range", format!("bytes={}-", self.delivered_bytes))
                .header("if-range", version);
        }
        let response = request.call().map_err(ureq::Error::into_io)?;
        let status = response.status();
        let headers = response.headers();
        if !status.is_success() {
            let message = format!("http status: {}", status.as_u16());
            return Err(match Trouble::of_response(status, headers) {
                Some(trouble) => trouble.error(message),
                None => io::Error::other(message),
            });
        }
        let is_part = status == StatusCode::PARTIAL_CONTENT;
        let etag = headers.get("etag").filter(|etag| !etag.as_bytes().starts_with(b"W/")).cloned();
        let start = format!("bytes {}-", self.delivered_bytes);
        let is_rest =
            headers.get("content-range").is_some_and(|range| range.as_bytes().starts_with(start.as_bytes()));
        if is_part && !(is_rest && etag.as_ref() == version) {
            // The next attempt requests the whole file.
            self.version = None;
            return Err(Trouble::Interrupted.error("the server has sent another part than the requested one"));
        }
        let expected = response.body().content_length();
        let mut body = CompleteBody { body: response.into_body().into_reader(), expected, read: 0 };
        if !is_part {
            self.skip_delivered(&mut body)?;
            self.version = etag;
        }
        self.body = Box::new(body);
        Ok(())
    }

    /// Reads the start of a whole response, and checks that it equals the content that has been delivered.
    fn skip_delivered(&self, body: impl Read) -> io::Result<()> {
        let mut start = body.take(self.delivered_bytes);
        let mut sum = digest::Context::new(&digest::SHA256);
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            match start.read(&mut buffer) {
                Ok(0) => break,
                Ok(count) => sum.update(&buffer[..count]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
            count_progress();
        }
        if sum.finish().as_ref() != self.delivered_sum.clone().finish().as_ref() {
            return Err(io::Error::other("the file has changed on the server during the download"));
        }
        Ok(())
    }
}

impl Read for Download {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.body.read(into) {
                Ok(count) => {
                    self.delivered_bytes += count as u64;
                    self.delivered_sum.update(&into[..count]);
                    return Ok(count);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => self.recover(error)?,
            }
        }
    }
}

/// Returns the kind of an error, also for those errors of the HTTP client that have none.
pub(crate) fn kind_of(error: &io::Error) -> ErrorKind {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<ureq::Error>()) {
        Some(ureq::Error::Timeout(_)) => ErrorKind::TimedOut,
        Some(
            ureq::Error::HostNotFound | ureq::Error::ConnectionFailed | ureq::Error::ConnectProxyFailed(_),
        ) => ErrorKind::HostUnreachable,
        Some(_) => ErrorKind::Other,
        // The standard library reports failures of name resolution only by this text.
        None if error.to_string().starts_with("failed to lookup address") => ErrorKind::HostUnreachable,
        None => error.kind(),
    }
}

pub(crate) fn trusted_certificates() -> Result<RootCerts, String> {
    let named = std::env::var(CERTIFICATES_VARIABLE).ok();
    let text = match &named {
        Some(path) => std::fs::read(path)
            .map_err(|source| ProcessError::Read { path: path.into(), source }.to_string())?,
        None => match SYSTEM_CERTIFICATES.iter().find_map(|path| std::fs::read(path).ok()) {
            Some(text) => text,
            None => return Ok(RootCerts::WebPki),
        },
    };
    let certificates: Vec<Certificate<'static>> = parse_pem(&text)
        .filter_map(|item| match item {
            Ok(PemItem::Certificate(certificate)) => Some(certificate),
            _ => None,
        })
        .collect();
    Ok(RootCerts::from(certificates))
}

/// Reader that reports an incomplete body as an error, however the connection was closed.
struct CompleteBody<R> {
    body: R,
    expected: Option<u64>,
    read: u64,
}

impl<R: Read> Read for CompleteBody<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.body.read(into)?;
        self.read += count as u64;
        match self.expected {
            Some(expected) if count == 0 && !into.is_empty() && self.read < expected => {
                let message = format!("received {} of {expected} bytes", self.read);
                Err(io::Error::new(io::ErrorKind::UnexpectedEof, message))
            }
            _ => Ok(count),
        }
    }
}
