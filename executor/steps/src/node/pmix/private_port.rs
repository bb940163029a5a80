//! Closes the library's own port to all processes but the supervisor.
//!
//! OpenPMIx parses a client's first message before it checks any name, and one malformed or unfinished message crashes
//! or blocks it. Every task in the host's network can reach the port. So both ends of the supervisor's connections get a
//! random key, and the kernel drops all segments without its signature. Source: RFC 2385, and `tcp(7)`.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};

use nix::errno::Errno;
use nix::sys::socket::{SockaddrIn, getsockname};
use tokio::net::{TcpSocket, TcpStream};

use super::library::{SignatureKey, sign_segments};

/// A port of this process that somebody else's code has opened.
#[derive(Clone, Copy)]
pub(super) struct PrivatePort {
    address: SocketAddr,
    /// Absent if the kernel cannot sign segments.
    key: Option<SignatureKey>,
}

impl PrivatePort {
    /// Requires the key on all sockets of this process with a local port.
    pub(super) fn close_to_others(address: SocketAddr) -> io::Result<Self> {
        let mut key = SignatureKey::default();
        getrandom::fill(&mut key).map_err(|error| io::Error::other(error.to_string()))?;
        let sockets = sockets_with_port(address.port())?;
        if sockets.is_empty() {
            return Err(io::ErrorKind::NotFound.into());
        }
        match sockets.into_iter().try_for_each(|socket| sign_segments(socket, &key)) {
            Ok(()) => Ok(Self { address, key: Some(key) }),
            // The kernel was built without the option, or runs in FIPS mode.
            Err(Errno::ENOPROTOOPT | Errno::EOPNOTSUPP | Errno::ENOMEM) => Ok(Self { address, key: None }),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) async fn connect(self) -> io::Result<TcpStream> {
        let socket = TcpSocket::new_v4()?;
        if let Some(key) = &self.key {
            sign_segments(socket.as_raw_fd(), key)?;
        }
        socket.connect(self.address).await
    }
}

fn sockets_with_port(port: u16) -> io::Result<Vec<RawFd>> {
    let mut sockets = Vec::new();
    for entry in std::fs::read_dir("/proc/self/fd")? {
        let Ok(descriptor) = entry?.file_name().to_string_lossy().parse() else { continue };
        // The call fails for all other kinds of descriptors.
        if getsockname::<SockaddrIn>(descriptor).is_ok_and(|local| local.port() == port) {
            sockets.push(descriptor);
        }
    }
    Ok(sockets)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    #[ignore = "system test: needs a kernel with CONFIG_TCP_MD5SIG"]
    async fn only_the_supervisor_reaches_the_port_of_the_library() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let port = PrivatePort::close_to_others(address).unwrap();
        let mut attempts = Vec::new();
        for source in [Ipv4Addr::LOCALHOST, Ipv4Addr::new(127, 1, 2, 3)] {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind((source, 0).into()).unwrap();
            // On the loopback interface, this call completes a permitted handshake, although it does not block.
            let SocketAddr::V4(target) = address else { unreachable!() };
            let started = nix::sys::socket::connect(socket.as_raw_fd(), &SockaddrIn::from(target));
            assert_eq!(started, Err(Errno::EINPROGRESS));
            attempts.push(socket);
        }
        let mut own = port.connect().await.unwrap();
        let (mut first, peer) = listener.accept().await.unwrap();
        assert_eq!(peer, own.local_addr().unwrap());
        own.write_u8(7).await.unwrap();
        assert_eq!(first.read_u8().await.unwrap(), 7);
    }
}
