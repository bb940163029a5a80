//! Establishes connections to other nodes, with TLS if the other node requires it.

use std::net::SocketAddr;

use bytes::BufMut;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Stream;
use super::frame::{self, ACCEPT_MAGIC, ConnectionError, DIAL_MAGIC, LOGIN_MAGIC, TLS_MAGIC};
use crate::Node;
use crate::limits::HANDSHAKE_TIMEOUT;

/// Provides the connections of a node, for example through tunnels. TLS and the handshake run inside them as usual.
pub trait Dialer: std::fmt::Debug + Send + Sync + 'static {
    /// Opens a connection that leads to the node with this address.
    ///
    /// If the node [resumes connections](crate::NodeConfig::resumes_connections), it may call this while an earlier connection
    /// or attempt exists. It retries after all errors except for `ConnectionRefused` and `NotConnected`.
    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, std::io::Result<TcpStream>>;

    /// Waits until the present connection to this address must end, as if the peer had reset it.
    fn severed(&self, address: SocketAddr) -> BoxFuture<'_, ()>;
}

/// Waits until the node's dialer ends the connection to an address.
pub(super) async fn severed(node: &Node, address: SocketAddr) -> ConnectionError {
    match &node.config().dialer {
        Some(dialer) => dialer.severed(address).await,
        None => std::future::pending().await,
    }
    ConnectionError::Closed
}

/// Connects to the node at an address.
pub(super) async fn dial(node: &Node, address: SocketAddr) -> Result<Stream, ConnectionError> {
    #[cfg(feature = "encryption")]
    if node.security().policy().is_some() && !node.security().is_logged_in(address) {
        return super::encrypted::dial_closed(node, address).await;
    }
    dial_plain(node, address).await.map_err(|error| match error {
        ConnectionError::TlsRequired => ConnectionError::Join(error.to_string()),
        error => error,
    })
}

pub(super) async fn connect(node: &Node, address: SocketAddr) -> Result<TcpStream, ConnectionError> {
    let connect = match &node.config().dialer {
        Some(dialer) => dialer.connect(address),
        None => Box::pin(TcpStream::connect(address)),
    };
    let connect = timeout(node.config().connect_timeout, connect).await;
    let stream = connect.map_err(|_| std::io::Error::from(std::io::ErrorKind::TimedOut))??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

pub(super) async fn dial_plain(node: &Node, address: SocketAddr) -> Result<Stream, ConnectionError> {
    let mut stream = connect(node, address).await?;
    shake_hands(node, &mut stream).await?;
    Ok(Stream::Plain(stream))
}

/// Exchanges the prefaces.
pub(super) async fn shake_hands(
    node: &Node,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
) -> Result<(), ConnectionError> {
    let protocols = &node.config().protocols;
    let mut preface = Vec::new();
    match node.security().login() {
        None => frame::put_preface(DIAL_MAGIC, node.address(), protocols, &mut preface),
        Some(login) => {
            frame::put_preface(LOGIN_MAGIC, node.address(), protocols, &mut preface);
            preface.put_u16_le(login.len() as u16);
            preface.put_slice(login.as_bytes());
        }
    }
    let handshake = async {
        stream.write_all(&preface).await?;
        stream.flush().await?;
        frame::read_preface(&[ACCEPT_MAGIC, TLS_MAGIC], stream).await
    };
    let preface = timeout(HANDSHAKE_TIMEOUT, handshake).await.map_err(|_| ConnectionError::Handshake)??;
    preface.check_protocols(protocols)?;
    if preface.magic == TLS_MAGIC { Err(ConnectionError::TlsRequired) } else { Ok(()) }
}
