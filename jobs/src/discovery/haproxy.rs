//! HAProxy's configuration for the ready tasks of services. Source of the labels: marathon-lb.
//!
//! Every user who submits jobs can set labels, so their values are validated, and none can add lines of its
//! own.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use api::job_file::JobSpec;
use api::jobs::{ServiceEndpoints, ServicePort};

const SUPPORTED: [&str; 8] = ["GROUP", "VHOST", "PATH", "PORT", "MODE", "BALANCE", "STICKY", "ENABLED"];
/// Labels that restrict access. A port with one of them is not served rather than served to everyone.
const PROTECTIVE: [&str; 5] = ["AUTH", "ACL", "SSL", "HTTPS", "BIND"];
const ALGORITHMS: [&str; 6] = ["roundrobin", "leastconn", "source", "first", "random", "static-rr"];
const DEFAULTS: &str = "global
  maxconn 4000
  hard-stop-after 1h

defaults
  retries 10
  option redispatch 1
  default-server check inter 2s observe layer4 error-limit 1 on-error mark-down
  timeout connect 2s
  timeout client 5m
  timeout server 5m
  timeout tunnel 1h
  timeout http-request 15s
";
/// The second option lets a previous process answer one more request on an idle connection, rather than race
/// with it.
const HTTP_FRONTEND: &str = "  mode http\n  option forwardfor\n  option idle-close-on-response\n";

/// The ports that one load balancer serves.
#[derive(Debug, Default)]
pub struct Routing<'a> {
    pools: BTreeMap<u16, BackendPool<'a>>,
    /// Labels that have no effect, and ports that are not served.
    pub warnings: BTreeSet<String>,
}

#[derive(Debug)]
struct BackendPool<'a> {
    name: String,
    port: &'a ServicePort,
    is_http: bool,
    is_sticky: bool,
    balance: &'a str,
    hosts: BTreeSet<String>,
    path: &'a str,
}

/// The reason why a port is not served.
#[derive(Debug, thiserror::Error)]
enum LabelError {
    #[error("an unsupported label restricts its access")]
    Protective,
    #[error("PORT is invalid, or belongs to another service")]
    Port,
    #[error("VHOST must list host names")]
    Hosts,
    #[error("PATH must be one path")]
    Path,
    #[error("BALANCE is not a supported algorithm")]
    Balance,
    #[error("MODE must be http, or tcp without VHOST and STICKY")]
    Mode,
}

fn label_values<'a>(spec: &'a JobSpec, suffix: &'a str) -> impl Iterator<Item = &'a str> {
    let labels =
        spec.labels.iter().filter(move |(name, _)| name.starts_with("HAPROXY_") && name.ends_with(suffix));
    labels.flat_map(|(_, value)| words(value))
}

/// Returns the host names that the labels of a job request, in lowercase and without a final dot.
pub(crate) fn labeled_hosts(spec: &JobSpec) -> impl Iterator<Item = String> {
    label_values(spec, "_VHOST").map(|host| host.trim_end_matches('.').to_ascii_lowercase())
}

/// Returns the ports that the labels of a job request in place of its service ports.
pub(crate) fn labeled_ports(spec: &JobSpec) -> impl Iterator<Item = u16> {
    label_values(spec, "_PORT").filter_map(|port| port.parse().ok())
}

fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ' ']).filter(|word| !word.is_empty())
}

fn is_plain(text: &str, signs: &str) -> bool {
    text.len() <= 255
        && !text.starts_with('-')
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || signs.contains(letter))
}

impl<'a> Routing<'a> {
    /// Selects the ports with one of these groups. Without groups, it selects those with any group or with an
    /// explicit service port.
    pub fn new(services: &'a [ServiceEndpoints], groups: &[String]) -> Self {
        let mut routing = Self::default();
        for service in services {
            for (index, port) in service.ports.iter().enumerate().filter(|(_, port)| port.tcp) {
                routing.consider(service, index, port, groups);
            }
        }
        routing
    }

    fn consider(
        &mut self,
        service: &'a ServiceEndpoints,
        index: usize,
        port: &'a ServicePort,
        groups: &[String],
    ) {
        let prefix = format!("HAPROXY_{index}_");
        let labels: BTreeMap<&str, &str> = service
            .labels
            .iter()
            .filter_map(|(name, value)| Some((name.strip_prefix(&prefix)?, value.as_str())))
            .collect();
        let is_wanted = |own: &str| own == "*" || groups.iter().any(|group| group == own.trim());
        let is_selected =
            match labels.get("GROUP").copied().or(service.labels.get("HAPROXY_GROUP").map(String::as_str)) {
                Some(own) => groups.is_empty() || own.split(',').any(is_wanted),
                None => groups.is_empty() && (port.explicit || !labels.is_empty()),
            };
        let is_disabled = labels.get("ENABLED").is_some_and(|value| value.eq_ignore_ascii_case("false"));
        if !is_selected || is_disabled {
            return;
        }
        for name in labels.keys().filter(|name| !SUPPORTED.contains(name)) {
            let label = name.escape_debug();
            self.warnings.insert(format!("{}: the label {prefix}{label} is not supported", service.name));
        }
        if let Err(problem) = self.add(service, port, &labels) {
            self.warnings.insert(format!("{}: port {index} is not served: {problem}", service.name));
        }
    }

    fn add(
        &mut self,
        service: &ServiceEndpoints,
        port: &'a ServicePort,
        labels: &BTreeMap<&str, &'a str>,
    ) -> Result<(), LabelError> {
        let label = |name, default| labels.get(name).copied().unwrap_or(default);
        let require = |holds: bool, problem| if holds { Ok(()) } else { Err(problem) };
        require(
            !labels.keys().any(|name| PROTECTIVE.iter().any(|word| name.contains(word))),
            LabelError::Protective,
        )?;
        let number = labels.get("PORT").map_or(Ok(port.service_port), |number| number.parse()).unwrap_or(0);
        require(number > 0 && !self.pools.contains_key(&number), LabelError::Port)?;
        // A name counts once against the limit of its team, so its spellings must not add lines.
        let normalized = |host: &str| host.trim_end_matches('.').to_ascii_lowercase();
        let hosts: BTreeSet<_> = words(label("VHOST", "")).map(normalized).collect();
        let path = label("PATH", "/");
        let balance = label("BALANCE", ALGORITHMS[0]);
        let is_sticky = label("STICKY", "").eq_ignore_ascii_case("true");
        require(hosts.iter().all(|host| !host.is_empty() && is_plain(host, "-._")), LabelError::Hosts)?;
        require(path.starts_with('/') && is_plain(path, "-._/~"), LabelError::Path)?;
        require(ALGORITHMS.contains(&balance), LabelError::Balance)?;
        let needs_http = !hosts.is_empty() || is_sticky;
        let mode = label("MODE", if needs_http || port.http { "http" } else { "tcp" });
        require(mode == "http" || (mode == "tcp" && !needs_http), LabelError::Mode)?;
        let name =
            format!("{}_{number}", service.name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_"));
        self.pools.insert(
            number,
            BackendPool { name, port, is_http: mode == "http", is_sticky, balance, hosts, path },
        );
        Ok(())
    }

    /// Returns the configuration. `bind` returns HAProxy's notation for the socket of a port, unless that is
    /// not available. Virtual hosts are served on `http_port`, and requests for other names go to the service
    /// with that port.
    pub fn configuration(&self, http_port: u16, mut bind: impl FnMut(u16) -> Option<String>) -> String {
        // Writing to a string cannot fail.
        let mut text = DEFAULTS.to_owned();
        let mut named: Vec<_> = self.pools.values().filter(|pool| !pool.hosts.is_empty()).collect();
        named.sort_by_key(|pool| std::cmp::Reverse(pool.path.len()));
        let shared_port = (!named.is_empty()).then_some(http_port);
        for number in self.pools.keys().copied().chain(shared_port).collect::<BTreeSet<_>>() {
            let Some(socket) = bind(number) else { continue };
            let pool = self.pools.get(&number);
            let is_http = shared_port == Some(number) || pool.is_some_and(|pool| pool.is_http);
            let _ = write!(
                text,
                "\nfrontend port_{number}\n  bind {socket}\n{}",
                if is_http { HTTP_FRONTEND } else { "" }
            );
            for BackendPool { name, hosts, path, .. } in named.iter().filter(|_| number == http_port) {
                for host in hosts {
                    let _ = writeln!(
                        text,
                        "  use_backend {name} if {{ hdr(host),field(1,:) -i {host} }} {{ path_beg {path} }}"
                    );
                }
            }
            text.extend(pool.map(|pool| format!("  default_backend {}\n", pool.name)));
        }
        for (number, pool) in &self.pools {
            let _ = write!(text, "\nbackend {}\n  balance {}\n", pool.name, pool.balance);
            if pool.is_http || shared_port == Some(*number) {
                text += "  mode http\n  retry-on conn-failure empty-response\n";
                text += "  http-request disable-l7-retry unless METH_GET\n";
            }
            if pool.is_sticky {
                text +=
                    "  cookie meseta_server insert indirect nocache dynamic\n  dynamic-cookie-key meseta\n";
            }
            for (index, address) in pool.port.addresses.iter().enumerate() {
                let _ = writeln!(text, "  server task{index} {address}");
            }
        }
        text
    }
}
