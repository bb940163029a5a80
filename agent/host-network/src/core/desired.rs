//! The state that the kernel should have.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};

use containerizer::network::Subnet;
use containerizer::network::cluster::{
    Audience, HostNetwork, NetworkMember, PeerHost, PortTargets, PublishedPort, TeamPort,
};
use protocol::directory::{LabeledTarget, ListedHost, ListedService};

use super::announcement::AnnouncedContainer;
use super::view::NetworkView;

/// Returns the subnet of a host, unless the kernel cannot use it.
pub(crate) fn kernel_subnet(host: &ListedHost) -> Option<Subnet> {
    Subnet::new(host.subnet.network(), host.subnet.prefix_len())
}

fn ipv4(address: SocketAddr) -> Option<SocketAddrV4> {
    match address {
        SocketAddr::V4(address) => Some(address),
        SocketAddr::V6(_) => None,
    }
}

fn peer(host: &ListedHost) -> Option<PeerHost> {
    let public_key = host.identity.wireguard.then_some(host.identity.public_key);
    Some(PeerHost { subnet: kernel_subnet(host)?, address: ipv4(host.address)?, public_key })
}

impl NetworkView {
    /// Returns the state of the kernel, unless this host lacks an IPv4 address or a usable subnet.
    pub(crate) fn desired_state(&self, private_key: [u8; 32], mtu: Option<u32>) -> Option<HostNetwork> {
        let own = &self.catalog.own;
        Some(HostNetwork {
            subnet: kernel_subnet(own)?,
            address: ipv4(own.address)?,
            private_key: own.identity.wireguard.then_some(private_key),
            mtu,
            peers: self.catalog.peers().filter_map(peer).collect(),
            lost_subnets: self
                .catalog
                .peers()
                .filter(|host| self.is_lost(host))
                .filter_map(kernel_subnet)
                .collect(),
            members: self.containers.values().map(|one| (one.address, self.member(one))).collect(),
            virtual_addresses: self.virtual_addresses(),
            team_ports: self.team_ports(),
            service_ports: self.service_ports(),
        })
    }

    /// Returns whether this host serves a port for which another host has an instance.
    pub(crate) fn relays_ports(&self) -> bool {
        let mut backends = self.service_ports().into_iter().flat_map(|port| port.targets.backends);
        backends.any(|backend| !self.catalog.own.subnet.contains(backend.ip()))
    }

    /// Reports whether the scheduler and this host agree that the containers of a peer are gone.
    fn is_lost(&self, peer: &ListedHost) -> bool {
        self.catalog.directory.lost_subnets.contains(&peer.subnet)
            && self.containers.range(peer.subnet.network()..=peer.subnet.broadcast()).next().is_none()
    }

    fn services(&self) -> impl Iterator<Item = &ListedService> {
        self.catalog.directory.services.values()
    }

    fn member(&self, container: &AnnouncedContainer) -> NetworkMember {
        let open_to = match self.catalog.service_of(container) {
            Some(service) if service.is_public => Audience::All,
            Some(service) => Audience::Teams(service.open_to.clone()),
            None => Audience::Teams(BTreeSet::new()),
        };
        NetworkMember {
            team: container.team.clone(),
            segments: container.segments.clone(),
            is_internal: container.is_internal,
            open_to,
        }
    }

    fn virtual_addresses(&self) -> BTreeMap<Ipv4Addr, Vec<Ipv4Addr>> {
        // The address of a named label refuses the ports that no label has.
        let labels = self.services().flat_map(|service| &service.virtual_ports);
        let named = labels.filter(|port| port.name.is_some()).map(|port| (port.address, Vec::new()));
        let members = self.services().filter(|service| !service.names.is_empty());
        named.chain(members.map(|service| (service.address, self.backends(service)))).collect()
    }

    fn backends_at(&self, service: &ListedService, port: u16) -> Vec<SocketAddrV4> {
        self.backends(service).into_iter().map(|address| SocketAddrV4::new(address, port)).collect()
    }

    /// Returns the ports of `VIP_n` labels. The services of a team that have the same label share its connections.
    fn team_ports(&self) -> Vec<TeamPort> {
        let mut ports = BTreeMap::new();
        for service in self.services() {
            for label in &service.virtual_ports {
                let key = (&service.team, label.address, label.transport, label.port);
                let shared = ports.entry(key).or_insert_with(|| TeamPort {
                    team: service.team.clone(),
                    address: label.address,
                    targets: PortTargets {
                        transport: label.transport,
                        port: label.port,
                        backends: Vec::new(),
                    },
                });
                shared.targets.backends.extend(match &label.target {
                    LabeledTarget::ContainerPort(port) => self.backends_at(service, *port),
                    LabeledTarget::HostPorts(all) => all.iter().copied().filter_map(ipv4).collect(),
                });
            }
        }
        ports.into_values().collect()
    }

    fn service_ports(&self) -> Vec<PublishedPort> {
        let mut ports = Vec::new();
        for service in self.services() {
            for port in &service.published_ports {
                let backends = self.backends_at(service, port.container_port);
                let targets = PortTargets { transport: port.transport, port: port.port, backends };
                ports.push(PublishedPort { targets, is_loopback_only: port.loopback });
            }
        }
        ports
    }
}
