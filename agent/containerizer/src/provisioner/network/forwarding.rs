//! Forwarding of packets, which containers need, and which Linux can only switch on for the whole host.
//!
//! If Meseta switches forwarding on, it also drops the packets that the host would forward between its own cards. Guests
//! of other programs, such as Docker and libvirt, are exempt. A host that forwards already is left as it is. If only some
//! of its cards forward, those get a mark in their own `tag`, and the packets that they receive are exempt too.
//!
//! The record of who has switched forwarding on is the `tag` of the loopback interface, a number that the kernel stores
//! for any purpose. It lasts exactly as long as the setting itself, belongs to the same network namespace, is shared by
//! all agents of the host, and survives the reload of a firewall.
#![expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Mutex;

use libactor::sync::lock;
use linux::if_present;
use linux::netlink::route;

use super::bridge::{BRIDGE_PREFIX, IPV6_SETTINGS, set_ipv6_option};
use super::cluster::layout::interface_names;
use super::nftables::{Chain, IpVersion, Term, has_rules, replace_table};
use crate::host::files;

const TABLE: &str = "meseta_forwarding";
const TAG: &str = "/proc/sys/net/ipv4/conf/lo/tag";
/// The highest six bits of a tag that is a [`ForwardingRecord`]. Two flags follow, and then the index.
const TAG_SIGNATURE: u32 = 0x6c00_0000;
const SIGNATURE_BITS: u32 = 0xfc00_0000;
const INDEX_BITS: u32 = 0x00ff_ffff;
/// The tag of a card that has forwarded IPv4 before Meseta switched it on for all. New cards inherit the tag of `default`.
const ROUTING_TAG: &str = "1795162113";
/// Starts of the names of interfaces that lead to containers. The bridges of other programs are recognized by their index.
const GUEST_PREFIXES: [&str; 3] = [BRIDGE_PREFIX, "veth", "cali"];

/// Orders the changes of this process. The next repair corrects a race with another process.
static CHANGING: Mutex<()> = Mutex::new(());

/// The versions of IP whose forwarding Meseta has switched on.
#[derive(Clone, Copy)]
struct ForwardingRecord {
    /// The [`flag`] of each of these versions.
    versions: u32,
    /// The highest index among the host's own interfaces. Later bridges belong to guests, whatever their names are.
    last_index: u32,
}

fn flag(version: IpVersion) -> u32 {
    match version {
        IpVersion::V4 => 1 << 24,
        IpVersion::V6 => 1 << 25,
    }
}

impl ForwardingRecord {
    fn read() -> io::Result<Option<Self>> {
        let tag = if_present(fs::read_to_string(TAG))?.and_then(|text| text.trim().parse::<u32>().ok());
        let own = tag.filter(|tag| tag & SIGNATURE_BITS == TAG_SIGNATURE);
        Ok(own
            .map(|tag| Self { versions: tag & !SIGNATURE_BITS & !INDEX_BITS, last_index: tag & INDEX_BITS }))
    }

    fn write(self) -> io::Result<()> {
        fs::write(TAG, (TAG_SIGNATURE | self.versions | self.last_index.min(INDEX_BITS)).to_string())
    }

    fn covers(&self, version: IpVersion) -> bool {
        self.versions & flag(version) != 0
    }

    /// Installs the rules that drop foreign packets, unless they are in place.
    fn guard(self, version: IpVersion) -> io::Result<()> {
        if has_rules(version, TABLE, Chain::FORWARD)? {
            return Ok(());
        }
        // Another program has forwarded a port on purpose.
        let mut rules = vec![vec![Term::Redirected(true), Term::Accept]];
        for prefix in GUEST_PREFIXES {
            rules.push(vec![Term::InputInterface(prefix, true), Term::Accept]);
            rules.push(vec![Term::OutputInterface(prefix, true), Term::Accept]);
        }
        rules.push(vec![Term::FromBridgeAfter(self.last_index), Term::Accept]);
        rules.push(vec![Term::ToBridgeAfter(self.last_index), Term::Accept]);
        // With `br_netfilter`, the frames within one of the host's bridges pass this chain too.
        let whole_names: Vec<_> = own_cards()?.iter().map(|name| format!("{name}\0")).collect();
        for name in &whole_names {
            let within = [Term::InputInterface(name, true), Term::OutputInterface(name, true)];
            rules.push([&within[..], &[Term::FromBridgeAfter(0), Term::Accept]].concat());
        }
        let routes = |name: &str| version == IpVersion::V4 && has_routing_tag(name.trim_end_matches('\0'));
        let new_cards_route = routes("default");
        for name in whole_names.iter().filter(|name| routes(name) != new_cards_route) {
            rules.push(vec![
                Term::InputInterface(name, true),
                if new_cards_route { Term::Drop } else { Term::Accept },
            ]);
        }
        if !new_cards_route {
            rules.push(vec![Term::Drop]);
        }
        replace_table(version, TABLE, &[(Chain::FORWARD, rules)])
    }
}

fn is_of_guests(interface: &str) -> bool {
    GUEST_PREFIXES.iter().any(|prefix| interface.starts_with(prefix))
}

fn own_cards() -> io::Result<Vec<String>> {
    let mut own = interface_names()?;
    own.retain(|name| !is_of_guests(name) && !["all", "default", "lo"].contains(&name.as_str()));
    Ok(own)
}

/// Returns the path of a setting of IPv4 for one card.
fn card_setting(card: &str, name: &str) -> String {
    format!("/proc/sys/net/ipv4/conf/{card}/{name}")
}

fn has_routing_tag(card: &str) -> bool {
    fs::read_to_string(card_setting(card, "tag")).is_ok_and(|tag| tag.trim() == ROUTING_TAG)
}

/// Returns the host's own cards, and last `default`, whose settings reach every card that has not set them itself.
fn cards_and_default() -> io::Result<Vec<String>> {
    Ok([own_cards()?, vec!["default".to_owned()]].concat())
}

/// Tags the cards that forward, because the switch of the whole host overwrites their settings.
fn tag_routing_cards() -> io::Result<()> {
    let tag_card = |card: &str| {
        let forwards = fs::read_to_string(card_setting(card, "forwarding"))?.trim() != "0";
        let present = fs::read_to_string(card_setting(card, "tag"))?;
        let other = if present.trim() == ROUTING_TAG { "0" } else { present.trim() };
        fs::write(card_setting(card, "tag"), if forwards { ROUTING_TAG } else { other })
    };
    cards_and_default()?.iter().try_for_each(|card| if_present(tag_card(card)).map(drop))
}

/// Lets the tagged cards forward again, and removes their tags.
fn restore_routing_cards() -> io::Result<()> {
    for card in cards_and_default()?.iter().filter(|card| has_routing_tag(card)) {
        if_present(fs::write(card_setting(card, "forwarding"), "1"))?;
        if_present(fs::write(card_setting(card, "tag"), "0"))?;
    }
    Ok(())
}

fn setting(version: IpVersion) -> &'static str {
    match version {
        IpVersion::V4 => "/proc/sys/net/ipv4/ip_forward",
        IpVersion::V6 => "/proc/sys/net/ipv6/conf/all/forwarding",
    }
}

fn last_interface_index() -> io::Result<u32> {
    Ok(route::addresses()?.iter().map(|address| address.interface_index).max().unwrap_or(0))
}

/// Lets the host forward the packets of containers. A further call restores what another program has undone.
pub(super) fn enable(version: IpVersion) -> io::Result<()> {
    let _changing = lock(&CHANGING);
    if fs::read_to_string(setting(version))?.trim() != "0" {
        return follow_record(version);
    }
    let mut record = match ForwardingRecord::read()? {
        Some(record) => record,
        None => ForwardingRecord { versions: 0, last_index: last_interface_index()? },
    };
    if record.covers(version) {
        tracing::warn!(
            setting = setting(version),
            "another program has switched forwarding off; restoring it"
        );
    } else if version == IpVersion::V4 {
        tag_routing_cards()?;
    }
    record.versions |= flag(version);
    record.write()?;
    record.guard(version)?;
    if version == IpVersion::V6 {
        keep_router_advertisements()?;
    }
    fs::write(setting(version), "1")?;
    follow_switch(version)
}

/// Lets all interfaces forward, if the switch of the whole host is on but has not reached them.
///
/// If two processes set the switch of IPv4 at once, the kernel can store its value, and report success to both, without
/// changing any interface. Source: `devinet_sysctl_forward` in Linux, which compares the old value without a lock.
fn follow_switch(version: IpVersion) -> io::Result<()> {
    let default = card_setting("default", "forwarding");
    if version != IpVersion::V4 || fs::read_to_string(&default)?.trim() != "0" {
        return Ok(());
    }
    // Another process may have switched forwarding off meanwhile, which also clears the default.
    if fs::read_to_string(setting(version))?.trim() == "0" {
        return Ok(());
    }
    // The default comes after the interfaces, so that an interrupted repair is repeated.
    let_interfaces_forward()?;
    fs::write(default, "1")?;
    // An interface may have inherited the previous default in between.
    let_interfaces_forward()
}

fn let_interfaces_forward() -> io::Result<()> {
    for name in interface_names()?.into_iter().filter(|name| name != "all" && name != "default") {
        if_present(fs::write(card_setting(&name, "forwarding"), "1"))?;
    }
    Ok(())
}

/// Installs the rules and the settings that the record demands. Removes the rules if the operator has deleted the record.
fn follow_record(version: IpVersion) -> io::Result<()> {
    match ForwardingRecord::read()?.filter(|record| record.covers(version)) {
        Some(record) => record.guard(version).and_then(|()| follow_switch(version)),
        None if has_rules(version, TABLE, Chain::FORWARD)? => replace_table(version, TABLE, &[]),
        None => Ok(()),
    }
}

/// A router ignores the advertisements of other routers by default, so the host would lose its own route.
fn keep_router_advertisements() -> io::Result<()> {
    let is_on = |interface: &str, option: &str| {
        fs::read_to_string(format!("{IPV6_SETTINGS}/{interface}/{option}"))
            .is_ok_and(|value| value.trim() == "1")
    };
    for name in files::names(Path::new(IPV6_SETTINGS))? {
        let is_of_host = !["all", "default"].contains(&name.as_str()) && !name.starts_with(BRIDGE_PREFIX);
        if is_of_host && is_on(&name, "accept_ra") && !is_on(&name, "forwarding") {
            set_ipv6_option(&name, "accept_ra", "2")?;
        }
    }
    Ok(())
}

/// Switches forwarding off and removes the rules, if Meseta has switched it on.
///
/// Both stay while the host has guests. A program that has found forwarding on relies on it, and has added no rules of its own.
pub(super) fn release() -> io::Result<()> {
    let _changing = lock(&CHANGING);
    let Some(record) = ForwardingRecord::read()? else { return Ok(()) };
    if interface_names()?.iter().any(|name| is_of_guests(name)) || last_interface_index()? > record.last_index
    {
        tracing::info!("forwarding stays on, because other containers or virtual machines may need it");
        return Ok(());
    }
    let versions: Vec<_> = IpVersion::ALL.into_iter().filter(|version| record.covers(*version)).collect();
    versions.iter().try_for_each(|version| fs::write(setting(*version), "0"))?;
    if record.covers(IpVersion::V4) {
        restore_routing_cards()?;
    }
    // As long as the record exists, an agent would restore the rules.
    fs::write(TAG, "0")?;
    versions.into_iter().try_for_each(|version| replace_table(version, TABLE, &[]))
}

/// Restores the rules while forwarding is on because of Meseta, even if no container needs it any more.
pub(super) fn restore_rules() -> io::Result<()> {
    let _changing = lock(&CHANGING);
    let Some(record) = ForwardingRecord::read()? else { return Ok(()) };
    IpVersion::ALL
        .into_iter()
        .filter(|version| record.covers(*version))
        .try_for_each(|version| record.guard(version))
}
