//! The names and the virtual addresses of services.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};

use api::job_file::{ALL_TEAMS, JobId, JobKind, JobSpec, PortSpec, VipHost};
use api::jobs::ServiceReach;
use protocol::directory::{
    AgentServicePort, LabeledPort, LabeledTarget, ListedService, PortTransport, SERVICE_DOMAIN,
};
use protocol::{AgentId, TeamName};

use super::ClusterNetwork;
use crate::dns_names::team_label;
use crate::fleet::Fleet;
use crate::limits::MAX_VIP_BACKENDS;
use crate::store::{Attempt, Tables};

/// Returns the name of a job up to its last slash. The jobs of an application have its name as their group.
pub(crate) fn group_of(job: &JobId) -> &str {
    job.base().rsplit_once('/').map_or("", |(group, _)| group)
}

/// Returns `db.shop.alice.meseta.internal` for `shop/db@alice`.
pub(crate) fn full_name(job: &JobId) -> String {
    let team = job.team();
    let label = if team.is_default() { team.to_string() } else { team_label(&team) };
    format!("{}.{label}.{SERVICE_DOMAIN}", job.discovery_name().to_ascii_lowercase())
}

/// Reports whether a job has an entry in the directory.
pub(crate) fn is_listed(spec: &JobSpec) -> bool {
    spec.kind() == JobKind::Service
        && (spec.task.joins_cluster_network()
            || spec.task.ports.iter().any(|port| port.vips().next().is_some()))
}

/// Returns the key for the address of a named VIP. No job has such a name.
fn vip_key(name: &str, team: &TeamName) -> JobId {
    JobId::from(format!("+{name}")).in_team(team)
}

fn transports(port: &PortSpec) -> BTreeSet<PortTransport> {
    port.protocols().map(|name| if name == "udp" { PortTransport::Udp } else { PortTransport::Tcp }).collect()
}

fn published_ports(spec: &JobSpec) -> Vec<AgentServicePort> {
    let mut published = Vec::new();
    for own in spec.task.ports.iter().filter(|_| spec.task.joins_cluster_network()) {
        let Some(port) = own.service_port else { continue };
        let Some(container_port) = own.inner_number() else { continue };
        for transport in transports(own) {
            published.push(AgentServicePort { port, transport, container_port, loopback: own.loopback });
        }
    }
    published
}

fn short_names(spec: &JobSpec) -> Vec<String> {
    let own = spec.name.base().rsplit('/').take(1).filter(|_| spec.task.joins_cluster_network());
    let aliases = spec.service().into_iter().flat_map(|service| &service.discovery.aliases);
    let mut names: Vec<_> = own.chain(aliases.map(String::as_str)).map(str::to_ascii_lowercase).collect();
    let of_host = spec.task.hostname.as_deref().map(str::to_ascii_lowercase);
    names.extend(of_host.filter(|name| spec.task.joins_cluster_network() && !names.contains(name)));
    names
}

/// Returns the number of instances that a VIP of this version may list, and for which its team is charged. It leaves
/// room for the additional instances of an update.
pub(crate) fn max_backends(spec: &JobSpec) -> usize {
    const MIN_BACKENDS: usize = 15;
    if spec.is_on_every_agent() {
        return MAX_VIP_BACKENDS;
    }
    let largest = spec.autoscale().map_or(spec.size(), |autoscale| autoscale.max) as usize;
    (2 * largest).clamp(MIN_BACKENDS, MAX_VIP_BACKENDS)
}

/// Returns the hosts on which the scheduler has placed a service, if that has constraints. Listing the hosts of all
/// services would send each launch to all agents.
fn instance_hosts(tables: &Tables, spec: &JobSpec) -> Option<BTreeSet<AgentId>> {
    if !spec.task.joins_cluster_network() || spec.placement.constraints.is_empty() {
        return None;
    }
    let mut hosts: BTreeSet<_> = tables.tasks(&spec.name).map(|task| task.agent_id.clone()).collect();
    if !tables.abandoned.is_empty() {
        // An instance that only the masters cannot reach still serves while its replacement starts.
        let cut_off = tables.ended.of(&spec.name).filter_map(|(_, task)| tables.abandoned.get(&task.id));
        hosts.extend(cut_off.map(|task| task.agent_id.clone()));
    }
    Some(hosts)
}

impl ClusterNetwork {
    /// Returns the virtual address that a service has, or would get now.
    pub(crate) fn virtual_address(&self, tables: &Tables, masters: &str, key: &JobId) -> Option<Ipv4Addr> {
        let range = self.cluster_range(tables);
        let stored = tables.addresses.get(key).copied().filter(|address| range.0.contains(address));
        // Two clusters on one host must choose different addresses for the same name.
        let seed = format!("{key} {masters}");
        stored.or_else(|| range.addresses_for(&seed).find(|address| !self.taken.contains(address)))
    }

    fn lease_address(&mut self, tables: &mut Tables, masters: &str, key: &JobId) -> Option<Ipv4Addr> {
        let address = self.virtual_address(tables, masters, key)?;
        if self.taken.insert(address) {
            if let Some(old) = tables.addresses.get(key) {
                self.taken.remove(old);
            }
            tables.addresses.insert(key.clone(), address);
        }
        Some(address)
    }

    /// Frees the virtual addresses that have left the directory.
    pub(super) fn release_addresses(&mut self, tables: &mut Tables) {
        let mut used = BTreeSet::new();
        for service in self.directory.services.values() {
            used.insert(service.address);
            used.extend(service.virtual_ports.iter().map(|port| port.address));
        }
        tables.addresses.retain(|address| used.contains(address));
        self.taken.retain(|address| used.contains(address));
    }

    /// Updates the entry of a job. Its instances stay reachable during an update that leaves the network.
    pub(crate) fn update_listing(&mut self, tables: &mut Tables, masters: &str, name: &JobId) {
        self.update_ports(tables, name);
        let is_live = tables.jobs[name].ended_at.is_none();
        let mut versions =
            std::iter::once(tables.current(name)).chain(tables.fallback(name)).filter(|_| is_live);
        let found = versions
            .find(|version| version.spec.task.joins_cluster_network() || is_listed(&version.spec))
            .cloned();
        let had_users = !self.users.is_empty();
        if found.is_some() {
            self.users.insert(name.clone());
        } else if !self.users.remove(name) {
            return;
        }
        self.is_outdated |= had_users == self.users.is_empty();
        let entry = found
            .filter(|version| is_listed(&version.spec))
            .and_then(|version| self.listing(tables, masters, &version.spec));
        let services = &mut self.directory.services;
        if services.get(name.as_str()) != entry.as_ref() {
            self.is_outdated = true;
            services.remove(name.as_str());
            services.extend(entry.map(|entry| (name.to_string(), entry)));
        }
    }

    fn listing(&mut self, tables: &mut Tables, masters: &str, spec: &JobSpec) -> Option<ListedService> {
        let name = &spec.name;
        let open_to = &spec.service()?.discovery.open_to;
        Some(ListedService {
            team: name.team(),
            group: group_of(name).to_owned(),
            names: short_names(spec),
            full_name: full_name(name),
            address: self.lease_address(tables, masters, name)?,
            segments: spec.segments(),
            open_to: open_to.iter().filter_map(|team| team.parse().ok()).collect(),
            is_public: open_to.iter().any(|team| team == ALL_TEAMS),
            // Only the current version of an active service holds the claims to its ports.
            published_ports: if tables.is_active(name) {
                published_ports(&tables.current(name).spec)
            } else {
                Vec::new()
            },
            virtual_ports: self.labeled_ports(tables, masters, spec)?,
            instance_hosts: instance_hosts(tables, spec),
        })
    }

    fn labeled_ports(
        &mut self,
        tables: &mut Tables,
        masters: &str,
        spec: &JobSpec,
    ) -> Option<Vec<LabeledPort>> {
        let mut labeled = Vec::new();
        for (index, port) in spec.task.ports.iter().enumerate() {
            for label in port.vips() {
                let (address, name) = match label.host {
                    VipHost::Name(name) => {
                        (self.lease_address(tables, masters, &vip_key(&name, &spec.name.team()))?, Some(name))
                    }
                    VipHost::Address(address) if self.cluster_range(tables).0.contains(&address) => continue,
                    VipHost::Address(address) => (address, None),
                };
                for transport in transports(port) {
                    let target = self.labeled_target(tables, spec, index);
                    labeled.push(LabeledPort {
                        name: name.clone(),
                        address,
                        port: label.port,
                        transport,
                        target,
                    });
                }
            }
        }
        Some(labeled)
    }

    fn labeled_target(&self, tables: &Tables, spec: &JobSpec, index: usize) -> LabeledTarget {
        let port = &spec.task.ports[index];
        if let Some(number) = port.inner_number().filter(|_| spec.task.joins_cluster_network()) {
            return LabeledTarget::ContainerPort(number);
        }
        let address = |task: &Attempt| {
            let own = &tables.version(&spec.name, task.version).spec.task.ports;
            let by_name = own.iter().position(|other| port.name.is_some() && other.name == port.name);
            let number = task.ports.get(by_name.unwrap_or(index)).filter(|number| **number != 0)?;
            Some(SocketAddr::new(task.ip.parse().ok()?, *number))
        };
        let serving = tables.tasks(&spec.name).filter(|task| task.is_serving());
        LabeledTarget::HostPorts(serving.filter_map(address).take(max_backends(spec)).collect())
    }

    pub(crate) fn reach_of(&self, fleet: &Fleet, name: &JobId) -> Option<ServiceReach> {
        let service = self.directory.services.get(name.as_str())?;
        let is_member = !service.names.is_empty();
        let vip = |port: &LabeledPort| {
            format!("{}:{}", port.name.clone().unwrap_or_else(|| port.address.to_string()), port.port)
        };
        let ports: BTreeSet<_> = service.published_ports.iter().map(|published| published.port).collect();
        Some(ServiceReach {
            names: service.names.iter().chain(is_member.then_some(&service.full_name)).cloned().collect(),
            virtual_address: is_member.then(|| service.address.to_string()),
            vips: service.virtual_ports.iter().map(vip).collect(),
            blocked_ports: ports
                .into_iter()
                .filter_map(|port| self.publication.blocked_port(fleet, port))
                .collect(),
        })
    }
}
