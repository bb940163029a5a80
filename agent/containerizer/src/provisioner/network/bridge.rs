//! The built-in network `bridge`: private addresses behind the address of the host, and mapped ports.
//!
//! The kernel is the only record of addresses: the interface of a container on the bridge is named after its address. So no
//! crash leaks one, and agents on the same host never assign one twice.
//!
//! Each team has a bridge of its own, so no frame passes between teams. The bridges share the subnet and the gateway's
//! address, and the host has a route for each container. The rules compare packets with those routes, and so name no team.

use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsFd;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use linux::if_present;
use linux::netlink::route::{self, InterfacePair, PairOwner};
use protocol::wire::v1::NetworkInfo;
use protocol::wire::v1::network_info::Protocol;
use protocol::{ContainerId, Resources, TeamName};

use super::cluster::layout::{
    CLUSTER_TABLE_PREFIX, FROM_VXLAN, INTERFACE_PREFIX, TO_VXLAN, VXLAN_PORT, guard_port, interface_names,
};
use super::error::NetworkError;
use super::nftables::{Chain, IpVersion, TCP, Term, UDP, has_rules, has_table, list_chains, replace_table};
use super::published::PublishedAddresses;
use super::request::{protocol_name, replaces_host};
use super::settings::NetworkSettings;
use super::subnet::{AddressRange, Ipv6Prefix, Subnet};
use super::{conntrack, forwarding};
use crate::host::context::During;
use crate::host::namespace::in_namespace;
use crate::provisioner::image::digest::Digest;

pub(super) const LOOPBACK: AddressRange =
    AddressRange { address: IpAddr::V4(Ipv4Addr::new(127, 0, 0, 0)), prefix: 8 };
const IPV6_LOOPBACK: AddressRange = AddressRange { address: IpAddr::V6(Ipv6Addr::LOCALHOST), prefix: 128 };
/// The link-local and the multicast addresses of IPv6, which also lead to containers.
const IPV6_ON_LINK: AddressRange =
    AddressRange { address: IpAddr::V6(Ipv6Addr::new(0xfe00, 0, 0, 0, 0, 0, 0, 0)), prefix: 7 };
/// The address from which a bridge searches for neighbors. The one that the kernel generates is not usable at once.
const LINK_LOCAL_GATEWAY: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1);
pub(super) const IPV6_SETTINGS: &str = "/proc/sys/net/ipv6/conf";
/// Start of the names of all bridges. Agents with different subnets have different ones.
pub(super) const BRIDGE_PREFIX: &str = "meseta";
/// Start of the names of the containers' interfaces on the bridges.
const PORT_PREFIX: &str = "veth-m";
/// Start of the names of the tables with the mapped ports of containers.
pub(super) const TABLE_PREFIX: &str = "meseta-";
/// MTU on a host without a network, in bytes. Source: Ethernet.
const DEFAULT_MTU: u32 = 1500;

/// Returns the name of a team's bridge, which has at most 15 bytes.
fn bridge_name(subnet: Subnet, team: &TeamName) -> String {
    if team.is_default() {
        return format!("{BRIDGE_PREFIX}{:08x}", subnet.address.to_bits());
    }
    let hash = Digest::of(format!("{} {team}", subnet.address)).number();
    format!("{BRIDGE_PREFIX}{:.9}", URL_SAFE_NO_PAD.encode(hash.to_be_bytes()))
}

/// Creates or restores the rules for all bridges of a subnet.
fn set_rules(table: &str, subnet: AddressRange, of_default_team: &str) -> io::Result<()> {
    let inbound = Term::OutputInterface(BRIDGE_PREFIX, true);
    let outbound = Term::InputInterface(BRIDGE_PREFIX, true);
    let mut masqueraded = vec![
        vec![Term::From(subnet), Term::OutputInterface(BRIDGE_PREFIX, false), Term::Masquerade],
        vec![Term::From(subnet), Term::Redirected(true), Term::Masquerade],
    ];
    let mut guards = vec![
        // A container must not use the address of another team or host.
        vec![outbound, Term::FromOtherLink, Term::Drop],
        // Packets of mapped ports are addressed to the host at this point, in both directions.
        vec![outbound, Term::To(subnet), Term::ToThisHost(false), Term::ToOtherLink, Term::Drop],
    ];
    let unmapped = |range| [inbound, Term::To(range), Term::Unsolicited, Term::Redirected(false), Term::Drop];
    let from_other_hosts = [&[Term::InputInterface(BRIDGE_PREFIX, false)][..], &unmapped(subnet)].concat();
    // Tasks of all teams run in the network of the host.
    let from_task = [Term::OutputInterface(of_default_team, false), Term::FromOrdinaryUser];
    let mut from_tasks = vec![[&from_task[..], &unmapped(subnet)].concat()];
    if subnet.address.is_ipv4() {
        masqueraded.push(vec![Term::From(LOOPBACK), inbound, Term::Masquerade]);
        // Mapped ports on 127.0.0.1 need `route_localnet`, with which containers could reach the host's loopback services.
        guards.push(vec![outbound, Term::To(LOOPBACK), Term::Drop]);
        guards.push(vec![outbound, Term::From(LOOPBACK), Term::Drop]);
        // The tunnels of other hosts trust this host's address, even before the network `cluster` has its rules here.
        guards.push(vec![outbound, TO_VXLAN, FROM_VXLAN, Term::Drop]);
    } else {
        from_tasks.push([&from_task[..], &unmapped(IPV6_ON_LINK)].concat());
    }
    replace_table(
        IpVersion::of(subnet.address),
        table,
        &[
            (Chain::RAW, guards),
            (Chain::FORWARD, vec![from_other_hosts]),
            (Chain::LOCAL, from_tasks),
            (Chain::POSTROUTING, masqueraded),
            (Chain::TRANSLATED, vec![guard_port(VXLAN_PORT).to_vec()]),
        ],
    )
}

/// Creates the bridge of a team and the rules, or restores them. Returns its name.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn prepare(subnet: Subnet, prefix: Option<Ipv6Prefix>, team: &TeamName) -> io::Result<String> {
    let of_default_team = bridge_name(subnet, &TeamName::default());
    set_rules(&of_default_team, subnet.range(), &of_default_team)?;
    let name = bridge_name(subnet, team);
    route::add_bridge(&name, subnet.gateway())?;
    // Only one bridge can have the route of the whole subnet.
    route::add_address(&name, subnet.gateway(), if team.is_default() { subnet.prefix } else { 32 })?;
    if let Some(prefix) = prefix {
        let range = prefix.range(subnet);
        set_rules(&ipv6_table(range), range, &of_default_team)?;
        forwarding::enable(IpVersion::V6)?;
        set_ipv6_option(&name, "accept_ra", "0")?;
        set_ipv6_option(&name, "disable_ipv6", "0")?;
        route::add_address(&name, LINK_LOCAL_GATEWAY, 64)?;
        route::add_address(&name, prefix.address(subnet.gateway()), 128)?;
    } else {
        set_ipv6_option(&name, "disable_ipv6", "1")?;
    }
    fs::write(format!("/proc/sys/net/ipv4/conf/{name}/route_localnet"), "1")?;
    forwarding::enable(IpVersion::V4).map(|()| name)
}

/// After a change of the prefix, running containers still need the table of the previous one.
fn ipv6_table(range: AddressRange) -> String {
    format!("{BRIDGE_PREFIX}_{}", range.address).replace(':', "_")
}

/// Restores the rules and the forwarding for the bridges, if the host has any and another program has undone those.
pub(super) fn restore_rules(settings: &NetworkSettings) -> io::Result<()> {
    let subnet = settings.bridge_subnet;
    if !route::addresses()?.iter().any(|address| address.ip == subnet.gateway()) {
        return Ok(());
    }
    let of_default_team = bridge_name(subnet, &TeamName::default());
    let mut tables = vec![(of_default_team.clone(), subnet.range())];
    if let Some(prefix) = settings.bridge_prefix {
        tables.push((ipv6_table(prefix.range(subnet)), prefix.range(subnet)));
    }
    for (table, range) in tables {
        let version = IpVersion::of(range.address);
        if !has_rules(version, &table, Chain::RAW)? {
            tracing::warn!(table, "another program has removed the rules of the bridge; restoring them");
            set_rules(&table, range, &of_default_team)?;
        }
        forwarding::enable(version)?;
    }
    Ok(())
}

/// Changes a setting of an interface, unless the interface has no IPv6 or was removed.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
pub(super) fn set_ipv6_option(interface: &str, option: &str, value: &str) -> io::Result<()> {
    if_present(fs::write(format!("{IPV6_SETTINGS}/{interface}/{option}"), value)).map(drop)
}

/// Returns the largest MTU with which the packets of a container fit through every network of the host, such as a VPN.
pub(super) fn host_mtu() -> io::Result<u32> {
    let all = route::interfaces_with_addresses()?;
    let outward = all.iter().filter(|link| link.is_connected && !link.name.starts_with(BRIDGE_PREFIX));
    Ok(outward.map(|link| link.mtu.min(u16::MAX.into())).min().unwrap_or(DEFAULT_MTU))
}

/// Connects a namespace to the bridge of a team. Returns its addresses.
pub(super) fn add(
    settings: &NetworkSettings,
    team: &TeamName,
    namespace: &File,
    interface: &str,
    request: &NetworkInfo,
) -> Result<Vec<IpAddr>, NetworkError> {
    let prefix = settings.bridge_prefix;
    if prefix.is_none() && request.ip_addresses.iter().any(|one| one.protocol() == Protocol::IPv6) {
        return Err(NetworkError::NoIpv6);
    }
    let subnet = settings.bridge_subnet;
    let bridge = prepare(subnet, prefix, team).during("cannot create the bridge")?;
    let mtu = settings.bridge_mtu.map_or_else(host_mtu, Ok).during("cannot read the MTU of the host")?;
    let wanted: Vec<&str> = request.ip_addresses.iter().filter_map(|one| one.ip_address.as_deref()).collect();
    let of_all_versions = |ipv4: Ipv4Addr| {
        Vec::from_iter([IpAddr::from(ipv4)].into_iter().chain(prefix.map(|prefix| prefix.address(ipv4))))
    };
    let mut candidates = subnet.candidates().filter(|address| {
        wanted
            .iter()
            .all(|wanted| wanted.parse().is_ok_and(|wanted| of_all_versions(*address).contains(&wanted)))
    });
    let address = loop {
        let which = if wanted.is_empty() { "no address is" } else { "the requested address is not" };
        let address = candidates.next().ok_or_else(|| NetworkError::NoFreeAddress {
            which,
            network: subnet.address,
            prefix: subnet.prefix,
        })?;
        let name = format!("{PORT_PREFIX}{:08x}", address.to_bits());
        let namespace = namespace.as_fd();
        match route::add_pair(&InterfacePair {
            name: &name,
            owner: PairOwner::Bridge(&bridge),
            peer: interface,
            namespace,
            address,
            mtu,
        }) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            added => break added.map(|()| address).during("cannot create the interface")?,
        }
    };
    let addresses = of_all_versions(address);
    for address in &addresses {
        // The route stays until another container gets the address.
        route::set_host_route(&bridge, *address).during("cannot add the route to the container")?;
    }
    let configure = || {
        route::add_address(interface, address, subnet.prefix)?;
        route::set_up(interface)?;
        if let Some(prefix) = prefix {
            route::add_address(interface, prefix.address(address), prefix.range(subnet).prefix)?;
            route::add_default_route(prefix.address(subnet.gateway()))?;
        }
        route::add_default_route(subnet.gateway())
    };
    in_namespace(namespace, configure).during("cannot configure the interface")?;
    Ok(addresses)
}

/// A range of the host's ports that leads to a container.
pub(super) struct MappedPorts {
    pub(super) protocol: u8,
    pub(super) first: u16,
    pub(super) last: u16,
    /// Absent if the container has the same ports.
    pub(super) container_port: Option<u16>,
}

fn mapped_ports(network: &NetworkInfo, resources: &Resources) -> Vec<MappedPorts> {
    let mut all = Vec::new();
    for mapping in &network.port_mappings {
        let protocol = if protocol_name(mapping.protocol()) == "udp" { UDP } else { TCP };
        let port = mapping.host_port as u16;
        all.push(MappedPorts {
            protocol,
            first: port,
            last: port,
            container_port: Some(mapping.container_port as u16),
        });
    }
    if replaces_host(network) {
        for (first, last) in resources.ranges("ports").iter() {
            let Ok(first) = u16::try_from(first) else { continue };
            let last = u16::try_from(last).unwrap_or(u16::MAX);
            all.extend([TCP, UDP].map(|protocol| MappedPorts {
                protocol,
                first,
                last,
                container_port: None,
            }));
        }
    }
    all
}

fn assigned_addresses(added: &NetworkInfo) -> impl Iterator<Item = IpAddr> {
    added.ip_addresses.iter().filter_map(|one| one.ip_address().parse().ok())
}

/// Returns the addresses of a container to which the host's ports lead. A single published address is one of IPv4.
fn mapped_addresses(added: &NetworkInfo, published_on: PublishedAddresses) -> impl Iterator<Item = IpAddr> {
    assigned_addresses(added)
        .filter(move |address| address.is_ipv4() || published_on == PublishedAddresses::All)
}

/// Sets the mapped ports of a container, whose addresses must be recorded for [`remove`].
pub(super) fn map_ports(
    container_id: &ContainerId,
    added: &NetworkInfo,
    resources: &Resources,
    published_on: PublishedAddresses,
) -> io::Result<()> {
    let ports = mapped_ports(added, resources);
    if ports.is_empty() && !replaces_host(added) {
        return Ok(());
    }
    for address in mapped_addresses(added, published_on) {
        let rule = |one: &MappedPorts, conditions: &[Term<'static>]| {
            let mut rule = vec![Term::ToPorts(one.protocol, one.first, one.last), Term::ToThisHost(true)];
            rule.extend(conditions);
            // The kernel cannot forward from ::1. Clients of `localhost` must be refused there, so that they try 127.0.0.1.
            rule.extend(address.is_ipv6().then_some(Term::NotTo(IPV6_LOOPBACK)));
            rule.push(Term::Redirect(address, one.container_port));
            rule
        };
        let mut received = Vec::new();
        for conditions in published_on.for_received() {
            received.extend(ports.iter().map(|one| rule(one, &conditions)));
        }
        let sent = ports.iter().map(|one| rule(one, &published_on.for_sent())).collect();
        let chains = [(Chain::PREROUTING, received), (Chain::OUTPUT, sent)];
        replace_table(IpVersion::of(address), &table(container_id), &chains)?;
        redirect_udp_clients(container_id, IpVersion::of(address), &ports);
    }
    Ok(())
}

/// Repeats [`map_ports`] if another program has removed its rules.
pub(super) fn restore_ports(
    container_id: &ContainerId,
    added: &NetworkInfo,
    resources: &Resources,
    published_on: PublishedAddresses,
) -> io::Result<()> {
    if mapped_ports(added, resources).is_empty() {
        return Ok(());
    }
    for version in mapped_addresses(added, published_on).map(IpVersion::of) {
        if !has_rules(version, &table(container_id), Chain::PREROUTING)? {
            tracing::warn!(%container_id, "another program has removed the mapped ports; restoring them");
            return map_ports(container_id, added, resources, published_on);
        }
    }
    Ok(())
}

/// Applies a change of the rules for these mapped ports to the UDP clients that are sending already.
fn redirect_udp_clients(container_id: &ContainerId, version: IpVersion, mapped: &[MappedPorts]) {
    let ports =
        mapped.iter().filter(|one| one.protocol == UDP).flat_map(|one| one.first..=one.last).collect();
    // New clients are not affected, so the container is still of use.
    if let Err(error) = conntrack::delete_udp_flows(version, &ports) {
        tracing::warn!(
            %container_id,
            ?ports,
            %error,
            "cannot delete tracked connections: packets of earlier UDP clients may be lost; load the module nf_conntrack_netlink"
        );
    }
}

fn table(container_id: &ContainerId) -> String {
    format!("{TABLE_PREFIX}{container_id}")
}

/// Removes the mapped ports of a container, and then releases its address. `added` is absent if [`add`] has not finished.
pub(super) fn remove(
    container_id: &ContainerId,
    namespace: Option<&File>,
    interface: &str,
    added: Option<&NetworkInfo>,
) -> io::Result<()> {
    if let Some(added) = added {
        for version in assigned_addresses(added).map(IpVersion::of) {
            // Most containers map no port, and the removal of their missing table would only delay their end.
            if has_table(version, &table(container_id))? {
                replace_table(version, &table(container_id), &[])?;
            }
            redirect_udp_clients(container_id, version, &mapped_ports(added, &Resources::new()));
        }
    }
    namespace.map_or(Ok(()), |namespace| in_namespace(namespace, || route::remove(interface)))
}

/// Removes all bridges with their routes and rules, unless a container of any agent is connected to one.
pub(super) fn remove_unused() -> io::Result<()> {
    let interfaces = interface_names()?;
    if interfaces.iter().any(|name| name.starts_with(PORT_PREFIX)) {
        return Ok(());
    }
    for name in interfaces
        .iter()
        .filter(|name| name.starts_with(BRIDGE_PREFIX) && !name.starts_with(INTERFACE_PREFIX))
    {
        route::remove(name)?;
    }
    for version in IpVersion::ALL {
        // Among Meseta's tables, only those of bridges and of the network `cluster` have this chain.
        for chain in list_chains(version as i32)?.iter().filter(|chain| chain.name == Chain::RAW.name()) {
            if chain.table.starts_with(BRIDGE_PREFIX) && !chain.table.starts_with(CLUSTER_TABLE_PREFIX) {
                replace_table(version, &chain.table, &[])?;
            }
        }
    }
    Ok(())
}
