//! The addresses of a host on which its agent opens mapped ports and service ports.

use std::net::{IpAddr, Ipv4Addr};

use serde::{Deserialize, Serialize};

use super::bridge::{BRIDGE_PREFIX, LOOPBACK};
use super::nftables::Term;

/// The addresses of a host that lead to the ports of containers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PublishedAddresses {
    /// Every address, as on a server.
    #[default]
    All,
    /// One address, as on a local cluster.
    Only(Ipv4Addr),
}

impl PublishedAddresses {
    /// Returns the addresses of a cluster that listens on `ip`. A single IPv6 address gets the loopback of IPv4,
    /// because service ports have no IPv6.
    pub fn of_cluster(ip: IpAddr) -> Self {
        match ip.to_canonical() {
            any if any.is_unspecified() => Self::All,
            IpAddr::V4(address) => Self::Only(address),
            IpAddr::V6(_) => Self::Only(Ipv4Addr::LOCALHOST),
        }
    }

    /// Returns the address to which a socket for such a port is bound.
    pub fn listen_ip(self) -> Ipv4Addr {
        match self {
            Self::All => Ipv4Addr::UNSPECIFIED,
            Self::Only(address) => address,
        }
    }

    /// Returns the conditions for a packet from a process of this host to one of its addresses.
    pub(super) fn for_sent(self) -> Vec<Term<'static>> {
        match self {
            Self::All => Vec::new(),
            // Many hosts resolve their own name to 127.0.1.1.
            Self::Only(address) if address.is_loopback() => vec![Term::To(LOOPBACK)],
            Self::Only(address) => vec![Term::To(address.into())],
        }
    }

    /// Returns the alternative conditions for a packet that arrives for one of this host's addresses.
    pub(super) fn for_received(self) -> Vec<Vec<Term<'static>>> {
        let from_container = vec![Term::InputInterface(BRIDGE_PREFIX, true)];
        match self {
            Self::All => vec![Vec::new()],
            // A neighbor of the host can address a packet to 127.0.0.1.
            Self::Only(address) if address.is_loopback() => vec![from_container],
            Self::Only(address) => vec![from_container, vec![Term::To(address.into())]],
        }
    }
}
