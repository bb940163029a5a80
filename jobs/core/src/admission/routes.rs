//! Rejects the routes and ports that the ingress could not serve beside those of other jobs.

use std::collections::{BTreeMap, BTreeSet};

use api::ingress::{HTTP_PORT, HTTPS_PORT};
use api::job_file::{CertificateSource, IngressSpec, JobId, JobSpec, PortBalancing};
use protocol::directory::{DNS_PORTS, NODE_PORTS};
use protocol::{Ranges, TeamName};

use super::Admission;
use super::claims::{labeled_ports, requested_ports};
use super::listings::NeededPort;
use crate::answers::Refusal;
use crate::ingress::is_served_by_agents;
use crate::limits::{MAX_TEAM_ADDRESSES, MAX_TEAM_ROUTE_BYTES};
use crate::store::JobVersion;

/// The blue and the green app of one deployment have the same value, and share their routes. Source: marathon-lb.
const DEPLOYMENT_LABEL: &str = "HAPROXY_DEPLOYMENT_GROUP";

/// A port with its job.
struct RoutedPort<'a> {
    spec: &'a JobSpec,
    port: PortBalancing,
    is_new: bool,
}

impl RoutedPort<'_> {
    fn all_of(spec: &JobSpec, is_new: bool) -> impl Iterator<Item = RoutedPort<'_>> {
        spec.task.balanced_ports().map(move |port| RoutedPort { spec, port, is_new })
    }

    fn may_share_path(&self, other: &Self) -> bool {
        let deployment = self.spec.task.labels.get(DEPLOYMENT_LABEL);
        let have_groups = !self.port.groups.is_empty() && !other.port.groups.is_empty();
        (have_groups && self.port.groups != other.port.groups)
            || (deployment.is_some() && deployment == other.spec.task.labels.get(DEPLOYMENT_LABEL))
    }
}

/// Checks the routes of one host name. The new routes come last.
fn check_host(host: &str, routes: &[&RoutedPort<'_>]) -> Result<(), Refusal> {
    let mut paths: BTreeMap<&str, &RoutedPort<'_>> = BTreeMap::new();
    let mut first_source = None;
    for &own in routes {
        let route = &own.port.route;
        for path in route.path_prefixes() {
            if let Some(other) =
                paths.insert(path, own).filter(|other| own.is_new && !own.may_share_path(other))
            {
                return Err(Refusal::Conflict(format!(
                    "the route {host}{path} belongs to a port of '{}'; choose another host name or path",
                    other.spec.name
                )));
            }
        }
        if route.certificate.is_none() || !route.has_tls() {
            continue;
        }
        let other = *first_source.get_or_insert(own);
        if own.is_new && other.port.route.certificate != route.certificate {
            return Err(Refusal::Conflict(format!(
                "'{}' names another certificate for {host}, and a host name can have only one; name it in only one route",
                other.spec.name
            )));
        }
    }
    Ok(())
}

/// Rejects a service port that the ingress needs. Its port for HTTP can be shared, unless the agents divert that port.
fn check_ports(spec: &JobSpec, ingress: &IngressSpec) -> Result<(), Refusal> {
    let labeled = spec.task.balanced_ports().filter_map(|port| port.port);
    let explicit = spec.task.ports.iter().filter(|port| port.has_tcp()).filter_map(|port| port.service_port);
    for number in explicit.chain(labeled) {
        let is_diverted = spec
            .task
            .ports
            .iter()
            .any(|port| port.service_port == Some(number) && is_served_by_agents(spec, port));
        if number == ingress.https_port.unwrap_or(HTTPS_PORT)
            || (is_diverted && number == ingress.http_port.unwrap_or(HTTP_PORT))
        {
            return Err(Refusal::Conflict(format!(
                "both '{}' and the ingress need the port {number}; give the service a route instead of publishing that \
                 port, or choose other ports with 'meseta cluster ingress start --http_port=N --https_port=N'",
                spec.name
            )));
        }
    }
    Ok(())
}

impl Admission<'_> {
    /// Reports whether a job has the ports and labels with which it runs already. Such a job can always be scaled.
    pub fn keeps_routes(&self, spec: &JobSpec) -> bool {
        let Some(running) = self.tables.active_version(&spec.name) else {
            return false;
        };
        running.spec.task.ports == spec.task.ports
            && running.spec.task.labels == spec.task.labels
            && running.spec.task.network == spec.task.network
    }

    /// Checks the new versions of a team's jobs.
    pub(super) fn check_routes(&self, versions: &[JobVersion]) -> Result<(), Refusal> {
        let mut routes = Vec::new();
        for JobVersion { spec, .. } in versions {
            if let Some(settings) = spec.ingress() {
                for name in self.catalog.services_after(None).filter(|name| self.tables.is_active(name)) {
                    check_ports(&self.tables.current(name).spec, settings)?;
                    self.check_opened_ports(&self.tables.current(name).spec)?;
                }
            }
            let is_new = !self.keeps_routes(spec);
            if is_new {
                self.check_against_ingress(spec)?;
                self.check_opened_ports(spec)?;
                self.check_port_range(spec)?;
            }
            routes.extend(RoutedPort::all_of(spec, is_new));
        }
        self.check_route_bytes(versions)?;
        if !routes.iter().any(|route| route.is_new) {
            return Ok(());
        }
        self.check_address_count(versions)?;
        for name in self.neighbors_of(versions, &routes) {
            routes.extend(RoutedPort::all_of(&self.tables.current(name).spec, false));
        }
        routes.sort_by_key(|route| route.is_new);
        let mut by_host: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for route in &routes {
            for host in route.port.route.host_names() {
                by_host.entry(host).or_default().push(route);
            }
        }
        by_host.iter().try_for_each(|(host, routes)| check_host(host, routes))
    }

    /// Returns new versions together with the other active services of their team.
    fn with_team_services<'s>(&'s self, versions: &'s [JobVersion]) -> impl Iterator<Item = &'s JobVersion> {
        let team = versions[0].spec.name.team();
        let replaced: BTreeSet<&JobId> = versions.iter().map(|version| &version.spec.name).collect();
        let others = self
            .catalog
            .services_in(&team, "")
            .filter(move |name| self.tables.is_active(name) && !replaced.contains(name));
        versions.iter().chain(others.map(|name| &**self.tables.current(name)))
    }

    fn check_route_bytes(&self, versions: &[JobVersion]) -> Result<(), Refusal> {
        let mut growing = versions.iter().filter(|version| !self.is_shrinking(version));
        let Some(routed) = growing.find(|version| version.spec.balancer_bytes() > 0) else {
            return Ok(());
        };
        let team = routed.spec.name.team();
        let sizes = self.with_team_services(versions).map(|version| version.spec.balancer_bytes());
        if team.is_default() || self.requester.is_admin || sizes.sum::<usize>() <= MAX_TEAM_ROUTE_BYTES {
            return Ok(());
        }
        Err(Refusal::Conflict(format!(
            "the routes and HAPROXY_ labels of the team '{team}' can have at most {} MB; shorten or remove some",
            MAX_TEAM_ROUTE_BYTES >> 20
        )))
    }

    fn check_address_count(&self, versions: &[JobVersion]) -> Result<(), Refusal> {
        let team = versions[0].spec.name.team();
        let all = self.with_team_services(versions);
        let routes = all.flat_map(|version| version.spec.task.balanced_ports()).map(|port| port.route);
        let count: usize = routes.map(|route| route.host_names().len() * route.paths.len().max(1)).sum();
        if count <= MAX_TEAM_ADDRESSES || team.is_default() || self.requester.is_admin {
            return Ok(());
        }
        Err(Refusal::Conflict(format!(
            "the team '{team}' can have at most {MAX_TEAM_ADDRESSES} combinations of a host name and a path; remove some routes"
        )))
    }

    /// Returns the team's other jobs with the host names of some routes, unless they are leaving their application.
    fn neighbors_of(&self, versions: &[JobVersion], routes: &[RoutedPort<'_>]) -> BTreeSet<&JobId> {
        let hosts: BTreeSet<String> = routes.iter().flat_map(|route| route.port.route.host_names()).collect();
        let mut names: BTreeSet<&JobId> =
            hosts.into_iter().flat_map(|host| self.claims.holders_of_host(host)).collect();
        names.retain(|name| {
            let is_beside = |JobVersion { spec, .. }: &JobVersion| {
                spec.name != **name && spec.name.named_team() == name.named_team()
            };
            !self.leaving.contains(*name) && self.tables.is_active(name) && versions.iter().all(is_beside)
        });
        names
    }

    fn check_against_ingress(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let Some(settings) = self.ingress.ingress_settings() else { return Ok(()) };
        let needs_acme = spec
            .task
            .balanced_ports()
            .any(|port| port.route.certificate.as_deref() == Some(&CertificateSource::Acme));
        if needs_acme && settings.acme.is_none() {
            return Err(Refusal::Conflict(format!(
                "a route of '{}' cannot be served: {}",
                spec.name,
                crate::ingress::NO_ACME
            )));
        }
        check_ports(spec, settings)
    }

    /// Reports whether the operator lets a team's services have a port.
    pub(super) fn is_service_port_of(&self, team: &TeamName, number: u16) -> bool {
        let port = Ranges::from_iter([(u64::from(number), u64::from(number))]);
        let is_granted = self.policy.directory.team(team).ports.contains(&port);
        let is_in_range = self.queue.sites.network.port_settings().of_services.contains(&port);
        let is_common = is_in_range && !DNS_PORTS.contains(&number);
        team.is_default() || (!NODE_PORTS.contains(&number) && (is_granted || is_common))
    }

    fn check_port_range(&self, spec: &JobSpec) -> Result<(), Refusal> {
        if self.requester.is_admin {
            return Ok(());
        }
        let team = spec.name.team();
        let Some(number) = requested_ports(spec).find(|number| !self.is_service_port_of(&team, *number))
        else {
            return Ok(());
        };
        let name = &spec.name;
        let range = &self.queue.sites.network.port_settings().of_services;
        Err(Refusal::Forbidden(if NODE_PORTS.contains(&number) || DNS_PORTS.contains(&number) {
            format!(
                "the service port {number} of '{name}' is the default port of a daemon; choose another one"
            )
        } else {
            format!(
                "the service port {number} of '{name}' is outside of --service_ports; choose one in {range}, or ask an \
                 administrator for 'meseta team add {team} --ports={number}'"
            )
        }))
    }

    /// Rejects a team's port that a load balancer would take from a daemon or a task. The team would get their traffic,
    /// even on the agents where it may run nothing.
    fn check_opened_ports(&self, spec: &JobSpec) -> Result<(), Refusal> {
        if spec.name.team().is_default() {
            return Ok(());
        }
        let opened = spec.task.ports.iter().filter(|port| port.has_tcp() && !is_served_by_agents(spec, port));
        let numbers = opened.filter_map(|port| port.service_port).chain(labeled_ports(spec)).collect();
        if let Some(NeededPort { number, holder }) = self.find_needed_port(&numbers) {
            return Err(Refusal::Conflict(format!(
                "load balancers would open the service port {number} of '{}' on their hosts, but that port is needed for \
                 {holder}; give the service another one",
                spec.name
            )));
        }
        Ok(())
    }
}
