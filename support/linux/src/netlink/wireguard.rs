//! The kernel's WireGuard interfaces. Each change can be repeated without ending a session.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};

use netlink_packet_core::Emitable;
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::link::{InfoKind, LinkAttribute, LinkInfo};
use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr, WireguardAttribute, WireguardCmd,
    WireguardMessage, WireguardPeer, WireguardPeerAttribute, WireguardPeerFlags,
};

use super::route::link;
use super::tunnel::{create, unless_missing};
use super::{Family, field, find, invalid, message, text};

// Source: `linux/genetlink.h`.
const GENL_ID_CTRL: u16 = 16;
const CTRL_CMD_GETFAMILY: u8 = 3;
const CTRL_ATTR_FAMILY_ID: u16 = 1;
const CTRL_ATTR_FAMILY_NAME: u16 = 2;

/// Returns whether the kernel has WireGuard. The kernel loads the module if necessary.
pub fn is_supported() -> bool {
    family_id().is_ok()
}

/// Creates an interface unless it exists, and sets its key and its UDP port. A new interface is down.
pub fn add_interface(name: &str, private_key: [u8; 32], port: u16, mtu: u32) -> io::Result<()> {
    let kind = LinkAttribute::LinkInfo(vec![LinkInfo::Kind(InfoKind::Wireguard)]);
    create(&RouteNetlinkMessage::NewLink(link(name, [LinkAttribute::Mtu(mtu), kind])))?;
    configure(name, vec![WireguardAttribute::PrivateKey(private_key), WireguardAttribute::ListenPort(port)])
}

/// Adds a peer that owns the addresses of a network.
pub fn add_peer(
    name: &str,
    public_key: [u8; 32],
    endpoint: SocketAddrV4,
    network: Ipv4Addr,
    prefix: u8,
) -> io::Result<()> {
    let allowed = WireguardAllowedIp(vec![
        WireguardAllowedIpAttr::Family(WireguardAddressFamily::Ipv4),
        WireguardAllowedIpAttr::IpAddr(network.into()),
        WireguardAllowedIpAttr::Cidr(prefix),
    ]);
    let peer = WireguardPeer(vec![
        WireguardPeerAttribute::PublicKey(public_key),
        WireguardPeerAttribute::Endpoint(endpoint.into()),
        WireguardPeerAttribute::AllowedIps(vec![allowed]),
    ]);
    configure(name, vec![WireguardAttribute::Peers(vec![peer])])
}

/// Removes a peer from an interface, if both exist.
pub fn remove_peer(name: &str, public_key: [u8; 32]) -> io::Result<()> {
    let peer = WireguardPeer(vec![
        WireguardPeerAttribute::PublicKey(public_key),
        WireguardPeerAttribute::Flags(WireguardPeerFlags::RemoveMe),
    ]);
    unless_missing(configure(name, vec![WireguardAttribute::Peers(vec![peer])]))
}

fn configure(name: &str, mut attributes: Vec<WireguardAttribute>) -> io::Result<()> {
    attributes.push(WireguardAttribute::IfName(name.to_owned()));
    let change = WireguardMessage { cmd: WireguardCmd::SetDevice, attributes };
    let mut body = vec![0; change.buffer_len()];
    change.emit(&mut body);
    super::request(Family::Generic, &message(family_id()?, 0, &[header(change.cmd.into()), body]))
}

/// Encodes a `struct genlmsghdr` of the first version.
fn header(command: u8) -> Vec<u8> {
    vec![command, 1, 0, 0]
}

fn family_id() -> io::Result<u16> {
    let header = header(CTRL_CMD_GETFAMILY);
    let header_bytes = header.len();
    let request = message(GENL_ID_CTRL, 0, &[header, text(CTRL_ATTR_FAMILY_NAME, "wireguard")]);
    let mut id = None;
    super::query(Family::Generic, &request, |body| {
        let attributes = body.get(header_bytes..).unwrap_or_default();
        id = find(attributes, CTRL_ATTR_FAMILY_ID).and_then(|bytes| field(bytes, 0)).map(u16::from_ne_bytes);
        Ok(())
    })?;
    id.ok_or_else(|| invalid("a family without a number"))
}
