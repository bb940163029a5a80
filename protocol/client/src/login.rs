//! The login of a client. With a token, connections are encrypted, and only go to servers whose certificate
//! is of the authority that the token names. On the host of a master, a certificate from that master replaces
//! the token.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use std::{io, thread};

use access::messages::CLIENT;
use api::login::HostVoucher;
use libactor::login::{Fingerprint, Token};
use libactor::security::join::{self, authority_of};
use libactor::security::{NodeCertificate, NodeRole};
use libactor::sync::lock;
use tokio::task::JoinSet;
use tokio::time::timeout;
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};

use crate::contexts::job::EnclosingJob;
use crate::http::{CONNECT_TIMEOUT, ServerConnection};
use crate::{ConnectionError, Request, contexts};

/// Time for the masters of this host to issue a certificate, and for another server to show that it has the
/// same authority.
const LOCAL_LOGIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Kind of the server, which its certificate proves: an agent must not pose as a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Server {
    Master,
    Agent,
}

impl Server {
    /// Returns the name that only the certificates of this kind of server contain.
    pub(crate) fn name_in_certificates(self) -> &'static str {
        match self {
            Self::Master => "master.libactor.internal",
            Self::Agent => "agent.libactor.internal",
        }
    }
}

/// The means by which a client proves its identity, and verifies that of servers.
#[derive(Clone, Default)]
pub(crate) struct Login {
    token: Option<Token>,
    /// Present once the token of the enclosing job has replaced the user's login. Clones share it.
    job: Arc<OnceLock<EnclosingJob>>,
    /// Present once a server has presented the authority of the token, or has issued a certificate. Clones share it.
    trust: Arc<Mutex<Option<ClusterTrust>>>,
}

/// The source of the identity that a client has at present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LoginKind {
    /// The user's token, or no login at all.
    Configured,
    /// A certificate from a master of this host.
    Local,
    /// The token of the enclosing job.
    Job,
}

/// The settings for connections to the servers of one authority.
#[derive(Clone)]
pub(crate) struct ClusterTrust {
    pub(crate) authority: Fingerprint,
    authority_der: Vec<u8>,
    pub(crate) tls: TlsConfig,
    local: Option<LocalLogin>,
}

impl ClusterTrust {
    /// Returns the settings of a client without a certificate, for a verified authority in DER format.
    fn of_authority(authority: Vec<u8>) -> Self {
        Self {
            authority: Fingerprint::of_certificate(&authority),
            tls: tls_config(&authority, None),
            authority_der: authority,
            local: None,
        }
    }
}

/// The certificates with which another TLS client can connect as this client does.
pub struct ExportedTrust {
    /// The verified authority of the cluster, in DER format.
    pub authority: Vec<u8>,
    /// The name that only the certificates of masters contain.
    pub server_name: &'static str,
    /// The client's own certificate and its private key in PEM format, unless it has a token.
    pub certificate: Option<String>,
}

// The certificate includes its private key.
impl std::fmt::Debug for ExportedTrust {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ExportedTrust").finish_non_exhaustive()
    }
}

/// A certificate that a master of this host has issued to this process.
#[derive(Clone)]
struct LocalLogin {
    certificate: NodeCertificate,
    /// The daemons that can issue the next one.
    sources: CertificateSources,
}

#[derive(Clone)]
struct CertificateSources {
    /// Masters that may be on this host.
    issuers: BTreeSet<String>,
    /// Daemons that may vouch for this user.
    daemons: Vec<String>,
}

impl CertificateSources {
    /// Requests a certificate of the authority that one of the servers has.
    fn request(self, servers: &[String]) -> Option<ClusterTrust> {
        let first = first_certificate(self.issuers.clone(), self.daemons.clone(), servers);
        let certificate = block_on(async { timeout(LOCAL_LOGIN_TIMEOUT, first).await });
        let certificate =
            certificate.inspect_err(|error| tracing::warn!(%error, "cannot request a certificate"));
        let Ok(Ok(Some(certificate))) = certificate else {
            tracing::debug!("no master of this host has issued a certificate");
            return None;
        };
        let pem = certificate.to_pem().into_bytes();
        let own = ClientCert::new_with_certs(
            &[Certificate::from_pem(&pem).ok()?],
            PrivateKey::from_pem(&pem).ok()?,
        );
        Some(ClusterTrust {
            authority: certificate.authority_fingerprint(),
            authority_der: certificate.authority().to_vec(),
            tls: tls_config(certificate.authority(), Some(own)),
            local: Some(LocalLogin { certificate, sources: self }),
        })
    }
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").field("token", &self.token.as_ref().map(Token::id)).finish_non_exhaustive()
    }
}

impl Login {
    pub(crate) fn new(token: Option<Token>) -> Self {
        Self { token, ..Self::default() }
    }

    pub(crate) fn token(&self) -> Option<&Token> {
        self.job_token().or(self.token.as_ref())
    }

    pub(crate) fn kind(&self) -> LoginKind {
        if self.job_token().is_some() {
            LoginKind::Job
        } else if self.is_local() {
            LoginKind::Local
        } else {
            LoginKind::Configured
        }
    }

    /// Returns the token of the enclosing job, if the client uses it.
    pub(crate) fn job_token(&self) -> Option<&Token> {
        self.job.get()?.token.as_ref()
    }

    /// Switches to the token of the enclosing job, because the user's login is missing or has expired. Returns
    /// whether the login has changed.
    pub(crate) fn fall_back_to_job(&self) -> bool {
        let job = EnclosingJob::from_environment().filter(|job| job.token.is_some());
        let has_changed = job.is_some_and(|job| self.job.set(job).is_ok());
        if has_changed {
            // The user's login may be for another cluster, which must not receive the token.
            *lock(&self.trust) = None;
        }
        has_changed
    }

    /// Returns the value of the header `Authorization` for the master at an address.
    pub(crate) fn authorization(&self, address: &str) -> Option<String> {
        let Some(job) = self.job.get() else { return Some(format!("Bearer {}", self.token.as_ref()?)) };
        let token = job.token.as_ref()?;
        // The master of `meseta local` has no certificate, and runs on the same host.
        let is_own = token.fingerprint().is_some() || job.masters.iter().any(|master| master == address);
        is_own.then(|| format!("{}{token}", protocol::job_access::SCHEME))
    }

    pub(crate) fn exported_trust(&self) -> Option<ExportedTrust> {
        let trust = lock(&self.trust).clone()?;
        Some(ExportedTrust {
            authority: trust.authority_der,
            server_name: Server::Master.name_in_certificates(),
            certificate: trust.local.map(|local| local.certificate.to_pem()),
        })
    }

    /// Returns whether [`Self::log_in_locally`] has received a certificate.
    pub(crate) fn is_local(&self) -> bool {
        self.token().is_none() && lock(&self.trust).is_some()
    }

    /// Requests a certificate for all further connections, because `servers` demand a login and there is no
    /// token. Returns whether there is a certificate now.
    ///
    /// A master issues it to the users of its own host, and to those for whom a login host vouches.
    /// The masters in `known` that are
    /// on this host are asked, and all others that run here. They may belong to other clusters, so one of the
    /// servers must have the same authority.
    pub(crate) fn log_in_locally(&self, servers: &[String], known: &[String]) -> bool {
        if self.token().is_some() || servers.is_empty() {
            return false;
        }
        if self.is_local() {
            return true;
        }
        let mut issuers: BTreeSet<String> = known.iter().cloned().collect();
        issuers.extend(contexts::local::running_masters());
        issuers.retain(|issuer| !servers.contains(issuer));
        let daemons = contexts::local::system_daemons(known.iter().chain(servers));
        if let Some(trust) = (CertificateSources { issuers, daemons }).request(servers) {
            lock(&self.trust).get_or_insert(trust);
        }
        self.is_local()
    }

    /// Returns the TLS settings for the server at `host:port`, or `None` if there is no login.
    ///
    /// # Errors
    /// The server cannot be reached, uses no TLS, or has another authority.
    pub(crate) fn trust_for(&self, address: &str) -> Result<Option<ClusterTrust>, ConnectionError> {
        if self.job_token().is_some_and(|token| token.fingerprint().is_none()) {
            return Ok(None);
        }
        let known = lock(&self.trust).clone();
        // A cluster has one authority, so the first server that presents it is enough.
        let Some(token) = self.token().filter(|_| known.is_none()) else { return Ok(known) };
        let incomplete = "the token does not name the cluster's authority; copy the whole token. \
            A cluster without TLS, such as 'meseta local', has no authority: connect to it without a token";
        let fingerprint = token.fingerprint().ok_or(ConnectionError::Login(incomplete))?;
        Ok(Some(self.advance(fingerprint, pinned_trust(address, fingerprint)?)))
    }

    /// Returns the authority that the token names, if no server has presented it yet.
    pub(crate) fn unseen_authority(&self) -> Option<Fingerprint> {
        let fingerprint = self.token()?.fingerprint()?;
        lock(&self.trust).is_none().then(|| fingerprint.clone())
    }

    /// Stores an authority in DER format, which a handshake has verified against a fingerprint.
    pub(crate) fn accept_authority(&self, pinned: &Fingerprint, authority: Vec<u8>) {
        // The token of the enclosing job may have replaced the one that was pinned.
        if self.unseen_authority().as_ref() == Some(pinned) {
            self.advance(pinned, ClusterTrust::of_authority(authority));
        }
    }

    /// Returns new settings if a handshake with a server has failed because its authority has replaced `failed`.
    ///
    /// # Errors
    /// No server has presented the authority of the token yet, and [`Self::trust_for`] fails.
    pub(crate) fn trust_after_failure(
        &self,
        address: &str,
        failed: &Fingerprint,
    ) -> Result<Option<ClusterTrust>, ConnectionError> {
        let known = lock(&self.trust).clone();
        match known {
            Some(known) => Ok(self.successor_at(address, failed, known)),
            None => self.trust_for(address),
        }
    }

    fn successor_at(&self, address: &str, failed: &Fingerprint, known: ClusterTrust) -> Option<ClusterTrust> {
        if known.authority != *failed {
            return Some(known);
        }
        let mut next = pinned_trust(address, failed).ok().filter(|next| next.authority != *failed)?;
        if let Some(local) = known.local {
            next =
                local.sources.request(&[address.to_owned()]).filter(|new| new.authority == next.authority)?;
        }
        Some(self.advance(failed, next))
    }

    /// Replaces the trust in an authority, unless another thread has done so. Returns the current settings.
    fn advance(&self, from: &Fingerprint, next: ClusterTrust) -> ClusterTrust {
        let mut trust = lock(&self.trust);
        if let Some(newer) = trust.as_ref().filter(|known| known.authority != *from) {
            return newer.clone();
        }
        if let Some(token) = self.token.as_ref().filter(|_| next.authority != *from) {
            let naming = |authority: &Fingerprint| token.clone().with_fingerprint(authority.clone());
            if let Err(error) = contexts::replace_token(&naming(from), &naming(&next.authority)) {
                tracing::warn!(%error, "the saved login still names a retired authority");
            }
        }
        trust.insert(next).clone()
    }
}

/// Returns settings that trust only the authority of a server. It must have this fingerprint, or succeed one that has.
pub(crate) fn pinned_trust(
    address: &str,
    fingerprint: &Fingerprint,
) -> Result<ClusterTrust, ConnectionError> {
    let resolved = address.to_socket_addrs().ok().and_then(|mut all| all.next());
    let resolved = resolved.ok_or_else(|| disconnected("unknown host"))?;
    // The handshake would wait far longer for a host that is down.
    TcpStream::connect_timeout(&resolved, CONNECT_TIMEOUT).map_err(disconnected)?;
    let authority =
        block_on(authority_of(resolved, fingerprint)).map_err(disconnected)?.map_err(disconnected)?;
    Ok(ClusterTrust::of_authority(authority))
}

fn disconnected(problem: impl std::fmt::Display) -> ConnectionError {
    ConnectionError::Disconnected(problem.to_string())
}

/// Runs a handshake of libactor. The caller's thread may belong to a runtime already, so the handshake gets
/// a thread of its own.
fn block_on<T: Send>(future: impl Future<Output = T> + Send) -> io::Result<T> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let output = runtime.block_on(future);
        // Dropping the runtime would wait for lookups of names whose time is over.
        runtime.shutdown_background();
        Ok(output)
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("login".into()).spawn_scoped(scope, run)?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

async fn resolve(address: &str) -> Option<SocketAddr> {
    tokio::net::lookup_host(address).await.ok()?.next()
}

/// Resolves `host:port` if it belongs to this host.
async fn local_address(address: &str) -> Option<SocketAddr> {
    resolve(address).await.filter(|address| libactor::security::is_local(address.ip()))
}

async fn first_certificate(
    issuers: BTreeSet<String>,
    daemons: Vec<String>,
    servers: &[String],
) -> Option<NodeCertificate> {
    let mut attempts = JoinSet::new();
    for issuer in issuers {
        let servers = servers.to_vec();
        attempts
            .spawn(async move { request_certificate(local_address(&issuer).await?, None, servers).await });
    }
    for daemon in daemons {
        let servers = servers.to_vec();
        attempts.spawn(async move {
            let voucher = tokio::task::spawn_blocking(move || request_voucher(&daemon)).await.ok()??;
            request_certificate(voucher.master, Some(voucher.token.parse().ok()?), servers).await
        });
    }
    loop {
        if let Ok(Some(login)) = attempts.join_next().await? {
            return Some(login);
        }
    }
}

fn request_voucher(daemon: &str) -> Option<HostVoucher> {
    let request = Request::post(api::login::HOST, &api::Empty {});
    let response = ServerConnection::without_login(daemon).exchange(&request).ok()?;
    let voucher = response.accepted().and_then(|response| response.json());
    voucher.inspect_err(|error| tracing::debug!(daemon, %error, "no voucher received")).ok()
}

async fn request_certificate(
    issuer: SocketAddr,
    token: Option<Token>,
    servers: Vec<String>,
) -> Option<NodeCertificate> {
    let role =
        NodeRole { role: CLIENT.to_owned(), token, password: None, names: Vec::new(), directory: None };
    let certificate = match join::request(issuer, &role).await {
        Ok(joined) => joined.certificate,
        Err(error) => {
            tracing::debug!(%issuer, %error, "no certificate received");
            return None;
        }
    };
    let mut checks = JoinSet::new();
    for server in servers {
        let fingerprint = Fingerprint::of_certificate(certificate.authority());
        checks.spawn(async move { authority_of(resolve(&server).await?, &fingerprint).await.ok() });
    }
    while !matches!(checks.join_next().await?, Ok(Some(_))) {}
    Some(certificate)
}

fn tls_config(authority: &[u8], own: Option<ClientCert>) -> TlsConfig {
    let roots = RootCerts::new_with_certs(&[Certificate::from_der(authority).to_owned()]);
    net_client::blocking::tls_builder().root_certs(roots).client_cert(own).build()
}
