//! DNS records for the running tasks of all frameworks. Source of the names: Mesos-DNS.
//!
//! The names of a team other than `default` end with `.TEAM.teams` and the domain.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use api::job_file::JobId;
use api::mesos::NumberOrText;
use dns_server::{DnsQuery, DnsReply, DnsTransport, authority};
use libactor::Random;
use protocol::container::{BRIDGE_NETWORK, CLUSTER_NETWORK};
use protocol::{Ranges, Resources, TaskId, TaskState, TeamName};
use simple_dns::rdata::{RData, SRV};
use simple_dns::{CLASS, Name, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};

use super::state::{ClusterState, DiscoveryPort, StateFramework, StateNetwork, StateTask};
use crate::core::dns_names::{label, team_label};
use crate::launch::JOB_LABEL;

/// Maximum number of ports of a task without discovery data that get records.
const MAX_PORTS: usize = 64;
/// Maximum number of records in a section. More do not fit into a message.
const MAX_RECORDS: usize = 4096;

/// All records of a domain. Names are in lower case, without the final dot.
#[derive(Debug, Default, PartialEq)]
pub struct DnsZone {
    pub(super) domain: String,
    /// Time for which clients may cache records, in seconds.
    pub(super) ttl: u32,
    pub(super) hosts: BTreeMap<String, BTreeSet<IpAddr>>,
    pub(super) services: BTreeMap<String, BTreeSet<ServiceTarget>>,
    /// All names, including those that only have others below them.
    names: BTreeSet<String>,
}

/// The content of an SRV record.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ServiceTarget {
    pub(super) host: String,
    pub(super) port: u16,
}

/// Returns the name of a framework within the domain of a team. Whatever a team chooses stays below that domain.
fn scope_in_team(framework: &str, team: &TeamName) -> Option<String> {
    let name = framework.split('.').map(|part| label(part, 0)).collect::<Vec<_>>().join(".");
    if !team.is_default() {
        return Some(format!("{name}.{}.teams", team_label(team)));
    }
    // Without teams, any user chooses this name, and must not take over the names of the daemons with it.
    let is_reserved = ["leader", "master", "slave"].contains(&name.trim_end_matches(char::is_numeric));
    (!is_reserved).then_some(name)
}

/// Returns five characters that distinguish the tasks on an agent.
fn short_hash(id: &str) -> String {
    let hash = id.bytes().fold(0, |hash, byte| Random::new(hash ^ u64::from(byte)).next_u64());
    (0..5)
        .map(|digit| char::from(b"ybndrfg8ejkmcpqxot1uwisza345h769"[(hash >> (5 * digit)) as usize % 32]))
        .collect()
}

fn address_of(pid: Option<&str>) -> Option<SocketAddr> {
    pid?.rsplit('@').next()?.parse().ok()
}

impl StateTask {
    fn announced_name(&self) -> &str {
        self.discovery.name.as_deref().unwrap_or(&self.name)
    }

    /// Returns `shop-web` for the main task of the job `shop/web`, which announces itself as `web.shop`.
    fn name_of_job(&self) -> Option<String> {
        let job = JobId::from(self.labels.iter().find(|label| label.key == JOB_LABEL)?.value.as_deref()?);
        let is_native = self.api().is_none();
        (is_native && job.discovery_name() == self.announced_name()).then(|| job.without_slashes())
    }

    /// Returns the API through which the task's job was submitted, unless it is Meseta's own.
    fn api(&self) -> Option<&str> {
        // Other frameworks give the environment a meaning of their own.
        self.discovery
            .environment
            .as_deref()
            .filter(|_| self.labels.iter().any(|label| label.key == JOB_LABEL))
    }

    fn is_healthy(&self) -> bool {
        self.statuses.last().and_then(|status| status.healthy).unwrap_or(self.health_check.is_none())
    }

    /// Returns the addresses of the task's own networks. Those in a bridge are reachable only from their own
    /// host.
    fn routable_ips(&self) -> Vec<IpAddr> {
        let is_bridge = |network: &StateNetwork| match network.name.as_deref() {
            // Clients outside of that network reach only the ports on the host.
            Some(CLUSTER_NETWORK) => !self.host_ports().is_empty(),
            name => name == Some(BRIDGE_NETWORK),
        };
        let is_bridged = self.container.docker.network.as_deref() == Some("BRIDGE")
            || self.container.network_infos.first().is_some_and(is_bridge);
        let Some(status) = self.statuses.last().filter(|_| !is_bridged) else { return Vec::new() };
        let networks = status.container_status.network_infos.iter().filter(|network| !is_bridge(network));
        networks
            .flat_map(|network| &network.ip_addresses)
            .filter_map(|one| one.ip_address.parse().ok())
            .collect()
    }

    /// Returns the addresses of the task in the network `cluster`.
    fn cluster_ips(&self) -> Vec<IpAddr> {
        let networks =
            self.statuses.last().into_iter().flat_map(|status| &status.container_status.network_infos);
        networks
            .filter(|network| network.name.as_deref() == Some(CLUSTER_NETWORK))
            .flat_map(|network| &network.ip_addresses)
            .filter_map(|one| one.ip_address.parse().ok())
            .collect()
    }

    fn host_ports(&self) -> Ranges {
        let Some(NumberOrText::Text(ranges)) = &self.resources.ports else { return Ranges::default() };
        Resources::parse(&format!("ports:{ranges}")).unwrap_or_default().ranges("ports")
    }

    /// Returns the ports that the task announces, or else those of its resources.
    fn ports(&self) -> Vec<DiscoveryPort> {
        if !self.discovery.ports.ports.is_empty() {
            return self.discovery.ports.ports.clone();
        }
        let host_ports = self.host_ports();
        let numbers = host_ports.iter().flat_map(|(first, last)| first..=last).take(MAX_PORTS);
        numbers.map(|number| DiscoveryPort { number, name: None, protocol: None }).collect()
    }
}

impl DnsZone {
    /// Derives the records from the master's `/state`. `serving` says for the tasks of services whether they
    /// should get traffic.
    pub fn new(
        domain: &str,
        ttl: u32,
        state: &ClusterState,
        masters: &[IpAddr],
        serving: &BTreeMap<TaskId, bool>,
    ) -> Self {
        let mut zone =
            Self { domain: domain.to_owned(), ttl, names: [domain.to_owned()].into(), ..Self::default() };
        zone.add_daemon("leader", "_leader._tcp", state.leader.as_deref());
        zone.add_daemon("leader", "_leader._udp", state.leader.as_deref());
        zone.add_host("master", masters);
        for (index, ip) in masters.iter().enumerate() {
            zone.add_host(&format!("master{index}"), &[*ip]);
        }
        let mut agents = BTreeMap::new();
        for agent in &state.agents {
            zone.add_daemon("slave", "_slave._tcp", agent.pid.as_deref());
            if let Some(address) = address_of(agent.pid.as_deref()) {
                agents.insert(agent.id.as_str(), address.ip());
            }
        }
        for framework in &state.frameworks {
            zone.add_framework(state, framework, &agents, serving);
        }
        // Clients find Marathon's API by this name before they have an app. A real Marathon keeps the name.
        let is_marathon =
            |one: &StateFramework| one.name == "marathon" && state.team_of(&one.info(), &[]).is_default();
        if !state.frameworks.iter().any(is_marathon) && !zone.names.contains(&format!("marathon.{domain}")) {
            zone.add_daemon("marathon", "_framework._tcp.marathon", state.leader.as_deref());
        }
        zone
    }

    fn add_framework(
        &mut self,
        state: &ClusterState,
        framework: &StateFramework,
        agents: &BTreeMap<&str, IpAddr>,
        serving: &BTreeMap<TaskId, bool>,
    ) {
        let info = framework.info();
        if let Some(name) = scope_in_team(&framework.name, &state.team_of(&info, &[])) {
            self.add_daemon(&name, &format!("_framework._tcp.{name}"), framework.pid.as_deref());
        }
        let claim = |task: &StateTask, name: &str| {
            (state.team_of(&info, &task.labels), task.api().map(str::to_owned), label(name, 0))
        };
        let mut claimants: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
        for task in &framework.tasks {
            let announced = task.announced_name();
            let job = task.name_of_job();
            claimants.entry(claim(task, job.as_deref().unwrap_or(announced))).or_default().insert(announced);
        }
        for task in framework.tasks.iter().filter(|task| task.state == TaskState::Running) {
            let api = task.api();
            let given = api.unwrap_or(&framework.name);
            if serving.get(&task.id).copied().unwrap_or_else(|| task.is_healthy())
                && let Some(agent) = agents.get(task.agent_id.as_str())
                && let Some(name) = scope_in_team(given, &state.team_of(&info, &task.labels))
            {
                if api.is_some() {
                    self.add_daemon(&name, &format!("_framework._tcp.{name}"), framework.pid.as_deref());
                }
                let job = task.name_of_job();
                let served = job.as_deref().unwrap_or(task.announced_name());
                // The job `a/b-c` must not get the traffic of a job that is called `a-b-c` or `a-b/c`.
                if served == task.announced_name() || claimants[&claim(task, served)].len() == 1 {
                    self.add_task(&name, served, task, *agent);
                }
            }
        }
    }

    /// Returns the complete name, if it is valid, and registers it.
    fn add_name(&mut self, start: &str) -> Option<String> {
        let name = format!("{start}.{}", self.domain);
        if name.len() > 253 || name.split('.').any(|label| !(1..64).contains(&label.len())) {
            return None;
        }
        self.names.extend(
            start.match_indices('.').map(|(dot, _)| name[dot + 1..].to_owned()).chain([name.clone()]),
        );
        Some(name)
    }

    fn add_host(&mut self, name: &str, ips: &[IpAddr]) {
        if let Some(name) = self.add_name(name) {
            self.hosts.entry(name).or_default().extend(ips);
        }
    }

    fn add_service(&mut self, name: &str, target: &str, port: u16) {
        let Some(name) = self.add_name(name) else { return };
        let Some(host) = self.add_name(target) else { return };
        self.services.entry(name).or_default().insert(ServiceTarget { host, port });
    }

    fn add_daemon(&mut self, host: &str, service: &str, pid: Option<&str>) {
        if let Some(address) = address_of(pid) {
            self.add_host(host, &[address.ip()]);
            self.add_service(service, host, address.port());
        }
    }

    fn add_task(&mut self, framework: &str, given: &str, task: &StateTask, agent: IpAddr) {
        let agent_label = label(task.agent_id.rsplit('-').next().unwrap_or_default(), 50);
        let suffix = format!("-{}-{agent_label}", short_hash(task.id.as_str()));
        let name = label(given, 0);
        let unique = label(given, suffix.len()) + &suffix;
        let mut own = task.routable_ips();
        if own.is_empty() {
            own.push(agent);
        }
        let host_ports = task.host_ports();
        let is_of_host = |port: &DiscoveryPort| {
            host_ports.iter().any(|(first, last)| (first..=last).contains(&port.number))
        };
        let inner_ips = task.cluster_ips();
        let (ports, inner_ports): (Vec<_>, Vec<_>) =
            task.ports().into_iter().partition(|port| inner_ips.is_empty() || is_of_host(port));
        for port in &inner_ports {
            // The other names of a task with mapped ports lead to its agent.
            let target = format!("{unique}.container.{framework}");
            self.add_host(&target, &inner_ips);
            self.add_port(&name, framework, port, &target);
        }
        let agent_scope = format!("{framework}.slave");
        for (scope, ips) in [(framework, own), (agent_scope.as_str(), vec![agent])] {
            self.add_host(&format!("{name}.{scope}"), &ips);
            self.add_host(&format!("{unique}.{scope}"), &ips);
            for port in &ports {
                // A port of the agent that is mapped into the container is reachable only at the agent's
                // address.
                let is_mapped = ips != [agent] && is_of_host(port);
                let target = format!("{unique}.{}", if is_mapped { &agent_scope } else { scope });
                self.add_port(&name, scope, port, &target);
            }
        }
    }

    fn add_port(&mut self, task: &str, scope: &str, port: &DiscoveryPort, target: &str) {
        let Ok(number) = u16::try_from(port.number) else { return };
        for protocol in ["tcp", "udp"] {
            if port.protocol.as_ref().is_some_and(|own| !own.eq_ignore_ascii_case(protocol)) {
                continue;
            }
            let service = format!("_{task}._{protocol}.{scope}");
            self.add_service(&service, target, number);
            if let Some(name) = &port.name {
                self.add_service(&format!("_{}.{service}", label(name, 1)), target, number);
            }
        }
    }

    pub(super) fn ips(&self, name: &str) -> impl Iterator<Item = &IpAddr> + use<'_> {
        self.hosts.get(name).into_iter().flatten()
    }

    fn record<'a>(&self, name: Name<'a>, data: RData<'a>) -> ResourceRecord<'a> {
        ResourceRecord::new(name, CLASS::IN, self.ttl, data)
    }

    /// Answers a DNS message, unless it is malformed or a response. Records are shuffled, so that clients
    /// spread their load.
    pub fn answer(&self, query: &[u8], is_udp: bool, random: &mut Random) -> Option<DnsReply> {
        let query = DnsQuery::parse(query, if is_udp { DnsTransport::Udp } else { DnsTransport::Tcp })?;
        let mut reply = query.empty_reply();
        let name = query.name();
        let is_foreign = name != self.domain && !name.ends_with(&format!(".{}", self.domain));
        if is_foreign || !query.is_lookup() {
            *reply.rcode_mut() = RCODE::Refused;
        } else {
            self.fill(&mut reply, &name, random);
        }
        Some(DnsReply { message: query.encode(reply)?, is_foreign })
    }

    fn fill<'a>(&'a self, reply: &mut Packet<'a>, name: &str, random: &mut Random) {
        let question = reply.questions[0].clone();
        let wants = |kind| question.qtype == QTYPE::TYPE(kind) || question.qtype == QTYPE::ANY;
        let address = |ip: &IpAddr| match ip {
            IpAddr::V4(ip) => RData::A((*ip).into()),
            IpAddr::V6(ip) => RData::AAAA((*ip).into()),
        };
        let mut answers: Vec<_> =
            self.ips(name).map(address).filter(|data| wants(data.type_code())).take(MAX_RECORDS).collect();
        let targets =
            self.services.get(name).into_iter().flatten().filter(|_| wants(TYPE::SRV)).take(MAX_RECORDS);
        answers.extend(targets.clone().map(|ServiceTarget { host, port }| {
            RData::SRV(SRV { priority: 0, weight: 1, port: *port, target: Name::new_unchecked(host) })
        }));
        for host in targets.map(|target| &target.host).collect::<BTreeSet<_>>() {
            reply
                .additional_records
                .extend(self.ips(host).map(|ip| self.record(Name::new_unchecked(host), address(ip))));
        }
        random.shuffle(&mut answers);
        reply.answers = answers.into_iter().map(|data| self.record(question.qname.clone(), data)).collect();
        reply.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
        if name == self.domain && wants(TYPE::SOA) {
            reply.answers.push(authority(&self.domain, self.ttl));
        } else if reply.answers.is_empty() {
            reply.name_servers.push(authority(&self.domain, self.ttl));
            *reply.rcode_mut() = if self.names.contains(name) { RCODE::NoError } else { RCODE::NameError };
        }
    }
}
