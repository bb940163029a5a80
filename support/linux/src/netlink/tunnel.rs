//! Tunnels to other hosts, and the routes through them. Each change can be repeated.

use std::io;
use std::net::Ipv4Addr;
use std::ops::Range;

use netlink_packet_core::{NLM_F_EXCL, NLM_F_REPLACE};
use netlink_packet_route::link::{InfoData, InfoKind, InfoVxlan, LinkAttribute, LinkInfo};
use netlink_packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use netlink_packet_route::route::{RouteAddress, RouteAttribute, RouteFlags, RouteMessage, RouteScope};
use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use rustix::io::Errno;

use super::CREATE;
use super::route::{hardware_address, hardware_octets, index, link, request, unicast_route};

/// Number of the routing table that applies to all packets.
pub const MAIN_TABLE: u32 = 254;
/// Position of a [`SourceRule`]: before the main table, and before the rules of common VPN clients.
const RULE_PRIORITY: u32 = 4799;

/// A VXLAN interface that learns nothing from the packets that it receives.
#[derive(Debug)]
pub struct VxlanInterface<'a> {
    /// The name of the interface.
    pub name: &'a str,
    /// The network identifier (VNI) of the packets that it receives.
    pub identifier: u32,
    /// The address that the interface will get.
    pub address: Ipv4Addr,
    /// The source of the outer packets. Absent to follow the routes.
    pub outer_address: Option<Ipv4Addr>,
    /// The UDP port on which all hosts receive.
    pub port: u16,
    /// The UDP ports from which the interface sends.
    pub source_ports: Range<u16>,
    /// Maximum size of an inner packet, in bytes.
    pub mtu: u32,
}

impl VxlanInterface<'_> {
    /// Creates the interface, unless it exists. A new interface is down.
    pub fn add(&self) -> io::Result<()> {
        let mut options = vec![
            InfoVxlan::Id(self.identifier),
            InfoVxlan::Port(self.port),
            InfoVxlan::PortRange((self.source_ports.start, self.source_ports.end)),
            InfoVxlan::Learning(false),
        ];
        options.extend(self.outer_address.map(InfoVxlan::Local));
        let kind = vec![LinkInfo::Kind(InfoKind::Vxlan), LinkInfo::Data(InfoData::Vxlan(options))];
        let attributes =
            [LinkAttribute::Mtu(self.mtu), hardware_address(self.address), LinkAttribute::LinkInfo(kind)];
        create(&RouteNetlinkMessage::NewLink(link(self.name, attributes)))
    }
}

/// The [`VxlanInterface`] of another host.
#[derive(Clone, Copy, Debug)]
pub struct VxlanPeer {
    /// The network identifier of that interface.
    pub identifier: u32,
    /// The address of that interface.
    pub address: Ipv4Addr,
    /// The address of the host.
    pub outer_address: Ipv4Addr,
}

impl VxlanPeer {
    /// Lets an interface send to the peer.
    pub fn add_to(self, interface: &str) -> io::Result<()> {
        for entry in self.entries(index(interface)?) {
            request(&RouteNetlinkMessage::NewNeighbour(entry), CREATE | NLM_F_REPLACE)?;
        }
        Ok(())
    }

    /// Removes the peer from an interface, if both exist.
    pub fn remove(self, interface: &str) -> io::Result<()> {
        unless_missing(index(interface).and_then(|index| {
            let mut entries = self.entries(index).into_iter();
            entries
                .try_for_each(|entry| unless_missing(request(&RouteNetlinkMessage::DelNeighbour(entry), 0)))
        }))
    }

    /// Returns the entries of the forwarding database and of the ARP table.
    fn entries(self, interface_index: u32) -> [NeighbourMessage; 2] {
        let entry = |family, destination| {
            let mut message = NeighbourMessage::default();
            message.header.family = family;
            message.header.ifindex = interface_index;
            message.header.state = NeighbourState::Permanent;
            message.attributes = vec![
                NeighbourAttribute::Destination(NeighbourAddress::Inet(destination)),
                NeighbourAttribute::LinkLayerAddress(hardware_octets(self.address)),
            ];
            message
        };
        let mut forwarding = entry(AddressFamily::Bridge, self.outer_address);
        forwarding.header.flags = NeighbourFlags::Own;
        forwarding.attributes.push(NeighbourAttribute::Vni(self.identifier));
        [forwarding, entry(AddressFamily::Inet, self.address)]
    }
}

/// A route to the network behind another host.
#[derive(Clone, Copy, Debug)]
pub struct TunnelRoute {
    /// The first address of the network.
    pub network: Ipv4Addr,
    /// The prefix length of the network.
    pub prefix: u8,
    /// The address of the tunnel's other end.
    pub gateway: Ipv4Addr,
    /// The number of the routing table.
    pub table: u32,
    /// Tells several routes to one network apart. The lowest metric wins.
    pub metric: u32,
}

impl TunnelRoute {
    /// Adds or replaces the route.
    pub fn add_to(self, interface: &str) -> io::Result<()> {
        let mut route = self.message();
        route.header.flags = RouteFlags::Onlink;
        route.attributes.push(RouteAttribute::Gateway(RouteAddress::Inet(self.gateway)));
        route.attributes.push(RouteAttribute::Oif(index(interface)?));
        request(&RouteNetlinkMessage::NewRoute(route), CREATE | NLM_F_REPLACE)
    }

    /// Removes the route, if it exists.
    pub fn remove(self) -> io::Result<()> {
        unless_missing(request(&RouteNetlinkMessage::DelRoute(self.message()), 0))
    }

    fn message(self) -> RouteMessage {
        let mut route = unicast_route(AddressFamily::Inet, RouteScope::Universe);
        route.header.destination_prefix_length = self.prefix;
        route.attributes = vec![
            RouteAttribute::Destination(RouteAddress::Inet(self.network)),
            RouteAttribute::Table(self.table),
            RouteAttribute::Priority(self.metric),
        ];
        route
    }
}

/// A rule by which the packets from a network try another routing table before the main one.
#[derive(Clone, Copy, Debug)]
pub struct SourceRule {
    /// The first address of the network.
    pub network: Ipv4Addr,
    /// The prefix length of the network.
    pub prefix: u8,
    /// The number of the routing table.
    pub table: u32,
}

impl SourceRule {
    /// Adds the rule, unless it exists.
    pub fn add(self) -> io::Result<()> {
        create(&RouteNetlinkMessage::NewRule(self.message()))
    }

    /// Removes the rule, if it exists.
    pub fn remove(self) -> io::Result<()> {
        unless_missing(request(&RouteNetlinkMessage::DelRule(self.message()), 0))
    }

    fn message(self) -> RuleMessage {
        let mut rule = RuleMessage::default();
        rule.header.family = AddressFamily::Inet;
        rule.header.src_len = self.prefix;
        rule.header.action = RuleAction::ToTable;
        rule.attributes = vec![
            RuleAttribute::Source(self.network.into()),
            RuleAttribute::Table(self.table),
            RuleAttribute::Priority(RULE_PRIORITY),
        ];
        rule
    }
}

/// Creates an object, unless it exists.
pub(super) fn create(message: &RouteNetlinkMessage) -> io::Result<()> {
    match request(message, CREATE | NLM_F_EXCL) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created,
    }
}

/// Counts the removal of a missing object as a success.
pub(super) fn unless_missing(removed: io::Result<()>) -> io::Result<()> {
    match removed.as_ref().err().and_then(Errno::from_io_error) {
        Some(Errno::NOENT | Errno::NODEV | Errno::SRCH) => Ok(()),
        _ => removed,
    }
}
