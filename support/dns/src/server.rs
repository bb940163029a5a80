//! Serves DNS over UDP and TCP.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::forward::{forward, read_message, write_message};
use crate::limits::{
    ACCEPT_PAUSE, MAX_CONNECTIONS, MAX_CONNECTIONS_OF_HOST, MAX_DATAGRAM_BYTES, MESSAGE_TIMEOUT,
};
use crate::{DnsReply, DnsTransport};

/// The source of a server's answers.
pub trait Responder: Clone + Send + Sync + 'static {
    /// Answers a message, unless it is malformed.
    fn answer(&self, query: &[u8], transport: DnsTransport) -> Option<DnsReply>;

    /// Returns the servers for other domains.
    fn resolvers(&self) -> Arc<[SocketAddr]>;
}

/// A DNS server that forwards the queries for other domains.
#[derive(Clone, Debug)]
pub struct DnsServer<R> {
    /// The source of the answers.
    pub responder: R,
    /// Limits the UDP queries that wait for a resolver; further ones are dropped. Servers can share it.
    pub forwards: Arc<Semaphore>,
}

impl<R: Responder> DnsServer<R> {
    /// Serves until the UDP socket fails, and returns its error. Dropping the future closes all connections.
    pub async fn serve(&self, udp: UdpSocket, tcp: TcpListener) -> io::Error {
        tokio::select! {
            never = self.serve_tcp(tcp) => match never {},
            Err(error) = self.serve_udp(Arc::new(udp)) => error,
        }
    }

    async fn serve_udp(&self, socket: Arc<UdpSocket>) -> io::Result<Infallible> {
        let mut buffer = [0; MAX_DATAGRAM_BYTES];
        let mut forwarding = JoinSet::new();
        loop {
            let (length, client) = socket.recv_from(&mut buffer).await?;
            while forwarding.try_join_next().is_some() {}
            let Some(reply) = self.responder.answer(&buffer[..length], DnsTransport::Udp) else { continue };
            // A client repeats its query if the response is lost, so errors of sending need no handling.
            if !reply.is_foreign {
                let _ = socket.send_to(&reply.message, client).await;
            } else if let Ok(permit) = self.forwards.clone().try_acquire_owned() {
                let resolvers = self.responder.resolvers();
                let socket = socket.clone();
                let query = buffer[..length].to_vec();
                forwarding.spawn(async move {
                    let forwarded = forward(&resolvers, &query, DnsTransport::Udp).await;
                    let _ = socket.send_to(&forwarded.unwrap_or(reply.message), client).await;
                    drop(permit);
                });
            }
        }
    }

    async fn serve_tcp(&self, listener: TcpListener) -> Infallible {
        let mut connections = JoinSet::new();
        // Each connection holds a reference to the entry of its host, so the references count the connections.
        let mut hosts = BTreeMap::<IpAddr, Arc<()>>::new();
        loop {
            while connections.try_join_next().is_some() {}
            if connections.len() >= MAX_CONNECTIONS {
                connections.join_next().await;
            }
            let (stream, client) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::debug!(%error, "cannot accept a DNS connection");
                    sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            hosts.retain(|_, host| Arc::strong_count(host) > 1);
            let host = hosts.entry(client.ip()).or_default();
            if Arc::strong_count(host) > MAX_CONNECTIONS_OF_HOST {
                continue;
            }
            let server = self.clone();
            let host = host.clone();
            connections.spawn(async move {
                let ended = server.converse(stream).await;
                tracing::debug!(?ended, "DNS connection closed");
                drop(host);
            });
        }
    }

    async fn converse(&self, mut stream: TcpStream) -> io::Result<()> {
        loop {
            let query = timeout(MESSAGE_TIMEOUT, read_message(&mut stream)).await??;
            let Some(mut reply) = self.responder.answer(&query, DnsTransport::Tcp) else { return Ok(()) };
            if reply.is_foreign
                && let Some(message) = forward(&self.responder.resolvers(), &query, DnsTransport::Tcp).await
            {
                reply.message = message;
            }
            timeout(MESSAGE_TIMEOUT, write_message(&mut stream, &reply.message)).await??;
        }
    }
}
