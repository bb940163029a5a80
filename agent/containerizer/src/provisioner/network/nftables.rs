//! Tables of nftables for IPv4, which are replaced and removed as a whole.
//!
//! The numbers of attributes are those in `linux/netfilter/nf_tables.h`, where each expression lists its own.

use std::io;
use std::net::Ipv4Addr;

use linux::netlink::{self, APPEND, CREATE, Family, attribute, nested, text};
use nix::libc;

use super::subnet::Subnet;

/// The register that all comparisons use.
const REGISTER: i32 = libc::NFT_REG_1;

/// A condition or an action of a rule. A flag tells whether a condition must hold, or must not.
#[derive(Clone, Copy)]
pub(super) enum Term<'a> {
    From(Subnet),
    To(Subnet),
    ToThisHost(bool),
    /// The route to the source does not lead through the input interface.
    FromOtherLink,
    /// The route to the destination does not lead through the input interface.
    ToOtherLink,
    /// The sender is a process of this host whose user is not root.
    FromOrdinaryUser,
    /// Number of the protocol, and destination port.
    ToPort(u8, u16),
    /// The name of the input interface starts with this text.
    InputInterface(&'a str, bool),
    /// The name of the output interface starts with this text.
    OutputInterface(&'a str, bool),
    /// The destination of the connection has been translated.
    Redirected(bool),
    /// The packet belongs to no established or related connection.
    Unsolicited,
    Redirect(Ipv4Addr, u16),
    Masquerade,
    Drop,
}

fn number(kind: u16, value: i32) -> Vec<u8> {
    attribute(kind, &value.to_be_bytes())
}

fn data(kind: u16, value: &[u8]) -> Vec<u8> {
    nested(kind, &[attribute(1, value)])
}

/// Encodes an expression whose first attributes, from 1 on, are numbers.
fn expression(name: &str, numbers: &[i32], others: &[Vec<u8>]) -> Vec<u8> {
    let numbers = numbers.iter().zip(1..).flat_map(|(value, kind)| number(kind, *value)).collect();
    nested(1, &[text(1, name), nested(2, &[numbers, others.concat()])])
}

impl Term<'_> {
    fn encode(&self) -> Vec<u8> {
        let compare =
            |equal: bool, value: &[u8]| expression("cmp", &[REGISTER, i32::from(!equal)], &[data(3, value)]);
        let mask = |mask: [u8; 4]| {
            expression("bitwise", &[REGISTER, REGISTER, 4], &[data(4, &mask), data(5, &[0; 4])])
        };
        let payload = |base, offset, length| expression("payload", &[REGISTER, base, offset, length], &[]);
        let meta = |key| expression("meta", &[REGISTER, key], &[]);
        let address = |offset, subnet: Subnet| {
            vec![
                payload(libc::NFT_PAYLOAD_NETWORK_HEADER, offset, 4),
                mask(subnet.mask().to_be_bytes()),
                compare(true, &subnet.address.octets()),
            ]
        };
        let interface = |key, name: &str, equal| vec![meta(key), compare(equal, name.as_bytes())];
        let connection = |key, bits: u32, any: bool| {
            vec![expression("ct", &[REGISTER, key], &[]), mask(bits.to_ne_bytes()), compare(!any, &[0; 4])]
        };
        let established_or_related = 0b110;
        let destination_translated = 1 << 5;
        let address_type = 3;
        let of_destination = 2;
        let of_source = 1;
        let output_interface = 1;
        let through_input = 1 << 3;
        let other_link = |end: i32| {
            vec![
                expression("fib", &[REGISTER, output_interface, end | through_input], &[]),
                compare(true, &[0; 4]),
            ]
        };
        match *self {
            Self::From(subnet) => address(12, subnet),
            Self::To(subnet) => address(16, subnet),
            Self::FromOtherLink => other_link(of_source),
            Self::ToOtherLink => other_link(of_destination),
            Self::FromOrdinaryUser => vec![meta(libc::NFT_META_SKUID), compare(false, &[0; 4])],
            Self::ToThisHost(is) => vec![
                expression("fib", &[REGISTER, address_type, of_destination], &[]),
                compare(is, &u32::from(libc::RTN_LOCAL).to_ne_bytes()),
            ],
            Self::ToPort(protocol, port) => vec![
                meta(libc::NFT_META_L4PROTO),
                compare(true, &[protocol]),
                payload(libc::NFT_PAYLOAD_TRANSPORT_HEADER, 2, 2),
                compare(true, &port.to_be_bytes()),
            ],
            Self::InputInterface(name, equal) => interface(libc::NFT_META_IIFNAME, name, equal),
            Self::OutputInterface(name, equal) => interface(libc::NFT_META_OIFNAME, name, equal),
            Self::Redirected(is) => connection(libc::NFT_CT_STATUS, destination_translated, is),
            Self::Unsolicited => connection(libc::NFT_CT_STATE, established_or_related, false),
            Self::Redirect(address, port) => vec![
                expression("immediate", &[REGISTER], &[data(2, &address.octets())]),
                expression("immediate", &[libc::NFT_REG_2], &[data(2, &port.to_be_bytes())]),
                expression(
                    "nat",
                    &[libc::NFT_NAT_DNAT, libc::NFPROTO_IPV4, REGISTER],
                    &[number(5, libc::NFT_REG_2)],
                ),
            ],
            Self::Masquerade => vec![expression("masq", &[], &[])],
            Self::Drop => vec![expression(
                "immediate",
                &[libc::NFT_REG_VERDICT],
                &[nested(2, &[nested(2, &[number(1, libc::NF_DROP)])])],
            )],
        }
        .concat()
    }
}

/// Name, type, hook and priority of a chain.
#[derive(Clone, Copy)]
pub(super) struct Chain(&'static str, &'static str, i32, i32);

impl Chain {
    pub(super) const RAW: Self = Self("raw", "filter", libc::NF_INET_PRE_ROUTING, libc::NF_IP_PRI_RAW);
    pub(super) const FORWARD: Self = Self("forward", "filter", libc::NF_INET_FORWARD, libc::NF_IP_PRI_FILTER);
    pub(super) const LOCAL: Self = Self("local", "filter", libc::NF_INET_LOCAL_OUT, libc::NF_IP_PRI_FILTER);
    pub(super) const PREROUTING: Self =
        Self("prerouting", "nat", libc::NF_INET_PRE_ROUTING, libc::NF_IP_PRI_NAT_DST);
    pub(super) const OUTPUT: Self = Self("output", "nat", libc::NF_INET_LOCAL_OUT, libc::NF_IP_PRI_NAT_DST);
    pub(super) const POSTROUTING: Self =
        Self("postrouting", "nat", libc::NF_INET_POST_ROUTING, libc::NF_IP_PRI_NAT_SRC);
}

/// Replaces a table in one transaction. Without chains, the table is removed.
pub(super) fn replace_table(table: &str, chains: &[(Chain, Vec<Vec<Term<'_>>>)]) -> io::Result<()> {
    let subsystem = libc::NFNL_SUBSYS_NFTABLES;
    let boundary = |kind: i32| netlink::message(kind as u16, 0, &[vec![0, 0, 0, subsystem as u8]]);
    let change = |kind: i32, flags, parts: &[Vec<u8>]| {
        netlink::message(
            (subsystem << 8 | kind) as u16,
            flags,
            &[vec![libc::NFPROTO_IPV4 as u8, 0, 0, 0], text(1, table), parts.concat()],
        )
    };
    let create = change(libc::NFT_MSG_NEWTABLE, CREATE, &[]);
    // The table is created first, because the removal of a missing one would fail.
    let mut batch =
        vec![boundary(libc::NFNL_MSG_BATCH_BEGIN), create.clone(), change(libc::NFT_MSG_DELTABLE, 0, &[])];
    batch.extend((!chains.is_empty()).then_some(create));
    for (Chain(name, kind, hook, priority), rules) in chains {
        batch.push(change(
            libc::NFT_MSG_NEWCHAIN,
            CREATE,
            &[text(3, name), nested(4, &[number(1, *hook), number(2, *priority)]), text(7, kind)],
        ));
        for rule in rules {
            let terms: Vec<_> = rule.iter().map(Term::encode).collect();
            batch.push(change(libc::NFT_MSG_NEWRULE, CREATE | APPEND, &[text(2, name), nested(4, &terms)]));
        }
    }
    batch.push(boundary(libc::NFNL_MSG_BATCH_END));
    netlink::request(Family::Netfilter, &batch.concat())
}
