use libactor::Random;
use serde_json::{Value, json};
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};

use super::dns::DnsZone;
use crate::core::dns_names::team_label;

/// Returns the records for 502 tasks, of which one is unhealthy and one is being stopped.
fn zone() -> DnsZone {
    let tasks = (0..502).map(|number| {
        json!({ "id": format!("t{number}"), "name": "web.shop", "state": "TASK_RUNNING", "slave_id": "m-S1", "statuses": [{ "healthy": number > 0 }],
            "discovery": { "ports": { "ports": [{ "number": 31_000 + number, "name": "http", "protocol": "tcp" }] } } })
    });
    let state = json!({
        "leader": "master@[fd00::1]:5050",
        "slaves": [{ "id": "m-S1", "pid": "slave(1)@10.0.0.1:5051" }],
        "frameworks": [{ "name": "marathon", "tasks": tasks.collect::<Value>() }, { "name": "Leader", "pid": "s@10.6.6.6:1" }],
    });
    DnsZone::new("mesos", 1, &serde_json::from_value(state).unwrap(), &[], &[("t1".into(), false)].into())
}

fn query(name: &str, kind: TYPE) -> Vec<u8> {
    let mut query = Packet::new_query(7);
    query.questions.push(Question::new(Name::new_unchecked(name), kind.into(), CLASS::IN.into(), false));
    query.build_bytes_vec().unwrap()
}

#[test]
fn names_lead_to_serving_tasks() {
    let zone = zone();
    let random = &mut Random::new(1);
    let service = "_http._web-shop._tcp.marathon.mesos";
    for (name, kind, expected) in [
        ("Web-Shop.marathon.mesos", TYPE::A, (RCODE::NoError, 1)),
        (service, TYPE::SRV, (RCODE::NoError, 500)),
        ("leader.mesos", TYPE::AAAA, (RCODE::NoError, 1)),
        ("leader.mesos", TYPE::A, (RCODE::NoError, 0)),
        ("_tcp.marathon.mesos", TYPE::A, (RCODE::NoError, 0)),
        ("_web-shop._udp.marathon.mesos", TYPE::SRV, (RCODE::NameError, 0)),
        ("example.com", TYPE::A, (RCODE::Refused, 0)),
    ] {
        let message = zone.answer(&query(name, kind), false, random).unwrap().message;
        let reply = Packet::parse(&message).unwrap();
        assert_eq!((reply.rcode(), reply.answers.len()), expected, "{name}");
    }
    let message = zone.answer(&query(service, TYPE::SRV), true, random).unwrap().message;
    assert!(message.len() <= 512 && Packet::parse(&message).unwrap().has_flags(PacketFlag::TRUNCATION));
    assert_eq!(json!(zone.lookup(&format!("services/{service}.")))[499]["ip"], "10.0.0.1");
}

#[test]
fn no_query_makes_the_name_server_panic() {
    let zone = zone();
    let random = &mut Random::new(1);
    let mut answered = 0;
    for _ in 0..100_000 {
        // A further record of a random type follows the question.
        let mut bytes = query("leader.mesos", TYPE::AAAA);
        bytes[11] = 1;
        let length = random.below(24) as u8;
        bytes.extend([0, 0, random.below(70) as u8, 0, 1, 0, 0, 0, 0, 0, length]);
        bytes.extend((0..length).map(|_| [0, 1, 2, 8, 192, 255][random.below(6) as usize]));
        let position = random.below(bytes.len() as u64) as usize;
        bytes[position] = random.next_u64() as u8;
        bytes.truncate(random.below(200) as usize);
        answered += usize::from(zone.answer(&bytes, true, random).is_some());
    }
    assert!(answered > 100);
}

#[test]
fn frameworks_add_records_only_to_the_domain_of_their_team() {
    let task = |agent: &str, labels: Value| json!({ "id": agent, "name": "web", "state": "TASK_RUNNING", "slave_id": agent, "labels": labels });
    let of_bob = |name: &str| json!({ "name": name, "principal": "bob", "pid": "s@10.6.6.6:1", "tasks": [task("S6", json!([]))] });
    let labels = json!([{ "key": "meseta.team", "value": "ml" }, { "key": "meseta.job", "value": "web" }]);
    let mut app = task("S1", labels);
    app["discovery"] = json!({ "environment": "marathon" });
    let built_in = json!({ "name": "jobs", "tasks": [app, task("S1", json!([]))] });
    let mut state = json!({
        "slaves": [{ "id": "S1", "pid": "slave(1)@10.0.0.1:5051" }, { "id": "S6", "pid": "slave(1)@10.6.6.6:5051" }],
        "frameworks": [built_in, of_bob("jobs"), of_bob("marathon.ml.teams"), of_bob("web.marathon.ml.teams")],
    });
    let addresses = |state: &Value, name: &str| {
        let zone = DnsZone::new("mesos", 1, &serde_json::from_value(state.clone()).unwrap(), &[], &[].into());
        zone.ips(name).map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(addresses(&state, "web.marathon.ml.teams.mesos"), ["10.0.0.1"]);
    assert_eq!(addresses(&state, "web.jobs.mesos"), ["10.0.0.1"]);
    assert_eq!(addresses(&state, "web.jobs.bob.teams.mesos"), ["10.6.6.6"]);
    state["flags"] = json!({ "permissions": "mesos" });
    assert_eq!(addresses(&state, "web.jobs.mesos"), ["10.0.0.1", "10.6.6.6"]);
}

#[test]
fn similar_names_of_teams_get_different_labels() {
    let names = ["ann-lee", "ann.lee", "ann_lee", "Ann-lee", "_", &"a".repeat(100), &"a".repeat(101)];
    let labels = std::collections::BTreeSet::from(names.map(|name| team_label(&name.parse().unwrap())));
    assert_eq!(labels.len(), names.len());
    assert!(labels.iter().all(|label| label.len() < 64 && !label.starts_with('-')), "{labels:?}");
}

#[test]
fn job_in_a_group_has_one_dns_name_and_takes_none_from_another_job() {
    let task = |agent: &str, name: &str, job: &str| {
        let labels = json!([{ "key": "meseta.job", "value": job }]);
        json!({ "id": agent, "name": name, "state": "TASK_RUNNING", "slave_id": agent, "labels": labels })
    };
    let addresses = |tasks: &[Value], name: &str| {
        let agents = [1, 2, 3].map(|n| json!({ "id": format!("S{n}"), "pid": format!("s@10.0.0.{n}:1") }));
        let state = json!({ "slaves": agents, "frameworks": [{ "name": "jobs", "tasks": tasks }] });
        let zone = DnsZone::new("mesos", 1, &serde_json::from_value(state).unwrap(), &[], &[].into());
        zone.ips(name).map(ToString::to_string).collect::<Vec<_>>()
    };
    let mut tasks = vec![task("S1", "api.shop", "shop/api"), task("S2", "shop/api", "shop/api")];
    tasks[1]["discovery"] = json!({ "name": "api.shop" });
    assert_eq!(addresses(&tasks, "shop-api.jobs.mesos"), ["10.0.0.1", "10.0.0.2"]);
    assert!(addresses(&tasks, "api-shop.jobs.mesos").is_empty());
    tasks.push(task("S3", "shop-api", "shop-api"));
    assert_eq!(addresses(&tasks, "shop-api.jobs.mesos"), ["10.0.0.3"]);
    let similar = [task("S1", "b-c.a", "a/b-c"), task("S2", "c.a-b", "a-b/c")];
    assert!(addresses(&similar, "a-b-c.jobs.mesos").is_empty());
}

#[test]
fn name_of_marathon_leads_to_the_leader_unless_a_framework_has_it() {
    let address = |frameworks: Value| {
        let state = json!({ "leader": "master@10.0.0.1:5050", "frameworks": frameworks });
        let zone = DnsZone::new("mesos", 1, &serde_json::from_value(state).unwrap(), &[], &[].into());
        json!(zone.lookup("hosts/marathon.mesos"))[0]["ip"].clone()
    };
    assert_eq!(address(json!([])), "10.0.0.1");
    assert_eq!(address(json!([{ "name": "marathon", "pid": "s@10.0.0.2:1" }])), "10.0.0.2");
}

#[test]
fn app_of_marathon_leaves_a_native_job_its_dns_name() {
    let task = |agent: &str, name: &str, job: &str| {
        let labels = json!([{ "key": "meseta.job", "value": job }]);
        json!({ "id": agent, "name": name, "state": "TASK_RUNNING", "slave_id": agent, "labels": labels })
    };
    let mut tasks = [task("S1", "api.shop", "shop/api"), task("S2", "shop.api", "api/shop")];
    tasks[1]["discovery"] = json!({ "environment": "marathon" });
    let agents = [1, 2].map(|n| json!({ "id": format!("S{n}"), "pid": format!("s@10.0.0.{n}:1") }));
    let state = json!({ "slaves": agents, "frameworks": [{ "name": "jobs", "tasks": tasks }] });
    let zone = DnsZone::new("mesos", 1, &serde_json::from_value(state).unwrap(), &[], &[].into());
    for (name, ip) in [("shop-api.jobs.mesos", "10.0.0.1"), ("shop-api.marathon.mesos", "10.0.0.2")] {
        assert_eq!(zone.ips(name).map(ToString::to_string).collect::<Vec<_>>(), [ip], "{name}");
    }
}

#[test]
fn port_that_is_not_mapped_leads_to_its_container() {
    let network =
        json!({ "network_infos": [{ "name": "cluster", "ip_addresses": [{ "ip_address": "10.203.0.7" }] }] });
    let ports = json!([{ "number": 8080, "name": "inner" }, { "number": 31_000, "name": "outer" }]);
    let task = json!({ "id": "t", "name": "web", "state": "TASK_RUNNING", "slave_id": "S1",
        "resources": { "ports": "[31000-31000]" }, "statuses": [{ "container_status": network }],
        "discovery": { "ports": { "ports": ports } } });
    let state = json!({ "slaves": [{ "id": "S1", "pid": "s@10.0.0.1:1" }], "frameworks": [{ "name": "jobs", "tasks": [task] }] });
    let zone = DnsZone::new("mesos", 1, &serde_json::from_value(state).unwrap(), &[], &[].into());
    for (name, ip, port) in [("inner", "10.203.0.7", 8080), ("outer", "10.0.0.1", 31_000)] {
        let target = zone.services[&format!("_{name}._web._tcp.jobs.mesos")].first().unwrap();
        assert_eq!(Vec::from_iter(zone.ips(&target.host).map(ToString::to_string)), [ip]);
        assert_eq!(target.port, port);
    }
    assert!(!zone.services.contains_key("_inner._web._tcp.jobs.slave.mesos"));
}

#[test]
fn only_public_teams_get_records() {
    let task = |team: &str| {
        let labels = json!([{ "key": "meseta.team", "value": team }]);
        json!({ "id": team, "name": "web", "state": "TASK_RUNNING", "slave_id": "S1", "labels": labels })
    };
    let frameworks = json!([
        { "name": "jobs", "tasks": [task("ml"), task("hr")] },
        { "name": "spark", "principal": "bob", "pid": "s@10.0.0.2:1" },
    ]);
    let state = json!({ "slaves": [{ "id": "S1", "pid": "s@10.0.0.1:1" }], "frameworks": frameworks });
    let mut state: super::ClusterState = serde_json::from_value(state).unwrap();
    state.retain_teams(|team| team.as_str() == "ml");
    let zone = DnsZone::new("mesos", 1, &state, &[], &[].into());
    assert!(zone.hosts.contains_key("web.jobs.ml.teams.mesos"));
    assert!(zone.hosts.keys().all(|name| !name.contains(".hr.") && !name.contains(".bob.")), "{zone:?}");
}
