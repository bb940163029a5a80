//! DNS records for the running tasks of all frameworks. Source of the names and of the JSON: Mesos-DNS.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use libactor::Random;
use serde_json::{Value, json};
use simple_dns::rdata::{OPT, RData, SOA, SRV};
use simple_dns::{CLASS, Name, OPCODE, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};

use crate::json::{items, text};

/// Size of a UDP response without EDNS, in bytes.
const CLASSIC_BYTES: u16 = 512;
/// Maximum size of a UDP response, in bytes: larger ones are fragmented.
const EDNS_BYTES: u16 = 1232;
/// Maximum number of ports of a task without discovery data that get records.
const MAX_PORTS: usize = 64;
/// Maximum number of records in a section. More do not fit into a message.
const MAX_RECORDS: usize = 4096;

/// All records of a domain. Names are in lower case, without the final dot.
#[derive(Debug, Default, PartialEq)]
pub struct DnsZone {
    domain: String,
    /// Time for which clients may cache records, in seconds.
    ttl: u32,
    hosts: BTreeMap<String, BTreeSet<IpAddr>>,
    /// Targets and ports by name.
    services: BTreeMap<String, BTreeSet<(String, u16)>>,
    /// All names, including those that only have others below them.
    names: BTreeSet<String>,
}

/// The response to a query.
#[derive(Debug)]
pub struct DnsReply {
    pub message: Vec<u8>,
    /// Whether the query is for another domain, so that the message refuses it.
    pub is_foreign: bool,
}

/// Converts a name into one label, which leaves room for a suffix of `spare` characters.
fn label(name: &str, spare: usize) -> String {
    let mut label = name.to_ascii_lowercase().replace(['_', '.'], "-");
    label.retain(|letter| letter.is_ascii_alphanumeric() || letter == '-');
    label.truncate(63_usize.saturating_sub(spare));
    label.trim_matches('-').to_owned()
}

/// Returns the first label of a job's DNS names. Jobs with different names can have the same one.
pub(crate) fn dns_label(job: &str) -> String {
    label(&crate::launch::task_name(job), 0)
}

/// Returns five characters that distinguish the tasks on an agent.
fn short_hash(id: &str) -> String {
    let hash = id.bytes().fold(0, |hash, byte| Random::new(hash ^ u64::from(byte)).next_u64());
    (0..5)
        .map(|digit| char::from(b"ybndrfg8ejkmcpqxot1uwisza345h769"[(hash >> (5 * digit)) as usize % 32]))
        .collect()
}

fn address_of(pid: &Value) -> Option<SocketAddr> {
    text(pid).rsplit('@').next()?.parse().ok()
}

impl DnsZone {
    /// Derives the records from the master's `/state`. `serving` says for the tasks of services whether they should get traffic.
    pub fn new(
        domain: &str,
        ttl: u32,
        state: &Value,
        masters: &[IpAddr],
        serving: &BTreeMap<String, bool>,
    ) -> Self {
        let mut zone =
            Self { domain: domain.to_owned(), ttl, names: [domain.to_owned()].into(), ..Self::default() };
        zone.add_daemon("leader", "_leader._tcp", &state["leader"]);
        zone.add_daemon("leader", "_leader._udp", &state["leader"]);
        zone.add_host("master", masters);
        masters.iter().enumerate().for_each(|(index, ip)| zone.add_host(&format!("master{index}"), &[*ip]));
        items(&state["slaves"])
            .iter()
            .for_each(|agent| zone.add_daemon("slave", "_slave._tcp", &agent["pid"]));
        let agents: BTreeMap<_, _> = items(&state["slaves"])
            .iter()
            .filter_map(|agent| Some((text(&agent["id"]), address_of(&agent["pid"])?.ip())))
            .collect();
        for framework in items(&state["frameworks"]) {
            let name =
                text(&framework["name"]).split('.').map(|part| label(part, 0)).collect::<Vec<_>>().join(".");
            if ["leader", "master", "slave"].contains(&name.trim_end_matches(char::is_numeric)) {
                continue;
            }
            zone.add_daemon(&name, &format!("_framework._tcp.{name}"), &framework["pid"]);
            for task in items(&framework["tasks"]).iter().filter(|task| task["state"] == "TASK_RUNNING") {
                let status = items(&task["statuses"]).last().unwrap_or(&Value::Null);
                let is_healthy = status["healthy"].as_bool().unwrap_or(task["health_check"].is_null());
                if serving.get(text(&task["id"])).copied().unwrap_or(is_healthy)
                    && let Some(agent) = agents.get(text(&task["slave_id"]))
                {
                    zone.add_task(&name, task, status, *agent);
                }
            }
        }
        zone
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
        if let (Some(name), Some(target)) = (self.add_name(name), self.add_name(target)) {
            self.services.entry(name).or_default().insert((target, port));
        }
    }

    fn add_daemon(&mut self, host: &str, service: &str, pid: &Value) {
        if let Some(address) = address_of(pid) {
            self.add_host(host, &[address.ip()]);
            self.add_service(service, host, address.port());
        }
    }

    fn add_task(&mut self, framework: &str, task: &Value, status: &Value, agent: IpAddr) {
        let given = task["discovery"]["name"].as_str().unwrap_or(text(&task["name"]));
        let suffix = format!(
            "-{}-{}",
            short_hash(text(&task["id"])),
            label(text(&task["slave_id"]).rsplit('-').next().unwrap_or_default(), 50)
        );
        let (name, unique) = (label(given, 0), label(given, suffix.len()) + &suffix);
        // Addresses in a bridge are reachable only from their own host.
        let is_bridged = task["container"]["docker"]["network"] == "BRIDGE"
            || task["container"]["network_infos"][0]["name"] == "bridge";
        let networks = items(&status["container_status"]["network_infos"])
            .iter()
            .filter(|network| !is_bridged && network["name"] != "bridge");
        let mut own: Vec<IpAddr> = networks
            .flat_map(|network| items(&network["ip_addresses"]))
            .filter_map(|one| text(&one["ip_address"]).parse().ok())
            .collect();
        own.extend(own.is_empty().then_some(agent));
        let host_ports = protocol::Resources::parse(&format!("ports:{}", text(&task["resources"]["ports"])))
            .unwrap_or_default()
            .ranges("ports");
        let mut ports = items(&task["discovery"]["ports"]["ports"]).to_vec();
        if ports.is_empty() {
            ports.extend(
                host_ports
                    .iter()
                    .flat_map(|(first, last)| first..=last)
                    .take(MAX_PORTS)
                    .map(|number| json!({ "number": number })),
            );
        }
        for (scope, ips) in [(framework.to_owned(), own), (format!("{framework}.slave"), vec![agent])] {
            self.add_host(&format!("{name}.{scope}"), &ips);
            self.add_host(&format!("{unique}.{scope}"), &ips);
            for port in &ports {
                let Some(number) = port["number"].as_u64().and_then(|number| u16::try_from(number).ok())
                else {
                    continue;
                };
                let is_mapped = ips != [agent]
                    && host_ports.iter().any(|(first, last)| (first..=last).contains(&number.into()));
                let target = if is_mapped {
                    format!("{unique}.{framework}.slave")
                } else {
                    format!("{unique}.{scope}")
                };
                for protocol in ["tcp", "udp"]
                    .into_iter()
                    .filter(|one| port["protocol"].as_str().is_none_or(|own| own.eq_ignore_ascii_case(one)))
                {
                    let service = format!("_{name}._{protocol}.{scope}");
                    self.add_service(&service, &target, number);
                    port["name"].as_str().into_iter().for_each(|port| {
                        self.add_service(&format!("_{}.{service}", label(port, 1)), &target, number)
                    });
                }
            }
        }
    }

    fn ips(&self, name: &str) -> impl Iterator<Item = &IpAddr> + use<'_> {
        self.hosts.get(name).into_iter().flatten()
    }

    /// Returns the JSON for a path below `/v1/`, such as `hosts/web.jobs.mesos`.
    pub fn lookup(&self, path: &str) -> Option<Value> {
        let (kind, given) = path.split_once('/').unwrap_or((path, ""));
        let name = given.trim_end_matches('.').to_ascii_lowercase();
        let or_empty =
            |found: Vec<Value>, empty| if found.is_empty() { json!([empty]) } else { found.into() };
        Some(match kind {
            "hosts" => or_empty(
                self.ips(&name).map(|ip| json!({ "host": format!("{name}."), "ip": ip })).collect(),
                json!({ "host": "", "ip": "" }),
            ),
            "services" => {
                let targets = self.services.get(&name).into_iter().flatten();
                let found = targets.map(|(host, port)| json!({ "service": given, "host": format!("{host}."), "ip": self.ips(host).next(), "port": port.to_string() }));
                or_empty(found.collect(), json!({ "service": "", "host": "", "ip": "", "port": "" }))
            }
            "axfr" => {
                let hosts = |v4: bool| {
                    self.hosts
                        .iter()
                        .filter(|(_, ips)| ips.iter().any(|ip| ip.is_ipv4() == v4))
                        .map(|(name, ips)| {
                            (
                                format!("{name}."),
                                json!(ips.iter().filter(|ip| ip.is_ipv4() == v4).collect::<Vec<_>>()),
                            )
                        })
                        .collect::<Value>()
                };
                let services = self.services.iter().map(|(name, targets)| {
                    (
                        format!("{name}."),
                        targets.iter().map(|(host, port)| format!("{host}.:{port}")).collect::<Value>(),
                    )
                });
                json!({ "Domain": self.domain, "TTL": self.ttl, "Records": { "As": hosts(true), "AAAAs": hosts(false), "SRVs": services.collect::<Value>() } })
            }
            "config" => json!({ "Domain": self.domain, "TTL": self.ttl }),
            "version" => {
                json!({ "Service": "Mesos-DNS", "Version": concat!("meseta-", env!("CARGO_PKG_VERSION")) })
            }
            _ => return None,
        })
    }

    fn record<'a>(&self, name: Name<'a>, data: RData<'a>) -> ResourceRecord<'a> {
        ResourceRecord::new(name, CLASS::IN, self.ttl, data)
    }

    fn authority(&self) -> ResourceRecord<'_> {
        let name = Name::new_unchecked(&self.domain);
        let soa = SOA {
            mname: name.clone(),
            rname: name.clone(),
            serial: 1,
            refresh: 60,
            retry: 600,
            expire: 86_400,
            minimum: self.ttl,
        };
        self.record(name, RData::SOA(soa))
    }

    /// Answers a DNS message, unless it is malformed or a response. Records are shuffled, so that clients spread their load.
    pub fn answer(&self, query: &[u8], is_udp: bool, random: &mut Random) -> Option<DnsReply> {
        let query = Packet::parse(query).ok().filter(|query| !query.has_flags(PacketFlag::RESPONSE))?;
        let [question] = &query.questions[..] else { return None };
        let mut reply = Packet::new_reply(query.id());
        reply.questions.push(question.clone());
        *reply.opcode_mut() = query.opcode();
        *reply.opt_mut() =
            query.opt().map(|_| OPT { opt_codes: Vec::new(), udp_packet_size: EDNS_BYTES, version: 0 });
        if query.has_flags(PacketFlag::RECURSION_DESIRED) {
            reply.set_flags(PacketFlag::RECURSION_DESIRED);
        }
        let labels =
            question.qname.as_bytes().map(|label| String::from_utf8_lossy(label).to_ascii_lowercase());
        let name = labels.collect::<Vec<_>>().join(".");
        let is_foreign = name != self.domain && !name.ends_with(&format!(".{}", self.domain));
        if is_foreign || query.opcode() != OPCODE::StandardQuery {
            *reply.rcode_mut() = RCODE::Refused;
        } else {
            self.fill(&mut reply, &name, random);
        }
        let limit = if is_udp {
            query.opt().map_or(0, |opt| opt.udp_packet_size).clamp(CLASSIC_BYTES, EDNS_BYTES)
        } else {
            u16::MAX
        };
        loop {
            let message = reply.build_bytes_vec_compressed().ok()?;
            if message.len() <= limit.into() || reply.answers.is_empty() {
                return Some(DnsReply { message, is_foreign });
            }
            if std::mem::take(&mut reply.additional_records).is_empty() {
                reply.answers.truncate(reply.answers.len() * usize::from(limit) / message.len());
                reply.set_flags(PacketFlag::TRUNCATION);
            }
        }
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
        answers.extend(targets.clone().map(|(host, port)| {
            RData::SRV(SRV { priority: 0, weight: 1, port: *port, target: Name::new_unchecked(host) })
        }));
        for host in targets.map(|(host, _)| host).collect::<BTreeSet<_>>() {
            reply
                .additional_records
                .extend(self.ips(host).map(|ip| self.record(Name::new_unchecked(host), address(ip))));
        }
        random.shuffle(&mut answers);
        reply.answers = answers.into_iter().map(|data| self.record(question.qname.clone(), data)).collect();
        reply.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
        if name == self.domain && wants(TYPE::SOA) {
            reply.answers.push(self.authority());
        } else if reply.answers.is_empty() {
            reply.name_servers.push(self.authority());
            *reply.rcode_mut() = if self.names.contains(name) { RCODE::NoError } else { RCODE::NameError };
        }
    }
}
