//! Both sides of connections with TLS.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::time::timeout;

use super::accept::{Accepted, Sniffed, client_of};
use super::dial::{connect, dial_plain, shake_hands};
use super::frame::ConnectionError;
use super::turns::Origin;
use super::{AcceptedConnection, Stream, Transport, inbound, resume, retirement};
use crate::Node;
use crate::http::HttpServer;
use crate::incident::Incident;
use crate::limits::HANDSHAKE_TIMEOUT;
use crate::security::local;
use crate::security::tls::{self, Protocol, Secured, Tls, rough_duration, validity_problem};

/// Connects a closed node to the node at an address. Requests a certificate if the peer requires one.
pub(super) async fn dial_closed(node: &Node, address: SocketAddr) -> Result<Stream, ConnectionError> {
    let security = node.security();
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

async fn dial_tls(node: &Node, address: SocketAddr, tls: &Tls) -> Result<Stream, ConnectionError> {
    let stream = connect(node, address).await?;
    let stream = if node.config().resumes_connections {
        Transport::Resumable(resume::open(node, address, stream).await?)
    } else {
        Transport::Tcp(stream)
    };
    let handshake = node.connections().handshakes.run(Origin::Own, tls.connect(stream, node.clock().now()));
    let secured = timeout(HANDSHAKE_TIMEOUT, Box::pin(handshake)).await;
    let secured = secured.map_err(|_| ConnectionError::Handshake)?;
    let secured = secured.map_err(|error| match validity_problem(&error) {
        Some(problem) => ConnectionError::Validity(problem),
        None if error.kind() == ErrorKind::InvalidData => ConnectionError::Tls(error.to_string()),
        None => ConnectionError::Io(error),
    })?;
    if secured.peer.is_none_or(|peer| node.security().is_revoked(&peer.identity.node)) {
        return Err(ConnectionError::Revoked);
    }
    let mut stream = Stream::Tls(Box::new(secured.stream));
    match shake_hands(node, &mut stream).await {
        Err(ConnectionError::BadPreface) => Err(ConnectionError::NotAccepted),
        result => result.map(|()| stream),
    }
}

/// Serves a new resumable stream, or passes the connection to the stream that it resumes.
pub(super) async fn serve_resumable(node: Node, accepted: Accepted, http: Arc<HttpServer>) {
    let Accepted { stream, address, connection } = accepted;
    let opened = tokio::select! {
        opened = timeout(HANDSHAKE_TIMEOUT, resume::accept(&node, stream)) => opened,
        () = connection.must_close() => return node.report_incident(Incident::TooManyConnections, &address),
    };
    match opened.map_err(|_| ConnectionError::Handshake).flatten() {
        Ok(Some(stream)) => serve(node, Transport::Resumable(stream), address, connection, http).await,
        Ok(None) => {}
        Err(error) => node.report_connection_error(address, &error),
    }
}

pub(super) async fn serve_tls(node: Node, accepted: Accepted, http: Arc<HttpServer>) {
    let Accepted { stream, address, connection } = accepted;
    serve(node, Transport::Tcp(stream), address, connection, http).await;
}

/// Performs a TLS handshake and serves the protocol within.
async fn serve(
    node: Node,
    stream: Transport,
    address: SocketAddr,
    connection: AcceptedConnection,
    http: Arc<HttpServer>,
) {
    let Some(tls) = node.security().tls() else {
        let about = format_args!("{address} uses TLS, but this node has no certificate");
        return node.report_incident(Incident::BadPreface, &about);
    };
    let turns = &node.connections().handshakes;
    let origin = Origin::Client(address.ip());
    let handshake = Box::pin(turns.run(origin, tls.accept(stream, node.clock().now())));
    let handshake = tokio::select! {
        handshake = timeout(HANDSHAKE_TIMEOUT, handshake) => handshake,
        () = connection.must_close() => return node.report_incident(Incident::TooManyConnections, &address),
    };
    let Secured { stream, protocol, peer } = match handshake {
        Ok(Ok(secured)) => secured,
        Ok(Err(error)) => {
            let about = format_args!("{address}: TLS: {}", tls::describe(&error));
            return node.report_incident(Incident::Unauthenticated, &about);
        }
        Err(_) => return node.report_incident(Incident::HandshakeTimeout, &address),
    };
    if peer.is_some() {
        connection.certified();
    }
    let client = client_of(&node, stream.get_ref().0.local_addr().ok(), address, peer.as_ref(), true);
    match protocol {
        Protocol::Frames => {
            inbound::serve(node, Stream::Tls(Box::new(stream)), address, peer, connection).await;
        }
        Protocol::Join => {
            let certificate = peer.map(|peer| peer.der);
            let joined = node.security().serve_join(stream, client, certificate, node.clock().now());
            match timeout(HANDSHAKE_TIMEOUT, Box::pin(turns.run(origin, joined))).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::debug!(%address, %error, "a request for a certificate has failed"),
                Err(_) => node.report_incident(Incident::HandshakeTimeout, &address),
            }
        }
        Protocol::Check => node.security().inspections().send_replace(()),
        Protocol::Http => tokio::select! {
            () = http.serve(Sniffed { stream: Stream::Tls(Box::new(stream)), client, connection }) => {}
            () = retirement::guard_http(node.security(), peer) => {}
        },
    }
}
