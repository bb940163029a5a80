//! The names and numbers that the network has in the kernel. Hosts of different releases must agree on the numbers.

use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::path::Path;

use linux::netlink::route;
use protocol::TeamName;
pub(in crate::provisioner::network) use protocol::directory::{VXLAN_PORT, wireguard_port};

use crate::host::files;
use crate::network::Subnet;
use crate::network::bridge::{host_mtu, set_ipv6_option};
use crate::network::nftables::{Term, UDP};
use crate::provisioner::image::digest::Digest;

/// Start of the names of all interfaces. It extends that of the bridges, so one rule of a firewall can allow both.
pub(in crate::provisioner::network) const INTERFACE_PREFIX: &str = "meseta.";
/// Start of the name of each agent's table.
pub(in crate::provisioner::network) const CLUSTER_TABLE_PREFIX: &str = "meseta_cluster_";
/// The lowest port that ordinary users can bind.
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;
/// The source ports of VXLAN. Some kernels also send from the end of the range, so that port must be privileged too.
pub(super) const VXLAN_SOURCE_PORTS: Range<u16> = 512..FIRST_UNPRIVILEGED_PORT - 1;
/// Matches the datagrams for the port of VXLAN.
pub(in crate::provisioner::network) const TO_VXLAN: Term<'static> =
    Term::ToPorts(UDP, VXLAN_PORT, VXLAN_PORT);
/// Matches the source ports that a host accepts for VXLAN.
pub(in crate::provisioner::network) const FROM_VXLAN: Term<'static> =
    Term::FromPortBelow(FIRST_UNPRIVILEGED_PORT);
/// Size of the headers of WireGuard over IPv4, in bytes. Those of VXLAN have 50.
const TUNNEL_OVERHEAD: u32 = 60;
const IPV4_SETTINGS: &str = "/proc/sys/net/ipv4/conf";

/// Drops the datagrams to which masquerading has given a port of the network. The kernel would take the datagrams of
/// other hosts for replies, and deliver them to that container.
pub(in crate::provisioner::network) fn guard_port(port: u16) -> [Term<'static>; 4] {
    [Term::Protocol(UDP), Term::FromPort(port), Term::Masqueraded, Term::Drop]
}

pub(super) fn table(subnet: Subnet) -> String {
    format!("{CLUSTER_TABLE_PREFIX}{:08x}", subnet.address.to_bits())
}

/// Returns a team's part in the names of chains. The team's own name may be too long, or invalid for the program `nft`.
pub(super) fn team_label(team: &TeamName) -> String {
    if team.is_plain() { team.to_string() } else { format!("_{}", Digest::of(team.as_str()).hex()) }
}

/// Returns the name of the host's end of a container's link.
pub(super) fn container_interface(address: Ipv4Addr) -> String {
    format!("{INTERFACE_PREFIX}{:08x}", address.to_bits())
}

/// Returns the 24 bits that identify an agent: in VXLAN headers, as its routing table, and as the metric of its routes.
pub(super) fn identifier(subnet: Subnet) -> u32 {
    (subnet.address.to_bits() >> (32 - subnet.prefix)) & 0x00ff_ffff
}

/// Returns the start of the names of an agent's tunnels.
pub(super) fn tunnel_prefix(subnet: Subnet) -> String {
    format!("{INTERFACE_PREFIX}t{:06x}", identifier(subnet))
}

/// Returns the MTU of containers and tunnels, given the operator's setting for the network between the hosts.
pub(super) fn inner_mtu(outer: Option<u32>) -> io::Result<u32> {
    Ok(outer.map_or_else(host_mtu, Ok)?.saturating_sub(TUNNEL_OVERHEAD))
}

/// Returns the sorted names of the host's interfaces, together with `all` and `default`.
pub(in crate::provisioner::network) fn interface_names() -> io::Result<Vec<String>> {
    files::names(Path::new(IPV4_SETTINGS))
}

/// Gives a new interface of the host the address of the gateway, and brings it up.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
pub(super) fn activate(interface: &str, subnet: Subnet) -> io::Result<()> {
    // The rules see only IPv4.
    set_ipv6_option(interface, "disable_ipv6", "1")?;
    // Ports on 127.0.0.1 lead through the interface.
    fs::write(format!("{IPV4_SETTINGS}/{interface}/route_localnet"), "1")?;
    route::add_address(interface, subnet.gateway(), 32)?;
    route::set_up(interface)
}
