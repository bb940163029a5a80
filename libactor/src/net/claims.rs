//! Checks the address that a connection from this host claims: a process of an ordinary user, such as a task, must not speak
//! for a process of another user. The kernel knows the owner of both sockets and reports it by netlink (sock_diag).
//!
//! Source of the binary structures: Linux `include/uapi/linux/{netlink,sock_diag,inet_diag}.h`. Connections of other hosts
//! cannot be checked like this.

use std::cell::Cell;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};

use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, connect, recv, send, socket,
};
use nix::unistd::geteuid;

use super::host::{SocketOwner, is_local, is_remote};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLMSG_ERROR: u16 = 2;
const NLM_F_REQUEST: u16 = 1;
const IPPROTO_TCP: u8 = 6;
/// Sizes of `nlmsghdr`, `inet_diag_req_v2` and `inet_diag_msg`.
const HEADER_BYTES: usize = 16;
const REQUEST_BYTES: usize = 56;
const SOCKET_BYTES: usize = 72;
/// Offsets in an `inet_diag_msg`.
const REMOTE_PORT: usize = 6;
const USER: usize = 64;
const INODE: usize = 68;

/// Returns whether the process at the other end of a connection may claim to listen at an address. `own` is this node's end,
/// and `advertised` the address at which other hosts reach this one.
///
/// # Errors
/// The kernel does not report the owners of sockets.
pub(crate) fn may_claim(
    peer: SocketAddr,
    own: SocketAddr,
    claimed: SocketAddr,
    advertised: IpAddr,
) -> io::Result<bool> {
    let netlink = open()?;
    let user = |owner: Option<SocketOwner>| owner.map(|owner| owner.user);
    let Some(peer) = owner(&netlink, peer, own)? else {
        // Either another host, or a process of this one that has already closed its socket.
        return Ok(is_remote(peer.ip()));
    };
    let owner_user = user(peer);
    if owner_user == Some(0) || owner_user == Some(geteuid().as_raw()) {
        return Ok(true);
    }
    // The kernel also finds a socket that listens at all addresses, whatever the address is.
    let here = is_local(claimed.ip()) || claimed.ip().to_canonical() == advertised.to_canonical();
    let anybody = match claimed.ip().to_canonical() {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    };
    let listener = owner(&netlink, claimed, SocketAddr::new(anybody, 0))?;
    Ok(here && owner_user.is_some() && listener.map(user) == Some(owner_user))
}

/// Returns the owner of a TCP socket of this host, given its own address and that of the other end.
///
/// # Errors
/// The kernel does not report the owners of sockets.
pub(crate) fn owner_of(socket: SocketAddr, other: SocketAddr) -> io::Result<Option<SocketOwner>> {
    thread_local! {
        /// Opening a socket takes longer than a request, and a new leader gets thousands of connections at once.
        static NETLINK: Cell<Option<OwnedFd>> = const { Cell::new(None) };
    }
    let netlink = NETLINK.take().map_or_else(open, Ok)?;
    // An error closes the socket, so that no reply is mistaken for that of the next request.
    let found = owner(&netlink, socket, other)?;
    NETLINK.set(Some(netlink));
    Ok(found.flatten())
}

fn open() -> io::Result<OwnedFd> {
    let flags = SockFlag::SOCK_CLOEXEC;
    let netlink = socket(AddressFamily::Netlink, SockType::Raw, flags, SockProtocol::NetlinkSockDiag)?;
    // After this, only the kernel can send to the socket.
    connect(netlink.as_raw_fd(), &NetlinkAddr::new(0, 0))?;
    Ok(netlink)
}

/// Returns the owner of the TCP socket with these addresses. `None` if there is none, `Some(None)` if its process has
/// closed it.
fn owner(
    netlink: &OwnedFd,
    local: SocketAddr,
    remote: SocketAddr,
) -> io::Result<Option<Option<SocketOwner>>> {
    send(netlink.as_raw_fd(), &request(local, remote), MsgFlags::empty())?;
    let mut reply = [0; 4096];
    // The kernel replies within the call of `send`.
    let length = recv(netlink.as_raw_fd(), &mut reply, MsgFlags::MSG_DONTWAIT)?;
    parse(&reply[..length], remote.port())
}

fn request(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
    let local_ip = local.ip().to_canonical();
    let remote_ip = remote.ip().to_canonical();
    let family = if local_ip.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let mut bytes = Vec::with_capacity(HEADER_BYTES + REQUEST_BYTES);
    bytes.extend(((HEADER_BYTES + REQUEST_BYTES) as u32).to_ne_bytes());
    bytes.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    bytes.extend(NLM_F_REQUEST.to_ne_bytes());
    // Sequence number and sender, which are not needed.
    bytes.extend([0; 8]);
    bytes.extend([family as i32 as u8, IPPROTO_TCP, 0, 0]);
    bytes.extend(u32::MAX.to_ne_bytes());
    bytes.extend(local.port().to_be_bytes());
    bytes.extend(remote.port().to_be_bytes());
    for ip in [local_ip, remote_ip] {
        match ip {
            IpAddr::V4(ip) => bytes.extend([&ip.octets()[..], &[0; 12]].concat()),
            IpAddr::V6(ip) => bytes.extend(ip.octets()),
        }
    }
    let interface = if let SocketAddr::V6(address) = local { address.scope_id() } else { 0 };
    bytes.extend(interface.to_ne_bytes());
    // No cookie.
    bytes.extend([0xff; 8]);
    bytes
}

/// Reads the reply to a request for a socket whose other end has `remote_port`, which is 0 for a listener.
fn parse(reply: &[u8], remote_port: u16) -> io::Result<Option<Option<SocketOwner>>> {
    let invalid = || io::Error::new(io::ErrorKind::InvalidData, "the kernel sent an invalid reply");
    let number = |at: usize| {
        let four = reply.get(at..at + 4).and_then(|four| four.try_into().ok());
        four.map(u32::from_ne_bytes).ok_or_else(invalid)
    };
    // The type is the first half of the second word, in either byte order.
    let kind = reply.get(4..6).and_then(|two| two.try_into().ok()).map(u16::from_ne_bytes);
    match kind {
        Some(NLMSG_ERROR) => {
            let error = io::Error::from_raw_os_error((number(HEADER_BYTES)? as i32).saturating_neg());
            if error.kind() == io::ErrorKind::NotFound { Ok(None) } else { Err(error) }
        }
        Some(SOCK_DIAG_BY_FAMILY) if reply.len() >= HEADER_BYTES + SOCKET_BYTES => {
            // If the kernel finds no such connection, it reports the listener on the same port instead. A client can
            // hide its connection, and can share its port with the listener of a trusted user.
            if !reply[HEADER_BYTES + REMOTE_PORT..].starts_with(&remote_port.to_be_bytes()) {
                return Ok(None);
            }
            let inode = number(HEADER_BYTES + INODE)?;
            let user = number(HEADER_BYTES + USER)?;
            Ok(Some((inode != 0).then_some(SocketOwner { user, inode })))
        }
        _ => Err(invalid()),
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn kernel_reports_the_owner_of_a_socket() {
        check_owners("127.0.0.1");
    }

    #[test]
    #[ignore = "system test: needs IPv6"]
    fn kernel_reports_the_owner_of_an_ipv6_socket() {
        check_owners("::1");
    }

    fn check_owners(ip: &str) {
        let listener = TcpListener::bind((ip, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        let client = TcpStream::connect(address).unwrap();
        let peer = client.local_addr().unwrap();
        let netlink = open().unwrap();
        let own = Some(Some(geteuid().as_raw()));
        let user = |found: Option<Option<SocketOwner>>| found.map(|owner| owner.map(|owner| owner.user));
        assert_eq!(user(owner(&netlink, peer, address).unwrap()), own);
        let anybody: IpAddr = if address.is_ipv4() { "0.0.0.0" } else { "::" }.parse().unwrap();
        assert_eq!(user(owner(&netlink, address, (anybody, 0).into()).unwrap()), own);
        assert_eq!(owner(&netlink, (anybody, 1).into(), address).unwrap(), None);
        assert!(may_claim(peer, address, "10.0.0.9:5050".parse().unwrap(), address.ip()).unwrap());
    }

    #[test]
    fn listener_does_not_vouch_for_a_hidden_connection_from_its_port() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let peer = listener.local_addr().unwrap();
        let own = SocketAddr::new(peer.ip(), 1);
        assert_eq!(owner_of(peer, own).unwrap(), None);
        assert!(!may_claim(peer, own, peer, own.ip()).unwrap());
    }

    #[test]
    fn invalid_replies_are_errors() {
        for length in 0..HEADER_BYTES + SOCKET_BYTES {
            for kind in [NLMSG_ERROR, SOCK_DIAG_BY_FAMILY, 7] {
                let mut reply = vec![0; length];
                if let Some(place) = reply.get_mut(4..6) {
                    place.copy_from_slice(&kind.to_ne_bytes());
                }
                assert!(parse(&reply, 0).is_err() || length >= HEADER_BYTES + 4);
            }
        }
    }
}
