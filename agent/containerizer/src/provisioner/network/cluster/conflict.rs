//! The reasons why a part of the network does not work on a host.

use std::net::{Ipv4Addr, SocketAddr};

use crate::network::Subnet;

/// A part of the network that does not work on this host. The rest is not affected.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum NetworkConflict {
    /// A process of the host listens on a service port.
    #[error(
        "a process of this host listens on {0}, so that port does not lead to its service here; stop the process, or change the service_port"
    )]
    PortInUse(SocketAddr),
    /// The subnet of an agent contains the address of a host.
    #[error(
        "the subnet {0} overlaps a network of the hosts; choose another --cluster_network in 'meseta cluster settings'"
    )]
    Overlap(Subnet),
    /// A virtual address is the address of a host.
    #[error(
        "the virtual address {0} belongs to a host; change the VIP label, or the masters' --cluster_network"
    )]
    AddressInUse(Ipv4Addr),
    /// An agent without root cannot listen on a service port.
    #[error("{reason}; choose a free service_port, and without root one from 1024 on")]
    NotForwarded {
        /// The service port.
        port: u16,
        /// The error of the attempt.
        reason: String,
    },
    /// This host or another one lacks WireGuard. The address is that of the first host without a tunnel.
    #[error(
        "containers cannot reach the host {0}, because that host or this one lacks WireGuard; load the kernel's module wireguard and restart the agents, or start them with --allow_unencrypted_network"
    )]
    Unencrypted(Ipv4Addr),
    /// The tunnels could not be set up, for this reason.
    #[error("containers cannot reach other hosts: {0}")]
    NoTunnel(String),
    /// The tunnels could not be recorded, for this reason.
    #[error("cannot record the tunnels, so a crash could leave routes behind; repair --work_dir: {0}")]
    NotRecorded(String),
}

impl NetworkConflict {
    /// Returns the service port that does not lead to its service because of this conflict.
    pub fn blocked_port(&self) -> Option<u16> {
        match self {
            Self::PortInUse(address) => Some(address.port()),
            Self::NotForwarded { port, .. } => Some(*port),
            Self::Overlap(_)
            | Self::AddressInUse(_)
            | Self::Unencrypted(_)
            | Self::NoTunnel(_)
            | Self::NotRecorded(_) => None,
        }
    }
}
