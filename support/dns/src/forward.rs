//! Passes queries to resolvers.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::DnsTransport;
use crate::limits::{MAX_DATAGRAM_BYTES, MESSAGE_TIMEOUT, RESOLVER_HEAD_START};

/// The response codes SERVFAIL, NOTIMP and REFUSED.
const FAILURE_CODES: [u8; 3] = [2, 4, 5];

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

/// Reports whether another resolver may give a better response.
fn is_failure(response: &[u8]) -> bool {
    response.get(3).is_none_or(|flags| FAILURE_CODES.contains(&(flags & 0x0f)))
}

/// Returns the first useful response, or else the last failure. Asks the next resolver when one fails or is slow.
pub(crate) async fn forward(
    resolvers: &[SocketAddr],
    query: &[u8],
    transport: DnsTransport,
) -> Option<Vec<u8>> {
    let mut remaining = resolvers.iter().copied();
    let mut asked = JoinSet::new();
    let mut failure = None;
    loop {
        if let Some(resolver) = remaining.next() {
            let query = query.to_vec();
            asked.spawn(
                async move { timeout(MESSAGE_TIMEOUT, ask_resolver(resolver, &query, transport)).await? },
            );
        }
        let Ok(finished) = timeout(RESOLVER_HEAD_START, asked.join_next()).await else { continue };
        match finished {
            None => return failure,
            Some(Ok(Ok(response))) if is_failure(&response) => failure = Some(response),
            Some(Ok(Ok(response))) => return Some(response),
            Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts a resolver that answers one query with a response code.
    async fn resolver(code: u8) -> SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        tokio::spawn(async move {
            let client = socket.peek_sender().await.unwrap();
            socket.send_to(&[0, 0, 0x80, code], client).await.unwrap();
        });
        address
    }

    #[tokio::test]
    async fn silent_and_failing_resolvers_are_passed_over() {
        let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = silent.local_addr().unwrap();
        let resolvers = [address, address, resolver(2).await, resolver(3).await];
        let response = timeout(2 * MESSAGE_TIMEOUT, forward(&resolvers, b"query", DnsTransport::Udp)).await;
        assert_eq!(response.unwrap().unwrap()[3], 3);
    }

    #[tokio::test]
    async fn failure_of_all_resolvers_reaches_the_client() {
        assert_eq!(forward(&[resolver(2).await], b"query", DnsTransport::Udp).await.unwrap()[3], 2);
    }
}
