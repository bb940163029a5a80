//! The addresses and ports that the host uses for other purposes, and which the network therefore leaves alone.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use linux::netlink::route;
use protocol::directory::PortTransport;

use super::conflict::NetworkConflict;
use super::firewall;
use super::state::{HostNetwork, PeerHost, PortTargets};
use crate::isolation::ports::sockets::{self, Table};

/// A socket of the host on the number of a service port.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct HostSocket {
    transport: PortTransport,
    port: u16,
    address: Ipv4Addr,
}

/// The facts about the host on which the rules depend.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Surroundings {
    /// The addresses of the host's interfaces.
    pub(super) addresses: BTreeSet<Ipv4Addr>,
    /// The names of Docker's bridges.
    pub(super) docker_bridges: Vec<String>,
    /// Present in a hub: the address at which containers reach their real host.
    pub(super) outer_host: Option<Ipv4Addr>,
    sockets: BTreeSet<HostSocket>,
}

impl Surroundings {
    pub(super) fn read(network: &HostNetwork, outer_host: Option<Ipv4Addr>) -> io::Result<Self> {
        let mut sockets = listening_sockets(network, PortTransport::Tcp, [Table::Tcp4, Table::Tcp6])?;
        sockets.extend(listening_sockets(network, PortTransport::Udp, [Table::Udp4, Table::Udp6])?);
        let addresses = route::addresses()?.iter().map(|address| address.ip).collect();
        Ok(Self { addresses, docker_bridges: firewall::docker_bridges()?, outer_host, sockets })
    }

    pub(super) fn is_local(&self, address: Ipv4Addr) -> bool {
        address.is_loopback() || self.addresses.contains(&address)
    }

    pub(super) fn shares_host(&self, network: &HostNetwork, peer: &PeerHost) -> bool {
        peer.address.ip() == network.address.ip() || self.is_local(*peer.address.ip())
    }

    /// Returns the addresses on which processes of the host listen on a service port.
    pub(super) fn listeners(&self, targets: &PortTargets) -> Vec<Ipv4Addr> {
        let same =
            self.sockets.iter().filter(|one| one.transport == targets.transport && one.port == targets.port);
        same.map(|socket| socket.address).collect()
    }

    /// Removes the service ports that would take traffic from the host, and lists the conflicts of ports.
    pub(super) fn admit(&self, network: &mut HostNetwork, conflicts: &mut Vec<NetworkConflict>) {
        network.service_ports.retain(|port| !self.listeners(&port.targets).contains(&Ipv4Addr::UNSPECIFIED));
        for socket in &self.sockets {
            conflicts.push(NetworkConflict::PortInUse(SocketAddr::new(socket.address.into(), socket.port)));
        }
    }
}

fn listening_sockets(
    network: &HostNetwork,
    transport: PortTransport,
    tables: [Table; 2],
) -> io::Result<BTreeSet<HostSocket>> {
    let published = network.service_ports.iter().filter(|port| port.targets.transport == transport);
    let ports: BTreeSet<u16> = published.map(|port| port.targets.port).collect();
    let mut found = BTreeSet::new();
    if ports.is_empty() {
        return Ok(found);
    }
    for table in tables {
        for socket in
            sockets::listening(table)?.addresses.into_values().filter(|one| ports.contains(&one.port()))
        {
            let address = match socket.ip().to_canonical() {
                IpAddr::V4(address) => address,
                // Such a socket usually accepts IPv4 too.
                IpAddr::V6(address) if address.is_unspecified() => Ipv4Addr::UNSPECIFIED,
                IpAddr::V6(_) => continue,
            };
            found.insert(HostSocket { transport, port: socket.port(), address });
        }
    }
    Ok(found)
}
