//! The directory of the network `cluster`: the facts that the scheduler of jobs decides for all agents. Not in Mesos.
//!
//! The scheduler sends a [`DirectoryUpdate`] as a framework message for [`DIRECTORY_EXECUTOR`]. The master forwards it
//! only for administrators, and the agent answers with a [`DirectoryReceipt`]. Both are JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use crate::{AgentId, TeamName};

/// The receiver of updates, and the sender of receipts. No real executor has a slash in its ID.
pub const DIRECTORY_EXECUTOR: &str = "meseta/directory";
/// The domain of the full names of services.
pub const SERVICE_DOMAIN: &str = "meseta.internal";
/// The domain of the names in Marathon's `VIP_n` labels. Source: DC/OS.
pub const VIP_DOMAIN: &str = "marathon.l4lb.thisdcos.directory";

/// The segment of a team's containers that belong to no application.
pub const COMMON_SEGMENT: &str = "/default";
/// Maximum number of segments of a container.
pub const MAX_SEGMENTS: usize = 16;
/// The user and group of the ingress's HAProxy on an agent with root. Like root, it may reach all containers.
/// Distributions assign this ID to no account, whereas tasks may run as `nobody`, and could then read its keys.
pub const PROXY_USER: u32 = 65_533;
/// Maximum number of threads of that HAProxy. Agents give it the weight of one CPU for each.
pub const MAX_PROXY_THREADS: usize = 8;

/// The UDP port of VXLAN. It is not the standard port, so that the rules leave the networks of other programs alone.
pub const VXLAN_PORT: u16 = 4799;
/// The default ports of masters and agents. Commands try them, whichever ports the cluster uses.
pub const NODE_PORTS: [u16; 2] = [5050, 5051];
/// The default ports of `meseta cluster dns`, for DNS and for HTTP.
pub const DNS_PORTS: [u16; 2] = [53, 8123];
/// Distance between the port of an agent and its port for WireGuard.
const WIREGUARD_PORT_OFFSET: u16 = 10_000;

/// Reports whether a team that has `held` addresses of a host may take another one.
///
/// A team gets at most three quarters of the addresses that the others have left, so the next team always finds some.
pub fn may_take_address(team: &TeamName, held: usize, free: usize) -> bool {
    team.is_default() || held < 3 * free
}

/// Returns the UDP port on which the host of an agent receives the packets of WireGuard.
pub fn wireguard_port(agent_port: u16) -> u16 {
    agent_port.checked_add(WIREGUARD_PORT_OFFSET).unwrap_or_else(|| agent_port - WIREGUARD_PORT_OFFSET)
}

/// The facts with which an agent applies for the network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostIdentity {
    /// The host's public X25519 key.
    pub public_key: [u8; 32],
    /// Whether the host can encrypt its traffic with WireGuard.
    pub wireguard: bool,
    /// Whether the agent runs without root. The programs of its host then reach its containers only by mapped ports.
    pub is_rootless: bool,
}

/// The report of an agent that can join the network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkAbility {
    /// The facts that the other hosts need.
    pub identity: HostIdentity,
    /// Differs for each process of the agent, which needs the whole directory again.
    pub incarnation: u64,
}

/// The hosts and the services of the network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkDirectory {
    /// Contains all subnets and all virtual addresses.
    pub range: Ipv4Net,
    /// The members of the network.
    pub hosts: BTreeMap<AgentId, ListedHost>,
    /// The subnets of the members whose tasks the scheduler has given up.
    pub lost_subnets: BTreeSet<Ipv4Net>,
    /// The services by the names of their jobs, such as `shop/db@alice`.
    pub services: BTreeMap<String, ListedService>,
    /// The ports of daemons, of the ingress and of services, on which the tasks of teams cannot listen.
    pub reserved_ports: BTreeSet<u16>,
}

/// An agent in the network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedHost {
    /// The address on which the agent listens.
    pub address: SocketAddr,
    /// The addresses for the agent's containers.
    pub subnet: Ipv4Net,
    /// The agent's key and abilities.
    pub identity: HostIdentity,
}

/// A service with a virtual address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedService {
    /// Only the containers of this team can be instances.
    pub team: TeamName,
    /// The job's name up to its last slash, such as `shop`. Empty for a job outside of all groups.
    pub group: String,
    /// The names for the containers of the same team and group, in lowercase: the last part of the job's name, and then
    /// its aliases. Empty for a service outside of the network, which has only virtual ports.
    pub names: Vec<String>,
    /// The name for all permitted teams, such as `db.shop.alice.meseta.internal`.
    pub full_name: String,
    /// The virtual address, which leads to all ports of the ready instances.
    pub address: Ipv4Addr,
    /// The segments from which the containers of its own team may reach the service.
    pub segments: BTreeSet<String>,
    /// The teams whose containers may all reach the service.
    pub open_to: BTreeSet<TeamName>,
    /// Whether all teams may reach the service.
    pub is_public: bool,
    /// The ports that every agent serves on its own addresses.
    pub published_ports: Vec<AgentServicePort>,
    /// The ports of `VIP_n` labels.
    pub virtual_ports: Vec<LabeledPort>,
    /// Present if the service has constraints: the only hosts whose containers can be instances. Without
    /// constraints, any host could get an instance anyway.
    #[serde(default)]
    pub instance_hosts: Option<BTreeSet<AgentId>>,
}

impl ListedService {
    /// Reports whether a container of a team may reach the service.
    pub fn admits(&self, team: &TeamName, client: &ServiceMembership) -> bool {
        let is_neighbor = self.team == *team && client.segments().any(|name| self.segments.contains(name));
        self.is_public || is_neighbor || self.open_to.contains(team)
    }
}

/// Returns the name of one instance, given any name of its service: `db-0.shop` for `db.shop`.
pub fn instance_name(service: &str, index: u32) -> String {
    match service.split_once('.') {
        Some((first, rest)) => format!("{first}-{index}.{rest}"),
        None => format!("{service}-{index}"),
    }
}

/// The transport protocol of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PortTransport {
    /// The Transmission Control Protocol.
    Tcp,
    /// The User Datagram Protocol.
    Udp,
}

/// A port of all agents that leads to the ready instances of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentServicePort {
    /// The number on the agents.
    pub port: u16,
    /// The protocol of both ports.
    pub transport: PortTransport,
    /// The number in the containers.
    pub container_port: u16,
    /// Whether the agents serve the port only on their loopback address.
    pub loopback: bool,
}

/// One port of a further virtual address. It exists only for the service's own team, whose services may share it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabeledPort {
    /// A name below [`VIP_DOMAIN`]. Absent if the label has chosen an address, which is outside of the range.
    pub name: Option<String>,
    /// The virtual address.
    pub address: Ipv4Addr,
    /// The port of the virtual address.
    pub port: u16,
    /// The protocol of the port.
    pub transport: PortTransport,
    /// The destinations of the connections.
    pub target: LabeledTarget,
}

/// The destinations of a [`LabeledPort`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LabeledTarget {
    /// This port of the service's ready containers.
    ContainerPort(u16),
    /// The host ports of the ready instances of a service outside of the network.
    HostPorts(Vec<SocketAddr>),
}

/// The part that a container claims to have in the network. The claim counts only within the container's team.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceMembership {
    /// The group whose short names the container can use.
    pub group: String,
    /// The key of the container's service in the directory. Absent for a batch job.
    pub service: Option<String>,
    /// The number of the instance.
    pub index: u32,
    /// The container reaches those of its team with which it shares a segment. Empty for only [`COMMON_SEGMENT`].
    pub segments: BTreeSet<String>,
    /// Whether the container may connect only to the network and to its own host.
    pub is_internal: bool,
}

impl ServiceMembership {
    /// Returns the segments in which the container is.
    pub fn segments(&self) -> impl Iterator<Item = &str> {
        let named = self.segments.iter().map(String::as_str).take(MAX_SEGMENTS);
        named.chain(self.segments.is_empty().then_some(COMMON_SEGMENT))
    }
}

/// Returns the default host name of the container with an address, such as `ip-10-203-17-84`. Every host can resolve such
/// a name without news from the container's host.
pub fn container_host_name(address: Ipv4Addr) -> String {
    format!("ip-{address}").replace('.', "-")
}

/// Returns the address in a [`container_host_name`].
pub fn address_in_host_name(name: &str) -> Option<Ipv4Addr> {
    name.strip_prefix("ip-")?.replace('-', ".").parse().ok()
}

/// The differences between two directories.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryUpdate {
    /// The digest of the directory to which the update applies. Absent if it describes a whole directory.
    pub base: Option<u64>,
    /// The digest of the resulting directory.
    pub digest: u64,
    range: Ipv4Net,
    lost_subnets: BTreeSet<Ipv4Net>,
    /// Absent if the base has the same ports.
    reserved_ports: Option<BTreeSet<u16>>,
    hosts: BTreeMap<AgentId, Option<ListedHost>>,
    services: BTreeMap<String, Option<ListedService>>,
}

/// An agent's answer to a [`DirectoryUpdate`]. The agent sends another one when its blocked ports change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryReceipt {
    /// The digest of the directory that the agent has now. Absent if it could not apply the update.
    pub digest: Option<u64>,
    /// The published ports that do not lead to their services on the agent's host.
    #[serde(default)]
    pub blocked_ports: BTreeSet<u16>,
}

impl DirectoryUpdate {
    /// Returns the update that turns one directory into another.
    pub fn between(old: &NetworkDirectory, base: Option<u64>, new: &NetworkDirectory, digest: u64) -> Self {
        let hosts = differences(&old.hosts, &new.hosts);
        Self {
            base,
            digest,
            range: new.range,
            lost_subnets: new.lost_subnets.clone(),
            reserved_ports: (old.reserved_ports != new.reserved_ports).then(|| new.reserved_ports.clone()),
            hosts,
            services: differences(&old.services, &new.services),
        }
    }

    /// Changes the directory that is the base of this update.
    pub fn apply(self, directory: &mut NetworkDirectory) {
        if self.base.is_none() {
            *directory = NetworkDirectory::default();
        }
        directory.range = self.range;
        directory.lost_subnets = self.lost_subnets;
        if let Some(ports) = self.reserved_ports {
            directory.reserved_ports = ports;
        }
        patch(&mut directory.hosts, self.hosts);
        patch(&mut directory.services, self.services);
    }
}

fn differences<K: Clone + Ord, V: Clone + Eq>(
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
) -> BTreeMap<K, Option<V>> {
    let changed = old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key));
    changed.map(|key| (key.clone(), new.get(key).cloned())).collect()
}

fn patch<K: Ord, V>(entries: &mut BTreeMap<K, V>, changes: BTreeMap<K, Option<V>>) {
    for (key, change) in changes {
        match change {
            Some(value) => entries.insert(key, value),
            None => entries.remove(&key),
        };
    }
}
