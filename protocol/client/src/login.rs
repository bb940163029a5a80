//! Connections with a token: encrypted, and only to servers whose certificate is of the authority that the token names.
//! On the host of a master, a certificate from that master replaces the token.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs, UdpSocket};
use std::sync::OnceLock;
use std::time::Duration;

use access::messages::CLIENT;
use libactor::login::{Fingerprint, Token};
use libactor::security::join::{self, authority_of};
use libactor::security::{NodeCertificate, NodeRole};
use scheduler_driver::find_token;
use tokio::task::JoinSet;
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

/// Time for the masters of this host to issue a certificate, and for another server to show that it has the same authority.
const LOCAL_LOGIN_TIMEOUT: Duration = Duration::from_secs(5);

/// A certificate that a master of this host has issued to this process.
struct LocalLogin {
    certificate: NodeCertificate,
    tls: TlsConfig,
}

static LOCAL_LOGIN: OnceLock<LocalLogin> = OnceLock::new();

/// Returns the certificate that [`log_in_locally`] has received.
pub fn local_certificate() -> Option<&'static NodeCertificate> {
    LOCAL_LOGIN.get().map(|login| &login.certificate)
}

/// Requests a certificate for all further connections, because `servers` demand a login and this process has no token. Returns
/// whether there is a new one.
///
/// A master issues it only to root and to its own user on its own host. The masters in `known` that are on this host are asked, and
/// all others that run here. They may belong to other clusters, so one of the servers must have the same authority.
pub async fn log_in_locally(servers: &[String], known: &[String]) -> bool {
    if LOCAL_LOGIN.get().is_some() || !matches!(token(), Ok(None)) {
        return false;
    }
    let mut issuers: BTreeSet<String> = known.iter().cloned().collect();
    issuers.extend(crate::contexts::local::running_masters());
    issuers.retain(|issuer| !servers.contains(issuer));
    let mut attempts = JoinSet::new();
    for issuer in issuers {
        attempts.spawn(request_certificate(issuer, servers.to_vec()));
    }
    let first = async {
        while let Some(attempt) = attempts.join_next().await {
            if let Ok(Some(login)) = attempt {
                return LOCAL_LOGIN.set(login).is_ok();
            }
        }
        false
    };
    tokio::time::timeout(LOCAL_LOGIN_TIMEOUT, first).await.unwrap_or(false)
}

/// Prepares the login of a scheduler at masters of which none is on this host. A driver asks only the masters that it is given.
pub async fn certificate_for_driver(masters: &[String]) -> Option<&'static NodeCertificate> {
    if !matches!(token(), Ok(None)) {
        return None;
    }
    let is_any_local = async {
        for master in masters {
            if local_address(master).await.is_some() {
                return true;
            }
        }
        false
    };
    if tokio::time::timeout(CONNECT_TIMEOUT, is_any_local).await.unwrap_or(false) {
        return None;
    }
    log_in_locally(masters, &[]).await;
    local_certificate()
}

async fn resolve(address: &str) -> Option<SocketAddr> {
    tokio::net::lookup_host(address).await.ok()?.next()
}

/// Resolves `host:port` if it belongs to this host.
async fn local_address(address: &str) -> Option<SocketAddr> {
    resolve(address).await.filter(|address| UdpSocket::bind((address.ip(), 0)).is_ok())
}

async fn request_certificate(issuer: String, servers: Vec<String>) -> Option<LocalLogin> {
    let role = NodeRole { role: CLIENT.to_owned(), token: None, names: Vec::new(), directory: None };
    let joined = join::request(local_address(&issuer).await?, &role).await;
    let certificate = joined
        .inspect_err(|error| tracing::debug!(issuer, %error, "no certificate received"))
        .ok()?
        .certificate;
    let mut checks = JoinSet::new();
    for server in servers {
        let fingerprint = Fingerprint::of_certificate(certificate.authority());
        checks.spawn(async move { authority_of(resolve(&server).await?, &fingerprint).await.ok() });
    }
    while !matches!(checks.join_next().await?, Ok(Some(_))) {}
    let pem = certificate.to_pem().into_bytes();
    let own =
        ClientCert::new_with_certs(&[Certificate::from_pem(&pem).ok()?], PrivateKey::from_pem(&pem).ok()?);
    Some(LocalLogin { tls: tls_config(certificate.authority(), Some(own)), certificate })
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
    let Some(token) = token()? else { return Ok(LOCAL_LOGIN.get().map(|login| login.tls.clone())) };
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
