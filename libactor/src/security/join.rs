//! Requests for certificates. A node connects to an authority by TLS, and both sides send one message in JSON, preceded by its
//! length as `u32` in little-endian order. A node with a password needs further messages, which `with_password` describes.

mod with_password;

use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsStream;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{self, ClientConfig};

pub use self::with_password::PasswordAttempt;
use self::with_password::PasswordStart;
use super::ancestry::Ancestry;
use super::authority::{Subject, fingerprint_of};
use super::certificate::{NodeKey, names_host, verify_issuer};
use super::{
    Authority, CertifiedIdentity, NodeCertificate, NodeRole, RemoteClient, SecurityError, conventions, local,
    tls,
};
use crate::limits::{CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT};
use crate::login::password::Side;
use crate::login::{Fingerprint, KeyFingerprint, Password};
use crate::net::PeerCertificate;
use crate::net::host::{is_local, is_remote};
use crate::{Advice, Time};

/// Maximum size of a request, in bytes.
const MAX_REQUEST_BYTES: u32 = 64 << 10;
/// Maximum size of a reply, in bytes.
const MAX_REPLY_BYTES: u32 = 512 << 10;
/// Maximum number of host names and addresses in a certificate.
const MAX_NAMES: usize = 32;
/// Maximum number of authorities that a node asks because one refers to another.
const MAX_REFERRALS: usize = 3;

/// Request for a certificate.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JoinRequest {
    /// Role that the node wants to have.
    pub role: String,
    /// Token that an operator has given to the node.
    pub token: Option<String>,
    /// Host names and IP addresses of the node.
    pub names: Vec<String>,
    /// Public key of the node: a point of P-256 without compression.
    public_key: Vec<u8>,
    /// Present if the node logs in with a password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    password: Option<PasswordStart>,
}

impl JoinRequest {
    /// Returns the fingerprint of the key for which the node requests a certificate.
    pub fn key(&self) -> KeyFingerprint {
        fingerprint_of(&self.public_key)
    }
}

/// Decision about a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admitted {
    /// The node gets a certificate.
    Yes {
        /// Role of the node.
        role: String,
        /// Name of the person or program that uses the node.
        principal: Option<String>,
        /// ID of the login with which the node joins. The certificate is rejected when the login is no longer valid.
        login: Option<String>,
        /// Whether the node becomes an authority as well.
        is_authority: bool,
    },
    /// Another node decides, at this `host:port`.
    Elsewhere(String),
    /// The node is rejected, with a reason and a remedy.
    No(String),
    /// No decision is possible yet, for this reason. The node tries again.
    Later(String),
}

/// Names that a node wants to have in its certificate.
#[derive(Clone, Debug)]
pub struct NameRequest {
    /// Role in the certificate.
    pub role: String,
    /// Fingerprint of the node's public key.
    pub key: KeyFingerprint,
    /// Address from which the node has connected. Its certificate contains it in any case.
    pub source: IpAddr,
    /// Host names, and IP addresses of other hosts.
    pub names: Vec<String>,
}

impl NameRequest {
    /// Whether an address belongs to the host from which the node has connected.
    pub fn is_from(&self, ip: IpAddr) -> bool {
        ip.to_canonical() == self.source || (is_local(ip) && is_local(self.source))
    }
}

/// A name that a node does not get, because it belongs to another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedName {
    /// The host name or IP address.
    pub name: String,
    /// Reason for the logs of both sides.
    pub reason: String,
}

/// A node that wants to replace a certificate of a retired authority. Whoever has the retired key can forge such a
/// certificate, so it only proves that the node has the private key for `identity.key`.
#[derive(Clone, Debug)]
pub struct ReturningNode {
    /// The identity that the certificate claims.
    pub identity: CertifiedIdentity,
    /// Whether the certificate is from the authority that was retired last.
    pub is_of_last_authority: bool,
    /// Address from which the node has connected.
    pub source: SocketAddr,
}

/// Decides who gets a certificate.
pub trait Admission: Send + Sync + 'static {
    /// Decides about a request. Nodes that renew their certificate are admitted without this decision.
    fn admit(
        &self,
        request: JoinRequest,
        client: RemoteClient,
    ) -> Pin<Box<dyn Future<Output = Admitted> + Send>>;

    /// Returns the password with which a principal can join. By default, none has one.
    fn password_of(&self, principal: &str) -> Option<Password> {
        let _ = principal;
        None
    }

    /// Decides about a request with a password. It is also called for wrong passwords, so that it can limit guesses.
    fn admit_with_password(
        &self,
        request: JoinRequest,
        client: RemoteClient,
        attempt: PasswordAttempt,
    ) -> Pin<Box<dyn Future<Output = Admitted> + Send>> {
        let _ = (request, client, attempt);
        Box::pin(std::future::ready(Admitted::No("this cluster accepts no passwords".to_owned())))
    }

    /// Decides whether a node keeps its identity although its authority is retired. By default, it must join again.
    fn readmit(&self, node: ReturningNode) -> Pin<Box<dyn Future<Output = Admitted> + Send>> {
        let reason = format!("the certificate of node {} is from a retired authority", node.identity.node);
        Box::pin(std::future::ready(Admitted::No(reason)))
    }

    /// Returns those of the names that the node may not have, also when it renews its certificate. After an error, the node
    /// tries again. By default, a node may have every name.
    fn check_names(&self, request: NameRequest) -> Pin<Box<dyn Future<Output = NameCheck> + Send>> {
        let _ = request;
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
}

/// Refused names, or the reason why they cannot be checked.
pub type NameCheck = Result<Vec<RefusedName>, String>;

#[derive(Serialize, Deserialize)]
pub(crate) enum JoinReply {
    Granted {
        certificate: Vec<u8>,
        authority: Vec<u8>,
        authority_key: Option<Vec<u8>>,
        refused: Vec<RefusedName>,
        ancestry: Ancestry,
    },
    Elsewhere(String),
    Rejected(String),
    Unavailable(String),
    /// The second message of an exchange, only for a request with a password.
    PasswordStep(Vec<u8>),
}

/// What a node has shown besides its request.
enum Evidence<'a> {
    /// The certificate with which it has connected, if any.
    Certificate(Option<CertificateDer<'a>>),
    Password(PasswordAttempt),
}

/// An authority that serves requests.
pub(super) struct Office {
    pub(super) authority: Arc<Authority>,
    pub(super) admission: Arc<dyn Admission>,
    /// Lifetime of the certificates that it issues.
    pub(super) lifetime: Duration,
}

impl Office {
    /// Handles the request of a connected node.
    pub(super) async fn serve(
        &self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        client: RemoteClient,
        certificate: Option<CertificateDer<'_>>,
        own: Option<&NodeCertificate>,
        now: Time,
    ) -> Result<(), SecurityError> {
        let mut request: JoinRequest = receive(&mut stream, MAX_REQUEST_BYTES).await?;
        let Some(start) = request.password.take() else {
            let reply = self.decide(request, client, Evidence::Certificate(certificate), own, now).await;
            return send(&mut stream, &reply).await;
        };
        let (attempt, key) = self.check_password(&mut stream, start).await?;
        let reply = self.decide(request, client, Evidence::Password(attempt), own, now).await;
        send(&mut stream, &reply).await?;
        // After a rejection, the proof would confirm a guess that the admission has refused to check.
        if matches!(reply, JoinReply::Granted { .. }) {
            send(&mut stream, &key.proof(Side::Authority)).await?;
        }
        Ok(())
    }

    async fn admit_new(
        &self,
        request: JoinRequest,
        client: RemoteClient,
        attempt: Option<PasswordAttempt>,
    ) -> Admitted {
        // The certificate may be from a retired authority.
        let client = RemoteClient { certificate: None, ..client };
        match attempt {
            Some(attempt) => self.admission.admit_with_password(request, client, attempt).await,
            None => self.admission.admit(request, client).await,
        }
    }

    async fn admit_again(
        &self,
        identity: CertifiedIdentity,
        certificate: &CertificateDer<'_>,
        source: SocketAddr,
    ) -> Admitted {
        let is_of = |authority: &[u8]| verify_issuer(certificate, authority, identity.from).is_ok();
        if is_of(self.authority.certificate()) {
            let CertifiedIdentity { role, principal, .. } = identity;
            return Admitted::Yes { role, principal, login: None, is_authority: false };
        }
        let last = self.authority.ancestry.predecessors.last();
        let is_of_last_authority = last.is_some_and(|last| is_of(&last.certificate));
        self.admission.readmit(ReturningNode { identity, is_of_last_authority, source }).await
    }

    async fn decide(
        &self,
        request: JoinRequest,
        client: RemoteClient,
        evidence: Evidence<'_>,
        own: Option<&NodeCertificate>,
        now: Time,
    ) -> JoinReply {
        let (certificate, attempt) = match evidence {
            Evidence::Certificate(certificate) => (certificate, None),
            Evidence::Password(attempt) => (None, Some(attempt)),
        };
        let source = client.address.ip().to_canonical();
        let requested = request.names.clone();
        let public_key = request.public_key.clone();
        // A node that joins with another login gets another name, or revoking that login would have no effect.
        let renewed = client.certificate.clone().zip(certificate);
        let renewed = renewed.filter(|(own, _)| request.token.is_none() && own.role == request.role);
        // Others recognize a node by its key, so a node with another key must be admitted like a new one.
        let renewed = renewed.filter(|(own, _)| own.key == request.key());
        let admitted = match &renewed {
            Some((identity, certificate)) => {
                self.admit_again(identity.clone(), certificate, client.address).await
            }
            None => self.admit_new(request, client, attempt).await,
        };
        let (role, principal, login, is_authority) = match admitted {
            Admitted::Yes { role, principal, login, is_authority } => (role, principal, login, is_authority),
            Admitted::Elsewhere(address) => return JoinReply::Elsewhere(address),
            Admitted::No(reason) => return JoinReply::Rejected(reason),
            Admitted::Later(reason) => return JoinReply::Unavailable(reason),
        };
        let mut names =
            NameRequest { role: role.clone(), key: fingerprint_of(&public_key), source, names: requested };
        if login.is_some() {
            // A node that joins with a login is a client and serves no HTTPS. Its peers only check the address
            // at which it listens, so it needs no host names.
            names.names.retain(|name| name.parse::<IpAddr>().is_ok());
        }
        if let Some((_, certificate)) = &renewed {
            names.names.retain(|name| may_keep(name, source, certificate));
        }
        // An authority issues its own certificates, with the names that it wants.
        let checked = if is_authority { Ok(Vec::new()) } else { self.refuse_names(&mut names, own).await };
        let refused = match checked {
            Ok(refused) => refused,
            Err(reason) => return JoinReply::Unavailable(reason),
        };
        let subject = Subject {
            role: &role,
            principal: principal.as_deref(),
            login: login.as_deref(),
            node: renewed.as_ref().map(|(identity, _)| identity.node.as_str()),
            names: &names.names,
        };
        match self.authority.issue(&subject, &public_key, now, self.lifetime) {
            Ok(certificate) => {
                // An operator needs this name to revoke a host that is no longer at hand.
                let node = CertifiedIdentity::of_certificate(&certificate.as_slice().into())
                    .map(|identity| identity.node);
                tracing::info!(%source, role, principal, node, "certificate issued");
                let authority_key = is_authority.then(|| self.authority.key());
                let authority = self.authority.certificate().to_vec();
                let ancestry = self.authority.ancestry.clone();
                JoinReply::Granted { certificate, authority, authority_key, refused, ancestry }
            }
            Err(error) => JoinReply::Rejected(error.to_string()),
        }
    }

    /// Removes the names that a node may not have, adds its address, and returns the removed ones.
    ///
    /// # Errors
    /// The owners of the names are not known yet.
    async fn refuse_names(&self, request: &mut NameRequest, own: Option<&NodeCertificate>) -> NameCheck {
        let source = request.source.to_string();
        let own = own.filter(|_| is_remote(request.source));
        let names = &mut request.names;
        names.sort();
        names.dedup();
        names.truncate(MAX_NAMES - 1);
        let mut refused = Vec::new();
        names.retain(|name| match refusal(name, own) {
            _ if *name == source => false,
            None => true,
            Some(reason) => {
                refused.push(RefusedName { name: name.clone(), reason: reason.to_owned() });
                false
            }
        });
        let mut others = request.clone();
        others.names.retain(|name| !name.parse().is_ok_and(|ip| request.is_from(ip)));
        if !others.names.is_empty() {
            refused.extend(self.admission.check_names(others).await?);
        }
        request.names.retain(|name| !refused.iter().any(|refused| refused.name == *name));
        request.names.push(source);
        for RefusedName { name, reason } in &refused {
            let NameRequest { role, source, .. } = request;
            tracing::warn!(%source, role, name, reason, "certificate issued without a requested name");
        }
        Ok(refused)
    }
}

/// Returns why no certificate for another node can have this name. HTTPS clients must not mistake the node for the authority,
/// whose certificate is `own` if the node is on another host, or for many hosts.
fn refusal(name: &str, own: Option<&NodeCertificate>) -> Option<&'static str> {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    if name.ends_with(conventions::RESERVED_DOMAIN) || name.contains('*') {
        return Some("the name is reserved");
    }
    let is_own = own.is_some_and(|own| names_host(&own.certificate, &name));
    is_own.then_some("it belongs to the node that issues the certificate")
}

/// Whether a node that renews its certificate keeps a name: its certificate has it, or it is the node's current address.
fn may_keep(name: &str, source: IpAddr, certificate: &CertificateDer<'_>) -> bool {
    name.parse() == Ok(source) || names_host(certificate, name)
}

/// Certificate that a node has received.
#[derive(Debug)]
pub struct Joined {
    /// The certificate of the node.
    pub certificate: NodeCertificate,
    /// The authority, if the node is one as well.
    pub authority: Option<Authority>,
}

/// Requests a certificate from the authority at an address, for a new key.
///
/// # Errors
/// The authority cannot be reached or trusted, or has rejected the request.
pub async fn request(address: SocketAddr, node: &NodeRole) -> Result<Joined, SecurityError> {
    request_for(address, node, &NodeKey::generate()?, None).await
}

/// Requests the replacement of a certificate from its authority, or from a successor of that authority.
///
/// # Errors
/// As for [`request`].
pub async fn replace(
    address: SocketAddr,
    node: &NodeRole,
    own: &NodeCertificate,
) -> Result<Joined, SecurityError> {
    request_for(address, node, &NodeKey::restore(&own.key)?, Some(own)).await
}

/// Requests a certificate for a key. A node with a certificate renews it.
pub(super) async fn request_for(
    address: SocketAddr,
    node: &NodeRole,
    key: &NodeKey,
    own: Option<&NodeCertificate>,
) -> Result<Joined, SecurityError> {
    let mut address = address;
    for _ in 0..MAX_REFERRALS {
        let request = JoinRequest {
            role: node.role.clone(),
            token: node.token.as_ref().filter(|_| own.is_none()).map(ToString::to_string),
            names: node.names.clone(),
            public_key: key.public(),
            password: None,
        };
        let exchange = exchange(address, node, own, &request);
        let within = CONNECT_TIMEOUT + HANDSHAKE_TIMEOUT;
        match timeout(within, exchange).await.map_err(|_| connection(address, "no response in time"))?? {
            JoinReply::Granted { certificate, authority, authority_key, refused, ancestry } => {
                log_refused(&refused);
                let restored =
                    authority_key.map(|key| Authority::restore(authority.clone(), &key)).transpose()?;
                let certificate = NodeCertificate::new(certificate, authority, key.private())?;
                let authority = restored.map(|authority| authority.with_ancestry(ancestry.clone()));
                return Ok(Joined { certificate: certificate.with_ancestry(ancestry), authority });
            }
            JoinReply::Elsewhere(other) => {
                let resolved = tokio::net::lookup_host(&other).await;
                let resolved = resolved.ok().and_then(|mut all| all.next());
                address = resolved
                    .ok_or_else(|| connection(address, &format!("refers to {other}, which is unknown")))?;
            }
            JoinReply::Rejected(reason) => return Err(SecurityError::Rejected(reason)),
            JoinReply::Unavailable(reason) => return Err(connection(address, &reason)),
            JoinReply::PasswordStep(_) => return Err(connection(address, "sent an unexpected reply")),
        }
    }
    Err(connection(address, "too many referrals"))
}

fn log_refused(refused: &[RefusedName]) {
    for RefusedName { name, reason } in refused {
        tracing::warn!(
            name,
            reason,
            "the certificate of this node lacks a name: clients cannot use it for HTTPS, and peers reject a node that \
             advertises it as its address"
        );
    }
}

/// Returns the certificate of the authority to which the node at an address belongs, in DER format.
///
/// # Errors
/// The node cannot be reached, or its authority neither has this fingerprint nor succeeds one that has.
pub async fn authority_of(address: SocketAddr, fingerprint: &Fingerprint) -> Result<Vec<u8>, SecurityError> {
    let stream = shake_hands(address, tls::JOIN, Some(fingerprint)).await?;
    let authority = stream.get_ref().1.peer_certificates().and_then(<[_]>::last);
    authority.map(|authority| authority.to_vec()).ok_or_else(|| connection(address, "sent no certificate"))
}

/// Returns the configuration of an HTTPS client that accepts only nodes whose authority has this fingerprint. After a
/// handshake, the last certificate of the server is that authority.
///
/// A node proves the predecessors of its authority only to [`authority_of`], so call that after a failed handshake.
///
/// # Errors
/// The cryptographic provider does not support TLS 1.3.
pub fn pinned_client_config(fingerprint: &Fingerprint) -> Result<ClientConfig, rustls::Error> {
    Ok(tls::pinned_client(Some(fingerprint.to_string()))?.with_no_client_auth())
}

/// Returns the fingerprint of the key that the node at an address has, whichever authority has certified it.
///
/// # Errors
/// The node cannot be reached.
pub async fn key_of(address: SocketAddr) -> Result<KeyFingerprint, SecurityError> {
    Ok(inspect(address).await?.identity.key)
}

/// Returns the certificate of the node at an address, of any authority. The node then checks whether its authority
/// has been replaced.
pub(crate) async fn inspect(address: SocketAddr) -> Result<PeerCertificate, SecurityError> {
    let stream = shake_hands(address, tls::CHECK, None).await?;
    PeerCertificate::of(&stream).ok_or_else(|| connection(address, "sent no certificate"))
}

async fn shake_hands(
    address: SocketAddr,
    protocol: &[u8],
    trusted: Option<&Fingerprint>,
) -> Result<TlsStream<TcpStream>, SecurityError> {
    let failed = |error: std::io::Error| connection(address, &tls::describe(&error));
    let handshake = async {
        let stream = TcpStream::connect(address).await?;
        tls::connect_to_join(stream, protocol, tls::NODE_NAME, trusted.map(ToString::to_string), None).await
    };
    let within = CONNECT_TIMEOUT + HANDSHAKE_TIMEOUT;
    let stream = timeout(within, handshake).await.map_err(|_| connection(address, "no response in time"))?;
    stream.map_err(failed)
}

fn connection(address: SocketAddr, problem: &str) -> SecurityError {
    SecurityError::Connection(format!("{address}: {problem}"))
}

async fn exchange(
    address: SocketAddr,
    node: &NodeRole,
    own: Option<&NodeCertificate>,
    request: &JoinRequest,
) -> Result<JoinReply, SecurityError> {
    if let Some(password) = node.password.as_ref().filter(|_| own.is_none() && node.token.is_none()) {
        return with_password::exchange(address, password, request).await;
    }
    let failed = |error: std::io::Error| connection(address, &tls::describe(&error));
    let known = own.map(|own| conventions::fingerprint(own.authority()));
    let fingerprint = known.or_else(|| node.token.as_ref()?.fingerprint().map(ToString::to_string));
    let stream = TcpStream::connect(address).await.map_err(failed)?;
    if fingerprint.is_none() && !local::is_trusted_listener(address) {
        let problem = match node.token {
            Some(_) => "the token does not name the cluster's authority; copy the whole token".to_owned(),
            None => format!("this node needs a token to join; {}", Advice::current().token_source),
        };
        return Err(SecurityError::Rejected(format!("{address}: {problem}")));
    }
    let stream = tls::connect_to_join(stream, tls::JOIN, tls::AUTHORITY_NAME, fingerprint, own).await;
    let mut stream = stream.map_err(failed)?;
    send(&mut stream, request).await?;
    receive(&mut stream, MAX_REPLY_BYTES).await
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> Result<(), SecurityError> {
    let failed = |error: &dyn ToString| SecurityError::Connection(error.to_string());
    let message = serde_json::to_vec(message).map_err(|error| failed(&error))?;
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX).to_le_bytes();
    let written = async {
        stream.write_all(&[&length[..], &message].concat()).await?;
        stream.flush().await
    };
    written.await.map_err(|error| failed(&error))
}

async fn receive<T: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
    max_bytes: u32,
) -> Result<T, SecurityError> {
    let failed = |error: &dyn ToString| SecurityError::Connection(error.to_string());
    let length = stream.read_u32_le().await.map_err(|error| failed(&error))?;
    if length > max_bytes {
        return Err(failed(&"the message is too long"));
    }
    let mut message = vec![0; length as usize];
    stream.read_exact(&mut message).await.map_err(|error| failed(&error))?;
    serde_json::from_slice(&message).map_err(|error| failed(&error))
}

#[cfg(test)]
mod tests;
