//! Connections between the containers of a job.
//!
//! Every process derives the same Ed25519 key from the job's key, and signs a certificate with it. Both ends of a
//! connection use TLS, and trust only that certificate.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use api::allocation::{ALLOCATION_VARIABLE, AllocatedNode, Allocation};
use bytes::Bytes;
use protocol::job_access::{CREDENTIALS_VARIABLE, KEY_VARIABLE, find_credential};
use protocol::step_history::{HISTORY_FILE, StepHistory};
use ring::hmac;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::rustls::pki_types::{PrivateKeyDer, ServerName};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig, crypto};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use crate::StepError;
use crate::limits::{
    CONNECT_DELAY_DIVISOR, HANDSHAKE_TIMEOUT, MAX_CONNECT_DELAY, MAX_MESSAGE_BYTES, RETRY_DELAY,
};
use crate::messages::{Joined, NodeRequest};

/// The name in the certificate.
const NAME: &str = "steps.meseta";
/// The bytes of a PKCS#8 document that precede the seed of an Ed25519 key. Source: RFC 8410.
const KEY_HEADER: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
/// The byte with which a server confirms that it has accepted a client.
const WELCOME: u8 = 1;

pub(crate) type Link = TlsStream<TcpStream>;

/// Reports whether this process runs in a container of a job with steps.
pub fn is_inside_job() -> bool {
    std::env::var_os(ALLOCATION_VARIABLE).is_some()
}

/// Returns the description of the job in which this process runs.
///
/// # Errors
/// The process is not in a job with steps.
pub fn allocation() -> Result<Allocation, StepError> {
    let text = std::env::var(ALLOCATION_VARIABLE).unwrap_or_default();
    let job = serde_json::from_slice::<Allocation>(text.as_bytes()).ok();
    job.filter(|job| job.own_node < job.node_count).ok_or(StepError::OutsideJob(ALLOCATION_VARIABLE))
}

/// Returns the steps that the job of this process has started so far. Only its first node has them.
pub fn own_history() -> Option<StepHistory> {
    let sandbox = std::path::PathBuf::from(std::env::var_os(crate::core::variables::SANDBOX_VARIABLE)?);
    std::fs::File::open(sandbox.join(HISTORY_FILE)).and_then(StepHistory::read).ok()
}

/// Proves and verifies the possession of a job's key.
#[derive(Clone)]
pub(crate) struct JobKey {
    connector: TlsConnector,
    acceptor: TlsAcceptor,
}

impl JobKey {
    pub(crate) fn from_environment() -> Result<Self, StepError> {
        let stored = || {
            find_credential(
                &std::fs::read_to_string(std::env::var_os(CREDENTIALS_VARIABLE)?).ok()?,
                KEY_VARIABLE,
            )
        };
        let secret = std::env::var(KEY_VARIABLE).ok().or_else(stored).filter(|secret| !secret.is_empty());
        let key = Self::derive(&secret.ok_or(StepError::OutsideJob(CREDENTIALS_VARIABLE))?);
        key.map_err(io::Error::other).map_err(StepError::system("derive the job's certificate"))
    }

    fn derive(secret: &str) -> Result<Self, Box<dyn std::error::Error + Send + Sync>> {
        let seed = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), NAME.as_bytes());
        let document = [KEY_HEADER, seed.as_ref()].concat();
        let pair = rcgen::KeyPair::try_from(document.as_slice())?;
        let certificate = rcgen::CertificateParams::new([NAME.to_owned()])?.self_signed(&pair)?.der().clone();
        let key = PrivateKeyDer::Pkcs8(document.into());
        let mut roots = RootCertStore::empty();
        roots.add(certificate.clone())?;
        let roots = Arc::new(roots);
        #[expect(deprecated, reason = "ring is the only library of cryptography in the program")]
        let provider = Arc::new(crypto::ring::default_provider());
        let verifier =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build()?;
        let server = ServerConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier)
            .with_single_cert(vec![certificate.clone()], key.clone_key())?;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![certificate], key)?;
        client.resumption = tokio_rustls::rustls::client::Resumption::disabled();
        Ok(Self { connector: Arc::new(client).into(), acceptor: Arc::new(server).into() })
    }

    /// Admits a client that has the key.
    pub(crate) async fn accept(self, socket: TcpStream) -> io::Result<Link> {
        socket.set_nodelay(true)?;
        let mut link = timeout(HANDSHAKE_TIMEOUT, self.acceptor.accept(socket)).await??;
        link.write_u8(WELCOME).await?;
        link.flush().await?;
        Ok(link.into())
    }

    /// Connects to the server of a node, which may still be starting.
    pub(crate) async fn connect(&self, node: &AllocatedNode, patience: Duration) -> Result<Link, StepError> {
        retry(node, patience, || self.connect_once(node)).await
    }

    /// Reports the node of this container to the first node, which may still be starting.
    pub(crate) async fn join(&self, job: &Allocation, patience: Duration) -> Result<(), StepError> {
        let request = NodeRequest::Join { position: job.own_node, node: job.own.clone() };
        let attempt = || async {
            let mut link = self.connect_once(&job.first).await?;
            send(&mut link, &request).await?;
            receive::<Joined>(&mut link).await.map(drop)
        };
        retry(&job.first, patience, attempt).await
    }

    async fn connect_once(&self, node: &AllocatedNode) -> io::Result<Link> {
        let socket = TcpStream::connect((node.ip.as_str(), node.server_port)).await?;
        socket.set_nodelay(true)?;
        let name = ServerName::try_from(NAME).expect("the constant must be valid");
        let mut link = self.connector.connect(name, socket).await?;
        link.read_u8().await?;
        Ok(link.into())
    }
}

/// Repeats an exchange with a node until it succeeds, with growing delays.
async fn retry<T, F: Future<Output = io::Result<T>>>(
    node: &AllocatedNode,
    patience: Duration,
    attempt: impl Fn() -> F,
) -> Result<T, StepError> {
    let start = Instant::now();
    loop {
        let result = timeout(patience.min(HANDSHAKE_TIMEOUT), attempt()).await;
        match result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(value) => return Ok(value),
            // Invalid data means that the server has another key.
            Err(cause) if start.elapsed() >= patience || cause.kind() == io::ErrorKind::InvalidData => {
                return Err(lost(node, cause));
            }
            Err(_) => {
                sleep((start.elapsed() / CONNECT_DELAY_DIVISOR).clamp(RETRY_DELAY, MAX_CONNECT_DELAY)).await
            }
        }
    }
}

/// Describes the failure of a connection to a node.
pub(crate) fn lost(node: &AllocatedNode, cause: io::Error) -> StepError {
    let cause = match cause.kind() {
        io::ErrorKind::UnexpectedEof => io::Error::other("it has closed the connection"),
        io::ErrorKind::InvalidData => io::Error::other(format!("it belongs to another job ({cause})")),
        _ => cause,
    };
    StepError::Connection { server: format!("{} ({}, port {})", node.host, node.ip, node.server_port), cause }
}

/// An encoded message. Its clones share their memory, so a message for many nodes exists once.
#[derive(Clone)]
pub(crate) struct EncodedMessage(Bytes);

impl EncodedMessage {
    pub(crate) fn of(message: &impl Serialize) -> io::Result<Self> {
        let body = rmp_serde::to_vec_named(message).map_err(io::Error::other)?;
        let length = u32::try_from(body.len()).map_err(io::Error::other)?;
        Ok(Self([&length.to_be_bytes()[..], &body[..]].concat().into()))
    }

    pub(crate) async fn send(&self, to: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        to.write_all(&self.0).await?;
        to.flush().await
    }
}

/// Writes one message.
pub(crate) async fn send(to: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> io::Result<()> {
    EncodedMessage::of(message)?.send(to).await
}

/// Reads one message. The end of the connection is an error.
///
/// # Cancel safety
/// The connection is unusable after a cancellation.
pub(crate) async fn receive<T: DeserializeOwned>(from: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    let length = from.read_u32().await? as usize;
    if length > MAX_MESSAGE_BYTES {
        return Err(io::Error::other(format!("a message has more than {MAX_MESSAGE_BYTES} bytes")));
    }
    let mut body = vec![0; length];
    from.read_exact(&mut body).await?;
    rmp_serde::from_slice(&body).map_err(io::Error::other)
}

/// Queues a message. A closed queue means that its step or its connection has ended, which its owner reports.
pub(crate) async fn post<T>(queue: &tokio::sync::mpsc::Sender<T>, message: T) {
    let _ = queue.send(message).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn is_admitted(client: ClientConfig) -> bool {
        let (near, far) = tokio::io::duplex(1 << 16);
        let connecting = TlsConnector::from(Arc::new(client)).connect(NAME.try_into().unwrap(), near);
        let accepting = JobKey::derive("ours").unwrap().acceptor.accept(far);
        tokio::join!(connecting, accepting).1.is_ok()
    }

    #[tokio::test]
    async fn server_rejects_another_key_even_if_the_client_trusts_the_server() {
        let config = |secret| ClientConfig::clone(JobKey::derive(secret).unwrap().connector.config());
        assert!(is_admitted(config("ours")).await);
        assert!(!is_admitted(config("theirs")).await);
        let mut intruder = config("ours");
        intruder.client_auth_cert_resolver = config("theirs").client_auth_cert_resolver;
        assert!(!is_admitted(intruder).await);
    }
}
