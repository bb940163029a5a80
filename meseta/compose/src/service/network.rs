//! The network and the names of a service.

use std::collections::BTreeMap;

use api::job_file::{DEFAULT_SEGMENT, NetworkAccess, Scale, Workload};
use protocol::container::{CLUSTER_NETWORK, NO_NETWORK};

use super::ComposeService;
use super::lifecycle::stop_first;
use crate::key::ComposeKey;

const MANAGED: &str = "the cluster manages its network";

/// Reports the parts of the top-level `networks` that the segments of the cluster's network do not have.
pub(crate) fn check_networks(networks: &ComposeKey<'_>) {
    for (name, network) in networks.entries() {
        segment(name, &network);
        network.get("attachable");
        network.get("internal");
        network.without_effect(&["ipam", "driver_opts", "enable_ipv4", "enable_ipv6", "labels"], MANAGED);
        if !matches!(network.get("driver").text(), None | Some("bridge" | "overlay" | "default")) {
            network.unsupported(
                &["driver"],
                "remove it, and use 'network_mode: host' or a CNI network in 'x-meseta'",
            );
        }
    }
}

/// Returns the segment for a network. As in Docker, an external or a named network does not belong to the project.
fn segment(name: &str, network: &ComposeKey<'_>) -> String {
    let external = network.get("external");
    let is_external = external.is_map() || external.is_true();
    match network.get("name").text().or(external.long("name").text()) {
        Some(shared) => format!("/{shared}"),
        None if is_external => format!("/{name}"),
        None => name.to_owned(),
    }
}

/// Returns the addresses of `extra_hosts` by name.
pub(crate) fn extra_hosts(key: &ComposeKey<'_>) -> BTreeMap<String, String> {
    let mut hosts = BTreeMap::new();
    let mut add = |name: &str, address: &str| {
        let address = address.trim().trim_matches(['[', ']']);
        if hosts.insert(name.to_owned(), address.to_owned()).is_some_and(|earlier| earlier != address) {
            key.warn(&format!("gives '{name}' only the last of its addresses"));
        }
    };
    for item in key.items() {
        if item.is_map() {
            for (name, addresses) in item.entries() {
                addresses.strings().iter().for_each(|address| add(name, address));
            }
        } else if let Some((name, address)) = item.text().and_then(|text| text.split_once(['=', ':'])) {
            add(name, address);
        } else {
            item.refuse("has no address: write NAME=ADDRESS");
        }
    }
    hosts
}

impl ComposeService<'_> {
    pub(super) fn read_network(&mut self) {
        self.job.task.network = Some(CLUSTER_NETWORK.to_owned());
        let mode = self.key.get("network_mode");
        match mode.text() {
            None | Some("bridge" | "default") => {}
            Some("host") => {
                self.job.task.network = None;
                // A second copy on the same agent could not open the ports of the first one.
                if let Workload::Service(service) = &mut self.job.workload
                    && let Scale::Fixed(count) = service.scale
                {
                    stop_first(&mut service.update, &self.key, count.unwrap_or(1).saturating_sub(1));
                }
                if self.has_several_instances() {
                    self.job.placement.constraints.extend(mode.convert("hostname UNIQUE"));
                }
            }
            Some("none") => self.job.task.network = Some(NO_NETWORK.to_owned()),
            Some(other) => mode.refuse(&format!("cannot be '{other}': remove it, and connect to other services by their names instead of localhost")),
        }
        self.job.task.runtime.extra_hosts = extra_hosts(&self.key.get("extra_hosts"));
        self.job.task.runtime.dns = self.key.get("dns").strings();
        self.job.task.runtime.dns_search = self.key.get("dns_search").strings();
        self.job.task.runtime.dns_search.retain(|domain| domain != ".");
        self.key.without_effect(&["dns_opt", "mac_address"], MANAGED);
        self.key
            .unsupported(&["external_links"], "remove it, and give both services the same external network");
        let deploy = self.key.get("deploy");
        if deploy.get("endpoint_mode").text() != Some("vip") {
            deploy.without_effect(&["endpoint_mode"], "the name of a service leads to its virtual address");
        }
        self.read_hostname();
        self.read_aliases();
        if self.job.task.joins_cluster_network() && !self.overrides("network") {
            self.read_segments();
        }
    }

    fn read_segments(&mut self) {
        let key = self.key.get("networks");
        let mut names: Vec<&str> = key.entries().into_keys().collect();
        if names.is_empty() {
            names.push(DEFAULT_SEGMENT);
        }
        let mut access = NetworkAccess { segments: Vec::new(), internal: true };
        for name in names {
            let network = self.project.root.get("networks").entry(name);
            if network.is_none() && name != DEFAULT_SEGMENT {
                key.refuse(&format!(
                    "uses '{name}', which is not defined: add it to 'networks' at the top level"
                ));
            }
            access.internal &= network.as_ref().is_some_and(|network| network.get("internal").is_true());
            access.segments.push(network.map_or_else(|| name.to_owned(), |network| segment(name, &network)));
        }
        if access.segments == [DEFAULT_SEGMENT] {
            access.segments.clear();
        }
        *self.job.task.network_access = access;
    }

    fn read_hostname(&mut self) {
        let key = self.key.get("hostname");
        let domain = self.key.get("domainname").text().map(|domain| format!(".{domain}"));
        match key.text() {
            None => self.key.without_effect(&["domainname"], "it needs 'hostname'"),
            Some(name) if name.contains("{{") => {
                key.warn("has no effect: the templates of Docker Swarm are not expanded")
            }
            Some(name) => self.job.task.hostname = Some(format!("{name}{}", domain.unwrap_or_default())),
        }
    }

    fn read_aliases(&mut self) {
        let mut aliases = self.project.linked_names.get(self.name).cloned().unwrap_or_default();
        aliases.extend(self.key.get("container_name").string());
        if let Some(full) = &self.job.task.hostname {
            aliases.insert(full.clone());
            aliases.extend(self.key.get("hostname").string());
        }
        for network in self.key.get("networks").entries().values() {
            aliases.extend(network.get("aliases").strings());
            network.without_effect(
                &["ipv4_address", "ipv6_address"],
                &format!(
                    "the cluster chooses the addresses, so other services must use the name '{}'",
                    self.name
                ),
            );
            network.without_effect(
                &[
                    "link_local_ips",
                    "mac_address",
                    "driver_opts",
                    "priority",
                    "gw_priority",
                    "interface_name",
                ],
                MANAGED,
            );
        }
        aliases.remove(self.name);
        if self.job.task.joins_cluster_network()
            && !self.overrides("network")
            && let Workload::Service(service) = &mut self.job.workload
        {
            service.discovery.aliases = aliases.into_iter().collect();
        } else {
            self.key.without_effect(
                &["container_name"],
                "only long-running services in the cluster's network have names in DNS",
            );
        }
    }
}
