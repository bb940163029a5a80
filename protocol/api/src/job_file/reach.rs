//! The names and ports of a job in the network `cluster`, and Marathon's `VIP_n` labels.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use protocol::TeamName;
use protocol::container::{BRIDGE_NETWORK, CLUSTER_NETWORK, HOST_NETWORK};
use protocol::directory::{COMMON_SEGMENT, MAX_SEGMENTS, VIP_DOMAIN};
use serde::{Deserialize, Serialize};

use super::limits::{MAX_LIST_ITEMS, MAX_NAME_BYTES};
use super::validate::{ONLY_IN_CLUSTER_NETWORK, Validity, require};
use super::{JobKind, JobSpec, PortSpec, TaskTemplate, is_default};

/// The entry of [`DiscoverySpec::open_to`] that stands for all teams.
pub const ALL_TEAMS: &str = "*";
/// The segment of a job that names none.
pub const DEFAULT_SEGMENT: &str = "default";
/// Maximum length of one part of a name in DNS, in bytes.
const MAX_LABEL_BYTES: usize = 63;
/// The number inside the container for a job's first port, if the port has no number at all.
const FIRST_CONTAINER_PORT: u16 = 8080;

/// The names of a service in the network "cluster", and the teams that may reach it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct DiscoverySpec {
    /// Further names under which the jobs of the same application reach the service.
    pub aliases: Vec<String>,
    /// Teams whose containers may all connect to the service, or "*" for all teams. Name your own team to admit its
    /// other applications.
    pub open_to: Vec<String>,
}

/// The connections that a job's containers can make and accept in the network "cluster".
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct NetworkAccess {
    /// Containers of a team reach each other only if they share a segment. A name such as "back" belongs to the job's
    /// application, and one such as "/shared" to the whole team. Default: "default" in an application, and otherwise
    /// also "/default".
    pub segments: Vec<String>,
    /// Refuse connections to addresses outside the network, and do not resolve their names.
    pub internal: bool,
}

crate::share_defaults!(DiscoverySpec, NetworkAccess);

/// The value of a `VIP_n` label.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VipLabel {
    /// The virtual address, or its name.
    pub host: VipHost,
    /// The port of the virtual address.
    pub port: u16,
}

/// The address in a [`VipLabel`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VipHost {
    /// A full name in DNS, whose address the scheduler chooses.
    Name(String),
    /// An address of the user's choice.
    Address(Ipv4Addr),
}

impl VipLabel {
    fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let port = port.parse().ok().filter(|port| *port != 0)?;
        if let Ok(address) = host.parse::<Ipv4Addr>() {
            let is_unicast =
                (1..224).contains(&address.octets()[0]) && !address.is_loopback() && !address.is_link_local();
            return is_unicast.then_some(Self { host: VipHost::Address(address), port });
        }
        // Source: DC/OS, which drops the slashes between groups.
        let name = host.replace('/', "").to_ascii_lowercase();
        is_host_name(&name).then(|| Self { host: VipHost::Name(format!("{name}.{VIP_DOMAIN}")), port })
    }
}

fn is_host_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_label =
        |label: &str| (1..=MAX_LABEL_BYTES).contains(&label.len()) && label.bytes().all(is_allowed);
    name.len() <= MAX_NAME_BYTES && name.split('.').all(is_label)
}

impl PortSpec {
    fn vip_texts(&self) -> impl Iterator<Item = &str> {
        let is_vip = |name: &str| name.get(..3).is_some_and(|start| start.eq_ignore_ascii_case("vip"));
        self.labels.iter().filter(move |(name, _)| is_vip(name)).map(|(_, text)| text.as_str())
    }

    /// Returns the port's valid `VIP_n` labels.
    pub fn vips(&self) -> impl Iterator<Item = VipLabel> {
        self.vip_texts().filter_map(VipLabel::parse).take(MAX_LIST_ITEMS)
    }

    /// Returns the path that Prometheus scrapes on this port.
    pub fn metrics_path(&self) -> Option<&str> {
        let by_name = (self.name.as_deref() == Some("metrics")).then_some("/metrics");
        self.labels.get("metrics_path").map(String::as_str).or(by_name)
    }

    /// Returns the number inside the container, if it is the same for all instances.
    pub fn inner_number(&self) -> Option<u16> {
        self.container_port.or(self.host_port)
    }
}

/// Gives each port a number inside the container: one that the port has outside, or else an unused one.
pub(crate) fn number_container_ports(ports: &mut [PortSpec]) {
    for port in ports.iter_mut() {
        port.container_port = port.inner_number().or(port.service_port);
    }
    let used: BTreeSet<u16> = ports.iter().filter_map(|port| port.container_port).collect();
    let mut free = (FIRST_CONTAINER_PORT..u16::MAX).filter(|number| !used.contains(number));
    for port in ports {
        port.container_port = port.container_port.or_else(|| free.next());
    }
}

impl TaskTemplate {
    /// Moves the job into the network `cluster`.
    pub fn join_cluster_network(&mut self) {
        self.network = Some(CLUSTER_NETWORK.to_owned());
        if self.ports.iter().all(|port| port.inner_number().is_some()) {
            return;
        }
        number_container_ports(&mut self.ports);
    }

    /// Reports whether the job's containers are in the network `cluster`.
    pub fn joins_cluster_network(&self) -> bool {
        self.network.as_deref() == Some(CLUSTER_NETWORK)
    }

    /// Reports whether the port at an index takes a port of any agent. A route alone takes none in the network
    /// `cluster`, because the ingress connects to the container. Labels take one, because marathon-lb may run anywhere.
    pub fn needs_host_port(&self, index: usize) -> bool {
        let port = &self.ports[index];
        !self.joins_cluster_network()
            || port.host_port.is_some()
            || port.on_host
            || self.balanced_port(index).is_some_and(|port| port.is_labeled)
    }
}

impl NetworkAccess {
    fn validate(&self, is_member: bool) -> Validity {
        require(is_default(self) || is_member, "network_access", "needs network = \"cluster\"")?;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let is_segment = |text: &String| {
            let name = text.strip_prefix('/').unwrap_or(text);
            (1..=MAX_LABEL_BYTES).contains(&name.len()) && name.bytes().all(is_allowed)
        };
        require(
            self.segments.len() <= MAX_SEGMENTS && self.segments.iter().all(is_segment),
            "network_access.segments",
            &format!(
                "must be at most {MAX_SEGMENTS} names, each of up to {MAX_LABEL_BYTES} letters, digits, '-', '_' and '.'"
            ),
        )
    }
}

impl DiscoverySpec {
    fn validate(&self, is_member: bool) -> Validity {
        let DiscoverySpec { aliases, open_to } = self;
        require(
            (aliases.is_empty() && open_to.is_empty()) || is_member,
            "discovery",
            ONLY_IN_CLUSTER_NETWORK,
        )?;
        require(
            aliases.len() <= MAX_LIST_ITEMS && aliases.iter().all(|name| is_host_name(name)),
            "discovery.aliases",
            &format!("must be at most {MAX_LIST_ITEMS} host names"),
        )?;
        let is_team = |name: &String| name == ALL_TEAMS || name.parse::<TeamName>().is_ok();
        require(
            open_to.len() <= MAX_LIST_ITEMS && open_to.iter().all(is_team),
            "discovery.open_to",
            &format!("must be \"*\", or at most {MAX_LIST_ITEMS} names of teams"),
        )
    }
}

impl JobSpec {
    /// Replaces the network of a file by the simplest one in which its fields work. An absent network is then the host's.
    /// If the file names none, the scheduler may still choose the network `cluster`.
    pub(super) fn settle_network(&mut self) {
        let ports = &self.task.ports;
        let needs_cluster = self.service().is_some_and(|service| !is_default(&service.discovery))
            || !is_default(&self.task.network_access)
            || ports.iter().any(|port| port.loopback || port.on_host);
        let maps_ports = self.service().is_some() && ports.iter().any(|port| port.container_port.is_some());
        match self.task.network.as_deref() {
            Some(HOST_NETWORK) => self.task.network = None,
            Some(CLUSTER_NETWORK) => self.task.join_cluster_network(),
            None if needs_cluster => self.task.join_cluster_network(),
            None if maps_ports => self.task.network = Some(BRIDGE_NETWORK.to_owned()),
            Some(_) | None => {}
        }
    }

    /// Returns the whole names of the job's segments in the network `cluster`, such as `shop/back`.
    pub fn segments(&self) -> BTreeSet<String> {
        let application = self.name.base().split_once('/').map_or("", |(first, _)| first);
        let whole = |name: &str| {
            if name.starts_with('/') { name.to_owned() } else { format!("{application}/{name}") }
        };
        let named = &self.task.network_access.segments;
        if !named.is_empty() {
            return named.iter().map(|name| whole(name)).collect();
        }
        let mut segments = BTreeSet::from([whole(DEFAULT_SEGMENT)]);
        if self.application.is_none() {
            segments.insert(COMMON_SEGMENT.to_owned());
        }
        segments
    }

    /// Checks the `VIP_n` labels of a new job.
    ///
    /// # Errors
    /// A label is malformed, or the job is no service.
    pub fn validate_vips(&self) -> Result<(), super::SpecError> {
        for (count, text) in self.task.ports.iter().flat_map(PortSpec::vip_texts).enumerate() {
            let problem =
                format!("has the VIP '{text:.100}': write /NAME:PORT, or an IPv4 address and a port");
            require(VipLabel::parse(text).is_some(), "ports.labels", &problem)?;
            require(self.kind() == JobKind::Service, "ports.labels", "can have a VIP only in a service")?;
            require(
                count < MAX_LIST_ITEMS,
                "ports.labels",
                &format!("can have at most {MAX_LIST_ITEMS} VIPs"),
            )?;
        }
        Ok(())
    }

    pub(super) fn validate_reach(&self) -> Validity {
        let is_member = self.task.joins_cluster_network();
        self.service().map_or(Ok(()), |service| service.discovery.validate(is_member))?;
        self.task.network_access.validate(is_member)?;
        require(
            !self.task.extra_networks.iter().any(|name| name == CLUSTER_NETWORK),
            "extra_networks",
            "cannot contain \"cluster\": make that the job's 'network'",
        )?;
        for port in &self.task.ports {
            require(
                !is_member || port.inner_number().is_some(),
                "ports.container_port",
                "is needed in the network \"cluster\": name the port that the program listens on, such as 8080",
            )?;
            require(
                !port.on_host || is_member,
                "ports.on_host",
                "has no effect outside of the network \"cluster\": remove it",
            )?;
            require(
                !port.loopback || (is_member && port.service_port.is_some()),
                "ports.loopback",
                "needs a service_port, and network = \"cluster\"",
            )?;
        }
        Ok(())
    }
}
