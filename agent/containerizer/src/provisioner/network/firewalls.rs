//! Finds the firewalls of this host, and writes the commands that open them.
//! Those for nftables and iptables last until the next boot; `docs/operations/networks.md` shows how to keep their rules.
//!
//! Only real packets show whether a firewall blocks anything, so no rule is interpreted here.

use std::io;
use std::ops::RangeInclusive;

use linux::if_present;
use nix::libc;
use protocol::directory::{VXLAN_PORT, wireguard_port};

use super::bridge::BRIDGE_PREFIX;
use super::nftables::{ListedChain, list_chains};

/// The ports that a daemon needs.
pub enum NeededPorts {
    /// The port of a master.
    Master(u16),
    /// The port of an agent, and those that it offers to tasks.
    Agent(u16, Vec<RangeInclusive<u64>>),
}

/// A chain of the operator's own nftables, as the program `nft` names it.
struct OperatorChain {
    path: String,
    is_input: bool,
    drops_by_default: bool,
}

enum HostFirewall {
    Ufw,
    Firewalld,
    /// The name of the program, which depends on the backend.
    Iptables(&'static str),
    Nftables(Vec<OperatorChain>),
}

impl NeededPorts {
    /// Returns each protocol with its list of ports, whose ranges have this separator.
    fn by_protocol(&self, separator: char) -> Vec<(&'static str, String)> {
        match self {
            Self::Master(port) => vec![("tcp", port.to_string())],
            Self::Agent(port, offered) => {
                let mut list = port.to_string();
                for range in offered {
                    list += &format!(",{}", range.start());
                    if range.end() > range.start() {
                        list += &format!("{separator}{}", range.end());
                    }
                }
                vec![("tcp", list.clone()), ("udp", format!("{list},{VXLAN_PORT},{}", wireguard_port(*port)))]
            }
        }
    }
}

impl HostFirewall {
    fn commands(&self, ports: &NeededPorts) -> Vec<String> {
        let has_containers = matches!(ports, NeededPorts::Agent(..));
        let mut all = Vec::new();
        match self {
            Self::Ufw => {
                for (protocol, list) in ports.by_protocol(':') {
                    all.push(format!("ufw allow {list}/{protocol}"));
                }
                if has_containers {
                    all.extend(["in", "out"].map(|side| format!("ufw route allow {side} on meseta+")));
                }
            }
            Self::Firewalld => {
                let mut command = "firewall-cmd --permanent".to_owned();
                for (protocol, list) in ports.by_protocol('-') {
                    command.extend(list.split(',').map(|port| format!(" --add-port={port}/{protocol}")));
                }
                all.push(command);
                if has_containers {
                    all.push("firewall-cmd --permanent --zone=trusted --add-interface=meseta+".to_owned());
                }
                all.push("firewall-cmd --reload".to_owned());
            }
            Self::Iptables(program) => {
                for (protocol, list) in ports.by_protocol(':') {
                    all.push(format!(
                        "{program} -I INPUT -p {protocol} -m multiport --dports {list} -j ACCEPT"
                    ));
                }
                if has_containers {
                    all.push(format!("{program} -I INPUT -i meseta+ -p icmp -j ACCEPT"));
                    all.extend(
                        ["-i", "-o"].map(|side| format!("{program} -I FORWARD {side} meseta+ -j ACCEPT")),
                    );
                }
            }
            Self::Nftables(chains) => {
                for OperatorChain { path, is_input, .. } in chains {
                    let mut matches = Vec::new();
                    if *is_input {
                        for (protocol, list) in ports.by_protocol('-') {
                            matches.push(format!("{protocol} dport \"{{ {list} }}\""));
                        }
                        matches.extend(
                            has_containers.then(|| r#"iifname "meseta*" ip protocol icmp"#.to_owned()),
                        );
                    } else if has_containers {
                        matches.extend(["iifname", "oifname"].map(|side| format!("{side} \"meseta*\"")));
                    }
                    all.extend(
                        matches.iter().map(|packets| format!("nft insert rule {path} {packets} accept")),
                    );
                }
            }
        }
        all
    }
}

#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn find_firewalls() -> io::Result<Vec<HostFirewall>> {
    let mut found = Vec::new();
    let ipv4 = list_chains(libc::NFPROTO_IPV4)?;
    let inet = list_chains(libc::NFPROTO_INET)?;
    let is_of_iptables = |chain: &ListedChain| ["INPUT", "FORWARD"].contains(&chain.name.as_str());
    let legacy_tables = if_present(std::fs::read_to_string("/proc/thread-self/net/ip_tables_names"))?;
    if inet.iter().any(|chain| chain.table == "firewalld") {
        found.push(HostFirewall::Firewalld);
    }
    if ipv4.iter().any(|chain| chain.name == "ufw-user-input") {
        found.push(HostFirewall::Ufw);
    } else if ipv4.iter().any(|chain| chain.table == "filter" && is_of_iptables(chain)) {
        found.push(HostFirewall::Iptables("iptables"));
    }
    if legacy_tables.is_some_and(|names| names.lines().any(|name| name == "filter")) {
        found.push(HostFirewall::Iptables("iptables-legacy"));
    }
    let of_ipv4 = ipv4.iter().filter(|chain| !is_of_iptables(chain)).map(|chain| ("ip", chain));
    let mut chains = Vec::new();
    for (family, ListedChain { table, name, filter_hook, drops_by_default }) in
        inet.iter().map(|chain| ("inet", chain)).chain(of_ipv4)
    {
        let is_input = *filter_hook == Some(libc::NF_INET_LOCAL_IN);
        let is_forward = *filter_hook == Some(libc::NF_INET_FORWARD);
        if (is_input || is_forward) && table != "firewalld" && !table.starts_with(BRIDGE_PREFIX) {
            chains.push(OperatorChain {
                path: format!("{family} {table} {name}"),
                is_input,
                drops_by_default: *drops_by_default,
            });
        }
    }
    // Beside a chain that drops by default, the others on its hook are lists of bans, such as that of fail2ban.
    for is_input in [true, false] {
        if chains.iter().any(|chain| chain.is_input == is_input && chain.drops_by_default) {
            chains.retain(|chain| chain.is_input != is_input || chain.drops_by_default);
        }
    }
    if !chains.is_empty() {
        found.push(HostFirewall::Nftables(chains));
    }
    Ok(found)
}

/// Returns the commands that open the firewalls of this host for a daemon. Empty without a firewall. Needs root.
///
/// # Errors
/// The kernel does not list its rules.
pub fn opening_commands(ports: &NeededPorts) -> io::Result<Vec<String>> {
    Ok(find_firewalls()?.iter().flat_map(|firewall| firewall.commands(ports)).collect())
}
