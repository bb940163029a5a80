//! Owners of connections within this host, as the kernel reports them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use nix::unistd::geteuid;

use super::Policy;
use crate::net::claims;
use crate::net::host::{SocketOwner, is_local};

/// Whether a user has the rights of this process: root, and its own user.
pub(crate) fn is_trusted_user(user: u32) -> bool {
    user == 0 || user == geteuid().as_raw()
}

/// Returns the user who owns the other end of a connection. `None` if that is on another host, or the kernel does not tell.
pub(crate) fn user_of(peer: SocketAddr, own: SocketAddr) -> Option<u32> {
    owner_of(peer, own).map(|owner| owner.user)
}

/// Returns the owner of the other end of a connection, as [`user_of`] does.
pub(crate) fn owner_of(peer: SocketAddr, own: SocketAddr) -> Option<SocketOwner> {
    if !is_local(peer.ip()) {
        return None;
    }
    claims::owner_of(peer, own).unwrap_or_else(|error| {
        tracing::debug!(%peer, %error, "cannot determine the owner of a connection");
        None
    })
}

/// Whether the other end of a connection, which had this owner, may be a guest of the policy.
pub(crate) fn is_guest(policy: &dyn Policy, peer: SocketAddr, own: SocketAddr, owner: SocketOwner) -> bool {
    // The search misses a socket that its process has closed meanwhile.
    policy
        .guest_sockets()
        .is_some_and(|guests| guests.contains(owner.inode) || owner_of(peer, own) != Some(owner))
}

/// Whether the other end of a connection is on this host, and belongs to root or the user of this process.
pub fn is_trusted_peer(peer: SocketAddr, own: SocketAddr) -> bool {
    user_of(peer, own).is_some_and(is_trusted_user)
}

/// Whether the process that listens at an address is on this host, and belongs to root or the user of this process.
pub(crate) fn is_trusted_listener(address: SocketAddr) -> bool {
    user_of_listener(address).is_some_and(is_trusted_user)
}

/// Returns the user who listens at an address of this host. `None` if the address belongs to another host, nobody
/// listens there, or the kernel does not report the owners of sockets.
pub fn user_of_listener(address: SocketAddr) -> Option<u32> {
    let any = match address.ip().to_canonical() {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    };
    user_of(address, SocketAddr::new(any, 0))
}
