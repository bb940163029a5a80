//! The ports that one load balancer serves.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use api::job_file::PortBalancing;
use api::jobs::{ServiceEndpoints, ServicePort};
use protocol::TeamName;

/// The group for services on the internet. Source: marathon-lb.
const EXTERNAL_GROUP: &str = "external";

/// The values of the label `HAPROXY_GROUP` that a load balancer serves.
#[derive(Clone, Copy, Debug)]
pub(super) enum ServedGroups<'a> {
    /// The ports without a group, and those of [`EXTERNAL_GROUP`].
    Public,
    /// The ports of these groups, or all ports if there is none.
    Listed(&'a [String]),
}

impl ServedGroups<'_> {
    fn include(self, of_port: &[String]) -> bool {
        let has = |group: &str| of_port.iter().any(|own| own == "*" || own == group);
        match self {
            Self::Public => of_port.is_empty() || has(EXTERNAL_GROUP),
            Self::Listed(groups) => groups.is_empty() || groups.iter().any(|group| has(group)),
        }
    }
}

/// A port of a service, which becomes one backend of HAProxy.
#[derive(Debug)]
pub(super) struct BackendPool<'a> {
    /// The name of the backend.
    pub(super) name: String,
    pub(super) service: &'a ServiceEndpoints,
    pub(super) port: &'a ServicePort,
    pub(super) rules: PortBalancing,
    /// The port that leads only to this pool. A route alone opens none, because clients could avoid TLS there.
    pub(super) own_port: Option<u16>,
    /// The server that holds requests while the service sleeps.
    pub(super) waiting_room: Option<SocketAddr>,
}

impl BackendPool<'_> {
    /// Returns the time for which a request waits for an instance, if the service may sleep.
    pub(super) fn start_timeout(&self) -> Option<Duration> {
        self.service.scaling?.start_timeout_ms.map(Duration::from_millis)
    }

    /// Returns the names under which the pool may get certificates.
    pub(super) fn certificate_names(&self) -> impl Iterator<Item = String> {
        self.rules.route.host_names().into_iter().chain(self.own_port.map(super::port_certificate_name))
    }

    pub(super) fn is_http(&self) -> bool {
        self.rules.is_http.unwrap_or(self.port.http)
    }
}

/// The pools of all services.
#[derive(Debug, Default)]
pub(super) struct Routing<'a> {
    pub(super) pools: Vec<BackendPool<'a>>,
    /// The reasons why ports of stored jobs are not served.
    pub(super) warnings: BTreeSet<String>,
}

impl<'a> Routing<'a> {
    /// Selects the ports of these groups that have a route, labels, or an explicit service port.
    pub(super) fn new(services: &'a [ServiceEndpoints], groups: ServedGroups<'_>) -> Self {
        let mut routing = Self::default();
        for service in services {
            for (index, port) in service.ports.iter().enumerate().filter(|(_, port)| port.tcp) {
                match PortBalancing::read(&service.labels, index, port.route.as_deref()) {
                    Ok(rules) => routing.consider(service, port, rules, groups),
                    Err(error) => {
                        routing
                            .warnings
                            .insert(format!("{}: port {index} is not served: {error}", service.name));
                    }
                }
            }
        }
        routing
    }

    fn consider(
        &mut self,
        service: &'a ServiceEndpoints,
        port: &'a ServicePort,
        rules: PortBalancing,
        groups: ServedGroups<'_>,
    ) {
        let is_open = (port.explicit || rules.is_labeled) && !port.served_by_agents;
        let is_in_group = groups.include(&rules.groups);
        if !rules.is_enabled || !is_in_group || !(is_open || rules.is_requested()) {
            return;
        }
        // The names of different jobs must remain different, also in HAProxy's smaller alphabet.
        let name = format!(
            "{}:{:x}:{}",
            service.name.base().replace('/', ":"),
            protocol::stable_hash(&service.name),
            rules.index
        );
        let own_port = rules.port.or(is_open.then_some(port.service_port));
        self.pools.push(BackendPool { name, service, port, rules, own_port, waiting_room: None });
    }

    /// Reports whether any port is served by its host names.
    pub(super) fn has_hosts(&self) -> bool {
        self.pools.iter().any(|pool| !pool.rules.route.hosts.is_empty())
    }

    /// Returns the owners of the names that may have certificates.
    pub(super) fn teams_of_certificates(&self) -> BTreeMap<String, TeamName> {
        let mut teams = BTreeMap::new();
        for pool in &self.pools {
            let team = pool.service.name.team();
            teams.extend(pool.certificate_names().map(|name| (name, team.clone())));
        }
        teams
    }

    /// Returns the pool that gets the connections to a port.
    pub(super) fn owner_of(&self, port: u16) -> Option<&BackendPool<'a>> {
        self.pools.iter().find(|pool| pool.own_port == Some(port))
    }

    /// Returns the ports that lead to single pools.
    pub(super) fn own_ports(&self) -> BTreeSet<u16> {
        self.pools.iter().filter_map(|pool| pool.own_port).collect()
    }
}
