//! Finds the containers behind the mapped ports of this host.
//!
//! The kernel translates the destination of a connection only once, so a virtual address cannot lead to a mapped port of
//! the same host. The port may belong to any agent on the host, and only the rules in the kernel know them all.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};

use linux::netlink::{DUMP, field, find, values};
use nix::libc;

use super::state::TeamPort;
use super::surroundings::Surroundings;
use crate::network::Subnet;
use crate::network::bridge::{MappedPorts, TABLE_PREFIX};
use crate::network::nftables::{IpVersion, read_objects, replace_table};

/// A rule that maps ports to a container.
struct MappingRule {
    table: String,
    ports: MappedPorts,
    container: Ipv4Addr,
}

impl MappingRule {
    /// Parses a rule of `bridge::map_ports` by the order of its constants.
    fn parse(table: &str, rule: &[u8]) -> Option<Self> {
        let expressions = find(rule, 4)?;
        let constants = |name: &'static [u8], attribute: u16| {
            let named = values(expressions).filter(move |one| find(one, 1) == Some(name));
            named.filter_map(move |one| find(find(find(one, 2)?, attribute)?, 1))
        };
        let port = |bytes: &[u8]| field(bytes, 0).map(u16::from_be_bytes);
        let mut compared = constants(b"cmp\0", 3);
        let mut loaded = constants(b"immediate\0", 2);
        let container = field::<4>(loaded.next()?, 0)?.into();
        let ports = MappedPorts {
            protocol: *compared.next()?.first()?,
            first: port(compared.next()?)?,
            last: port(compared.next()?)?,
            container_port: loaded.next().and_then(port),
        };
        Some(Self { table: table.to_owned(), ports, container })
    }

    fn translate(&self, protocol: u8, port: u16) -> Option<SocketAddrV4> {
        let applies = self.ports.protocol == protocol && (self.ports.first..=self.ports.last).contains(&port);
        applies.then(|| SocketAddrV4::new(self.container, self.ports.container_port.unwrap_or(port)))
    }
}

fn read_rules() -> io::Result<Vec<MappingRule>> {
    let mut all = Vec::new();
    for table in read_objects("", libc::NFT_MSG_GETTABLE, DUMP, &[])? {
        let name = String::from_utf8_lossy(find(&table, 1).unwrap_or_default());
        let name = name.trim_end_matches('\0');
        if name.starts_with(TABLE_PREFIX) {
            let rules = read_objects(name, libc::NFT_MSG_GETRULE, DUMP, &[])?;
            all.extend(rules.iter().filter_map(|rule| MappingRule::parse(name, rule)));
        }
    }
    Ok(all)
}

/// Replaces each backend that is a mapped port of this host by its container.
pub(super) fn resolve(ports: &mut [TeamPort], host: &Surroundings) -> io::Result<()> {
    if !ports.iter().flat_map(|port| &port.targets.backends).any(|backend| host.is_local(*backend.ip())) {
        return Ok(());
    }
    let rules = read_rules()?;
    for port in ports {
        let protocol = port.targets.protocol();
        for backend in port.targets.backends.iter_mut().filter(|backend| host.is_local(*backend.ip())) {
            *backend =
                rules.iter().find_map(|rule| rule.translate(protocol, backend.port())).unwrap_or(*backend);
        }
    }
    Ok(())
}

/// Removes the mapped ports of all containers in a subnet, which a killed agent has left.
pub(super) fn remove_all(subnet: Subnet) -> io::Result<()> {
    let own = read_rules()?.into_iter().filter(|rule| subnet.contains(rule.container));
    let tables: BTreeSet<_> = own.map(|rule| rule.table).collect();
    tables.iter().try_for_each(|table| replace_table(IpVersion::V4, table, &[]))
}
