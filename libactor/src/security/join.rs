//! Requests for certificates. A node connects to an authority by TLS, and both sides send one message in JSON, preceded by its
//! length as `u32` in little-endian order. A node with a password needs further messages, which `with_password` describes.

#[cfg_attr(not(feature = "authority"), path = "join/no_office.rs")]
mod office;
mod with_password;

use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsStream;
use tokio_rustls::rustls::{self, ClientConfig};

pub(super) use self::office::Office;
pub use self::with_password::PasswordAttempt;
use self::with_password::PasswordStart;
#[cfg(feature = "authority")]
use super::Authority;
use super::ancestry::Ancestry;
use super::certificate::NodeKey;
use super::{
    CertifiedIdentity, NodeCertificate, NodeRole, RemoteClient, SecurityError, conventions, local, tls,
};
use crate::Advice;
use crate::limits::{CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT};
use crate::login::{Fingerprint, KeyFingerprint, Password};
use crate::net::PeerCertificate;
use crate::net::host::is_local;

/// Maximum size of a reply, in bytes.
const MAX_REPLY_BYTES: u32 = 512 << 10;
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

/// Certificate that a node has received.
#[derive(Debug)]
pub struct Joined {
    /// The certificate of the node.
    pub certificate: NodeCertificate,
    /// The authority, if the node is one as well.
    #[cfg(feature = "authority")]
    pub authority: Option<Authority>,
}

impl Joined {
    #[cfg(feature = "authority")]
    fn new(certificate: NodeCertificate, authority_key: Option<Vec<u8>>) -> Result<Self, SecurityError> {
        let restore = |key: Vec<u8>| Authority::restore(certificate.authority().to_vec(), &key);
        let restored = authority_key.map(restore).transpose()?;
        let authority = restored.map(|authority| authority.with_ancestry(certificate.ancestry.clone()));
        Ok(Self { certificate, authority })
    }

    #[cfg(not(feature = "authority"))]
    fn new(certificate: NodeCertificate, _: Option<Vec<u8>>) -> Result<Self, SecurityError> {
        Ok(Self { certificate })
    }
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
                let certificate = NodeCertificate::new(certificate, authority, key.private())?;
                return Joined::new(certificate.with_ancestry(ancestry), authority_key);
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
