//! The rules that translate addresses. They see only the first packet of a connection, so a change of the rules does
//! not affect established connections.

use std::collections::{BTreeMap, BTreeSet};

use protocol::TeamName;

use super::filter::{ENTRANCES, REFUSE};
use super::layout::{self, INTERFACE_PREFIX};
use super::outline::AdmittedOutline;
use super::state::{HostNetwork, PortTargets, PublishedPort, TeamPort};
use super::surroundings::Surroundings;
use crate::network::bridge::{BRIDGE_PREFIX, LOOPBACK};
use crate::network::nftables::AddressField::{Destination, OriginalDestination, Source};
use crate::network::nftables::{Chain, Term};
use crate::network::ruleset::Ruleset;

/// The map from virtual addresses to their chains.
const VIRTUAL_ADDRESSES: &str = "virtual_addresses";
/// The set of all virtual addresses of the cluster.
const LISTED_ADDRESSES: &str = "listed_addresses";
/// The map from this agent's containers to the chains with the ports of their teams.
const TEAM_PORTS: &str = "team_ports";
const SERVICE_PORTS: &str = "service_ports";
/// Start of the name of a service port's chain, if other hosts may use the port. Its number and protocol follow.
pub(super) const PUBLIC_PORT_PREFIX: &str = "port_";
/// The chain for the host's processes and the containers on its bridges.
const FOR_OUTSIDER: &str = "for_outsider";
/// The chain for containers whose connections have led back to themselves.
const HAIRPIN: &str = "hairpin";

pub(super) fn add_rules(
    rules: &mut Ruleset,
    network: &HostNetwork,
    outline: &AdmittedOutline,
    host: &Surroundings,
) {
    let from_own = Term::From(network.subnet.range());
    let to_virtual = Term::Dispatch(Destination, VIRTUAL_ADDRESSES);
    let to_listed = Term::InSet(Destination, LISTED_ADDRESSES);
    rules.share(LISTED_ADDRESSES, &outline.virtual_addresses);
    let to_service_ports = |conditions: &[Term<'static>]| {
        [&[Term::ToThisHost(true)], conditions, &[Term::Jump(SERVICE_PORTS)]].concat()
    };
    for mut conditions in network.published_on.for_received() {
        // A neighbor of the host can address a packet to 127.0.0.1.
        conditions.push(Term::NotTo(LOOPBACK));
        rules.hook(Chain::LATE_PREROUTING, &[&to_service_ports(&conditions)]);
    }
    rules.hook(
        Chain::LATE_PREROUTING,
        &[
            &[Term::Dispatch(Source, TEAM_PORTS)],
            &[from_own, to_virtual],
            &[from_own, to_listed, Term::Jump(REFUSE)],
            &[
                Term::InputInterface(BRIDGE_PREFIX, true),
                Term::InputInterface(INTERFACE_PREFIX, false),
                Term::Jump(FOR_OUTSIDER),
            ],
        ],
    );
    let published_ip = network.published_on.listen_ip();
    if !published_ip.is_unspecified() && !published_ip.is_loopback() {
        // A port can be limited to the loopback, whatever the published address is.
        rules.hook(Chain::LATE_OUTPUT, &[&to_service_ports(&[Term::To(LOOPBACK)])]);
    }
    rules.hook(
        Chain::LATE_OUTPUT,
        &[&to_service_ports(&network.published_on.for_sent()), &[Term::Jump(FOR_OUTSIDER)]],
    );
    // Outsiders are refused only after all translations, because another agent on this host may use the address.
    rules.hook(Chain::LOCAL, &[&[to_listed, Term::Unsolicited, Term::Jump(REFUSE)]]);
    rules.hook(
        Chain::FORWARD,
        &[&[Term::InputInterface(BRIDGE_PREFIX, true), to_listed, Term::Unsolicited, Term::Jump(REFUSE)]],
    );
    let of_default_team = ports_chain(&TeamName::default());
    rules.append(&of_default_team, &[]);
    rules.append(FOR_OUTSIDER, &[&[Term::Jump(&of_default_team)], &[to_virtual]]);
    add_virtual_addresses(rules, network);
    add_team_ports(rules, network);
    add_service_ports(rules, network, host);
    masquerade(rules, network);
}

fn ports_chain(team: &TeamName) -> String {
    format!("ports_of_{}", layout::team_label(team))
}

fn to_port(targets: &PortTargets) -> Term<'static> {
    Term::ToPorts(targets.protocol(), targets.port, targets.port)
}

/// Appends rules that take turns: the first of three takes every third connection, and the next half of the others.
fn balance<'a>(
    rules: &mut Ruleset,
    chain: &str,
    conditions: &[Term<'a>],
    redirects: impl ExactSizeIterator<Item = Term<'a>>,
) {
    let count = redirects.len();
    for (index, redirect) in redirects.enumerate() {
        let rule = [conditions, &[Term::OneIn((count - index) as u32), redirect]].concat();
        rules.append(chain, &[&rule]);
    }
}

fn balance_port(rules: &mut Ruleset, chain: &str, targets: &PortTargets) {
    let redirects =
        targets.backends.iter().map(|backend| Term::Redirect((*backend.ip()).into(), Some(backend.port())));
    balance(rules, chain, &[Term::Protocol(targets.protocol())], redirects);
}

fn add_virtual_addresses(rules: &mut Ruleset, network: &HostNetwork) {
    let mut chains = BTreeMap::new();
    for (address, backends) in network.virtual_addresses.iter().filter(|(_, backends)| !backends.is_empty()) {
        let chain = format!("virtual_{address}");
        balance(rules, &chain, &[], backends.iter().map(|backend| Term::Redirect((*backend).into(), None)));
        chains.insert(*address, chain);
    }
    rules.map(VIRTUAL_ADDRESSES, chains);
}

fn add_team_ports(rules: &mut Ruleset, network: &HostNetwork) {
    for TeamPort { team, address, targets } in &network.team_ports {
        let chain = format!("{}_{address}_{}_{}", ports_chain(team), targets.port, targets.protocol());
        balance_port(rules, &chain, targets);
        rules.append(&chain, &[&[Term::Jump(REFUSE)]]);
        rules.append(
            &ports_chain(team),
            &[&[Term::To((*address).into()), to_port(targets), Term::Jump(&chain)]],
        );
    }
    let teams: BTreeSet<_> = network.team_ports.iter().map(|port| &port.team).collect();
    let own = network.members.iter().filter(|(address, _)| network.subnet.contains(**address));
    let clients = own.filter(|(_, member)| teams.contains(&member.team));
    rules.map(TEAM_PORTS, clients.map(|(address, member)| (*address, ports_chain(&member.team))).collect());
}

fn add_service_ports(rules: &mut Ruleset, network: &HostNetwork, host: &Surroundings) {
    rules.append(SERVICE_PORTS, &[]);
    for PublishedPort { targets, is_loopback_only } in &network.service_ports {
        let prefix = if *is_loopback_only { "loopback_port_" } else { PUBLIC_PORT_PREFIX };
        let chain = format!("{prefix}{}_{}", targets.port, targets.protocol());
        // Without a ready instance, the host itself refuses the connection.
        rules.append(&chain, &[]);
        for address in host.listeners(targets) {
            rules.append(&chain, &[&[Term::To(address.into()), Term::Accept]]);
        }
        balance_port(rules, &chain, targets);
        let mut rule = vec![to_port(targets)];
        rule.extend(is_loopback_only.then_some(Term::To(LOOPBACK)));
        rule.push(Term::Jump(&chain));
        rules.append(SERVICE_PORTS, &[&rule]);
    }
}

/// Replaces the source wherever the reply would not return through this host otherwise.
fn masquerade(rules: &mut Ruleset, network: &HostNetwork) {
    let own = network.subnet.range();
    let tunnels = layout::tunnel_prefix(network.subnet);
    let into_tunnel = Term::OutputInterface(&tunnels, true);
    rules.hook(
        Chain::POSTROUTING,
        &[
            &[
                Term::From(own),
                Term::NotTo(own),
                Term::OutputInterface(INTERFACE_PREFIX, false),
                Term::Masquerade,
            ],
            &[into_tunnel, Term::NotFrom(own), Term::Masquerade],
            // The receiver's host cannot see that the client has used a port that is open to all teams.
            &[into_tunnel, Term::InSet(OriginalDestination, ENTRANCES), Term::Masquerade],
            &[Term::From(LOOPBACK), Term::To(own), Term::Redirected(true), Term::Masquerade],
            &[Term::From(own), Term::To(own), Term::Redirected(true), Term::Jump(HAIRPIN)],
        ],
    );
    rules.append(HAIRPIN, &[]);
    for address in network.members.keys().copied().filter(|address| network.subnet.contains(*address)) {
        rules.append(HAIRPIN, &[&[Term::From(address.into()), Term::To(address.into()), Term::Masquerade]]);
    }
}
