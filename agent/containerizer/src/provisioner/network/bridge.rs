//! The built-in network `bridge`: private addresses behind the address of the host, and mapped ports.
//!
//! The kernel is the only record of addresses: the interface of a container on the bridge is named after its address. So no
//! crash leaks one, and agents on the same host never assign one twice.
//!
//! Each team has a bridge of its own, so no frame passes between teams. The bridges share the subnet and the gateway's
//! address, and the host has a route for each container. The rules compare packets with those routes, and so name no team.

use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use linux::netlink::route::{self, InterfacePair};
use protocol::wire::v1::NetworkInfo;
use protocol::{ContainerId, TeamName};

use super::conntrack;
use super::error::NetworkError;
use super::nftables::{Chain, Term, replace_table};
use super::request::protocol_name;
use super::settings::NetworkSettings;
use super::subnet::Subnet;
use crate::host::context::During;
use crate::host::namespace::in_namespace;
use crate::provisioner::image::digest::Digest;

const LOOPBACK: Subnet = Subnet { address: Ipv4Addr::new(127, 0, 0, 0), prefix: 8 };
/// Start of the names of all bridges. Agents with different subnets have different ones.
const BRIDGE_PREFIX: &str = "meseta";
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
fn set_rules(subnet: Subnet) -> io::Result<()> {
    let of_default_team = bridge_name(subnet, &TeamName::default());
    let inbound = Term::OutputInterface(BRIDGE_PREFIX, true);
    let outbound = Term::InputInterface(BRIDGE_PREFIX, true);
    let masqueraded = vec![
        vec![Term::From(subnet), Term::OutputInterface(BRIDGE_PREFIX, false), Term::Masquerade],
        vec![Term::From(subnet), Term::Redirected(true), Term::Masquerade],
        vec![Term::From(LOOPBACK), inbound, Term::Masquerade],
    ];
    // Mapped ports on 127.0.0.1 need `route_localnet`, with which containers could reach the host's loopback services.
    let guards = vec![
        vec![outbound, Term::To(LOOPBACK), Term::Drop],
        vec![outbound, Term::From(LOOPBACK), Term::Drop],
        // A container must not use the address of another team or host.
        vec![outbound, Term::FromOtherLink, Term::Drop],
        // Packets of mapped ports are addressed to the host at this point, in both directions.
        vec![outbound, Term::To(subnet), Term::ToThisHost(false), Term::ToOtherLink, Term::Drop],
    ];
    let unmapped = [inbound, Term::To(subnet), Term::Unsolicited, Term::Redirected(false), Term::Drop];
    let from_other_hosts = [&[Term::InputInterface(BRIDGE_PREFIX, false)][..], &unmapped].concat();
    // Tasks of all teams run in the network of the host.
    let from_tasks =
        [&[Term::OutputInterface(&of_default_team, false), Term::FromOrdinaryUser][..], &unmapped].concat();
    replace_table(
        &of_default_team,
        &[
            (Chain::RAW, guards),
            (Chain::FORWARD, vec![from_other_hosts]),
            (Chain::LOCAL, vec![from_tasks]),
            (Chain::POSTROUTING, masqueraded),
        ],
    )
}

/// Creates the bridge of a team and the rules, or restores them. Returns its name.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn prepare(subnet: Subnet, team: &TeamName) -> io::Result<String> {
    set_rules(subnet)?;
    let name = bridge_name(subnet, team);
    route::add_bridge(&name, subnet.gateway())?;
    // Only one bridge can have the route of the whole subnet.
    route::add_address(&name, subnet.gateway(), if team.is_default() { subnet.prefix } else { 32 })?;
    match fs::write(format!("/proc/sys/net/ipv6/conf/{name}/disable_ipv6"), "1") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        written => written?,
    }
    fs::write(format!("/proc/sys/net/ipv4/conf/{name}/route_localnet"), "1")?;
    fs::write("/proc/sys/net/ipv4/ip_forward", "1").map(|()| name)
}

/// Returns the largest MTU with which the packets of a container fit through every network of the host, such as a VPN.
fn host_mtu() -> io::Result<u32> {
    let all = route::interfaces_with_addresses()?;
    let outward = all.iter().filter(|link| link.is_connected && !link.name.starts_with(BRIDGE_PREFIX));
    Ok(outward.map(|link| link.mtu.min(u16::MAX.into())).min().unwrap_or(DEFAULT_MTU))
}

/// Connects a namespace to the bridge of a team. Returns its address.
pub(super) fn add(
    settings: &NetworkSettings,
    team: &TeamName,
    container_id: &ContainerId,
    namespace: &File,
    interface: &str,
    request: &NetworkInfo,
) -> Result<Ipv4Addr, NetworkError> {
    let subnet = settings.bridge_subnet;
    let bridge = prepare(subnet, team).during("cannot create the bridge")?;
    let mtu = settings.bridge_mtu.map_or_else(host_mtu, Ok).during("cannot read the MTU of the host")?;
    let wanted: Vec<&str> = request.ip_addresses.iter().filter_map(|one| one.ip_address.as_deref()).collect();
    let mut candidates =
        subnet.candidates().filter(|address| wanted.iter().all(|wanted| wanted.parse() == Ok(*address)));
    let address = loop {
        let which = if wanted.is_empty() { "no address is" } else { "the requested address is not" };
        let address = candidates.next().ok_or_else(|| NetworkError::NoFreeAddress {
            which,
            network: subnet.address,
            prefix: subnet.prefix,
        })?;
        let name = format!("veth-m{:08x}", address.to_bits());
        let namespace = namespace.as_fd();
        match route::add_pair(&InterfacePair {
            name: &name,
            bridge: &bridge,
            peer: interface,
            namespace,
            address,
            mtu,
        }) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            added => break added.map(|()| address).during("cannot create the interface")?,
        }
    };
    // The route stays until another container gets the address.
    route::set_host_route(&bridge, address).during("cannot add the route to the container")?;
    let configure = || {
        route::add_address(interface, address, subnet.prefix)?;
        route::set_up(interface)?;
        route::add_default_route(subnet.gateway())
    };
    in_namespace(namespace, configure).during("cannot configure the interface")?;
    let rules = request.port_mappings.iter().map(|mapping| {
        let protocol = if mapping.protocol().eq_ignore_ascii_case("udp") {
            nix::libc::IPPROTO_UDP
        } else {
            nix::libc::IPPROTO_TCP
        };
        vec![
            Term::ToPort(protocol as u8, mapping.host_port as u16),
            Term::ToThisHost(true),
            Term::Redirect(address, mapping.container_port as u16),
        ]
    });
    if !request.port_mappings.is_empty() {
        let chains = [Chain::PREROUTING, Chain::OUTPUT].map(|chain| (chain, rules.clone().collect()));
        replace_table(&table(container_id), &chains).during("cannot map the ports")?;
        redirect_udp_clients(container_id, request);
    }
    Ok(address)
}

/// Applies a change of the rules for these mapped ports to the UDP clients that are sending already.
fn redirect_udp_clients(container_id: &ContainerId, request: &NetworkInfo) {
    let udp = request.port_mappings.iter().filter(|mapping| protocol_name(mapping.protocol()) == "udp");
    let ports = udp.map(|mapping| mapping.host_port as u16).collect();
    // New clients are not affected, so the container is still of use.
    if let Err(error) = conntrack::delete_udp_flows(&ports) {
        tracing::warn!(
            %container_id,
            ?ports,
            %error,
            "cannot delete tracked connections: packets of earlier UDP clients may be lost; load the module nf_conntrack_netlink"
        );
    }
}

fn table(container_id: &ContainerId) -> String {
    format!("meseta-{container_id}")
}

/// Removes the mapped ports of a container, and then releases its address. `added` is absent if [`add`] has not finished.
pub(super) fn remove(
    container_id: &ContainerId,
    namespace: Option<&File>,
    interface: &str,
    added: Option<&NetworkInfo>,
) -> io::Result<()> {
    replace_table(&table(container_id), &[])?;
    if let Some(added) = added {
        redirect_udp_clients(container_id, added);
    }
    namespace.map_or(Ok(()), |namespace| in_namespace(namespace, || route::remove(interface)))
}
