//! Downloads by HTTP.

use std::io::{self, Read};
use std::time::Duration;

use ureq::tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem};

use super::ProcessError;

/// Environment variable with the path of trusted certificates. Source: OpenSSL.
pub(in crate::fetcher) const CERTIFICATES_VARIABLE: &str = "SSL_CERT_FILE";
/// Default paths of trusted certificates. If none exists, Mozilla's list is used, which the `webpki-roots`
/// crate contains.
const SYSTEM_CERTIFICATES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];
/// Maximum number of redirects. Not in Mesos.
const MAX_REDIRECTS: u32 = 10;

/// Sends the request. Returns a reader of the response body.
pub(super) fn open(url: &str, stall_timeout: Duration) -> Result<Box<dyn Read>, ProcessError> {
    let failed = |error: ureq::Error| ProcessError::Http(error.to_string());
    let config = ureq::Agent::config_builder()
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
    let response = ureq::Agent::new_with_config(config.build()).get(url).call().map_err(failed)?;
    let expected = response.body().content_length();
    Ok(Box::new(CompleteBody { body: response.into_body().into_reader(), expected, read: 0 }))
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
