//! The desired state of the network on one host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use protocol::TeamName;
use protocol::directory::PortTransport;
use serde::{Deserialize, Serialize};

use crate::network::nftables::{TCP, UDP};
use crate::network::{PublishedAddresses, Subnet};
use crate::provisioner::image::digest::Digest;

/// Everything that the kernel needs to carry the traffic of one agent's containers.
#[derive(Clone, PartialEq, Eq)]
pub struct HostNetwork {
    /// The addresses of the agent's containers.
    pub subnet: Subnet,
    /// The address at which the other hosts reach the agent.
    pub address: SocketAddrV4,
    /// The X25519 key for WireGuard. Absent if this host does not use WireGuard.
    pub private_key: Option<[u8; 32]>,
    /// Whether VXLAN, which has no encryption, leads to the hosts that WireGuard cannot reach.
    pub allows_vxlan: bool,
    /// The MTU of the network between the hosts, in bytes. Absent to follow this host's interfaces.
    pub mtu: Option<u32>,
    /// The hosts and services of the whole cluster. They cost no work for as long as the pointer stays the same.
    pub outline: Arc<ClusterOutline>,
    /// The subnets of the peers that have died. Connections with their containers are reset.
    pub lost_subnets: BTreeSet<Subnet>,
    /// The containers of this agent and of those with which it may have traffic, ready or not.
    pub members: BTreeMap<Ipv4Addr, NetworkMember>,
    /// The ready containers behind the virtual addresses that this agent uses, for all ports.
    pub virtual_addresses: BTreeMap<Ipv4Addr, Vec<Ipv4Addr>>,
    /// The ports of `VIP_n` labels, which take precedence over the virtual addresses.
    pub team_ports: Vec<TeamPort>,
    /// The ports of this host that lead to containers.
    pub service_ports: Vec<PublishedPort>,
    /// The addresses of this host that have the service ports.
    pub published_on: PublishedAddresses,
}

/// The facts that change only with the directory.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ClusterOutline {
    /// The other agents, including those on this host.
    pub peers: Vec<PeerHost>,
    /// All virtual addresses. Connections to those without a ready container are refused.
    pub virtual_addresses: BTreeSet<Ipv4Addr>,
}

/// Another agent of the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PeerHost {
    /// The addresses of the agent's containers. All subnets have the same size.
    pub subnet: Subnet,
    /// The address on which the agent listens.
    pub address: SocketAddrV4,
    /// The X25519 key for WireGuard. Absent if the host does not use WireGuard.
    pub public_key: Option<[u8; 32]>,
}

/// The short form of a segment's name. It has a meaning only together with a team.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SegmentTag(pub(super) u64);

impl SegmentTag {
    /// Returns the tag for the whole name of a segment.
    pub fn of(name: &str) -> Self {
        Self(Digest::of(name).number())
    }
}

/// A container in the network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkMember {
    /// The team that owns the container.
    pub team: TeamName,
    /// The container can connect to those of its team with which it shares a segment.
    pub segments: BTreeSet<SegmentTag>,
    /// Whether the container may connect only to the network and to its own host.
    pub is_internal: bool,
    /// The others that may connect to the container.
    pub open_to: Audience,
}

/// The clients that a container accepts besides those in its segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Audience {
    /// The containers of these teams.
    Teams(BTreeSet<TeamName>),
    /// All containers, and all processes of the agents' hosts.
    All,
}

/// A port, and the destinations of its connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortTargets {
    /// The protocol of the port.
    pub transport: PortTransport,
    /// The number to which clients connect.
    pub port: u16,
    /// The ready instances, which get new connections in turn.
    pub backends: Vec<SocketAddrV4>,
}

impl PortTargets {
    /// Returns the number of the protocol in an IP header.
    pub(super) fn protocol(&self) -> u8 {
        match self.transport {
            PortTransport::Tcp => TCP,
            PortTransport::Udp => UDP,
        }
    }
}

/// A port of a virtual address that exists only for one team.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TeamPort {
    /// The team of the clients. The processes of the host and the containers on its bridges count as `default`.
    pub team: TeamName,
    /// The virtual address.
    pub address: Ipv4Addr,
    /// The port, whose backends may be outside of the network.
    pub targets: PortTargets,
}

/// A port on the addresses of the host, which every client may use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedPort {
    /// The port, whose backends are members of the network.
    pub targets: PortTargets,
    /// Whether only the loopback addresses have the port.
    pub is_loopback_only: bool,
}
