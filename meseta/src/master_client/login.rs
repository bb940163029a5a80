//! Connections with a token: encrypted, and only to servers whose certificate is of the authority that the token names.
//! On the host of a master, a certificate from that master replaces the token.

use std::net::{TcpStream, ToSocketAddrs};
use std::sync::OnceLock;

use libactor::login::Token;
use libactor::security::NodeRole;
use libactor::security::join::{self, authority_of};
use protocol::access::messages::CLIENT;
use scheduler_driver::find_token;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{DefaultConnector, NextTimeout};
use ureq::{Agent, Error};

use super::HttpError;
use super::http::CONNECT_TIMEOUT;
use crate::runtime;

/// Kind of the server, which its certificate proves: an agent must not pose as a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    Master,
    Agent,
}

/// TLS settings with the certificate that a master of this host has issued to this process.
static CERTIFICATE: OnceLock<TlsConfig> = OnceLock::new();

/// Requests a certificate for all further connections from the master at `host:port`. Returns whether there is a new one.
/// A master issues it only to root and to its own user on its own host.
pub async fn request_certificate(address: &str) -> bool {
    let requested = async {
        let address = tokio::net::lookup_host(address).await.ok()?.next()?;
        let role = NodeRole { role: CLIENT.to_owned(), token: None, names: Vec::new(), directory: None };
        let joined = join::request(address, &role).await;
        let own =
            joined.inspect_err(|error| tracing::debug!(%error, "no certificate received")).ok()?.certificate;
        let pem = own.to_pem().into_bytes();
        let (certificate, key) = (Certificate::from_pem(&pem).ok()?, PrivateKey::from_pem(&pem).ok()?);
        Some(tls_config(own.authority(), Some(ClientCert::new_with_certs(&[certificate], key))))
    };
    CERTIFICATE.get().is_none() && requested.await.is_some_and(|tls| CERTIFICATE.set(tls).is_ok())
}

/// Login of this process, or the reason why it is invalid.
static TOKEN: OnceLock<Result<Option<Token>, String>> = OnceLock::new();

/// Uses the token of a context in place of this user's own. Call it before the first request.
pub fn use_token(text: &str) {
    TOKEN
        .get_or_init(|| text.parse().map(Some).map_err(|error| format!("the token of the context: {error}")));
}

/// Returns the token of this user, if there is one.
///
/// # Errors
/// The variable or file contains no valid token.
pub fn token() -> Result<Option<&'static Token>, HttpError> {
    let token = TOKEN.get_or_init(find_token).as_ref();
    token.map(Option::as_ref).map_err(|problem| HttpError::Login(problem.clone()))
}

/// Returns the TLS settings for the server at `host:port`, or `None` if this process has no login. Blocks.
///
/// # Errors
/// The server cannot be reached, uses no TLS, or has another authority.
pub fn tls_for(address: &str) -> Result<Option<TlsConfig>, HttpError> {
    let Some(token) = token()? else { return Ok(CERTIFICATE.get().cloned()) };
    // The token names one authority, so the first server that presents it is enough.
    static VERIFIED: OnceLock<TlsConfig> = OnceLock::new();
    if let Some(tls) = VERIFIED.get() {
        return Ok(Some(tls.clone()));
    }
    let failed = |problem: String| HttpError::Login(problem);
    let incomplete =
        || failed("the token does not name the cluster's authority; copy the whole token".to_owned());
    let fingerprint = token.fingerprint().ok_or_else(incomplete)?;
    let unknown = || HttpError::Disconnected("unknown host".to_owned());
    let resolved = address.to_socket_addrs().ok().and_then(|mut all| all.next()).ok_or_else(unknown)?;
    // A server that cannot be reached says nothing about the token.
    TcpStream::connect_timeout(&resolved, CONNECT_TIMEOUT)
        .map_err(|error| HttpError::Disconnected(error.to_string()))?;
    let authority =
        runtime::block_on(async { authority_of(resolved, fingerprint).await.map_err(std::io::Error::other) });
    let authority = authority.map_err(|error| HttpError::Disconnected(error.to_string()))?;
    Ok(Some(VERIFIED.get_or_init(|| tls_config(&authority, None)).clone()))
}

fn tls_config(authority: &[u8], own: Option<ClientCert>) -> TlsConfig {
    let roots = RootCerts::new_with_certs(&[Certificate::from_der(authority).to_owned()]);
    TlsConfig::builder().root_certs(roots).client_cert(own).build()
}

/// Prepares encrypted connections to the server at `host:port`. Returns the client and the start of all URLs.
pub fn connect(address: &str, server: Server, config: Config) -> (Agent, String) {
    let agent = Agent::with_parts(config, DefaultConnector::default(), FixedAddress(address.to_owned()));
    // The names that only the certificates of masters, or of agents, contain.
    let name = match server {
        Server::Master => "master.libactor.internal",
        Server::Agent => "agent.libactor.internal",
    };
    (agent, format!("https://{name}"))
}

/// Resolves every host name to the address of one server.
#[derive(Debug)]
struct FixedAddress(String);

impl Resolver for FixedAddress {
    fn resolve(&self, _: &Uri, config: &Config, timeout: NextTimeout) -> Result<ResolvedSocketAddrs, Error> {
        let address = format!("http://{}/", self.0).parse::<Uri>().map_err(|_| Error::HostNotFound)?;
        DefaultResolver::default().resolve(&address, config, timeout)
    }
}
