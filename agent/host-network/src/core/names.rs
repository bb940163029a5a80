//! The answers of DNS.
//!
//! | name | answer |
//! |---|---|
//! | `db`, an alias, or the full name | the virtual address; an instance gets its own address for its own short names |
//! | `db-0`, from any of these names | the address of that instance, also while it is not ready |
//! | `tasks.db`, from any of these names | the addresses of the ready instances. Source: Docker Swarm |
//! | `ip-10-203-17-84`, the host name of a container | that address |
//! | the name in a `VIP_n` label | its virtual address |
//! | the reverse name of an instance | the instance's full name |

use std::net::Ipv4Addr;

use dns_server::{DnsQuery, DnsReply, DnsTransport, authority};
use libactor::Random;
use protocol::directory::{ListedService, SERVICE_DOMAIN, VIP_DOMAIN, address_in_host_name, instance_name};
use simple_dns::rdata::{PTR, RData};
use simple_dns::{CLASS, Name, PacketFlag, QTYPE, RCODE, ResourceRecord};

use super::limits::{MAX_ADDRESSES, TTL_SECONDS};
use super::local::LocalContainer;
use super::view::NetworkView;

/// The meaning of a name for one container.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NameMeaning {
    Addresses(Vec<Ipv4Addr>),
    /// The name that belongs to an address.
    Pointer(String),
    /// The name is in a domain of the cluster, but does not exist for this container.
    Missing,
    Foreign,
}

/// A name such as `db-0.shop`, taken apart.
struct InstanceName {
    service: String,
    index: u32,
}

impl InstanceName {
    fn parse(name: &str) -> Option<Self> {
        let (first, rest) = name.split_at(name.find('.').unwrap_or(name.len()));
        let (start, index) = first.rsplit_once('-')?;
        let parsed = Self { service: format!("{start}{rest}"), index: index.parse().ok()? };
        (instance_name(&parsed.service, parsed.index) == name).then_some(parsed)
    }
}

fn reversed_address(name: &str) -> Option<Ipv4Addr> {
    let reversed: Ipv4Addr = name.strip_suffix(".in-addr.arpa")?.parse().ok()?;
    Some(Ipv4Addr::from_bits(reversed.to_bits().swap_bytes()))
}

fn own_domain(name: &str) -> Option<&'static str> {
    let contains = |domain: &&str| name.strip_suffix(*domain).is_some_and(|start| start.ends_with('.'));
    [SERVICE_DOMAIN, VIP_DOMAIN].into_iter().find(contains)
}

impl NetworkView {
    /// Answers the DNS message of a container, unless it is malformed.
    pub(crate) fn answer(
        &self,
        asker: &LocalContainer,
        message: &[u8],
        transport: DnsTransport,
    ) -> Option<DnsReply> {
        let query = DnsQuery::parse(message, transport)?;
        let name = query.name();
        let meaning = self.resolve(asker, &name);
        let mut reply = query.empty_reply();
        // Without this flag, glibc and Go take an empty answer for a fault of the server.
        reply.set_flags(PacketFlag::RECURSION_AVAILABLE);
        if !query.is_lookup() {
            // A resolver might accept an update that comes from the host's address.
            *reply.rcode_mut() = RCODE::Refused;
            return Some(DnsReply { message: query.encode(reply)?, is_foreign: false });
        }
        let mut records = Vec::new();
        match &meaning {
            NameMeaning::Addresses(all) => {
                records.extend(all.iter().map(|address| RData::A((*address).into())))
            }
            NameMeaning::Pointer(target) => records.push(RData::PTR(PTR(Name::new_unchecked(target)))),
            NameMeaning::Missing => *reply.rcode_mut() = RCODE::NameError,
            NameMeaning::Foreign => {
                *reply.rcode_mut() = RCODE::ServerFailure;
                return Some(DnsReply { message: query.encode(reply)?, is_foreign: true });
            }
        }
        let question = reply.questions[0].clone();
        records.retain(|data| [QTYPE::ANY, QTYPE::TYPE(data.type_code())].contains(&question.qtype));
        // Clients choose their IDs at random, and most of them connect to the first address.
        Random::new(reply.id().into()).shuffle(&mut records);
        let record = |data| ResourceRecord::new(question.qname.clone(), CLASS::IN, TTL_SECONDS, data);
        reply.answers = records.into_iter().take(MAX_ADDRESSES).map(record).collect();
        reply.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
        if reply.answers.is_empty() {
            reply.name_servers.extend(own_domain(&name).map(|domain| authority(domain, TTL_SECONDS)));
        }
        Some(DnsReply { message: query.encode(reply)?, is_foreign: false })
    }

    pub(super) fn resolve(&self, asker: &LocalContainer, name: &str) -> NameMeaning {
        if let Some(address) =
            reversed_address(name).filter(|address| self.catalog.directory.range.contains(address))
        {
            return self.name_of(asker, address).map_or(NameMeaning::Missing, NameMeaning::Pointer);
        }
        match self.addresses(asker, name) {
            Some(addresses) => NameMeaning::Addresses(addresses),
            None if own_domain(name).is_some() => NameMeaning::Missing,
            None => NameMeaning::Foreign,
        }
    }

    fn addresses(&self, asker: &LocalContainer, name: &str) -> Option<Vec<Ipv4Addr>> {
        if let Some(service) = self.catalog.find(asker, name) {
            // Programs listen on their own name, and health checks call it before the instance is ready.
            let means_itself = name != service.full_name && self.is_instance(asker, service);
            return Some(vec![if means_itself { asker.address } else { service.address }]);
        }
        if let Some(address) = self.catalog.labeled_address(&asker.team, name) {
            return Some(vec![address]);
        }
        if let Some(service) = name.strip_prefix("tasks.").and_then(|name| self.catalog.find(asker, name)) {
            return Some(self.backends(service));
        }
        if let Some(address) =
            address_in_host_name(name).filter(|own| self.catalog.directory.range.contains(own))
        {
            return Some(vec![address]);
        }
        let InstanceName { service, index } = InstanceName::parse(name)?;
        let service = self.catalog.find(asker, &service)?;
        // During an update, two containers have the same number.
        let numbered = self.instances(service).filter(|instance| instance.index == index);
        let chosen = numbered.max_by_key(|instance| (instance.address == asker.address, instance.serving))?;
        Some(vec![chosen.address])
    }

    fn is_instance(&self, asker: &LocalContainer, service: &ListedService) -> bool {
        let own =
            self.containers.get(&asker.address).and_then(|container| self.catalog.service_of(container));
        own.is_some_and(|own| own.address == service.address)
    }

    fn name_of(&self, asker: &LocalContainer, address: Ipv4Addr) -> Option<String> {
        let container = self.containers.get(&address)?;
        let service = self
            .catalog
            .service_of(container)
            .filter(|service| service.admits(&asker.team, &asker.membership))?;
        Some(instance_name(&service.full_name, container.index)).filter(|name| Name::new(name).is_ok())
    }
}
