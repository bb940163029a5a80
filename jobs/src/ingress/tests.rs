use std::net::SocketAddr;

use api::jobs::ServiceEndpoints;
use serde_json::{Value, json};

use super::haproxy::{BoundPort, ProxyFrontends, ServerLines, configuration};
use super::key_files::KeyFiles;
use super::process::{BackendSlots, locate_in, private_memory_bytes};
use super::proxy::team_layouts;
use super::reloads::ReloadPacing;
use super::routing::{Routing, ServedGroups};
use super::sites::SiteTable;

fn service(name: &str, labels: &Value, route: &Value) -> ServiceEndpoints {
    let port = json!({ "service_port": 10_000, "explicit": false, "tcp": true, "http": false, "route": route, "addresses": ["10.0.0.1:31000"] });
    serde_json::from_value(json!({ "name": name, "labels": labels, "ports": [port], "tasks": {} })).unwrap()
}

fn text_for(services: &[ServiceEndpoints], groups: &[String]) -> String {
    let routing = Routing::new(services, ServedGroups::Listed(groups));
    let frontends = ProxyFrontends {
        http: Some(BoundPort { number: 80, socket: ":80".to_owned() }),
        own: routing.own_ports().into_iter().map(|port| (port, format!(":{port}"))).collect(),
        ..ProxyFrontends::default()
    };
    configuration(&routing, &frontends, ServerLines::Included)
}

#[test]
fn labels_select_ports_and_cannot_inject_configuration() {
    for (label, value, group, expected) in [
        ("GROUP", "outer", "outer", Some("server s0 10.0.0.1:31000")),
        ("GROUP", "inner", "outer", None),
        ("OTHER", "", "", None),
        ("0_PORT", "81", "", Some("bind :81")),
        ("0_VHOST", "a.example,B.example.", "", Some("-m str b.example\n")),
        ("0_VHOST", "a\n  lua-load /x", "", None),
        ("0_VHOST", "-f", "", None),
        ("0_PATH", "/$HOME", "", None),
        ("0_BALANCE", "source\nprogram x", "", None),
        ("0_VHOST", ".", "", None),
        ("0_AUTH", "realm:user:hash", "", None),
    ] {
        let labels = json!({ format!("HAPROXY_{label}"): value });
        let groups: Vec<_> = group.split_terminator(',').map(str::to_owned).collect();
        let text = text_for(&[service("shop/web", &labels, &Value::Null)], &groups);
        assert!(expected.map_or(!text.contains("shop"), |line| text.contains(line)), "{label}: {text}");
    }
}

#[test]
fn longest_path_comes_first_and_a_route_opens_no_service_port() {
    let routed = |name, path| service(name, &json!({}), &json!({ "hosts": ["a.example"], "paths": [path] }));
    let text = text_for(&[routed("a", "/"), routed("b", "/api/v2/"), routed("c", "/api")], &[]);
    let positions = ["beg /api/v2/ }", "beg /api/ }", "beg / }"].map(|rule| text.find(rule).unwrap());
    assert!(positions.is_sorted() && !text.contains(":10000"), "{text}");
}

#[test]
fn only_a_route_that_two_jobs_claim_needs_rules_beside_the_map() {
    let routed = |name, host| service(name, &json!({}), &json!({ "hosts": [host] }));
    let services = [routed("new", "a.example"), routed("old", "a.example"), routed("other", "b.example")];
    let routing = Routing::new(&services, ServedGroups::Public);
    let sites = SiteTable::new(&routing);
    let mut rules = Vec::new();
    sites.add_rules(&mut rules, Some("routes.map"));
    let rules = rules.join("\n");
    assert_eq!(sites.map(), format!("b.example/ {}\n", routing.pools[2].name));
    assert!(rules.contains("nbsrv(old") && !rules.contains("other"), "{rules}");
}

#[test]
fn large_route_lists_each_host_name_and_path_once() {
    let hosts: Vec<String> = (0..64).map(|number| format!("h{number}.example")).collect();
    let paths: Vec<String> = (0..16).map(|number| format!("/p{number}")).collect();
    let services = [service("large", &json!({}), &json!({ "hosts": hosts, "paths": paths }))];
    let routing = Routing::new(&services, ServedGroups::Public);
    let sites = SiteTable::new(&routing);
    let mut rules = Vec::new();
    sites.add_rules(&mut rules, Some("routes.map"));
    assert_eq!((sites.map().as_str(), rules.len()), ("", 2 + 64 + 2 * 16));
}

#[test]
fn instances_are_replaced_without_a_reload_and_without_a_gap() {
    let address = |port| SocketAddr::from(([10, 0, 0, 1], port));
    let mut slots = BackendSlots::new(&[address(0)]);
    for port in 1..100 {
        let commands = slots.assign("web", &[address(port)]);
        assert!(commands[1].ends_with("ready") && commands[2].ends_with("maint"), "{commands:?}");
        assert_eq!(slots.enabled(), [address(port)].into());
    }
}

#[test]
fn balancer_searches_system_directories_after_the_path() {
    let locate = |program: &str, path: &str| locate_in(program.into(), path.as_ref(), &["/bin"]);
    assert_eq!(locate("sh", "/nowhere"), "/bin/sh");
    assert_eq!(locate("sh", "/bin"), "sh");
    assert_eq!(locate("./sh", "/nowhere"), "./sh");
}

#[test]
fn every_port_limits_the_connections_of_one_client() {
    let text = text_for(&[service("web", &json!({ "HAPROXY_0_VHOST": "a.example" }), &Value::Null)], &[]);
    let frontends = text.split("\n\n").filter(|section| section.starts_with("frontend"));
    let limited = frontends.map(|section| section.contains("reject if { sc0_conn_cur"));
    assert_eq!(Vec::from_iter(limited), [true, true], "{text}");
}

#[test]
fn ingress_publishes_no_internal_group() {
    for (groups, count) in [("", 1), ("external", 1), ("internal,external", 1), ("*", 1), ("internal", 0)] {
        let services = [service("web", &json!({ "HAPROXY_GROUP": groups }), &json!({ "hosts": ["a"] }))];
        assert_eq!(Routing::new(&services, ServedGroups::Public).pools.len(), count, "{groups}");
    }
}

#[test]
fn memory_of_a_process_is_measured_in_bytes() {
    let block = std::hint::black_box(vec![1_u8; 8 << 20]);
    assert!(private_memory_bytes(std::process::id()).unwrap() >= block.len() as u64);
}

#[test]
fn reload_is_charged_to_the_team_whose_route_has_changed() {
    let keys = KeyFiles::new().unwrap();
    let layouts = |path: &str| {
        let routed =
            |name, path| service(name, &json!({}), &json!({ "hosts": ["a.example"], "paths": [path] }));
        let services = [routed("web@bob", "/"), routed("web@eve", path)];
        team_layouts(&Routing::new(&services, ServedGroups::Public), &ProxyFrontends::default(), &keys)
    };
    let mut pacing = ReloadPacing::default();
    pacing.set_applied(layouts("/a"));
    assert_eq!(pacing.changed_teams(&layouts("/b")), ["eve".parse().ok()].into());
}
