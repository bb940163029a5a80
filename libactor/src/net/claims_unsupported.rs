//! Replacement of `claims.rs` for systems whose kernel does not report the owners of connections.

use std::io;
use std::net::{IpAddr, SocketAddr};

use super::host::SocketOwner;

pub(crate) fn may_claim(_: SocketAddr, _: SocketAddr, _: SocketAddr, _: IpAddr) -> io::Result<bool> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn owner_of(_: SocketAddr, _: SocketAddr) -> io::Result<Option<SocketOwner>> {
    Err(io::ErrorKind::Unsupported.into())
}
