//! The accepting side of a handshake: determines the address and the identity of a peer.

use std::net::SocketAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
#[cfg(feature = "encryption")]
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::frame::{self, ACCEPT_MAGIC, ConnectionError, DIAL_MAGIC, LOGIN_MAGIC, Preface, TLS_MAGIC};
use super::{AcceptedConnection, Stream, claims};
use crate::incident::Incident;
use crate::limits::{HANDSHAKE_TIMEOUT, MAX_LOGIN_BYTES};
use crate::net::host::is_local;
use crate::security::{CertifiedIdentity, HeldAddress, Policy, local};
use crate::{Identity, Node, RefusedPeer};

/// Verified certificate of a peer.
pub(crate) struct PeerCertificate {
    /// The certificate in DER format.
    #[cfg(feature = "encryption")]
    pub(crate) der: CertificateDer<'static>,
    pub(crate) identity: CertifiedIdentity,
}

/// A peer that has completed its handshake.
pub(super) struct Peer {
    /// Address at which it listens.
    pub(super) address: SocketAddr,
    pub(super) identity: Identity,
    /// Whether it has logged in without TLS.
    pub(super) is_logged_in: bool,
    /// Record of the address, if the peer has a certificate.
    pub(super) held: Option<HeldAddress>,
}

/// Exchanges the prefaces. Returns `None` if the connection must be closed.
pub(super) async fn shake_hands(
    node: &Node,
    stream: &mut Stream,
    socket: SocketAddr,
    certificate: Option<&PeerCertificate>,
    connection: &AcceptedConnection,
) -> Option<Peer> {
    let handshake = tokio::select! {
        handshake = timeout(HANDSHAKE_TIMEOUT, identify(node, stream, socket, certificate)) => handshake,
        () = connection.must_close() => {
            node.report_incident(Incident::TooManyConnections, &socket);
            return None;
        }
    };
    let reply = match &handshake {
        Ok(Ok(_)) => ACCEPT_MAGIC,
        // The preface tells a peer with another version which one this node uses.
        Ok(Err(ConnectionError::Version(_) | ConnectionError::Protocols { .. })) => ACCEPT_MAGIC,
        Ok(Err(ConnectionError::TlsRequired)) => TLS_MAGIC,
        Ok(Err(_)) | Err(_) => {
            let error = handshake.map_err(|_| ConnectionError::Handshake).flatten().err()?;
            node.report_connection_error(socket, &error);
            return None;
        }
    };
    let mut preface = Vec::new();
    frame::put_preface(reply, node.address(), &node.config().protocols, &mut preface);
    let reply = async {
        stream.write_all(&preface).await?;
        stream.flush().await
    };
    let written = timeout(HANDSHAKE_TIMEOUT, reply).await;
    match handshake.map_err(|_| ConnectionError::Handshake).flatten() {
        Ok(peer) => matches!(written, Ok(Ok(()))).then_some(peer),
        Err(error) => {
            node.report_connection_error(socket, &error);
            None
        }
    }
}

/// Reads the preface of a peer, and determines who it is.
async fn identify(
    node: &Node,
    stream: &mut Stream,
    socket: SocketAddr,
    certificate: Option<&PeerCertificate>,
) -> Result<Peer, ConnectionError> {
    let preface = frame::read_preface(&[DIAL_MAGIC, LOGIN_MAGIC], stream).await?;
    let own = &node.config().protocols;
    let peer = authenticate(node, stream, socket, certificate, &preface).await;
    if let Err(mismatch) = preface.check_protocols(own) {
        // Only a peer that would otherwise be accepted is reported, so that nobody can pose as another host.
        if let Ok(Peer { address, identity, .. }) = peer {
            let is_older = preface.protocols.end() < own.start();
            node.report_refusal(RefusedPeer { address, identity, is_older });
        }
        return Err(mismatch);
    }
    peer
}

async fn authenticate(
    node: &Node,
    stream: &mut Stream,
    socket: SocketAddr,
    certificate: Option<&PeerCertificate>,
    preface: &Preface,
) -> Result<Peer, ConnectionError> {
    let claimed = preface.address;
    let login = if preface.magic == LOGIN_MAGIC { Some(read_login(stream).await?) } else { None };
    let (identity, is_logged_in) = match node.security().policy() {
        None => (Identity::Trusted, false),
        Some(policy) => {
            let certified =
                certificate.map(|certificate| certificate.identity.verified(is_at(socket, claimed)));
            identity(node, policy.as_ref(), stream, socket, certified, login.as_deref())?
        }
    };
    if !has_own_address(node, stream, socket, claimed, certificate) {
        return Err(ConnectionError::ForgedAddress(claimed));
    }
    let is_proven = is_at(socket, claimed);
    let hold = |name: &str| {
        let held = node.security().hold_address(claimed, name, is_proven);
        held.ok_or(ConnectionError::ForgedAddress(claimed))
    };
    let held = certificate.map(|certificate| hold(&certificate.identity.node)).transpose()?;
    Ok(Peer { address: claimed, identity, is_logged_in, held })
}

/// Whether a connection comes from the host with the address that its peer claims. The kernel checks those of this host.
fn is_at(socket: SocketAddr, claimed: SocketAddr) -> bool {
    is_local(socket.ip()) || claimed.ip().to_canonical() == socket.ip().to_canonical()
}

async fn read_login(stream: &mut Stream) -> Result<String, ConnectionError> {
    let length = usize::from(stream.read_u16_le().await?);
    if length > MAX_LOGIN_BYTES {
        return Err(ConnectionError::BadPreface);
    }
    let mut login = vec![0; length];
    stream.read_exact(&mut login).await?;
    String::from_utf8(login).map_err(|_| ConnectionError::BadPreface)
}

/// Returns the identity of a peer of a closed node, and whether it has logged in without TLS.
fn identity(
    node: &Node,
    policy: &dyn Policy,
    stream: &Stream,
    socket: SocketAddr,
    certified: Option<Identity>,
    login: Option<&str>,
) -> Result<(Identity, bool), ConnectionError> {
    if let Some(certified) = certified {
        let is_revoked = node.security().rejects(&certified);
        return if is_revoked { Err(ConnectionError::Revoked) } else { Ok((certified, false)) };
    }
    #[cfg(feature = "encryption")]
    if let Stream::Tls(_) = stream {
        return Err(ConnectionError::Join("the peer has no certificate".to_owned()));
    }
    let own = stream.local_addr()?;
    let owner = local::owner_of(socket, own);
    if let (Some(login), Some(_)) = (login, owner) {
        let identity = policy.log_in(login);
        return identity.map(|identity| (identity, true)).ok_or(ConnectionError::BadLogin);
    }
    // A node without certificate has found that its cluster is open, or has not contacted it yet.
    let may_be_open = node.security().certified_identity().is_none() && !policy.expects_certificate();
    let is_trusted = owner.is_some_and(|owner| {
        local::is_trusted_user(owner.user) && !local::is_guest(policy, socket, own, owner)
    });
    if is_trusted && may_be_open { Ok((Identity::Trusted, false)) } else { Err(ConnectionError::TlsRequired) }
}

/// Returns whether a peer can have the address that it claims, as far as this host can tell.
fn has_own_address(
    node: &Node,
    stream: &Stream,
    socket: SocketAddr,
    claimed: SocketAddr,
    #[cfg_attr(not(feature = "encryption"), allow(unused_variables))] certificate: Option<&PeerCertificate>,
) -> bool {
    // A node never connects to itself, and trusts messages from its own address.
    if node.is_own_address(claimed) {
        return false;
    }
    // The kernel knows the owners of local addresses.
    #[cfg(feature = "encryption")]
    if let Some(certificate) = certificate
        && !is_at(socket, claimed)
        && !crate::security::names_address(&certificate.der, claimed.ip())
    {
        return false;
    }
    let own = stream.local_addr();
    let valid = own.and_then(|own| claims::may_claim(socket, own, claimed, node.address().ip()));
    valid.unwrap_or_else(|error| {
        tracing::debug!(%socket, %error, "cannot determine the owner of a connection; trusting its address");
        true
    })
}
