//! Interfaces, addresses and routes. Source: `linux/rtnetlink.h` and `linux/if_link.h`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;

use nix::libc::{self, IFLA_IFNAME, IFLA_INFO_KIND, IFLA_LINKINFO};
use nix::sys::socket::SockProtocol;

use super::netlink::{self, CREATE, DUMP, EXCLUSIVE, attribute, field, find, nested, text};

const VETH_INFO_PEER: u16 = 1;
const IFLA_BRPORT_MODE: u16 = 4;
/// Sizes of `struct ifinfomsg` and `struct ifaddrmsg`.
const LINK_BYTES: usize = 16;
const ADDRESS_BYTES: usize = 8;

/// A network interface of the calling thread's namespace.
#[derive(Debug)]
pub(super) struct Link {
    index: u32,
    pub(super) name: String,
    /// Whether it is up and has a carrier, and is not the loopback interface.
    pub(super) is_connected: bool,
    pub(super) mtu: u32,
}

impl Link {
    fn parse(body: &[u8]) -> Option<Self> {
        let flags = i32::from_ne_bytes(field(body, 8)?);
        let attributes = body.get(LINK_BYTES..)?;
        let name = find(attributes, IFLA_IFNAME)?.strip_suffix(&[0])?;
        Some(Self {
            index: u32::from_ne_bytes(field(body, 4)?),
            name: String::from_utf8_lossy(name).into_owned(),
            is_connected: flags & libc::IFF_RUNNING != 0 && flags & libc::IFF_LOOPBACK == 0,
            mtu: u32::from_ne_bytes(field(find(attributes, libc::IFLA_MTU)?, 0)?),
        })
    }

    /// Reads the interface that a `struct ifinfomsg` selects.
    fn read(selector: Vec<u8>) -> io::Result<Self> {
        let mut found = None;
        let message = netlink::message(libc::RTM_GETLINK, 0, &[selector]);
        netlink::query(SockProtocol::NetlinkRoute, &message, |body| found = Self::parse(body))?;
        found.ok_or_else(|| io::ErrorKind::InvalidData.into())
    }
}

/// An IPv4 address of an interface.
pub(super) struct Address {
    link_index: u32,
    pub(super) ip: Ipv4Addr,
}

impl Address {
    fn parse(body: &[u8]) -> Option<Self> {
        let ip: [u8; 4] = field(find(body.get(ADDRESS_BYTES..)?, libc::IFA_LOCAL)?, 0)?;
        Some(Self { link_index: u32::from_ne_bytes(field(body, 4)?), ip: ip.into() })
    }
}

/// Returns the IPv4 addresses of all interfaces.
pub(super) fn addresses() -> io::Result<Vec<Address>> {
    let mut all = Vec::new();
    let message =
        netlink::message(libc::RTM_GETADDR, DUMP, &[vec![libc::AF_INET as u8, 0, 0, 0, 0, 0, 0, 0]]);
    netlink::query(SockProtocol::NetlinkRoute, &message, |body| all.extend(Address::parse(body)))?;
    Ok(all)
}

/// Returns the interfaces that have an IPv4 address.
pub(super) fn with_addresses() -> io::Result<Vec<Link>> {
    let mut all = Vec::new();
    for index in BTreeSet::from_iter(addresses()?.iter().map(|address| address.link_index)) {
        match Link::read([&[0; 4][..], &index.to_ne_bytes(), &[0; 8]].concat()) {
            // The interface was removed meanwhile.
            Err(error) if error.raw_os_error() == Some(libc::ENODEV) => {}
            link => all.push(link?),
        }
    }
    Ok(all)
}

fn request(kind: u16, flags: u16, parts: &[Vec<u8>]) -> io::Result<()> {
    netlink::request(SockProtocol::NetlinkRoute, &netlink::message(kind, flags, parts))
}

/// Returns a `struct ifinfomsg` and the name of its interface.
fn link(name: &str, up: bool) -> Vec<u8> {
    let flags = u32::from(up).to_ne_bytes();
    [&[0; 8][..], &flags, &flags, &text(IFLA_IFNAME, name)].concat()
}

/// Derives a hardware address from an IP address, so that neighbors' caches stay valid when the latter is reused.
fn hardware_address(address: Ipv4Addr) -> Vec<u8> {
    attribute(libc::IFLA_ADDRESS, &[&[0x02, 0x6d][..], &address.octets()].concat())
}

fn index(name: &str) -> io::Result<Vec<u8>> {
    Ok(Link::read(link(name, false))?.index.to_ne_bytes().to_vec())
}

pub(super) fn set_up(name: &str) -> io::Result<()> {
    request(libc::RTM_NEWLINK, 0, &[link(name, true)])
}

/// Removes an interface, if it exists.
pub(super) fn remove(name: &str) -> io::Result<()> {
    match request(libc::RTM_DELLINK, 0, &[link(name, false)]) {
        Err(error) if error.raw_os_error() != Some(libc::ENODEV) => Err(error),
        _ => Ok(()),
    }
}

/// Creates a bridge, unless it exists.
pub(super) fn add_bridge(name: &str, address: Ipv4Addr) -> io::Result<()> {
    let parts = [
        link(name, true),
        hardware_address(address),
        nested(IFLA_LINKINFO, &[text(IFLA_INFO_KIND, "bridge")]),
    ];
    match request(libc::RTM_NEWLINK, CREATE | EXCLUSIVE, &parts) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => set_up(name),
        added => added,
    }
}

/// Creates a pair of interfaces: `name` on a bridge, and `peer` in a namespace. Fails if `name` exists. The kernel gives the
/// bridge the smallest MTU of its ports.
pub(super) fn add_pair(
    name: &str,
    bridge: &str,
    peer: &str,
    namespace: &File,
    address: Ipv4Addr,
    mtu: u32,
) -> io::Result<()> {
    let mtu = attribute(libc::IFLA_MTU, &mtu.to_ne_bytes());
    let peer = [
        link(peer, false),
        mtu.clone(),
        hardware_address(address),
        attribute(libc::IFLA_NET_NS_FD, &namespace.as_raw_fd().to_ne_bytes()),
    ];
    let info = [
        text(IFLA_INFO_KIND, "veth"),
        nested(libc::IFLA_INFO_DATA, &[attribute(VETH_INFO_PEER, &peer.concat())]),
    ];
    request(
        libc::RTM_NEWLINK,
        CREATE | EXCLUSIVE,
        &[link(name, true), mtu, attribute(libc::IFLA_MASTER, &index(bridge)?), nested(IFLA_LINKINFO, &info)],
    )?;
    // In hairpin mode, a container reaches itself through its mapped ports.
    let hairpin = nested(libc::IFLA_INFO_SLAVE_DATA, &[attribute(IFLA_BRPORT_MODE, &[1])]);
    request(libc::RTM_NEWLINK, 0, &[link(name, true), nested(IFLA_LINKINFO, &[hairpin])])
}

pub(super) fn add_address(name: &str, address: Ipv4Addr, prefix: u8) -> io::Result<()> {
    let parts = [
        vec![libc::AF_INET as u8, prefix, 0, 0],
        index(name)?,
        attribute(libc::IFA_LOCAL, &address.octets()),
    ];
    request(libc::RTM_NEWADDR, CREATE | libc::NLM_F_REPLACE as u16, &parts)
}

/// Adds a default route, unless another network has done so.
pub(super) fn add_default_route(gateway: Ipv4Addr) -> io::Result<()> {
    let route = vec![
        libc::AF_INET as u8,
        0,
        0,
        0,
        libc::RT_TABLE_MAIN,
        libc::RTPROT_BOOT,
        libc::RT_SCOPE_UNIVERSE,
        libc::RTN_UNICAST,
        0,
        0,
        0,
        0,
    ];
    match request(
        libc::RTM_NEWROUTE,
        CREATE | EXCLUSIVE,
        &[route, attribute(libc::RTA_GATEWAY, &gateway.octets())],
    ) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}
