//! An IPv4 table of nftables with sets and named chains, which is changed in place.
//!
//! A change is one transaction that contains only the differences. The chains on the kernel's hooks stay registered, so
//! no packet passes unseen. The numbers of attributes are those in `linux/netfilter/nf_tables.h`.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use linux::netlink::{APPEND, CREATE, nested, text};
use nix::libc;

use super::nftables::{Chain, IpVersion, TableBatch, Term, data, encode_rule, number, verdict};

/// The type by which the program `nft` knows that it must print keys as addresses.
const IPV4_ADDRESS_TYPE: i32 = 7;
/// Number of elements in one message. With the longest names of chains, they fit into an attribute's 64 KiB.
const ELEMENTS_PER_MESSAGE: usize = 200;

#[derive(Default)]
struct ChainContent {
    /// Absent if only rules lead to the chain.
    hook: Option<Chain>,
    rules: Vec<Vec<u8>>,
}

/// The content of a set or of a map.
pub(super) struct AddressSet {
    is_map: bool,
    /// In a map, each address leads to a chain.
    elements: BTreeMap<Ipv4Addr, Option<String>>,
}

/// The whole content of a table.
#[derive(Default)]
pub(super) struct Ruleset {
    chains: BTreeMap<String, ChainContent>,
    sets: BTreeMap<String, Arc<AddressSet>>,
}

impl Ruleset {
    /// Appends rules to a chain, which is created if necessary.
    pub(super) fn append(&mut self, chain: &str, rules: &[&[Term<'_>]]) {
        let content = self.chains.entry(chain.to_owned()).or_default();
        content.rules.extend(rules.iter().map(|rule| encode_rule(rule)));
    }

    /// Appends rules to a chain on a hook.
    pub(super) fn hook(&mut self, chain: Chain, rules: &[&[Term<'_>]]) {
        self.chains.entry(chain.name().to_owned()).or_default().hook = Some(chain);
        self.append(chain.name(), rules);
    }

    /// Defines a set of addresses.
    pub(super) fn set(&mut self, name: &str, addresses: impl IntoIterator<Item = Ipv4Addr>) {
        self.share(name, &AddressSet::of(addresses));
    }

    /// Defines a set that successive rulesets share, so that a change need not compare its elements.
    pub(super) fn share(&mut self, name: &str, set: &Arc<AddressSet>) {
        self.sets.insert(name.to_owned(), set.clone());
    }

    /// Defines a map from addresses to chains, for [`Term::Dispatch`].
    pub(super) fn map(&mut self, name: &str, chains: BTreeMap<Ipv4Addr, String>) {
        let elements = chains.into_iter().map(|(address, chain)| (address, Some(chain))).collect();
        self.sets.insert(name.to_owned(), Arc::new(AddressSet { is_map: true, elements }));
    }

    /// Gives a table this content. If its current content is not known, the table is replaced.
    pub(super) fn install(&self, table: &str, current: Option<&Self>) -> io::Result<()> {
        let mut batch = TableBatch::new(IpVersion::V4, table);
        if current.is_none() {
            batch.remove_table();
            batch.push(libc::NFT_MSG_NEWTABLE, CREATE, &[]);
        }
        self.push_changes(current.unwrap_or(&Self::default()), &mut batch);
        batch.commit()
    }

    /// Objects are created before the first reference to them, and removed after the last one.
    fn push_changes(&self, current: &Self, batch: &mut TableBatch<'_>) {
        for (name, chain) in self.chains.iter().filter(|(name, _)| !current.chains.contains_key(*name)) {
            let attributes = chain.hook.map_or_else(|| text(3, name), Chain::encode);
            batch.push(libc::NFT_MSG_NEWCHAIN, CREATE, &[attributes]);
        }
        for (name, _) in current.chains.iter().filter(|(name, chain)| !self.has_chain(name, chain)) {
            batch.push(libc::NFT_MSG_DELRULE, 0, &[text(2, name)]);
        }
        for (name, set) in &self.sets {
            let installed = current.sets.get(name);
            if !installed.is_some_and(|installed| Arc::ptr_eq(installed, set)) {
                set.push_changes(name, installed.map(Arc::as_ref), batch);
            }
        }
        for (name, chain) in self.chains.iter().filter(|(name, chain)| !current.has_chain(name, chain)) {
            for rule in &chain.rules {
                batch.push(libc::NFT_MSG_NEWRULE, CREATE | APPEND, &[text(2, name), rule.clone()]);
            }
        }
        for name in current.sets.keys().filter(|name| !self.sets.contains_key(*name)) {
            batch.push(libc::NFT_MSG_DELSET, 0, &[text(2, name)]);
        }
        for name in current.chains.keys().filter(|name| !self.chains.contains_key(*name)) {
            batch.push(libc::NFT_MSG_DELCHAIN, 0, &[text(3, name)]);
        }
    }

    fn has_chain(&self, name: &str, content: &ChainContent) -> bool {
        self.chains.get(name).is_some_and(|own| own.rules == content.rules)
    }
}

impl AddressSet {
    pub(super) fn of(addresses: impl IntoIterator<Item = Ipv4Addr>) -> Arc<Self> {
        Arc::new(Self {
            is_map: false,
            elements: addresses.into_iter().map(|address| (address, None)).collect(),
        })
    }

    pub(super) fn contains(&self, address: Ipv4Addr) -> bool {
        self.elements.contains_key(&address)
    }

    fn push_changes(&self, name: &str, current: Option<&Self>, batch: &mut TableBatch<'_>) {
        if current.is_none() {
            let mut attributes =
                vec![text(2, name), number(4, IPV4_ADDRESS_TYPE), number(5, 4), number(10, 0)];
            if self.is_map {
                attributes
                    .extend([number(3, libc::NFT_SET_MAP), number(6, libc::NFT_DATA_VERDICT.cast_signed())]);
            }
            batch.push(libc::NFT_MSG_NEWSET, CREATE, &attributes);
        }
        let removed = current.map(|current| current.encode_except(Some(self))).unwrap_or_default();
        for part in removed.chunks(ELEMENTS_PER_MESSAGE) {
            batch.push(libc::NFT_MSG_DELSETELEM, 0, &[text(2, name), nested(3, part)]);
        }
        for part in self.encode_except(current).chunks(ELEMENTS_PER_MESSAGE) {
            batch.push(libc::NFT_MSG_NEWSETELEM, CREATE, &[text(2, name), nested(3, part)]);
        }
    }

    /// Encodes the elements that another set does not have.
    fn encode_except(&self, other: Option<&Self>) -> Vec<Vec<u8>> {
        let mut encoded = Vec::new();
        for (address, chain) in &self.elements {
            if other.and_then(|other| other.elements.get(address)) != Some(chain) {
                let mut attributes = vec![data(1, &address.octets())];
                attributes.extend(chain.as_deref().map(|chain| verdict(libc::NFT_JUMP, Some(chain))));
                encoded.push(nested(1, &attributes));
            }
        }
        encoded
    }
}
