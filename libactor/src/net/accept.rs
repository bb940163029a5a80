//! The listening socket, and detection of the protocol of each connection.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener};
use tokio::time::timeout;

#[cfg(feature = "encryption")]
use super::encrypted::{serve_resumable, serve_tls};
use super::frame::DIAL_MAGIC;
use super::handshake::PeerCertificate;
use super::{AcceptedConnection, Stream, inbound};
use crate::Node;
use crate::http::HttpServer;
use crate::incident::Incident;
use crate::limits::{FIRST_BYTE_TIMEOUT, MAX_CONNECTIONS};
use crate::security::{RemoteClient, local};

/// First byte of a TLS connection: a handshake record.
const TLS_FIRST_BYTE: u8 = 0x16;

/// Listens with a long backlog: all nodes connect to a new leader at once, and each dropped attempt costs a
/// second.
pub(crate) fn listen(address: SocketAddr) -> std::io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(MAX_CONNECTIONS as u32)
}

/// Accepts connections as long as the node runs. Passes HTTP connections to `http`.
pub(crate) async fn accept(node: Node, listener: TcpListener, http: Arc<HttpServer>) {
    loop {
        let (stream, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                pause_after(&node, &error).await;
                continue;
            }
        };
        let Some(connection) = node.connections().accept(address.ip()) else {
            node.report_incident(Incident::TooManyConnections, &address);
            continue;
        };
        // An error means that the connection is closed, which the first read detects.
        let _ = stream.set_nodelay(true);
        node.spawn_task(sniff(node.clone(), Accepted { stream, address, connection }, http.clone()));
    }
}

/// Accepts HTTP connections on a Unix socket as long as the node runs.
pub(crate) async fn accept_unix(node: Node, listener: UnixListener, http: Arc<HttpServer>) {
    // Neither the loopback address nor the user is named, because policies trust those, and root in a container is
    // no administrator.
    let address = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => Stream::Unix(stream),
            Err(error) => {
                pause_after(&node, &error).await;
                continue;
            }
        };
        let Some(connection) = node.connections().accept(address.ip()) else {
            node.report_incident(Incident::TooManyConnections, &"a client of the Unix socket");
            continue;
        };
        let client = RemoteClient {
            address,
            is_encrypted: true,
            certificate: None,
            user: None,
            socket: None,
            is_guest: false,
        };
        let http = http.clone();
        node.spawn_task(async move { Box::pin(http.serve(Sniffed { stream, client, connection })).await });
    }
}

/// Reports that a connection could not be accepted, and waits before the next attempt.
async fn pause_after(node: &Node, error: &std::io::Error) {
    node.report_incident(Incident::AcceptFailed, error);
    // Usually there are no free file descriptors.
    node.connections().make_room();
    tokio::time::sleep(Duration::from_millis(50)).await;
}

/// A connection whose protocol is not known yet.
pub(super) struct Accepted {
    pub(super) stream: TcpStream,
    pub(super) address: SocketAddr,
    pub(super) connection: AcceptedConnection,
}

/// A connection whose first byte indicates HTTP.
pub(crate) struct Sniffed {
    pub(crate) stream: Stream,
    pub(crate) client: RemoteClient,
    pub(crate) connection: AcceptedConnection,
}

/// Determines the protocol from the first byte and serves the connection.
async fn sniff(node: Node, accepted: Accepted, http: Arc<HttpServer>) {
    let Accepted { stream, address, connection } = accepted;
    let first = tokio::select! {
        first = timeout(FIRST_BYTE_TIMEOUT, first_byte(&stream)) => first,
        () = connection.must_close() => {
            return node.report_incident(Incident::TooManyConnections, &address);
        }
    };
    // The futures are boxed, so that no connection needs the memory of the largest protocol.
    match first {
        Ok(Some(first)) if first == DIAL_MAGIC[0] => {
            Box::pin(inbound::serve(node, Stream::Plain(stream), address, None, connection)).await;
        }
        Ok(Some(TLS_FIRST_BYTE)) => {
            Box::pin(serve_tls(node, Accepted { stream, address, connection }, http)).await
        }
        #[cfg(feature = "encryption")]
        Ok(Some(super::resume::FIRST_BYTE)) if node.config().resumes_connections => {
            Box::pin(serve_resumable(node, Accepted { stream, address, connection }, http)).await
        }
        // HTTP methods start with a letter. An invalid method gets an HTTP error response.
        Ok(Some(first)) if first.is_ascii_alphabetic() => {
            let client = client_of(&node, stream.local_addr().ok(), address, None, false);
            Box::pin(http.serve(Sniffed { stream: Stream::Plain(stream), client, connection })).await;
        }
        Ok(Some(_)) => node.report_incident(Incident::BadPreface, &address),
        Ok(None) => {}
        Err(_) => node.report_incident(Incident::HandshakeTimeout, &address),
    }
}

/// Closes a connection that starts a TLS handshake.
#[cfg(not(feature = "encryption"))]
async fn serve_tls(node: Node, accepted: Accepted, _: Arc<HttpServer>) {
    let about = format_args!("{} uses TLS, but libactor lacks the feature 'tls'", accepted.address);
    node.report_incident(Incident::BadPreface, &about);
}

/// Returns what is known about the client of a connection. Open nodes do not need to know its user.
pub(super) fn client_of(
    node: &Node,
    own: Option<SocketAddr>,
    address: SocketAddr,
    peer: Option<&PeerCertificate>,
    is_encrypted: bool,
) -> RemoteClient {
    let inspected = node.security().policy().zip(own);
    let owner = inspected.and_then(|(_, own)| local::owner_of(address, own));
    let is_guest = inspected
        .zip(owner)
        .is_some_and(|((policy, own), owner)| local::is_guest(policy.as_ref(), address, own, owner));
    RemoteClient {
        address,
        is_encrypted,
        certificate: peer.map(|peer| peer.identity.clone()),
        user: owner.map(|owner| owner.user),
        socket: owner.map(|owner| owner.inode),
        is_guest,
    }
}

async fn first_byte(stream: &TcpStream) -> Option<u8> {
    let mut first = [0u8; 1];
    match stream.peek(&mut first).await {
        Ok(1) => Some(first[0]),
        _ => None,
    }
}
