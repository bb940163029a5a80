//! The directory with indexes for lookups.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use containerizer::network::cluster::ClusterOutline;
use ipnet::Ipv4Net;
use protocol::directory::{COMMON_SEGMENT, ListedHost, ListedService, NetworkDirectory};
use protocol::{AgentId, TeamName};

use super::announcement::{AnnouncedContainer, ServiceTag};
use super::desired::outline;
use super::interest::NetworkTopic;
use super::local::LocalContainer;

/// The names that only the containers of one team can use.
#[derive(Debug, Default)]
struct TeamNames {
    /// The keys of services, by their group and then by their short names.
    groups: BTreeMap<String, BTreeMap<String, String>>,
    /// The keys of services, by a segment of the whole team, such as `/proxy`, and then by their short names.
    shared: BTreeMap<String, BTreeMap<String, String>>,
    /// The keys of services by their tags.
    tags: BTreeMap<ServiceTag, String>,
    /// The addresses of the names in `VIP_n` labels.
    labeled: BTreeMap<String, Ipv4Addr>,
    /// The number of service ports and VIPs.
    ports: usize,
}

/// The keys of services by the hosts that use them.
#[derive(Debug, Default)]
struct ServiceAudiences {
    /// The services that clients outside of containers may use.
    of_all_hosts: Vec<String>,
    /// The other services, by the topics of their instances and of their permitted clients.
    by_topic: BTreeMap<NetworkTopic, Vec<String>>,
}

impl ServiceAudiences {
    fn add(&mut self, key: &str, service: &ListedService) {
        let has_labels = !service.virtual_ports.is_empty();
        if service.is_public
            || !service.published_ports.is_empty()
            || (has_labels && service.team.is_default())
        {
            return self.of_all_hosts.push(key.to_owned());
        }
        let segments = service.segments.iter().map(|name| NetworkTopic::segment(&service.team, name));
        let teams = service.open_to.iter().chain(has_labels.then_some(&service.team)).map(NetworkTopic::team);
        for topic in segments.chain(teams).chain([NetworkTopic::service(key)]) {
            self.by_topic.entry(topic).or_default().push(key.to_owned());
        }
    }
}

/// The directory as one host uses it.
#[derive(Debug)]
pub(crate) struct NameCatalog {
    pub(crate) directory: NetworkDirectory,
    /// The entry of this host.
    pub(crate) own: ListedHost,
    pub(super) outline: Arc<ClusterOutline>,
    audiences: ServiceAudiences,
    teams: BTreeMap<TeamName, TeamNames>,
    /// The keys of services by their full names.
    full_names: BTreeMap<String, String>,
    /// The agents by their subnets.
    subnets: BTreeMap<Ipv4Net, AgentId>,
}

impl NameCatalog {
    /// Indexes a directory, unless it lacks the agent.
    pub(crate) fn new(agent_id: &AgentId, directory: NetworkDirectory) -> Option<Self> {
        let own = directory.hosts.get(agent_id)?.clone();
        let mut teams = BTreeMap::<TeamName, TeamNames>::new();
        let mut full_names = BTreeMap::new();
        let mut audiences = ServiceAudiences::default();
        for (key, service) in &directory.services {
            audiences.add(key, service);
            let team = teams.entry(service.team.clone()).or_default();
            team.ports += service.published_ports.len() + service.virtual_ports.len();
            team.labeled.extend(
                service.virtual_ports.iter().filter_map(|port| Some((port.name.clone()?, port.address))),
            );
            let Some((name, aliases)) = service.names.split_first() else { continue };
            team.tags.insert(ServiceTag::of(key), key.clone());
            full_names.insert(service.full_name.clone(), key.clone());
            let segments = service.segments.iter();
            for segment in segments.filter(|name| name.starts_with('/') && *name != COMMON_SEGMENT) {
                let shared = team.shared.entry(segment.clone()).or_default();
                for name in &service.names {
                    shared.entry(name.clone()).or_insert_with(|| key.clone());
                }
            }
            let group = team.groups.entry(service.group.clone()).or_default();
            group.insert(name.clone(), key.clone());
            for alias in aliases {
                group.entry(alias.clone()).or_insert_with(|| key.clone());
            }
        }
        let subnets = directory.hosts.iter().map(|(id, host)| (host.subnet, id.clone())).collect();
        let mut catalog =
            Self { directory, own, outline: Arc::default(), audiences, teams, full_names, subnets };
        catalog.outline = Arc::new(outline(&catalog));
        Some(catalog)
    }

    /// Returns the keys of the services that a host with these topics uses.
    pub(super) fn services_for(&self, topics: &BTreeSet<NetworkTopic>) -> BTreeSet<String> {
        let of_topics = topics.iter().filter_map(|topic| self.audiences.by_topic.get(topic)).flatten();
        of_topics.chain(&self.audiences.of_all_hosts).cloned().collect()
    }

    /// Returns the number of service ports and VIPs of a team that has a service.
    pub(super) fn port_count(&self, team: &TeamName) -> usize {
        self.teams[team].ports
    }

    /// Returns the other hosts. An earlier agent of this host may still be listed, and is not among them.
    pub(crate) fn peers(&self) -> impl Iterator<Item = &ListedHost> {
        self.directory.hosts.values().filter(|host| host.address != self.own.address)
    }

    /// Returns the service of which a container is an instance. No container can join another team's service, and no host
    /// can evade the constraints of a service.
    pub(super) fn service_of(&self, container: &AnnouncedContainer) -> Option<&ListedService> {
        let key = self.teams.get(&container.team)?.tags.get(&container.service?)?;
        let service = self.directory.services.get(key)?;
        let Some(hosts) = &service.instance_hosts else { return Some(service) };
        let (subnet, host) = self.subnets.range(..=Ipv4Net::from(container.address)).next_back()?;
        (subnet.contains(&container.address) && hosts.contains(host)).then_some(service)
    }

    /// Returns the service that a name means for a container, if the container may reach it.
    pub(super) fn find(&self, asker: &LocalContainer, name: &str) -> Option<&ListedService> {
        let team = self.teams.get(&asker.team);
        let of_group = team.and_then(|team| team.groups.get(&asker.membership.group));
        let of_segments = asker.membership.segments().filter_map(|segment| team?.shared.get(segment));
        let scopes = [&self.full_names].into_iter().chain(of_group).chain(of_segments);
        let mut services = scopes.filter_map(|names| self.directory.services.get(names.get(name)?));
        services.find(|service| service.admits(&asker.team, &asker.membership))
    }

    /// Returns the address of a name from a team's `VIP_n` labels.
    pub(super) fn labeled_address(&self, team: &TeamName, name: &str) -> Option<Ipv4Addr> {
        self.teams.get(team)?.labeled.get(name).copied()
    }
}
