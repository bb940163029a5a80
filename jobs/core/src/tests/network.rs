//! The directory of the network `cluster`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use access::AccessPolicy;
use protocol::AgentId;
use protocol::directory::{
    DIRECTORY_EXECUTOR, DirectoryReceipt, DirectoryUpdate, LabeledTarget, MAX_SEGMENTS, NetworkDirectory,
};
use protocol::messages::Call;

use super::*;
use crate::limits::MAX_TEAM_SEGMENT_RULES;
use crate::{MasterContact, PortSettings};

const DB: &str = "command='x';network='cluster';ports=[{container_port=5432}]";

/// The directories of the agents.
#[derive(Default)]
struct AgentDirectories {
    contents: BTreeMap<AgentId, NetworkDirectory>,
    digests: BTreeMap<AgentId, u64>,
    blocked_ports: BTreeMap<AgentId, BTreeSet<u16>>,
    /// Number of updates with a whole directory.
    whole: usize,
}

impl AgentDirectories {
    /// Answers the scheduler until it is silent, and returns the directory of the first agent.
    fn exchange(&mut self, cluster: &mut ModelCluster) -> NetworkDirectory {
        while !cluster.messages.is_empty() {
            let Call::Message { agent_id, executor_id, data } = cluster.messages.remove(0) else { continue };
            if executor_id.as_str() != DIRECTORY_EXECUTOR {
                continue;
            }
            let update: DirectoryUpdate = serde_json::from_slice(&data).unwrap();
            self.whole += usize::from(update.base.is_none());
            let fits = update.base.is_none() || update.base == self.digests.get(&agent_id).copied();
            let blocked_ports = self.blocked_ports.get(&agent_id).cloned().unwrap_or_default();
            let receipt = DirectoryReceipt { digest: fits.then_some(update.digest), blocked_ports };
            let data = serde_json::to_vec(&receipt).unwrap().into();
            if fits {
                self.digests.insert(agent_id.clone(), update.digest);
                update.apply(self.contents.entry(agent_id.clone()).or_default());
            }
            cluster.notify(Callback::Message { executor_id, agent_id, data });
            cluster.settle();
        }
        self.contents[&AgentId::from("a0")].clone()
    }
}

#[test]
fn cluster_without_users_of_the_network_stores_and_sends_nothing() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("web", "service", "command='x';ports=[{},{service_port=9000}]", 5);
    assert!(cluster.messages.is_empty() && cluster.jobs.tables.subnets.is_empty());
}

#[test]
fn directory_survives_a_failover_and_lost_messages() {
    let cluster = &mut ModelCluster::new(2);
    let mut agents = AgentDirectories::default();
    cluster.submit("shop/db", "service", DB, 1);
    let first = agents.exchange(cluster);
    assert_eq!(first.hosts.len(), 2);
    assert_eq!(first.services["shop/db"].full_name, "db.shop.default.meseta.internal");
    agents.whole = 0;
    cluster.fail_over();
    cluster.run(1);
    assert_eq!(agents.exchange(cluster), first);
    cluster.submit("shop/db", "service", &format!("{DB};discovery.aliases=['PG']"), 1);
    assert_eq!(agents.exchange(cluster).services["shop/db"].names, ["db", "pg"]);
    cluster.run(5);
    assert_eq!([agents.whole, cluster.messages.len(), cluster.launched.len()], [0, 0, 1]);
    cluster.jobs.at(cluster.now).stop(&id("shop/db"));
    cluster.run(5);
    cluster.messages.clear();
    cluster.run(1);
    assert!(agents.exchange(cluster).services.is_empty());
    assert!(cluster.jobs.tables.addresses.is_empty());
}

#[test]
fn instances_need_capable_agents_but_no_host_ports() {
    let cluster = &mut ModelCluster::new(2);
    cluster.without_network = cluster.agents.keys().cloned().collect();
    cluster.submit("shop/db", "service", &format!("{DB};instances=2"), 2);
    cluster.assert_explains("shop/db", "and root");
    cluster.without_network.pop_last();
    cluster.run(2);
    assert_eq!(cluster.hosts(), "a1 a1");
    let task = &cluster.launched[1];
    assert_eq!(variable(task, "PORT"), "5432");
    let network = task.details().container.unwrap().network_infos.remove(0);
    assert!(task.resources.ranges("ports").is_empty() && network.port_mappings.is_empty());
    assert_eq!(task.needs.membership.service.as_deref(), Some("shop/db"));
}

#[test]
fn absent_agent_retains_its_subnet_while_it_has_tasks() {
    let cluster = &mut ModelCluster::new(3);
    cluster.submit("db", "service", &format!("{DB};single=true;constraints=['hostname == a1']"), 2);
    cluster.agents.pop_last();
    cluster.partition("a1", |cluster| {
        cluster.run(130);
        cluster.messages.clear();
        cluster.run(1);
        assert_eq!(AgentDirectories::default().exchange(cluster).hosts.len(), 2);
        assert_eq!(cluster.jobs.tables.subnets.len(), 3);
        cluster.run(3700);
        assert_eq!(cluster.jobs.tables.subnets.len(), 2);
    });
}

#[test]
fn services_cannot_capture_the_ports_and_addresses_of_hosts() {
    let cluster = &mut ModelCluster::new(1);
    for field in ["service_port=22", "service_port=5051", "service_port=31005", "labels.VIP_0='10.0.0.0:80'"]
    {
        let file = format!("command='x';network='cluster';ports=[{{container_port=80,{field}}}]");
        assert!(cluster.try_submit("web", "service", &file).is_err(), "{field}");
    }
    cluster.submit("shop/db", "service", DB, 1);
    assert!(cluster.try_submit("db.shop", "service", DB).unwrap_err().to_string().contains("same name"));
}

#[test]
fn services_in_any_network_share_a_named_vip() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("a", "service", "command='x';ports=[{host_port=31000,labels.VIP_0='/web:80'}]", 2);
    cluster.submit(
        "b",
        "service",
        "command='x';network='cluster';ports=[{container_port=81,labels.VIP_0='web:80'}]",
        2,
    );
    let directory = AgentDirectories::default().exchange(cluster);
    let ports: Vec<_> = directory.services.values().flat_map(|service| &service.virtual_ports).collect();
    assert_eq!(ports[0].address, ports[1].address);
    assert_eq!(ports[0].target, LabeledTarget::HostPorts(vec!["10.0.0.0:31000".parse().unwrap()]));
    assert_eq!(ports[1].target, LabeledTarget::ContainerPort(81));
}

#[test]
fn absent_agent_leaves_at_once_if_its_key_for_wireguard_has_another_address() {
    let cluster = &mut ModelCluster::new(2);
    cluster.network_ability.identity.wireguard = true;
    cluster.submit("db", "service", &format!("{DB};single=true;constraints=['hostname == a1']"), 2);
    cluster.partition("a1", |cluster| {
        cluster.run(5);
        assert!(cluster.jobs.tables.subnets[&AgentId::from("a1")].released_at.is_some());
    });
}

#[test]
fn subnet_of_a_dead_host_is_lost_until_its_agent_returns() {
    let cluster = &mut ModelCluster::new(2);
    let mut agents = AgentDirectories::default();
    cluster.submit("shop/db", "service", &format!("{DB};constraints=['hostname IS a1']"), 1);
    let subnet = agents.exchange(cluster).hosts[&AgentId::from("a1")].subnet;
    cluster.silence(api::cluster::Silence::PresumedDead);
    assert_eq!(agents.exchange(cluster).lost_subnets, [subnet].into());
    cluster.silent.clear();
    cluster.run(5);
    assert_eq!(agents.exchange(cluster).lost_subnets, [].into());
}

#[test]
fn applications_have_segments_of_their_own() {
    for (name, more, expected) in [
        ("db", "", "/default"),
        ("shop/debug", "", "/default shop/default"),
        ("shop/db", "application='shop'", "shop/default"),
        ("shop/db", "application='shop';network_access.segments=['back','/proxy']", "/proxy shop/back"),
    ] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit(name, "service", &format!("{DB};before_update.command='exit 0';{more}"), 8);
        let listed = AgentDirectories::default().exchange(cluster).services.remove(name).unwrap().segments;
        assert_eq!(Vec::from_iter(listed.clone()).join(" "), expected);
        let of_tasks: Vec<_> = cluster.launched.iter().map(|task| &task.needs.membership.segments).collect();
        assert_eq!(of_tasks, [&listed, &listed]);
    }
}

#[test]
fn agents_receive_the_ports_of_services_and_of_a_stopped_ingress() {
    let cluster = &mut ModelCluster::new(1);
    cluster.jobs.set_policy(&AccessPolicy::default());
    let mut agents = AgentDirectories::default();
    cluster.submit("ingress", "service", "command='x';ingress.http_port=8000", 1);
    cluster.submit("web@ml", "service", "command='x';ports=[{service_port=19000},{}]", 1);
    assert_eq!(agents.exchange(cluster).reserved_ports, [443, 8000, 19000].into());
    for name in ["ingress", "web@ml"] {
        cluster.jobs.at(cluster.now).stop(&id(name));
    }
    cluster.run(10);
    let directory = agents.exchange(cluster);
    assert_eq!(directory.reserved_ports, [443, 8000].into());
    assert!(directory.hosts.is_empty() && cluster.jobs.tables.subnets.is_empty());
}

#[test]
fn team_gets_only_its_share_of_the_addresses_of_an_agent() {
    let cluster = &mut ModelCluster::new(1);
    let tiny = "command='x';network='cluster';resources={cpus=0.01,mem='1MB'}";
    cluster.submit("many@ml", "service", &format!("{tiny};instances=253"), 10);
    assert_eq!(cluster.running.len(), 190);
    cluster.assert_explains("many@ml", "share of the addresses");
    cluster.submit("one@web", "service", tiny, 5);
    assert_eq!(cluster.running.len(), 191);
}

#[test]
fn team_reserves_only_granted_ports_and_those_in_the_automatic_range() {
    let cluster = &mut ModelCluster::new(1);
    let mut policy = AccessPolicy::default();
    cluster.jobs.set_policy(&policy);
    let mut agents = AgentDirectories::default();
    let ports = "ports=[{service_port=8888},{service_port=12000},{}];labels.HAPROXY_2_PORT='6379'";
    cluster.submit("web@ml", "service", &format!("command='x';instances=0;{ports}"), 1);
    assert_eq!(agents.exchange(cluster).reserved_ports, [12000].into());
    let team = access::Team { ports: [(8888, 8888)].into_iter().collect(), ..access::Team::default() };
    Arc::make_mut(&mut policy.directory).teams.insert("ml".parse().unwrap(), team);
    cluster.jobs.at(cluster.now).set_policy(&policy);
    cluster.settle();
    assert_eq!(agents.exchange(cluster).reserved_ports, [8888, 12000].into());
}

#[test]
fn every_port_of_a_service_is_reserved_while_it_has_instances() {
    let cluster = &mut ModelCluster::new(1);
    cluster.jobs.set_policy(&AccessPolicy::default());
    let mut agents = AgentDirectories::default();
    for (instances, reserved) in [(0, vec![]), (1, vec![8888]), (0, vec![])] {
        let lines = format!("command='x';instances={instances};ports=[{{service_port=8888}}]");
        cluster.submit("web@ml", "service", &lines, 5);
        assert_eq!(Vec::from_iter(agents.exchange(cluster).reserved_ports.clone()), reserved);
    }
}

#[test]
fn new_leader_without_reserved_ports_releases_those_of_the_previous_one() {
    let cluster = &mut ModelCluster::new(1);
    cluster.jobs.set_policy(&AccessPolicy::default());
    cluster.jobs.set_port_settings(PortSettings { of_daemons: [2181].into(), ..PortSettings::default() });
    let mut agents = AgentDirectories::default();
    cluster.submit("web", "service", "command='x'", 2);
    assert_eq!(agents.exchange(cluster).reserved_ports, [2181].into());
    cluster.fail_over();
    cluster.run(2);
    assert_eq!(agents.exchange(cluster).reserved_ports, [].into());
}

#[test]
fn port_of_a_new_master_is_reserved() {
    let cluster = &mut ModelCluster::new(1);
    cluster.jobs.set_policy(&AccessPolicy::default());
    let mut agents = AgentDirectories::default();
    cluster.submit("web", "service", "command='x'", 2);
    assert_eq!(agents.exchange(cluster).reserved_ports, [].into());
    let contact = MasterContact { masters: "m0:6060,m1:7070".to_owned(), ..MasterContact::default() };
    cluster.jobs.at(cluster.now).set_contact(contact);
    cluster.settle();
    assert_eq!(agents.exchange(cluster).reserved_ports, [6060, 7070].into());
}

#[test]
fn template_cannot_name_a_service_that_refuses_its_job() {
    for (of_service, is_admitted) in [
        ("network_access.segments=['back']", false),
        ("network_access.segments=['back','/default']", true),
        ("network_access.segments=['back'];discovery.open_to=['web']", false),
        ("network_access.segments=['back'];discovery.open_to=['ml']", true),
        ("network_access.segments=['back'];discovery.open_to=['*']", true),
    ] {
        for call in ["service('shop/db').host", "instances('shop/db')"] {
            let cluster = &mut ModelCluster::new(1);
            cluster.submit("shop/db@ml", "service", &format!("{DB};{of_service}"), 1);
            let reader = format!("{DB};files=[{{path='f',template=true,content=\"{{{{ {call} }}}}\"}}]");
            match cluster.try_submit("reader@ml", "service", &reader) {
                Ok(_) => assert!(is_admitted, "{of_service}"),
                Err(refusal) => {
                    assert!(!is_admitted && refusal.to_string().contains("no segment"), "{refusal}")
                }
            }
        }
    }
}

#[test]
fn combinations_of_segments_are_limited_for_each_team() {
    let in_segments = |number: usize| {
        let names: Vec<_> = (number..number + MAX_SEGMENTS).map(|name| format!("/s{name}")).collect();
        format!("command='x';network='cluster';network_access.segments={names:?}")
    };
    let cluster = &mut ModelCluster::new(1);
    let count = MAX_TEAM_SEGMENT_RULES / MAX_SEGMENTS;
    for number in 0..count {
        cluster.try_submit(&format!("j{number}@ml"), "batch", &in_segments(number)).unwrap();
    }
    let refusal = cluster.try_submit("more@ml", "batch", &in_segments(count)).unwrap_err();
    assert!(refusal.to_string().contains("combinations of segments"), "{refusal}");
    cluster.try_submit("same@ml", "batch", &in_segments(1)).unwrap();
    cluster.try_submit("more@web", "batch", &in_segments(count)).unwrap();
    cluster.jobs.at(cluster.now).stop(&id("j0@ml"));
    cluster.run(2);
    cluster.try_submit("more@ml", "batch", &in_segments(count)).unwrap();
}

#[test]
fn login_and_drain_visit_no_other_agent_of_the_network() {
    super::costs::assert_flat(|size| {
        let cluster = &mut ModelCluster::new(size / 2);
        let mut policy = AccessPolicy::default();
        cluster.jobs.set_policy(&policy);
        cluster.submit("db", "service", DB, 3);
        let mut agents = AgentDirectories::default();
        for _ in 0..2 {
            agents.exchange(cluster);
            cluster.run(2);
        }
        let idle = cluster.agents.keys().find(|id| cluster.hosts() != id.as_str()).cloned();
        cluster.cost_of(|cluster| {
            policy.directory = Arc::new((*policy.directory).clone());
            cluster.jobs.at(cluster.now).set_policy(&policy);
            cluster.draining.extend(idle);
            cluster.run(3);
        })
    });
}

#[test]
fn agent_that_returns_within_a_round_gets_the_update_that_it_has_lost() {
    let cluster = &mut ModelCluster::new(2);
    let mut agents = AgentDirectories::default();
    cluster.submit("db", "service", DB, 2);
    agents.exchange(cluster);
    cluster.submit("cache", "service", &format!("instances=0;{DB}"), 0);
    cluster.settle();
    let away = cluster.agents.pop_last();
    cluster.advance(Duration::ZERO);
    cluster.messages.clear();
    cluster.agents.extend(away);
    cluster.run(3);
    let directory = agents.exchange(cluster);
    assert_eq!(directory.services.len(), 2);
    assert_eq!(agents.contents[&AgentId::from("a1")], directory);
}

#[test]
fn blocked_ports_are_known_after_a_failover_and_a_partition() {
    let cluster = &mut ModelCluster::new(2);
    let mut agents = AgentDirectories::default();
    let mut report = |cluster: &mut ModelCluster, hosts: &[&str]| {
        agents.blocked_ports = hosts.iter().map(|host| (AgentId::from(*host), [8080, 9999].into())).collect();
        cluster.run(2);
        agents.exchange(cluster);
        cluster.jobs.reach_of(&id("web")).unwrap().blocked_ports
    };
    cluster.submit(
        "web",
        "service",
        "command='x';network='cluster';ports=[{service_port=8080},{service_port=8081}]",
        1,
    );
    let [blocked] = report(cluster, &["a0"]).try_into().unwrap();
    assert!(blocked.message.starts_with("port 8080 belongs to another program on a0;"), "{blocked:?}");
    assert_eq!(blocked.serving_host.as_deref(), Some("a1"));
    cluster.fail_over();
    assert_eq!(report(cluster, &["a0", "a1"])[0].serving_host, None);
    cluster.partition("a1", |cluster| cluster.run(1));
    assert_eq!(report(cluster, &["a0", "a1"])[0].serving_host, None);
    cluster.partition("a1", |cluster| cluster.run(1));
    assert_eq!(report(cluster, &["a0"]), [blocked]);
}

#[test]
fn directory_lists_the_hosts_of_a_service_with_constraints() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("free", "service", DB, 1);
    cluster.submit("db", "service", &format!("{DB};constraints=['hostname != elsewhere']"), 5);
    let directory = AgentDirectories::default().exchange(cluster);
    let name = id("db");
    let task = cluster.jobs.tables.tasks(&name).next().unwrap();
    assert_eq!(directory.services["db"].instance_hosts, Some([task.agent_id.clone()].into()));
    assert_eq!(directory.services["free"].instance_hosts, None);
}
