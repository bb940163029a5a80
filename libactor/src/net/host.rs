//! Addresses and sockets of this host.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv6Addr, UdpSocket};

use nix::errno::Errno;

/// Owner of a TCP socket of this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SocketOwner {
    pub(crate) user: u32,
    /// Inode of the socket.
    pub(crate) inode: u32,
}

/// Reports whether an IP address certainly belongs to this host. Sends nothing.
///
/// A check that is stricter for this host must use [`is_remote`], because both are `false` if the kernel gives no answer.
pub fn is_local(ip: IpAddr) -> bool {
    belongs_here(ip) == Some(true)
}

/// Reports whether an IP address certainly belongs to another host. Sends nothing. See [`is_local`].
pub fn is_remote(ip: IpAddr) -> bool {
    belongs_here(ip) == Some(false)
}

fn belongs_here(ip: IpAddr) -> Option<bool> {
    let ip = ip.to_canonical();
    if ip.is_loopback() {
        return Some(true);
    }
    // Binding alone would succeed for all addresses on a host with `ip_nonlocal_bind`.
    let probe = UdpSocket::bind((ip, 0)).and_then(|socket| socket.connect(socket.local_addr()?));
    // With that setting, IPv6 also connects from any address. But it prefers the destination as the source, if it is local.
    if probe.is_ok() && ip.is_ipv6() && !ip.is_unspecified() {
        return source_for(ip).ok().map(|source| source == ip);
    }
    read_probe(probe)
}

fn source_for(destination: IpAddr) -> io::Result<IpAddr> {
    let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?;
    socket.connect((destination, socket.local_addr()?.port()))?;
    Ok(socket.local_addr()?.ip())
}

fn read_probe(probe: io::Result<()>) -> Option<bool> {
    let Err(error) = probe else { return Some(true) };
    match error.kind() {
        // Any user can take all free ports. The kernel looks for one only after it has accepted the address.
        ErrorKind::AddrInUse => Some(true),
        ErrorKind::AddrNotAvailable | ErrorKind::NetworkUnreachable => Some(false),
        _ if error.raw_os_error() == Some(Errno::EAFNOSUPPORT as i32) => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lack_of_ports_or_descriptors_makes_no_address_remote() {
        assert_eq!(read_probe(Err(Errno::EADDRINUSE.into())), Some(true));
        assert_eq!(read_probe(Err(Errno::EMFILE.into())), None);
        // No host has an address in 0.0.0.0/8 (RFC 1122).
        assert!(is_remote("0.1.0.1".parse().unwrap()));
    }
}
