//! Name servers of containers with a network of their own.

use std::net::IpAddr;

use serde::Deserialize;

use super::cluster::DNS_LISTENER;

/// The content of `resolv.conf`, as CNI and Mesos describe it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Resolver {
    pub(crate) nameservers: Vec<String>,
    domain: Option<String>,
    pub(crate) search: Vec<String>,
    pub(crate) options: Vec<String>,
}

impl Resolver {
    pub(super) fn to_file(&self) -> String {
        let servers = self.nameservers.iter().map(|server| ("nameserver", server.clone()));
        let others = [
            ("domain", self.domain.clone().unwrap_or_default()),
            ("search", self.search.join(" ")),
            ("options", self.options.join(" ")),
        ];
        servers
            .chain(others)
            .filter(|(_, value)| !value.is_empty())
            .fold(String::new(), |text, (key, value)| text + key + " " + &value + "\n")
    }
}

/// The value of `--default_container_dns`. Source: Mesos `ContainerDNSInfo`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DnsDefaults {
    mesos: Vec<NetworkDns>,
    docker: Vec<NetworkDns>,
}

#[derive(Clone, Debug, Deserialize)]
struct NetworkDns {
    network_mode: NetworkMode,
    network_name: Option<String>,
    dns: Resolver,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum NetworkMode {
    Cni,
    Bridge,
    User,
}

impl DnsDefaults {
    /// Returns the entry for a network, or else the one for all networks of its kind.
    pub(crate) fn find(&self, mode: NetworkMode, name: &str) -> Option<&Resolver> {
        let named = |name| {
            self.mesos
                .iter()
                .chain(&self.docker)
                .find(|one| one.network_mode == mode && one.network_name.as_deref() == name)
        };
        named(Some(name)).or(named(None)).map(|one| &one.dns)
    }
}

/// Returns the host's `resolv.conf` without the servers on its loopback interface. If these are all, returns the servers
/// that systemd-resolved uses.
#[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
pub(super) fn of_host() -> String {
    let is_local = |line: &str| {
        line.strip_prefix("nameserver")
            .is_some_and(|rest| rest.trim().parse().is_ok_and(|ip: IpAddr| ip.is_loopback()))
    };
    let files = ["/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"]
        .into_iter()
        .flat_map(std::fs::read_to_string);
    let mut reachable =
        files.map(|text| text.split_inclusive('\n').filter(|line| !is_local(line)).collect::<String>());
    reachable.find(|text| text.lines().any(|line| line.starts_with("nameserver"))).unwrap_or_default()
}

/// Returns the `resolv.conf` for the network `cluster`: its name server, and then the operator's settings, or else the
/// search domains of the host.
#[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
pub(super) fn of_cluster(configured: Option<Resolver>) -> String {
    let of_host = || {
        let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
        let domains = text.lines().rfind(|line| line.starts_with("search") || line.starts_with("domain"));
        let search = domains.unwrap_or_default().split_whitespace().skip(1).map(str::to_owned).collect();
        Resolver { search, ..Resolver::default() }
    };
    let mut resolver = configured.unwrap_or_else(of_host);
    resolver.nameservers.insert(0, DNS_LISTENER.ip().to_string());
    // A short name means a service, even if a search domain has a host of that name.
    resolver.options.push("ndots:0".to_owned());
    resolver.to_file()
}

/// Returns a replacement for the host's `nsswitch.conf`, if that sends lookups to the socket of systemd-resolved.
#[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
pub(super) fn sources_without_resolved() -> Option<String> {
    let text = std::fs::read_to_string("/etc/nsswitch.conf").ok()?;
    let line = text.lines().find(|line| line.starts_with("hosts:") && line.contains("resolve"))?;
    Some(text.replace(line, "hosts: files dns"))
}
