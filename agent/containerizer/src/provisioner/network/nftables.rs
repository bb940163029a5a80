//! The rules of nftables, and the transactions that change its tables.
//!
//! The numbers of attributes are those in `linux/netfilter/nf_tables.h`, where each expression lists its own.

use std::io;
use std::net::IpAddr;

use linux::if_present;
use linux::netlink::{self, APPEND, CREATE, DUMP, Family, attribute, field, find, nested, text};
use nix::libc;

use super::subnet::AddressRange;

/// The register that all comparisons use.
const REGISTER: i32 = libc::NFT_REG_1;
/// The key for the IPv4 destination of a tracked connection.
const NFT_CT_DST_IP: i32 = 20;
/// The keys for the kinds of a packet's interfaces, such as `bridge`.
const NFT_META_IIFKIND: i32 = 26;
const NFT_META_OIFKIND: i32 = 27;
/// Size of the `struct nfgenmsg` with which every message of netfilter starts, in bytes.
pub(super) const HEADER_BYTES: usize = 4;
pub(super) const TCP: u8 = libc::IPPROTO_TCP as u8;
pub(super) const UDP: u8 = libc::IPPROTO_UDP as u8;

/// A version of IP, with its number in netfilter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IpVersion {
    V4 = libc::NFPROTO_IPV4 as isize,
    V6 = libc::NFPROTO_IPV6 as isize,
}

impl IpVersion {
    pub(super) const ALL: [Self; 2] = [Self::V4, Self::V6];

    pub(super) fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::V4 } else { Self::V6 }
    }
}

/// An address of an IPv4 packet.
#[derive(Clone, Copy)]
pub(super) enum AddressField {
    Source,
    Destination,
    /// The destination that the client has chosen, before any translation.
    OriginalDestination,
}

impl AddressField {
    fn load(self) -> Vec<u8> {
        match self {
            Self::Source => payload(libc::NFT_PAYLOAD_NETWORK_HEADER, 12, 4),
            Self::Destination => payload(libc::NFT_PAYLOAD_NETWORK_HEADER, 16, 4),
            Self::OriginalDestination => expression("ct", &[REGISTER, NFT_CT_DST_IP], &[attribute(3, &[0])]),
        }
    }
}

/// A condition or an action of a rule. A flag tells whether a condition must hold, or must not.
#[derive(Clone, Copy)]
pub(super) enum Term<'a> {
    From(AddressRange),
    NotFrom(AddressRange),
    To(AddressRange),
    NotTo(AddressRange),
    /// The destination was in this range of IPv4 before any translation.
    OriginallyTo(AddressRange),
    InSet(AddressField, &'a str),
    NotInSet(AddressField, &'a str),
    /// The set contains the first address of the subnet with this prefix length.
    InSubnets(AddressField, &'a str, u8),
    ToThisHost(bool),
    /// The route to the source does not lead through the input interface.
    FromOtherLink,
    /// The route to the destination does not lead through the input interface.
    ToOtherLink,
    /// The input interface is a bridge whose index is higher than this one.
    FromBridgeAfter(u32),
    /// The output interface is a bridge whose index is higher than this one.
    ToBridgeAfter(u32),
    /// The sender is a process of this host whose user is not root.
    FromOrdinaryUser,
    /// The sender is a process of this host with this user.
    FromUser(u32),
    /// Number of the protocol, and the first and the last destination port.
    ToPorts(u8, u16, u16),
    Protocol(u8),
    FromPort(u16),
    FromPortBelow(u16),
    /// The UDP datagram starts with a VXLAN header for this network.
    VxlanIdentifier(u32),
    LacksPriority(u32),
    /// Holds for one in so many packets, in turn.
    OneIn(u32),
    /// The name of the input interface starts with this text.
    InputInterface(&'a str, bool),
    /// The name of the output interface starts with this text.
    OutputInterface(&'a str, bool),
    /// The destination of the connection has been translated.
    Redirected(bool),
    /// The source of the connection has been translated.
    Masqueraded,
    /// The packet belongs to no established or related connection.
    Unsolicited,
    /// The packet belongs to an established or related connection.
    Established,
    /// The packet neither fits a tracked connection nor starts one.
    Invalid,
    /// Translates the destination. Without a port, the packet keeps its own.
    Redirect(IpAddr, Option<u16>),
    Masquerade,
    SetPriority(u32),
    /// Runs a chain, and continues here unless that chain decides.
    Jump(&'a str),
    /// Jumps to the chain that a map has for the address, if it has one.
    Dispatch(AddressField, &'a str),
    Accept,
    /// Answers a TCP packet with a reset.
    Reset,
    /// Answers that the port is unreachable.
    Reject,
    Drop,
}

pub(super) fn number(kind: u16, value: i32) -> Vec<u8> {
    attribute(kind, &value.to_be_bytes())
}

pub(super) fn data(kind: u16, value: &[u8]) -> Vec<u8> {
    nested(kind, &[attribute(1, value)])
}

/// Encodes an expression whose first attributes, from 1 on, are numbers.
fn expression(name: &str, numbers: &[i32], others: &[Vec<u8>]) -> Vec<u8> {
    let numbers = numbers.iter().zip(1..).flat_map(|(value, kind)| number(kind, *value)).collect();
    nested(1, &[text(1, name), nested(2, &[numbers, others.concat()])])
}

fn compare(equal: bool, value: &[u8]) -> Vec<u8> {
    expression("cmp", &[REGISTER, i32::from(!equal)], &[data(3, value)])
}

fn mask(mask: &[u8]) -> Vec<u8> {
    expression(
        "bitwise",
        &[REGISTER, REGISTER, mask.len() as i32],
        &[data(4, mask), data(5, &vec![0; mask.len()])],
    )
}

fn payload(base: i32, offset: i32, length: i32) -> Vec<u8> {
    expression("payload", &[REGISTER, base, offset, length], &[])
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

/// Compares the address that an expression loads with a range.
fn in_range(load: Vec<u8>, range: AddressRange, is_inside: bool) -> Vec<Vec<u8>> {
    let address = octets(range.address);
    let bits = (u128::MAX << (128 - range.prefix)).to_be_bytes();
    vec![load, mask(&bits[..address.len()]), compare(is_inside, &address)]
}

fn source_in(range: AddressRange, is_inside: bool) -> Vec<Vec<u8>> {
    let load = match range.address {
        IpAddr::V4(_) => AddressField::Source.load(),
        IpAddr::V6(_) => payload(libc::NFT_PAYLOAD_NETWORK_HEADER, 8, 16),
    };
    in_range(load, range, is_inside)
}

fn destination_in(range: AddressRange, is_inside: bool) -> Vec<Vec<u8>> {
    let load = match range.address {
        IpAddr::V4(_) => AddressField::Destination.load(),
        IpAddr::V6(_) => payload(libc::NFT_PAYLOAD_NETWORK_HEADER, 24, 16),
    };
    in_range(load, range, is_inside)
}

fn meta(key: i32, equal: bool, value: &[u8]) -> Vec<Vec<u8>> {
    vec![expression("meta", &[REGISTER, key], &[]), compare(equal, value)]
}

/// Tests whether a field of the tracked connection has any of these bits, or none.
fn connection(key: i32, bits: u32, any: bool) -> Vec<Vec<u8>> {
    vec![expression("ct", &[REGISTER, key], &[]), mask(&bits.to_ne_bytes()), compare(!any, &[0; 4])]
}

/// Tests that the route to one end of the packet does not lead through the input interface.
fn other_link(end: i32) -> Vec<Vec<u8>> {
    let output_interface = 1;
    let through_input = 1 << 3;
    vec![expression("fib", &[REGISTER, output_interface, end | through_input], &[]), compare(true, &[0; 4])]
}

/// Tests that the interface with these keys is a bridge with a higher index.
fn bridge_after(kind_key: i32, index_key: i32, index: u32) -> Vec<Vec<u8>> {
    let mut steps = meta(kind_key, true, b"bridge\0");
    steps.extend([
        expression("meta", &[REGISTER, index_key], &[]),
        expression("byteorder", &[REGISTER, REGISTER, libc::NFT_BYTEORDER_HTON, 4, 4], &[]),
        expression("cmp", &[REGISTER, libc::NFT_CMP_GT], &[data(3, &index.to_be_bytes())]),
    ]);
    steps
}

fn lookup(set: &str, options: &[Vec<u8>]) -> Vec<u8> {
    expression("lookup", &[], &[text(1, set), number(2, REGISTER), options.concat()])
}

/// Encodes a verdict as the data of an expression or of a map's element.
pub(super) fn verdict(code: i32, chain: Option<&str>) -> Vec<u8> {
    nested(2, &[nested(2, &[number(1, code), chain.map(|chain| text(2, chain)).unwrap_or_default()])])
}

fn decide(code: i32, chain: Option<&str>) -> Vec<Vec<u8>> {
    vec![expression("immediate", &[libc::NFT_REG_VERDICT], &[verdict(code, chain)])]
}

fn redirect(address: IpAddr, port: Option<u16>) -> Vec<Vec<u8>> {
    let mut steps = vec![expression("immediate", &[REGISTER], &[data(2, &octets(address))])];
    let mut port_register = Vec::new();
    if let Some(port) = port {
        steps.push(expression("immediate", &[libc::NFT_REG_2], &[data(2, &port.to_be_bytes())]));
        port_register.push(number(5, libc::NFT_REG_2));
    }
    steps.push(expression(
        "nat",
        &[libc::NFT_NAT_DNAT, IpVersion::of(address) as i32, REGISTER],
        &port_register,
    ));
    steps
}

impl Term<'_> {
    fn encode(&self) -> Vec<u8> {
        let transport = |offset, length| payload(libc::NFT_PAYLOAD_TRANSPORT_HEADER, offset, length);
        let port =
            |relation, port: u16| expression("cmp", &[REGISTER, relation], &[data(3, &port.to_be_bytes())]);
        let invalid = 0b1;
        let established_or_related = 0b110;
        let source_translated = 1 << 4;
        let destination_translated = 1 << 5;
        let address_type = 3;
        let of_destination = 2;
        let of_source = 1;
        let port_unreachable = 3;
        match *self {
            Self::From(range) => source_in(range, true),
            Self::NotFrom(range) => source_in(range, false),
            Self::To(range) => destination_in(range, true),
            Self::NotTo(range) => destination_in(range, false),
            Self::OriginallyTo(range) => in_range(AddressField::OriginalDestination.load(), range, true),
            Self::InSet(field, set) => vec![field.load(), lookup(set, &[])],
            Self::NotInSet(field, set) => {
                vec![field.load(), lookup(set, &[number(5, libc::NFT_LOOKUP_F_INV)])]
            }
            Self::InSubnets(field, set, prefix) => {
                vec![field.load(), mask(&(u32::MAX << (32 - prefix)).to_be_bytes()), lookup(set, &[])]
            }
            Self::FromOtherLink => other_link(of_source),
            Self::ToOtherLink => other_link(of_destination),
            Self::FromBridgeAfter(index) => bridge_after(NFT_META_IIFKIND, libc::NFT_META_IIF, index),
            Self::ToBridgeAfter(index) => bridge_after(NFT_META_OIFKIND, libc::NFT_META_OIF, index),
            Self::FromOrdinaryUser => meta(libc::NFT_META_SKUID, false, &[0; 4]),
            Self::FromUser(id) => meta(libc::NFT_META_SKUID, true, &id.to_ne_bytes()),
            Self::ToThisHost(is) => vec![
                expression("fib", &[REGISTER, address_type, of_destination], &[]),
                compare(is, &u32::from(libc::RTN_LOCAL).to_ne_bytes()),
            ],
            Self::ToPorts(protocol, first, last) => vec![
                Self::Protocol(protocol).encode(),
                transport(2, 2),
                port(libc::NFT_CMP_GTE, first),
                port(libc::NFT_CMP_LTE, last),
            ],
            Self::Protocol(protocol) => meta(libc::NFT_META_L4PROTO, true, &[protocol]),
            Self::FromPort(number) => vec![transport(0, 2), port(libc::NFT_CMP_EQ, number)],
            Self::FromPortBelow(end) => vec![transport(0, 2), port(libc::NFT_CMP_LT, end)],
            Self::VxlanIdentifier(id) => vec![transport(12, 3), compare(true, &id.to_be_bytes()[1..])],
            Self::LacksPriority(priority) => meta(libc::NFT_META_PRIORITY, false, &priority.to_ne_bytes()),
            Self::OneIn(count) => vec![
                expression("numgen", &[REGISTER, count.cast_signed(), libc::NFT_NG_INCREMENTAL], &[]),
                compare(true, &[0; 4]),
            ],
            Self::InputInterface(name, equal) => meta(libc::NFT_META_IIFNAME, equal, name.as_bytes()),
            Self::OutputInterface(name, equal) => meta(libc::NFT_META_OIFNAME, equal, name.as_bytes()),
            Self::Redirected(is) => connection(libc::NFT_CT_STATUS, destination_translated, is),
            Self::Masqueraded => connection(libc::NFT_CT_STATUS, source_translated, true),
            Self::Unsolicited => connection(libc::NFT_CT_STATE, established_or_related, false),
            Self::Established => connection(libc::NFT_CT_STATE, established_or_related, true),
            Self::Invalid => connection(libc::NFT_CT_STATE, invalid, true),
            Self::Redirect(address, port) => redirect(address, port),
            Self::Masquerade => vec![expression("masq", &[], &[])],
            Self::SetPriority(priority) => set_priority(priority),
            Self::Jump(chain) => decide(libc::NFT_JUMP, Some(chain)),
            Self::Dispatch(field, map) => {
                vec![field.load(), lookup(map, &[number(3, libc::NFT_REG_VERDICT)])]
            }
            Self::Accept => decide(libc::NF_ACCEPT, None),
            Self::Reset => reject(libc::NFT_REJECT_TCP_RST, 0),
            Self::Reject => reject(libc::NFT_REJECT_ICMP_UNREACH, port_unreachable),
            Self::Drop => decide(libc::NF_DROP, None),
        }
        .concat()
    }
}

fn set_priority(priority: u32) -> Vec<Vec<u8>> {
    vec![
        expression("immediate", &[REGISTER], &[data(2, &priority.to_ne_bytes())]),
        expression("meta", &[], &[number(2, libc::NFT_META_PRIORITY), number(3, REGISTER)]),
    ]
}

fn reject(kind: i32, icmp_code: u8) -> Vec<Vec<u8>> {
    vec![expression("reject", &[kind], &[attribute(2, &[icmp_code])])]
}

/// Encodes the attribute with the expressions of a rule.
pub(super) fn encode_rule(terms: &[Term<'_>]) -> Vec<u8> {
    nested(4, &Vec::from_iter(terms.iter().map(Term::encode)))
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
    pub(super) const INPUT: Self = Self("input", "filter", libc::NF_INET_LOCAL_IN, libc::NF_IP_PRI_FILTER);
    pub(super) const LEAVING: Self =
        Self("leaving", "filter", libc::NF_INET_POST_ROUTING, libc::NF_IP_PRI_FILTER);
    /// Precedes [`Self::INPUT`] of all tables.
    pub(super) const ARRIVING: Self =
        Self("arriving", "filter", libc::NF_INET_LOCAL_IN, libc::NF_IP_PRI_FILTER - 1);
    /// Sees the packets after all translations, also those of other programs.
    pub(super) const TRANSLATED: Self =
        Self("translated", "filter", libc::NF_INET_POST_ROUTING, libc::NF_IP_PRI_SELINUX_LAST);
    /// Yields to mapped ports, also to those of other programs.
    pub(super) const LATE_PREROUTING: Self = Self::PREROUTING.later();
    pub(super) const LATE_OUTPUT: Self = Self::OUTPUT.later();

    const fn later(self) -> Self {
        let Self(name, kind, hook, priority) = self;
        Self(name, kind, hook, priority + 1)
    }

    pub(super) fn name(self) -> &'static str {
        self.0
    }

    /// Encodes the attributes that create the chain.
    pub(super) fn encode(self) -> Vec<u8> {
        let Self(name, kind, hook, priority) = self;
        [text(3, name), nested(4, &[number(1, hook), number(2, priority)]), text(7, kind)].concat()
    }
}

fn message(family: u8, table: &str, kind: i32, flags: u16, attributes: &[Vec<u8>]) -> Vec<u8> {
    netlink::message(
        (libc::NFNL_SUBSYS_NFTABLES << 8 | kind) as u16,
        flags,
        &[vec![family, 0, 0, 0], text(1, table), attributes.concat()],
    )
}

/// Returns the attributes of the selected objects of an IPv4 table. Empty if there is no such object.
pub(super) fn read_objects(
    table: &str,
    kind: i32,
    flags: u16,
    selector: &[Vec<u8>],
) -> io::Result<Vec<Vec<u8>>> {
    query(&message(IpVersion::V4 as u8, table, kind, flags, selector))
}

fn query(request: &[u8]) -> io::Result<Vec<Vec<u8>>> {
    let mut objects = Vec::new();
    let outcome = netlink::query(Family::Netfilter, request, |body| {
        objects.extend(body.get(HEADER_BYTES..).map(<[u8]>::to_vec));
        Ok(())
    });
    if_present(outcome).map(|_| objects)
}

/// The names of a chain of any program.
pub(super) struct ListedChain {
    pub(super) table: String,
    pub(super) name: String,
    /// The number of the hook, if the chain is a filter on one.
    pub(super) filter_hook: Option<i32>,
    pub(super) drops_by_default: bool,
}

/// Returns the chains of all tables of a family, such as `NFPROTO_INET`.
pub(super) fn list_chains(family: i32) -> io::Result<Vec<ListedChain>> {
    let parse = |chain: &Vec<u8>| {
        let name = |kind| Some(String::from_utf8_lossy(find(chain, kind)?).trim_end_matches('\0').to_owned());
        let hook = find(chain, 4).and_then(|hook| field(find(hook, 1)?, 0)).map(i32::from_be_bytes);
        let is_filter = name(7).is_some_and(|kind| kind == "filter");
        let policy = find(chain, 5).and_then(|policy| field(policy, 0)).map(i32::from_be_bytes);
        Some(ListedChain {
            table: name(1)?,
            name: name(3)?,
            filter_hook: hook.filter(|_| is_filter),
            drops_by_default: policy == Some(libc::NF_DROP),
        })
    };
    Ok(query(&message(family as u8, "", libc::NFT_MSG_GETCHAIN, DUMP, &[]))?
        .iter()
        .filter_map(parse)
        .collect())
}

/// Returns the number that the kernel increments at each change of any table.
pub(super) fn generation() -> io::Result<Option<u32>> {
    let replies = read_objects("", libc::NFT_MSG_GETGEN, 0, &[])?;
    Ok(replies.first().and_then(|reply| field(find(reply, 1)?, 0)).map(u32::from_be_bytes))
}

/// Returns whether a chain exists and has rules. The reload of a firewall often removes all tables, or empties them.
pub(super) fn has_rules(version: IpVersion, table: &str, chain: Chain) -> io::Result<bool> {
    let request = message(version as u8, table, libc::NFT_MSG_GETRULE, DUMP, &[text(2, chain.name())]);
    Ok(!query(&request)?.is_empty())
}

/// Changes of one table, which take effect together or not at all.
pub(super) struct TableBatch<'a> {
    version: IpVersion,
    table: &'a str,
    messages: Vec<u8>,
}

impl<'a> TableBatch<'a> {
    pub(super) fn new(version: IpVersion, table: &'a str) -> Self {
        Self { version, table, messages: Vec::new() }
    }

    pub(super) fn push(&mut self, kind: i32, flags: u16, attributes: &[Vec<u8>]) {
        self.messages.extend(message(self.version as u8, self.table, kind, flags, attributes));
    }

    pub(super) fn remove_table(&mut self) {
        // The table is created first, because the removal of a missing one would fail.
        self.push(libc::NFT_MSG_NEWTABLE, CREATE, &[]);
        self.push(libc::NFT_MSG_DELTABLE, 0, &[]);
    }

    fn add_table(&mut self, chains: &[(Chain, Vec<Vec<Term<'_>>>)]) {
        if !chains.is_empty() {
            self.push(libc::NFT_MSG_NEWTABLE, CREATE, &[]);
        }
        for (chain, rules) in chains {
            self.push(libc::NFT_MSG_NEWCHAIN, CREATE, &[chain.encode()]);
            for rule in rules {
                self.push(
                    libc::NFT_MSG_NEWRULE,
                    CREATE | APPEND,
                    &[text(2, chain.name()), encode_rule(rule)],
                );
            }
        }
    }

    pub(super) fn commit(self) -> io::Result<()> {
        if self.messages.is_empty() {
            return Ok(());
        }
        let boundary =
            |kind: i32| netlink::message(kind as u16, 0, &[vec![0, 0, 0, libc::NFNL_SUBSYS_NFTABLES as u8]]);
        let batch = [boundary(libc::NFNL_MSG_BATCH_BEGIN), self.messages, boundary(libc::NFNL_MSG_BATCH_END)];
        netlink::request(Family::Netfilter, &batch.concat())
    }
}

/// Replaces a table in one transaction. Without chains, the table is removed.
pub(super) fn replace_table(
    version: IpVersion,
    table: &str,
    chains: &[(Chain, Vec<Vec<Term<'_>>>)],
) -> io::Result<()> {
    let mut batch = TableBatch::new(version, table);
    batch.remove_table();
    batch.add_table(chains);
    batch.commit()
}

/// Creates a table that does not exist yet. Unlike [`replace_table`], this is fast: after each removal of a table, even of a
/// missing one, the caller waits about 10 ms for a grace period of the kernel.
pub(super) fn create_table(
    version: IpVersion,
    table: &str,
    chains: &[(Chain, Vec<Vec<Term<'_>>>)],
) -> io::Result<()> {
    let mut batch = TableBatch::new(version, table);
    batch.add_table(chains);
    batch.commit()
}

/// Returns whether a table exists.
pub(super) fn has_table(version: IpVersion, table: &str) -> io::Result<bool> {
    Ok(!query(&message(version as u8, table, libc::NFT_MSG_GETTABLE, 0, &[]))?.is_empty())
}
