//! The built-in network `bridge`: private addresses behind the address of the host, and mapped ports.
//!
//! The kernel is the only record of addresses: the interface of a container on the bridge is named after its address. So no
//! crash leaks one, and agents on the same host never assign one twice.

use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;

use linux::netlink::route::{self, InterfacePair};
use protocol::ContainerId;
use protocol::wire::v1::NetworkInfo;

use super::conntrack;
use super::error::NetworkError;
use super::nftables::{Chain, Term, replace_table};
use super::request::protocol_name;
use super::settings::NetworkSettings;
use super::subnet::Subnet;
use crate::host::context::During;
use crate::host::namespace::in_namespace;

const LOOPBACK: Subnet = Subnet { address: Ipv4Addr::new(127, 0, 0, 0), prefix: 8 };
/// Start of the names of all bridges. Agents with different subnets have different ones.
const BRIDGE_PREFIX: &str = "meseta";
/// MTU on a host without a network, in bytes. Source: Ethernet.
const DEFAULT_MTU: u32 = 1500;

/// Creates the bridge and its rules, or restores them. Returns its name.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn prepare(subnet: Subnet) -> io::Result<String> {
    let name = format!("{BRIDGE_PREFIX}{:08x}", subnet.address.to_bits());
    let inbound = Term::OutputInterface(&name, true);
    let outbound = Term::InputInterface(&name, true);
    let masqueraded = vec![
        vec![Term::From(subnet), Term::OutputInterface(&name, false), Term::Masquerade],
        vec![Term::From(subnet), Term::Redirected(true), Term::Masquerade],
        vec![Term::From(LOOPBACK), inbound, Term::Masquerade],
    ];
    // Mapped ports on 127.0.0.1 need `route_localnet`, with which containers could reach the host's loopback services.
    let guards = vec![
        vec![outbound, Term::To(LOOPBACK), Term::Drop],
        vec![outbound, Term::From(LOOPBACK), Term::Drop],
    ];
    let unmapped = vec![
        inbound,
        Term::InputInterface(&name, false),
        Term::Unsolicited,
        Term::Redirected(false),
        Term::Drop,
    ];
    replace_table(
        &name,
        &[(Chain::RAW, guards), (Chain::FORWARD, vec![unmapped]), (Chain::POSTROUTING, masqueraded)],
    )?;
    route::add_bridge(&name, subnet.gateway())?;
    route::add_address(&name, subnet.gateway(), subnet.prefix)?;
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

/// Connects a namespace to the bridge. Returns its address.
pub(super) fn add(
    settings: &NetworkSettings,
    container_id: &ContainerId,
    namespace: &File,
    interface: &str,
    request: &NetworkInfo,
) -> Result<Ipv4Addr, NetworkError> {
    let subnet = settings.bridge_subnet;
    let bridge = prepare(subnet).during("cannot create the bridge")?;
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
            Term::ToThisHost,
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
