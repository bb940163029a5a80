//! Establishes connections to other nodes, with TLS if the other node requires it.

use std::io::ErrorKind;
use std::net::SocketAddr;

use bytes::BufMut;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Stream;
use super::frame::{self, ACCEPT_MAGIC, ConnectionError, DIAL_MAGIC, LOGIN_MAGIC, TLS_MAGIC};
use super::turns::Origin;
use crate::Node;
use crate::limits::HANDSHAKE_TIMEOUT;
use crate::security::local;
use crate::security::tls::{Tls, rough_duration, validity_problem};

/// Connects to the node at an address.
pub(super) async fn dial(node: &Node, address: SocketAddr) -> Result<Stream, ConnectionError> {
    let security = node.security();
    if security.policy().is_none() || security.is_logged_in(address) {
        return dial_plain(node, address).await.map_err(|error| match error {
            ConnectionError::TlsRequired => ConnectionError::Join(error.to_string()),
            error => error,
        });
    }
    let tls = security.tls();
    let now = node.clock().now();
    let mut certificate_fits = tls.as_ref().is_some_and(|tls| !tls.certificate.identity().has_expired(now));
    // The reason why this node asks for another certificate.
    let mut cause = tls.as_ref().filter(|_| !certificate_fits).map(|tls| {
        let age = rough_duration(now.time_of_day().since(tls.certificate.identity().until));
        format!("the certificate of this node expired {age} ago, according to the clock of this host")
    });
    if let Some(tls) = tls.as_ref().filter(|_| certificate_fits) {
        match dial_tls(node, address, tls).await {
            // The peer belongs to another cluster than before.
            Err(ConnectionError::Tls(reason)) if security.can_join() => {
                cause =
                    Some(format!("the certificate of this node does not fit the peer's cluster ({reason})"));
                certificate_fits = false;
            }
            // The peer is ending, or belongs to an open cluster.
            Err(ConnectionError::Io(error))
                if security.can_join()
                    && matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {}
            result => return result,
        }
    }
    match dial_plain(node, address).await {
        Ok(stream) if local::is_trusted_listener(address) => {
            security.forget_certificate();
            Ok(stream)
        }
        Ok(_) => Err(ConnectionError::Unprotected),
        // Another certificate would interrupt the other connections of this node.
        Err(ConnectionError::TlsRequired) if certificate_fits => {
            let tls = tls.ok_or(ConnectionError::TlsRequired)?;
            dial_tls(node, address, &tls).await
        }
        Err(ConnectionError::TlsRequired) => {
            let joined = security.join(address, tls.as_ref()).await;
            joined.map_err(|error| match cause {
                Some(cause) => ConnectionError::Join(format!("{cause}, and it gets no new one: {error}")),
                None => ConnectionError::Join(error.to_string()),
            })?;
            let tls = security.tls().ok_or(ConnectionError::TlsRequired)?;
            dial_tls(node, address, &tls).await
        }
        Err(error) => Err(error),
    }
}

async fn connect(node: &Node, address: SocketAddr) -> Result<TcpStream, ConnectionError> {
    let connect = timeout(node.config().connect_timeout, TcpStream::connect(address)).await;
    let stream = connect.map_err(|_| std::io::Error::from(std::io::ErrorKind::TimedOut))??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

async fn dial_plain(node: &Node, address: SocketAddr) -> Result<Stream, ConnectionError> {
    let mut stream = connect(node, address).await?;
    shake_hands(node, &mut stream).await?;
    Ok(Stream::Plain(stream))
}

async fn dial_tls(node: &Node, address: SocketAddr, tls: &Tls) -> Result<Stream, ConnectionError> {
    let stream = connect(node, address).await?;
    let handshake = node.connections().handshakes.run(Origin::Own, tls.connect(stream, node.clock().now()));
    let secured = timeout(HANDSHAKE_TIMEOUT, Box::pin(handshake)).await;
    let secured = secured.map_err(|_| ConnectionError::Handshake)?;
    let secured = secured.map_err(|error| match validity_problem(&error) {
        Some(problem) => ConnectionError::Validity(problem),
        None if error.kind() == ErrorKind::InvalidData => ConnectionError::Tls(error.to_string()),
        None => ConnectionError::Io(error),
    })?;
    if secured.peer.is_none_or(|(_, peer)| node.security().is_revoked(&peer.node)) {
        return Err(ConnectionError::Revoked);
    }
    let mut stream = Stream::Tls(Box::new(secured.stream));
    match shake_hands(node, &mut stream).await {
        Err(ConnectionError::BadPreface) => Err(ConnectionError::NotAccepted),
        result => result.map(|()| stream),
    }
}

/// Exchanges the prefaces.
async fn shake_hands(
    node: &Node,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
) -> Result<(), ConnectionError> {
    let mut preface = Vec::new();
    match node.security().login() {
        None => frame::put_preface(DIAL_MAGIC, node.address(), &mut preface),
        Some(login) => {
            frame::put_preface(LOGIN_MAGIC, node.address(), &mut preface);
            preface.put_u16_le(login.len() as u16);
            preface.put_slice(login.as_bytes());
        }
    }
    let handshake = async {
        stream.write_all(&preface).await?;
        stream.flush().await?;
        frame::read_preface(&[ACCEPT_MAGIC, TLS_MAGIC], stream).await
    };
    let (magic, _) =
        timeout(HANDSHAKE_TIMEOUT, handshake).await.map_err(|_| ConnectionError::Handshake)??;
    if magic == TLS_MAGIC { Err(ConnectionError::TlsRequired) } else { Ok(()) }
}
