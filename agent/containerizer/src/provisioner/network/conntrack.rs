//! The kernel's table of tracked connections. Source: `linux/netfilter/nfnetlink_conntrack.h`.
//!
//! The kernel applies the rules for mapped ports only to the first packet of a flow, and remembers the result while packets
//! follow. A UDP client that keeps sending from one port has a single flow for ever. Unless its entry is deleted when the rules
//! change, its packets go to a container that has ended, or to the host.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};

use linux::netlink::{self, DUMP, Family, attribute, field, find, nested, route};
use nix::libc;

const IPCTNL_MSG_CT_GET: u16 = 1;
const IPCTNL_MSG_CT_DELETE: u16 = 2;
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_ZONE: u16 = 18;
const CTA_TUPLE_IP: u16 = 1;
const CTA_TUPLE_PROTO: u16 = 2;
const CTA_IP_V4_DST: u16 = 2;
const CTA_PROTO_NUM: u16 = 1;
const CTA_PROTO_DST_PORT: u16 = 3;
/// A `struct nfgenmsg` for IPv4, with which every message starts.
const HEADER: [u8; 4] = [libc::AF_INET as u8, 0, 0, 0];

/// An entry of the table for UDP.
struct UdpFlow {
    /// Destination of its first packet, before any translation.
    destination: SocketAddrV4,
    /// The attributes that identify the entry.
    key: Vec<u8>,
}

impl UdpFlow {
    /// Parses an entry. Returns `None` for other protocols.
    fn parse(body: &[u8]) -> Option<Self> {
        let attributes = body.get(HEADER.len()..)?;
        let tuple = find(attributes, CTA_TUPLE_ORIG)?;
        let transport = find(tuple, CTA_TUPLE_PROTO)?;
        if find(transport, CTA_PROTO_NUM)? != [libc::IPPROTO_UDP as u8] {
            return None;
        }
        let ip: [u8; 4] = field(find(find(tuple, CTA_TUPLE_IP)?, CTA_IP_V4_DST)?, 0)?;
        let port = u16::from_be_bytes(field(find(transport, CTA_PROTO_DST_PORT)?, 0)?);
        let mut key = nested(CTA_TUPLE_ORIG, &[tuple.to_vec()]);
        if let Some(zone) = find(attributes, CTA_ZONE) {
            key.extend(attribute(CTA_ZONE, zone));
        }
        Some(Self { destination: SocketAddrV4::new(ip.into(), port), key })
    }
}

fn message(kind: u16, flags: u16, attributes: Vec<u8>) -> Vec<u8> {
    netlink::message((libc::NFNL_SUBSYS_CTNETLINK as u16) << 8 | kind, flags, &[HEADER.to_vec(), attributes])
}

/// Deletes the entries of all UDP flows to these ports of this host, so that the current rules apply to their next packets.
pub(super) fn delete_udp_flows(ports: &BTreeSet<u16>) -> io::Result<()> {
    if ports.is_empty() {
        return Ok(());
    }
    let own: BTreeSet<Ipv4Addr> = route::addresses()?.iter().map(|address| address.ip).collect();
    let is_affected = |UdpFlow { destination, .. }: &UdpFlow| {
        ports.contains(&destination.port())
            && (destination.ip().is_loopback() || own.contains(destination.ip()))
    };
    let mut flows = Vec::new();
    let all = message(IPCTNL_MSG_CT_GET, DUMP, Vec::new());
    netlink::query(Family::Netfilter, &all, |body| {
        flows.extend(UdpFlow::parse(body).filter(is_affected));
        Ok(())
    })?;
    for flow in flows {
        match netlink::request(Family::Netfilter, &message(IPCTNL_MSG_CT_DELETE, 0, flow.key)) {
            // The entry has expired meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            deleted => deleted?,
        }
    }
    Ok(())
}
