//! The built-in network `bridge`: private addresses behind the address of the host, and mapped ports.
//!
//! The kernel is the only record of addresses: the interface of a container on the bridge is named after its address. So no
//! crash leaks one, and agents on the same host never assign one twice.

use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::str::FromStr;

use protocol::ContainerId;
use protocol::wire::v1::NetworkInfo;

use super::nftables::{Chain, Term, replace_table};
use super::{in_namespace, links};
use crate::containerizer::context::During;

const LOOPBACK: Subnet = Subnet { address: Ipv4Addr::new(127, 0, 0, 0), prefix: 8 };

/// A range of IPv4 addresses, such as `10.88.0.0/22`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subnet {
    pub(super) address: Ipv4Addr,
    prefix: u8,
}

impl Default for Subnet {
    /// Returns a range outside those of Docker and Podman, with as many addresses as a bridge has ports.
    fn default() -> Self {
        Self { address: Ipv4Addr::new(10, 213, 0, 0), prefix: 22 }
    }
}

impl FromStr for Subnet {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.split_once('/')
            .and_then(|(address, prefix)| {
                Some(Self { address: address.parse().ok()?, prefix: prefix.parse().ok()? })
            })
            .filter(|subnet| {
                (16..=30).contains(&subnet.prefix) && subnet.address.to_bits() & !subnet.mask() == 0
            })
            .ok_or("expected an IPv4 network with a prefix of 16 to 30 bits, such as 10.213.0.0/22")
    }
}

impl Subnet {
    pub(super) fn mask(self) -> u32 {
        u32::MAX << (32 - self.prefix)
    }

    fn gateway(self) -> Ipv4Addr {
        (self.address.to_bits() + 1).into()
    }

    /// Returns the addresses for containers, starting at a random one, so that none is reused soon.
    fn candidates(self) -> impl Iterator<Item = Ipv4Addr> {
        let count = !self.mask() - 2;
        let start = libactor::driver::seed() as u32 % count;
        (0..count).map(move |offset| (self.address.to_bits() + 2 + (start + offset) % count).into())
    }
}

/// Creates the bridge and its rules, or restores them. Returns its name.
fn prepare(subnet: Subnet) -> io::Result<String> {
    let name = format!("meseta{:08x}", subnet.address.to_bits());
    let (inbound, outbound) = (Term::OutputInterface(&name, true), Term::InputInterface(&name, true));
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
    links::add_bridge(&name, subnet.gateway())?;
    links::add_address(&name, subnet.gateway(), subnet.prefix)?;
    match fs::write(format!("/proc/sys/net/ipv6/conf/{name}/disable_ipv6"), "1") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        written => written?,
    }
    fs::write(format!("/proc/sys/net/ipv4/conf/{name}/route_localnet"), "1")?;
    fs::write("/proc/sys/net/ipv4/ip_forward", "1").map(|()| name)
}

/// Connects a namespace to the bridge. Returns its address.
pub(super) fn add(
    subnet: Subnet,
    container_id: &ContainerId,
    namespace: &File,
    interface: &str,
    request: &NetworkInfo,
) -> Result<Ipv4Addr, String> {
    let bridge = prepare(subnet).during("cannot create the bridge")?;
    let wanted: Vec<&str> = request.ip_addresses.iter().filter_map(|one| one.ip_address.as_deref()).collect();
    let mut candidates =
        subnet.candidates().filter(|address| wanted.iter().all(|wanted| wanted.parse() == Ok(*address)));
    let address = loop {
        let which = if wanted.is_empty() { "no address is" } else { "the requested address is not" };
        let address = candidates
            .next()
            .ok_or_else(|| format!("{which} free in {}/{}", subnet.address, subnet.prefix))?;
        match links::add_pair(
            &format!("veth-m{:08x}", address.to_bits()),
            &bridge,
            interface,
            namespace,
            address,
        ) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            added => break added.map(|()| address).during("cannot create the interface")?,
        }
    };
    let configure = || {
        links::add_address(interface, address, subnet.prefix)?;
        links::set_up(interface)?;
        links::add_default_route(subnet.gateway())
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
    }
    Ok(address)
}

fn table(container_id: &ContainerId) -> String {
    format!("meseta-{container_id}")
}

/// Removes the mapped ports of a container, and then releases its address.
pub(super) fn remove(
    container_id: &ContainerId,
    namespace: Option<&File>,
    interface: &str,
) -> io::Result<()> {
    replace_table(&table(container_id), &[])?;
    namespace.map_or(Ok(()), |namespace| in_namespace(namespace, || links::remove(interface)))
}
