//! Passes queries to resolvers.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use crate::DnsTransport;
use crate::limits::{MAX_DATAGRAM_BYTES, MESSAGE_TIMEOUT};

pub(crate) async fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await.map(|_| message)
}

pub(crate) async fn write_message(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    stream.write_all(&[&(message.len() as u16).to_be_bytes(), message].concat()).await
}

async fn ask_resolver(resolver: SocketAddr, query: &[u8], transport: DnsTransport) -> io::Result<Vec<u8>> {
    if transport == DnsTransport::Tcp {
        let mut stream = TcpStream::connect(resolver).await?;
        write_message(&mut stream, query).await?;
        return read_message(&mut stream).await;
    }
    let any: IpAddr =
        if resolver.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    let mut response = Vec::with_capacity(MAX_DATAGRAM_BYTES);
    socket.connect(resolver).await?;
    socket.send(query).await?;
    socket.recv_buf(&mut response).await.map(|_| response)
}

/// Returns the response of the first resolver that answers.
pub(crate) async fn forward(
    resolvers: &[SocketAddr],
    query: &[u8],
    transport: DnsTransport,
) -> Option<Vec<u8>> {
    for resolver in resolvers {
        if let Ok(Ok(response)) = timeout(MESSAGE_TIMEOUT, ask_resolver(*resolver, query, transport)).await {
            return Some(response);
        }
    }
    None
}
