//! Configuration and handshakes of TLS.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::client::{Resumption, WantsClientCert, WebPkiServerVerifier};
use tokio_rustls::rustls::crypto::verify_tls13_signature;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{
    self, CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, ServerConfig,
    SignatureScheme,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::ancestry::descends_from;
use super::certificate::{invalid, names_host, verify_issuer};
use super::conventions::{RESERVED_DOMAIN, provider};
use super::{CertifiedIdentity, NodeCertificate, SecurityError};
use crate::net::{PeerCertificate, Transport};
use crate::{Advice, Time};

/// DNS name in the certificates of all nodes. Peers check it instead of the address, which can change.
pub(super) const NODE_NAME: &str = "node.libactor.internal";
/// DNS name in the certificates of authorities. Nodes check it before they send a token to one.
pub(super) const AUTHORITY_NAME: &str = "certificate-authority.libactor.internal";
/// Names of the protocols between nodes, for ALPN.
const FRAMES: &[u8] = b"libactor/1";
pub(super) const CHECK: &[u8] = b"libactor-check/1";
pub(super) const JOIN: &[u8] = b"libactor-join/1";
const HTTP: &[u8] = b"http/1.1";
/// Number of peers whose sessions a node can resume, which is faster than a complete handshake. Each takes about 2 KiB.
const RESUMABLE_SESSIONS: usize = 16_384;

/// Protocol within a TLS connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// Messages between nodes.
    Frames,
    /// Requests for certificates.
    Join,
    /// Only the handshake: the client inspects the certificate of this node.
    Check,
    Http,
}

/// Certificate for HTTPS clients that do not know the cluster's authority.
#[derive(Clone)]
pub struct HttpsCertificate {
    key: Arc<CertifiedKey>,
}

impl HttpsCertificate {
    /// Combines a chain of certificates with its private key, all in DER format.
    ///
    /// # Errors
    /// The key is not valid, or does not belong to the certificate.
    pub fn new(chain: Vec<Vec<u8>>, key: Vec<u8>) -> Result<Self, SecurityError> {
        let chain = chain.into_iter().map(CertificateDer::from).collect();
        let key = PrivateKeyDer::try_from(key).map_err(invalid)?;
        let key = CertifiedKey::from_der(chain, key, &provider()).map_err(invalid)?;
        Ok(Self { key: Arc::new(key) })
    }
}

impl fmt::Debug for HttpsCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HttpsCertificate")
    }
}

/// An encrypted connection, with what it proves about the peer.
pub(crate) struct Secured {
    pub(crate) stream: TlsStream<Transport>,
    pub(crate) protocol: Protocol,
    /// Certificate of the peer, if it has presented one.
    pub(crate) peer: Option<PeerCertificate>,
}

/// TLS with the certificate of a node.
pub(crate) struct Tls {
    /// Has a clone for each open connection whose peer this configuration trusts.
    pub(crate) confirmed: Arc<()>,
    pub(crate) certificate: NodeCertificate,
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl Tls {
    pub(super) fn new(
        certificate: NodeCertificate,
        https: Option<&HttpsCertificate>,
    ) -> Result<Self, SecurityError> {
        let mut roots = RootCertStore::empty();
        roots.add(certificate.authority.clone()).map_err(invalid)?;
        let mut client_roots = roots.clone();
        for predecessor in certificate.ancestry.predecessors.iter().rev() {
            client_roots.add(predecessor.certificate.clone().into()).map_err(invalid)?;
        }
        let chain = vec![certificate.certificate.clone(), certificate.authority.clone()];
        let own = CertifiedKey::from_der(chain.clone(), certificate.private_key().into(), &provider());
        let mut own = own.map_err(invalid)?;
        let mut join = own.clone();
        join.cert.splice(1..1, certificate.ancestry.succession());
        own.cert.extend(certificate.ancestry.issuers.iter().cloned().map(CertificateDer::from));
        let keys = ServerKeys {
            own: Arc::new(own),
            join: Arc::new(join),
            https: https.map(|certificate| certificate.key.clone()),
        };
        let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(client_roots), provider());
        let clients = clients.allow_unauthenticated().build().map_err(invalid)?;
        // Browsers and tools of operators may not support version 1.3.
        let server = ServerConfig::builder_with_provider(provider());
        let server = server.with_protocol_versions(&[&TLS13, &TLS12]).map_err(invalid)?;
        let mut server = server.with_client_cert_verifier(clients).with_cert_resolver(Arc::new(keys));
        server.alpn_protocols = [FRAMES, JOIN, CHECK, HTTP].map(<[u8]>::to_vec).into();
        server.ticketer = rustls::crypto::ring::Ticketer::new().map_err(invalid)?;
        server.send_tls13_tickets = 1;
        let client = ClientConfig::builder_with_provider(provider());
        let client = client.with_protocol_versions(&[&TLS13]).map_err(invalid)?.with_root_certificates(roots);
        let mut client =
            client.with_client_auth_cert(chain, certificate.private_key().into()).map_err(invalid)?;
        client.alpn_protocols = vec![FRAMES.to_vec()];
        client.resumption = Resumption::in_memory_sessions(RESUMABLE_SESSIONS);
        let acceptor = Arc::new(server).into();
        let connector = Arc::new(client).into();
        Ok(Self { confirmed: Arc::default(), certificate, acceptor, connector })
    }

    /// Performs the handshake of an accepted connection at this time.
    pub(crate) async fn accept(&self, stream: Transport, now: Time) -> io::Result<Secured> {
        let stream = self.acceptor.accept(stream).await?;
        let protocol = match stream.get_ref().1.alpn_protocol() {
            Some(FRAMES) => Protocol::Frames,
            Some(JOIN) => Protocol::Join,
            Some(CHECK) => Protocol::Check,
            _ => Protocol::Http,
        };
        let peer = identify(stream.get_ref().1.peer_certificates(), now)?;
        // A certificate of a retired authority is only good for requesting its replacement.
        if protocol != Protocol::Join
            && self.has_predecessors()
            && peer.as_ref().is_some_and(|peer| !self.trusts(peer))
        {
            return Err(io::Error::other("the certificate of the peer is from a retired authority"));
        }
        Ok(Secured { stream: stream.into(), protocol, peer })
    }

    /// Reports whether the authority of this node has replaced another one.
    pub(crate) fn has_predecessors(&self) -> bool {
        !self.certificate.ancestry.predecessors.is_empty()
    }

    /// Reports whether the authority of this node has issued a certificate, which may have expired since.
    pub(crate) fn trusts(&self, peer: &PeerCertificate) -> bool {
        verify_issuer(&peer.der, &self.certificate.authority, peer.identity.from).is_ok()
    }

    /// Performs the handshake for HTTPS with another node.
    #[cfg(feature = "http")]
    pub(crate) async fn connect_https(&self, stream: TcpStream, now: Time) -> io::Result<Secured> {
        let stream = Transport::Tcp(stream);
        let mut config = ClientConfig::clone(self.connector.config());
        config.alpn_protocols = vec![HTTP.to_vec()];
        config.resumption = Resumption::disabled();
        let stream = TlsConnector::from(Arc::new(config)).connect(server_name(NODE_NAME), stream).await?;
        let peer = identify(stream.get_ref().1.peer_certificates(), now)?;
        Ok(Secured { stream: stream.into(), protocol: Protocol::Http, peer })
    }

    /// Performs the handshake with another node, whose certificate must be of the same authority and valid at this time.
    pub(crate) async fn connect(&self, stream: Transport, now: Time) -> io::Result<Secured> {
        let stream = self.connector.connect(server_name(NODE_NAME), stream).await?;
        let peer = identify(stream.get_ref().1.peer_certificates(), now)?;
        Ok(Secured { stream: stream.into(), protocol: Protocol::Frames, peer })
    }
}

impl PeerCertificate {
    /// Returns the certificate that the peer of a connection has presented.
    pub(crate) fn of<S>(stream: &TlsStream<S>) -> Option<Self> {
        let der = stream.get_ref().1.peer_certificates()?.first()?.clone();
        Some(Self { identity: CertifiedIdentity::of_certificate(&der)?, der })
    }

    /// Reports whether the peer issues certificates.
    pub(crate) fn is_authority(&self) -> bool {
        names_host(&self.der, AUTHORITY_NAME)
    }
}

/// Returns the certificate of a peer and the identity in it. TLS does not check the time when a session is resumed.
fn identify(chain: Option<&[CertificateDer<'_>]>, now: Time) -> io::Result<Option<PeerCertificate>> {
    let Some(certificate) = chain.and_then(<[_]>::first) else { return Ok(None) };
    let Some(identity) = CertifiedIdentity::of_certificate(certificate) else { return Ok(None) };
    if identity.has_expired(now) {
        let unix_time = |time: Time| UnixTime::since_unix_epoch(Duration::from_nanos(time.as_nanos()));
        let expired =
            CertificateError::ExpiredContext { time: unix_time(now), not_after: unix_time(identity.until) };
        let expired = rustls::Error::InvalidCertificate(expired);
        return Err(io::Error::new(io::ErrorKind::InvalidData, expired));
    }
    Ok(Some(PeerCertificate { der: certificate.clone().into_owned(), identity }))
}

/// Explains a failed handshake, if the peer's certificate is not valid at the time of this host.
pub(crate) fn validity_problem(error: &io::Error) -> Option<String> {
    let rustls::Error::InvalidCertificate(error) = error.get_ref()?.downcast_ref()? else { return None };
    let between = |from: &UnixTime, to: &UnixTime| {
        rough_duration(Duration::from_secs(to.as_secs().saturating_sub(from.as_secs())))
    };
    let problem = match error {
        CertificateError::ExpiredContext { time, not_after } => {
            format!("expired {} ago", between(not_after, time))
        }
        CertificateError::NotValidYetContext { time, not_before } => {
            format!("becomes valid only in {}", between(time, not_before))
        }
        _ => return None,
    };
    Some(format!(
        "the certificate of the peer {problem}, according to the clock of this host; check the clocks of both hosts"
    ))
}

/// Describes a failed handshake.
pub(crate) fn describe(error: &io::Error) -> String {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    if let Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) = cause {
        return format!("the peer has another certificate authority; {}", Advice::current().other_authority);
    }
    validity_problem(error).unwrap_or_else(|| error.to_string())
}

/// Formats a duration for a message about a clock.
pub(crate) fn rough_duration(duration: Duration) -> String {
    match duration.as_secs() {
        seconds @ ..120 => format!("{seconds} seconds"),
        seconds @ ..7200 => format!("{} minutes", seconds / 60),
        seconds @ ..172_800 => format!("{} hours", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

fn server_name(name: &'static str) -> ServerName<'static> {
    ServerName::try_from(name).expect("the name is valid")
}

/// Selects the certificate of a server: nodes get that of the cluster, and others the operator's, if there is one.
#[derive(Debug)]
struct ServerKeys {
    own: Arc<CertifiedKey>,
    /// The same certificate, with a chain that proves which authorities its own has replaced.
    join: Arc<CertifiedKey>,
    https: Option<Arc<CertifiedKey>>,
}

impl ResolvesServerCert for ServerKeys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if hello.alpn().is_some_and(|mut protocols| protocols.any(|name| name == JOIN || name == CHECK)) {
            return Some(self.join.clone());
        }
        let is_node = hello.server_name().is_some_and(|name| name.ends_with(RESERVED_DOMAIN));
        let https = self.https.as_ref().filter(|_| !is_node);
        Some(https.unwrap_or(&self.own).clone())
    }
}

/// Connects to a node in order to request a certificate. The node's certificate must contain `name`. `fingerprint` is the expected one of the authority; without it, the
/// caller must know by other means that it has reached the right node. `own` authenticates a node that renews its certificate.
pub(super) async fn connect_to_join(
    stream: TcpStream,
    protocol: &[u8],
    name: &'static str,
    fingerprint: Option<String>,
    own: Option<&NodeCertificate>,
) -> io::Result<TlsStream<TcpStream>> {
    let failed = |error: rustls::Error| io::Error::other(error);
    let client = pinned_client(fingerprint).map_err(failed)?;
    let mut client = match own {
        Some(own) => {
            let chain = vec![own.certificate.clone(), own.authority.clone()];
            client.with_client_auth_cert(chain, own.private_key().into()).map_err(failed)?
        }
        None => client.with_no_client_auth(),
    };
    client.alpn_protocols = vec![protocol.to_vec()];
    let stream = TlsConnector::from(Arc::new(client)).connect(server_name(name), stream).await?;
    match stream.get_ref().1.alpn_protocol() {
        Some(_) => Ok(stream.into()),
        _ => Err(io::Error::other("the peer is no node of a cluster")),
    }
}

/// Starts the configuration of a client that verifies servers with [`PinnedAuthority`].
pub(super) fn pinned_client(
    fingerprint: Option<String>,
) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, rustls::Error> {
    let client = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
    Ok(client.dangerous().with_custom_certificate_verifier(Arc::new(PinnedAuthority { fingerprint })))
}

/// Accepts nodes whose authority has this fingerprint, or succeeds one that has. Without a fingerprint, accepts any authority.
#[derive(Debug)]
struct PinnedAuthority {
    fingerprint: Option<String>,
}

impl ServerCertVerifier for PinnedAuthority {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let unknown = || rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer);
        let authority = intermediates.last().ok_or_else(unknown)?;
        if self.fingerprint.as_ref().is_some_and(|expected| !descends_from(intermediates, expected)) {
            return Err(unknown());
        }
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone().into_owned())?;
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build();
        let verifier = verifier.map_err(|error| rustls::Error::General(error.to_string()))?;
        verifier.verify_server_cert(end_entity, &[], server_name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::General("nodes use TLS 1.3".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &provider().signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio_rustls::rustls::HandshakeKind;

    use super::*;
    use crate::Clock;
    use crate::security::Authority;

    const DAY: Duration = Duration::from_secs(86_400);

    /// Returns the result of a client whose peer has issued its own certificate at this time.
    async fn connect_to_peer_of(issued_at: Time) -> io::Result<()> {
        let now = Clock::real().now();
        let authority = Authority::create(issued_at).unwrap();
        let node = |at| Tls::new(authority.issue_own("agent", &[], at, DAY).unwrap(), None).unwrap();
        let server = node(issued_at);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let accepted = listener.accept().await.unwrap().0;
        let client = node(now);
        let (connected, _) = tokio::join!(
            client.connect(Transport::Tcp(stream), now),
            server.accept(Transport::Tcp(accepted), now)
        );
        connected.map(drop)
    }

    #[tokio::test]
    async fn clock_that_is_behind_locks_out_no_node() {
        connect_to_peer_of(Clock::real().now() + 400 * DAY).await.unwrap();
    }

    #[tokio::test]
    async fn expired_certificate_is_named_with_its_age() {
        let error = connect_to_peer_of(Clock::real().now() - 11 * DAY).await.unwrap_err();
        let problem = validity_problem(&error).unwrap();
        assert!(problem.contains("expired 10 days ago, according to the clock of this host"), "{problem}");
    }

    #[test]
    fn certificate_of_a_wrong_clock_is_renewed_when_the_clock_is_corrected() {
        let now = Clock::real().now();
        let authority = Authority::create(now).unwrap();
        for wrong in [now + 400 * DAY, now - 400 * DAY] {
            let before = now.with_time_of_day(wrong);
            let certificate = authority.issue_own("master", &[], before, 90 * DAY).unwrap();
            assert!(!certificate.identity().is_due(before));
            assert!(certificate.identity().is_due(now));
        }
    }

    #[tokio::test]
    async fn expired_certificate_cannot_resume_a_session() {
        let now = Clock::real().now();
        let authority = Authority::create(now).unwrap();
        let node = |lifetime| {
            Tls::new(authority.issue_own("agent", &[], now, lifetime).unwrap(), None).map(Arc::new).unwrap()
        };
        let server = node(DAY * 9);
        let client = node(DAY);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        for (time, kind) in [
            (now, HandshakeKind::Full),
            (now + DAY / 2, HandshakeKind::Resumed),
            (now + DAY, HandshakeKind::Resumed),
        ] {
            let client = client.clone();
            let dialing = tokio::spawn(async move {
                let stream = TcpStream::connect(address).await.unwrap();
                let mut stream = client.connect(Transport::Tcp(stream), now).await.unwrap().stream;
                // The server sends its session ticket with the first data.
                let received = stream.read_u8().await;
                (stream.get_ref().1.handshake_kind(), received.ok())
            });
            let accepted = server.accept(Transport::Tcp(listener.accept().await.unwrap().0), time).await;
            let is_valid = time < now + DAY;
            assert_eq!(accepted.is_ok(), is_valid, "{:?}", accepted.err());
            if let Ok(mut accepted) = accepted {
                accepted.stream.write_u8(7).await.unwrap();
                accepted.stream.flush().await.unwrap();
            }
            assert_eq!(dialing.await.unwrap(), (Some(kind), is_valid.then_some(7)));
        }
    }
}
