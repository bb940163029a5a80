//! The kernel's table of tracked connections. Source: `linux/netfilter/nfnetlink_conntrack.h`.
//!
//! The kernel applies the rules for mapped ports only to the first packet of a flow, and remembers the result while packets
//! follow. A UDP client that keeps sending from one port has a single flow for ever. Unless its entry is deleted when the rules
//! change, its packets go to a container that has ended, or to the host.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};

use linux::if_present;
use linux::netlink::{self, DUMP, Family, attribute, field, find, nested, route};
use nix::libc;

use super::nftables::{HEADER_BYTES, IpVersion, UDP};

const IPCTNL_MSG_CT_GET: u16 = 1;
const IPCTNL_MSG_CT_DELETE: u16 = 2;
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_TUPLE_REPLY: u16 = 2;
const CTA_STATUS: u16 = 3;
const CTA_PROTOINFO: u16 = 4;
const CTA_ZONE: u16 = 18;
const CTA_TUPLE_IP: u16 = 1;
const CTA_TUPLE_PROTO: u16 = 2;
const CTA_PROTO_NUM: u16 = 1;
const CTA_PROTOINFO_TCP: u16 = 1;
const CTA_PROTOINFO_TCP_STATE: u16 = 1;
const TCP_CONNTRACK_ESTABLISHED: u8 = 3;
const IPS_SEEN_REPLY: u32 = 1 << 1;

/// The numbers of the attributes that describe one end of a tuple.
struct TupleEnd {
    ipv4: u16,
    ipv6: u16,
    port: u16,
}

impl TupleEnd {
    const SOURCE: Self = Self { ipv4: 1, ipv6: 3, port: 2 };
    const DESTINATION: Self = Self { ipv4: 2, ipv6: 4, port: 3 };

    fn parse(&self, tuple: &[u8]) -> Option<SocketAddr> {
        let addresses = find(tuple, CTA_TUPLE_IP)?;
        let ip = match find(addresses, self.ipv4) {
            Some(ipv4) => IpAddr::from(field::<4>(ipv4, 0)?),
            None => IpAddr::from(field::<16>(find(addresses, self.ipv6)?, 0)?),
        };
        let port = find(find(tuple, CTA_TUPLE_PROTO)?, self.port).and_then(|port| field(port, 0));
        Some(SocketAddr::new(ip, port.map_or(0, u16::from_be_bytes)))
    }
}

/// An entry of the table. Its ports are 0 if the protocol has none.
pub(super) struct TrackedFlow {
    pub(super) protocol: u8,
    /// Source of its first packet, before any translation.
    pub(super) source: SocketAddr,
    /// Destination of its first packet, before any translation.
    pub(super) destination: SocketAddr,
    /// The destination after the translation.
    pub(super) responder: SocketAddr,
    pub(super) has_reply: bool,
    /// Whether the flow is a TCP connection that neither side has closed.
    pub(super) is_established: bool,
    /// The attributes that identify the entry.
    key: Vec<u8>,
}

impl TrackedFlow {
    /// Returns an open TCP connection that is not translated.
    #[cfg(test)]
    pub(super) fn established(source: SocketAddr, destination: SocketAddr) -> Self {
        Self {
            protocol: super::nftables::TCP,
            source,
            destination,
            responder: destination,
            has_reply: true,
            is_established: true,
            key: Vec::new(),
        }
    }

    fn parse(body: &[u8]) -> Option<Self> {
        let attributes = body.get(HEADER_BYTES..)?;
        let tuple = find(attributes, CTA_TUPLE_ORIG)?;
        let mut key = nested(CTA_TUPLE_ORIG, &[tuple.to_vec()]);
        if let Some(zone) = find(attributes, CTA_ZONE) {
            key.extend(attribute(CTA_ZONE, zone));
        }
        let tcp = find(attributes, CTA_PROTOINFO).and_then(|info| find(info, CTA_PROTOINFO_TCP));
        let state = tcp.and_then(|tcp| find(tcp, CTA_PROTOINFO_TCP_STATE)?.first().copied());
        Some(Self {
            protocol: *find(find(tuple, CTA_TUPLE_PROTO)?, CTA_PROTO_NUM)?.first()?,
            source: TupleEnd::SOURCE.parse(tuple)?,
            destination: TupleEnd::DESTINATION.parse(tuple)?,
            responder: TupleEnd::SOURCE.parse(find(attributes, CTA_TUPLE_REPLY)?)?,
            has_reply: u32::from_be_bytes(field(find(attributes, CTA_STATUS)?, 0)?) & IPS_SEEN_REPLY != 0,
            is_established: state == Some(TCP_CONNTRACK_ESTABLISHED),
            key,
        })
    }
}

fn message(version: IpVersion, kind: u16, flags: u16, attributes: Vec<u8>) -> Vec<u8> {
    netlink::message(
        (libc::NFNL_SUBSYS_CTNETLINK as u16) << 8 | kind,
        flags,
        &[vec![version as u8, 0, 0, 0], attributes],
    )
}

/// Deletes the entries of all UDP flows to these ports of this host, so that the current rules apply to their next packets.
pub(super) fn delete_udp_flows(version: IpVersion, ports: &BTreeSet<u16>) -> io::Result<()> {
    if ports.is_empty() {
        return Ok(());
    }
    let own: BTreeSet<IpAddr> = match version {
        IpVersion::V4 => route::addresses()?.iter().map(|address| address.ip.into()).collect(),
        IpVersion::V6 => route::ipv6_addresses()?.into_iter().map(IpAddr::from).collect(),
    };
    delete_flows(version, |TrackedFlow { protocol, destination, .. }| {
        *protocol == UDP
            && ports.contains(&destination.port())
            && (destination.ip().is_loopback() || own.contains(&destination.ip()))
    })
}

/// Returns the entries that meet a condition.
pub(super) fn find_flows(
    version: IpVersion,
    is_affected: impl Fn(&TrackedFlow) -> bool,
) -> io::Result<Vec<TrackedFlow>> {
    let mut flows = Vec::new();
    let all = message(version, IPCTNL_MSG_CT_GET, DUMP, Vec::new());
    netlink::query(Family::Netfilter, &all, |body| {
        flows.extend(TrackedFlow::parse(body).filter(&is_affected));
        Ok(())
    })?;
    Ok(flows)
}

/// Deletes the entries that meet a condition.
pub(super) fn delete_flows(version: IpVersion, is_affected: impl Fn(&TrackedFlow) -> bool) -> io::Result<()> {
    for flow in find_flows(version, is_affected)? {
        // The entry has expired meanwhile.
        if_present(netlink::request(
            Family::Netfilter,
            &message(version, IPCTNL_MSG_CT_DELETE, 0, flow.key),
        ))?;
    }
    Ok(())
}
