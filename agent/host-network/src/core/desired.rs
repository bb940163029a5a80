//! The state that the kernel should have.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};

use containerizer::network::cluster::{
    Audience, ClusterOutline, HostNetwork, NetworkMember, PeerHost, PortTargets, PublishedPort, TeamPort,
};
use containerizer::network::{PublishedAddresses, Subnet};
use protocol::TeamName;
use protocol::directory::{LabeledTarget, ListedHost, ListedService};

use super::announcement::AnnouncedContainer;
use super::catalog::NameCatalog;
use super::limits::MAX_TEAM_RULES;
use super::view::NetworkView;

/// The operator's choices for one host, which [`HostNetwork`] describes.
#[derive(Clone, Copy, Default)]
pub(crate) struct HostRules {
    pub(crate) mtu: Option<u32>,
    pub(crate) allows_vxlan: bool,
    pub(crate) published_on: PublishedAddresses,
}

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

/// Returns the part of the kernel's state that follows from the directory alone.
pub(super) fn outline(catalog: &NameCatalog) -> ClusterOutline {
    let services = catalog.directory.services.values();
    // The address of a named label refuses the ports that no label has.
    let labels = services.clone().flat_map(|service| &service.virtual_ports);
    let named = labels.filter(|port| port.name.is_some()).map(|port| port.address);
    let members = services.filter(|service| !service.names.is_empty()).map(|service| service.address);
    ClusterOutline {
        peers: catalog.peers().filter_map(peer).collect(),
        virtual_addresses: named.chain(members).collect(),
    }
}

/// Bounds the rules of each team, so that no team delays the changes of the others.
struct RuleBudget<'a> {
    catalog: &'a NameCatalog,
    /// Differs between hosts and ports, so that all instances get connections.
    offset: usize,
}

impl RuleBudget<'_> {
    /// Returns the backends for one port of a team.
    fn choose<T: Copy>(&self, team: &TeamName, port: u16, all: &[T]) -> Vec<T> {
        let share = (MAX_TEAM_RULES / self.catalog.port_count(team)).max(1);
        if team.is_default() || all.len() <= share {
            return all.to_vec();
        }
        let start = (self.offset + usize::from(port)) * share;
        (start..start + share).map(|index| all[index % all.len()]).collect()
    }

    fn choose_at(&self, team: &TeamName, port: u16, all: &[Ipv4Addr], inner: u16) -> Vec<SocketAddrV4> {
        self.choose(team, port, all).into_iter().map(|address| SocketAddrV4::new(address, inner)).collect()
    }
}

impl NetworkView {
    /// Returns the state of the kernel, unless this host lacks an IPv4 address or a usable subnet.
    pub(crate) fn desired_state(&self, private_key: [u8; 32], rules: HostRules) -> Option<HostNetwork> {
        let HostRules { mtu, allows_vxlan, published_on } = rules;
        let own = &self.catalog.own;
        Some(HostNetwork {
            subnet: kernel_subnet(own)?,
            address: ipv4(own.address)?,
            private_key: own.identity.wireguard.then_some(private_key),
            allows_vxlan,
            mtu,
            outline: self.catalog.outline.clone(),
            lost_subnets: self
                .lost_subnets
                .iter()
                .filter_map(|lost| Subnet::new(lost.network(), lost.prefix_len()))
                .collect(),
            members: self.containers.values().map(|one| (one.address, self.member(one))).collect(),
            virtual_addresses: self.virtual_addresses(),
            team_ports: self.team_ports(),
            service_ports: self.service_ports(),
            published_on,
        })
    }

    /// Returns whether this host serves a port for which another host has an instance.
    pub(crate) fn relays_ports(&self) -> bool {
        let mut backends = self.service_ports().into_iter().flat_map(|port| port.targets.backends);
        backends.any(|backend| !self.catalog.own.subnet.contains(backend.ip()))
    }

    fn services(&self) -> impl Iterator<Item = &ListedService> {
        self.services.iter().filter_map(|key| self.catalog.directory.services.get(key))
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
        let members = self.services().filter(|service| !service.names.is_empty());
        members.map(|service| (service.address, self.backends(service))).collect()
    }

    fn rule_budget(&self) -> RuleBudget<'_> {
        let subnet = self.catalog.own.subnet;
        let offset = subnet.network().to_bits().unbounded_shr(u32::from(32 - subnet.prefix_len()));
        RuleBudget { catalog: &self.catalog, offset: offset as usize }
    }

    /// Returns the ports of `VIP_n` labels. The services of a team that have the same label share its connections.
    fn team_ports(&self) -> Vec<TeamPort> {
        let budget = self.rule_budget();
        let mut ports = BTreeMap::new();
        for service in self.services().filter(|service| !service.virtual_ports.is_empty()) {
            let instances = self.backends(service);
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
                    LabeledTarget::ContainerPort(port) => {
                        budget.choose_at(&service.team, label.port, &instances, *port)
                    }
                    LabeledTarget::HostPorts(all) => {
                        budget.choose(&service.team, label.port, all).into_iter().filter_map(ipv4).collect()
                    }
                });
            }
        }
        ports.into_values().collect()
    }

    fn service_ports(&self) -> Vec<PublishedPort> {
        let budget = self.rule_budget();
        let mut ports = Vec::new();
        for service in self.services().filter(|service| !service.published_ports.is_empty()) {
            let instances = self.backends(service);
            for port in &service.published_ports {
                let backends = budget.choose_at(&service.team, port.port, &instances, port.container_port);
                let targets = PortTargets { transport: port.transport, port: port.port, backends };
                ports.push(PublishedPort { targets, is_loopback_only: port.loopback });
            }
        }
        ports
    }
}
