//! The listening sockets. This process owns them and each HAProxy inherits them, so a reload refuses no connection.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::fd::{AsFd, AsRawFd};

use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use tokio::net::TcpSocket;

use super::haproxy::BoundPort;
use super::limits::BACKLOG;

/// Added to the ports 80 and 443 if this process may not open them.
const UNPRIVILEGED_OFFSET: u16 = 8000;

/// The purpose of a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PortUse {
    Plain,
    /// HTTPS for all host names.
    Sites,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ListenerKey {
    /// Zero for any free port, which both purposes may request.
    port: u16,
    purpose: PortUse,
}

/// A port cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on port {port}: {error}")]
pub(super) struct PortUnavailable {
    port: u16,
    error: io::Error,
}

/// The open ports of one copy.
#[derive(Debug)]
pub(super) struct ProxySockets {
    address: IpAddr,
    open: BTreeMap<ListenerKey, TcpListener>,
    requested: BTreeSet<ListenerKey>,
}

/// Lets child processes inherit a descriptor.
pub(super) fn make_inheritable(descriptor: impl AsFd) -> io::Result<()> {
    fcntl(descriptor, FcntlArg::F_SETFD(FdFlag::empty()))?;
    Ok(())
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    let listener = socket.listen(BACKLOG)?.into_std()?;
    make_inheritable(&listener)?;
    let bound = listener.local_addr()?;
    tracing::info!("listening on {bound}");
    Ok(listener)
}

impl ProxySockets {
    pub(super) fn new(address: IpAddr) -> Self {
        Self { address, open: BTreeMap::new(), requested: BTreeSet::new() }
    }

    /// Opens a port, unless it is open already.
    pub(super) fn open(&mut self, port: u16, purpose: PortUse) -> Result<BoundPort, PortUnavailable> {
        let key = ListenerKey { port, purpose };
        let failed = |error| PortUnavailable { port, error };
        let address = SocketAddr::new(self.address, port);
        let listener = self.open.remove(&key).map_or_else(|| listen(address), Ok).map_err(failed)?;
        let number = listener.local_addr().map_err(failed)?.port();
        let socket = format!("fd@{} name {number}", listener.as_raw_fd());
        self.open.insert(key, listener);
        self.requested.insert(key);
        Ok(BoundPort { number, socket })
    }

    /// Opens the chosen port, or else the standard one or its substitute for ordinary users.
    pub(super) fn open_or(
        &mut self,
        chosen: Option<u16>,
        standard: u16,
        purpose: PortUse,
    ) -> Result<BoundPort, PortUnavailable> {
        match self.open(chosen.unwrap_or(standard), purpose) {
            Err(denied) if chosen.is_none() && denied.error.kind() == io::ErrorKind::PermissionDenied => {
                self.open(standard + UNPRIVILEGED_OFFSET, purpose)
            }
            result => result,
        }
    }

    /// Closes the ports that were not requested since the last call.
    pub(super) fn close_unused(&mut self) {
        let requested = std::mem::take(&mut self.requested);
        self.open.retain(|key, _| requested.contains(key));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }
}
