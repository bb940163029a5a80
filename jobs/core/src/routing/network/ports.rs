//! The ports of hosts that belong to daemons and services, and that the tasks of teams therefore cannot bind.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use access::AccessPolicy;
use api::ingress::{HTTP_PORT, HTTPS_PORT, JOB_NAME};
use api::job_file::JobId;
use protocol::{Ranges, TeamName};

use super::ClusterNetwork;
use crate::limits::{SERVICE_PORTS, TEAM_SERVICE_PORTS};
use crate::store::{JobVersion, Tables};

/// The operator's division of the ports of hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortSettings {
    /// `--service_ports`: the service ports that teams can choose without a grant.
    pub of_services: Ranges,
    /// The ports in `--zk_port`, `--marathon_port` and `--daemon_ports`.
    pub of_daemons: BTreeSet<u16>,
    /// Present on a local cluster: the address on which its agents publish ports.
    pub local_ip: Option<Ipv4Addr>,
}

impl Default for PortSettings {
    fn default() -> Self {
        let range = (u64::from(*TEAM_SERVICE_PORTS.start()), u64::from(*TEAM_SERVICE_PORTS.end()));
        Self { of_services: Ranges::from_iter([range]), of_daemons: BTreeSet::new(), local_ip: None }
    }
}

/// The ports that agents or load balancers open for a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PortClaim {
    ports: BTreeSet<u16>,
    /// Whether the service has a task on an agent, which its team pays for.
    has_instances: bool,
}

/// The claims by their services.
pub(super) type OpenedPorts = BTreeMap<JobId, PortClaim>;

/// Returns the ports in a list of addresses that commas separate.
pub(crate) fn ports_of(addresses: &str) -> impl Iterator<Item = u16> {
    addresses.split(',').filter_map(|address| address.rsplit_once(':')?.1.parse().ok())
}

/// Returns the ports that agents or load balancers open for a version.
fn opened_ports(version: &JobVersion) -> BTreeSet<u16> {
    let spec = &version.spec;
    let mut ports: BTreeSet<u16> = spec.task.ports.iter().filter_map(|port| port.service_port).collect();
    for port in spec.task.balanced_ports().filter(|port| port.is_labeled) {
        ports.extend(port.port.or(version.service_ports.get(port.index).copied()));
    }
    if let Some(ingress) = spec.ingress() {
        ports.extend([ingress.http_port.unwrap_or(HTTP_PORT), ingress.https_port.unwrap_or(HTTPS_PORT)]);
    }
    ports
}

/// Reports whether a team's service makes its port unavailable to the tasks of all teams even without instances.
///
/// Such a claim costs nothing, so a member could otherwise deny the usual ports of Jupyter or Redis on every host.
fn may_reserve(policy: &AccessPolicy, team: &TeamName, port: u16) -> bool {
    let wanted = Ranges::from_iter([(u64::from(port), u64::from(port))]);
    team.is_default() || SERVICE_PORTS.contains(&port) || policy.directory.team(team).ports.contains(&wanted)
}

impl ClusterNetwork {
    pub(crate) fn set_port_settings(&mut self, settings: PortSettings) {
        self.ports = settings;
        self.is_outdated = true;
    }

    pub(crate) fn port_settings(&self) -> &PortSettings {
        &self.ports
    }

    /// Updates the ports of a job. A stopped ingress retains its ports.
    pub(super) fn update_ports(&mut self, tables: &Tables, name: &JobId) {
        let version = tables.current(name);
        let has_ports = version.spec.service().is_some()
            && (tables.jobs[name].ended_at.is_none() || name.as_str() == JOB_NAME);
        let ports = has_ports.then(|| opened_ports(version)).filter(|ports| !ports.is_empty());
        let claim =
            ports.map(|ports| PortClaim { ports, has_instances: tables.tasks(name).next().is_some() });
        if self.opened.get(name) != claim.as_ref() {
            self.opened.remove(name);
            self.opened.extend(claim.map(|claim| (name.clone(), claim)));
            self.is_outdated = true;
        }
    }

    /// Returns the reserved ports, apart from those that each agent finds in its own flags.
    pub(super) fn reserved_ports(
        &mut self,
        tables: &Tables,
        policy: &AccessPolicy,
        masters: &str,
    ) -> BTreeSet<u16> {
        self.opened.retain(|name, _| tables.jobs.contains_key(name));
        if !policy.separates_teams() {
            return BTreeSet::new();
        }
        let mut reserved: BTreeSet<u16> = ports_of(masters).collect();
        reserved.extend(&self.ports.of_daemons);
        for (name, PortClaim { ports, has_instances }) in &self.opened {
            let team = name.team();
            // A task that listened on the port would receive the requests of the service's clients.
            reserved.extend(ports.iter().filter(|port| *has_instances || may_reserve(policy, &team, **port)));
        }
        reserved
    }
}
