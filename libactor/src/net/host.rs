//! Addresses and sockets of this host.

use std::net::{IpAddr, UdpSocket};

/// Owner of a TCP socket of this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SocketOwner {
    pub(crate) user: u32,
    /// Inode of the socket.
    pub(crate) inode: u32,
}

/// Whether an address belongs to this host.
pub(crate) fn is_local(ip: IpAddr) -> bool {
    ip.is_loopback() || UdpSocket::bind((ip.to_canonical(), 0)).is_ok()
}
