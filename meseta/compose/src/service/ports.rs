//! The published ports of a service.

use std::net::IpAddr;

use api::job_file::PortSpec;
use api::job_file::limits::MAX_LIST_ITEMS;

use super::ComposeService;
use crate::key::ComposeKey;

/// Highest port that a team can publish only with a grant.
const LAST_SYSTEM_PORT: u16 = 1023;

/// An entry of `ports`, in either syntax. Absent parts are empty.
struct PortEntry<'a> {
    address: &'a str,
    published: &'a str,
    target: &'a str,
    protocol: &'a str,
}

impl<'a> PortEntry<'a> {
    fn read(key: &ComposeKey<'a>) -> Option<Self> {
        if key.is_map() {
            key.without_effect(&["app_protocol", "name"], "it only describes the port");
            let part = |name| key.get(name).text().unwrap_or_default();
            return Some(Self {
                address: part("host_ip"),
                published: part("published"),
                target: part("target"),
                protocol: part("protocol"),
            });
        }
        let text = key.required()?;
        let (numbers, protocol) = text.split_once('/').unwrap_or((text, ""));
        let (outside, target) = numbers.rsplit_once(':').unwrap_or(("", numbers));
        let (address, published) = outside.rsplit_once(':').unwrap_or(("", outside));
        Some(Self { address, published, target, protocol })
    }

    fn is_loopback(&self, key: &ComposeKey<'_>) -> Option<bool> {
        match self.address.trim_matches(['[', ']']).parse::<IpAddr>() {
            _ if self.address.is_empty() => Some(false),
            Ok(address) if address.is_loopback() || address.is_unspecified() => Some(address.is_loopback()),
            _ => key.fail(&format!("cannot be published only on {}: write 127.0.0.1, or remove the address to publish on all addresses of the agents", self.address)),
        }
    }
}

/// Returns the ports of a number or a range.
fn numbers(text: &str, key: &ComposeKey<'_>) -> Option<Vec<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let bounds = first.parse::<u16>().ok().zip(last.parse::<u16>().ok());
    let Some(range) = bounds.map(|(first, last)| first..=last).filter(|range| !range.is_empty()) else {
        return key.fail(&format!("has the invalid port '{text}': write an entry such as \"8080:80\""));
    };
    if range.len() > MAX_LIST_ITEMS {
        return key.fail(&format!(
            "has more than {MAX_LIST_ITEMS} ports: shorten the range, or use 'network_mode: host'"
        ));
    }
    Some(range.collect())
}

/// Prepares for the case that the cluster refuses a published port.
fn hint_at_port(number: u16, key: &ComposeKey<'_>) {
    key.hint(&format!("service port {number} "), &format!("publishes the port {number}: choose another one"));
    if number <= LAST_SYSTEM_PORT {
        let alternative = format!("publish a port above {LAST_SYSTEM_PORT}, or use 'routes' in 'x-meseta'");
        key.needs_grant(&format!("--ports={number}"), &alternative);
    } else {
        key.hint(
            &format!("the port {number}:"),
            &format!("publishes the port {number}: choose one that your team may use"),
        );
    }
}

impl ComposeService<'_> {
    pub(super) fn read_ports(&mut self) {
        // The other services reach all ports, which includes these.
        self.key.get("expose");
        if self.job.task.network.is_none() {
            return self.key.without_effect(&["ports"], "the service opens its ports directly on its agent");
        }
        if !self.job.task.joins_cluster_network() {
            return self.key.without_effect(&["ports"], "the service has no network");
        }
        if !self.is_service() {
            return self.key.without_effect(&["ports"], "the service runs to completion");
        }
        for item in self.key.get("ports").items() {
            self.read_port(&item);
        }
    }

    fn read_port(&mut self, key: &ComposeKey<'_>) -> Option<()> {
        if key.long("mode").text().is_some_and(|mode| mode != "ingress") {
            key.without_effect(&["mode"], "every agent serves a published port");
        }
        let entry = PortEntry::read(key)?;
        let is_loopback = entry.is_loopback(key)?;
        let targets = numbers(entry.target, key)?;
        let published =
            if ["", "0"].contains(&entry.published) { Vec::new() } else { numbers(entry.published, key)? };
        if published.is_empty() && is_loopback {
            key.warn(
                "has no effect without a number for 127.0.0.1: add one, or use 'meseta job port-forward'",
            );
            return None;
        }
        if targets.len() == 1 && published.len() > 1 {
            key.warn("publishes only the first port of the range, which leads to all instances");
        } else if !published.is_empty() && published.len() != targets.len() {
            return key.fail("has ranges of different lengths: give both the same number of ports");
        }
        for number in published.iter().take(targets.len()) {
            hint_at_port(*number, key);
        }
        for (index, target) in targets.into_iter().enumerate() {
            self.add_port(PortSpec {
                container_port: Some(target),
                service_port: published.get(index).copied(),
                loopback: is_loopback,
                on_host: published.is_empty(),
                protocol: Some(entry.protocol.to_lowercase())
                    .filter(|name| !name.is_empty() && name != "tcp"),
                ..PortSpec::default()
            });
        }
        Some(())
    }

    /// Adds a port. A job has one entry for TCP and UDP with the same numbers.
    fn add_port(&mut self, port: PortSpec) {
        let ports = &mut self.job.task.ports;
        let is_same =
            |other: &PortSpec| *other == PortSpec { protocol: other.protocol.clone(), ..port.clone() };
        if let Some(other) = ports.iter_mut().find(|other| is_same(other)) {
            let protocols: std::collections::BTreeSet<&str> =
                other.protocols().chain(port.protocols()).collect();
            let joined = protocols.into_iter().rev().collect::<Vec<_>>().join(",");
            other.protocol = Some(joined).filter(|names| names != "tcp");
        } else if ports.len() <= MAX_LIST_ITEMS {
            // One entry too many is enough for the validation to refuse the job.
            ports.push(port);
        }
    }
}
