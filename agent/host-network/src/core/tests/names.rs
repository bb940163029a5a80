//! The answers of DNS.

use std::sync::Arc;

use dns_server::DnsTransport;
use protocol::directory::{LabeledPort, LabeledTarget, PortTransport, ServiceMembership};
use protocol::serving::Serving;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};

use super::world::NetworkWorld;
use super::{DB, DB_ADDRESS, address, directory, instance, view_of};
use crate::core::names::NameMeaning::{Addresses, Foreign, Missing, Pointer};
use crate::core::{LocalContainer, NetworkView};

fn client(team: &str, group: &str) -> LocalContainer {
    let membership = ServiceMembership { group: group.into(), ..ServiceMembership::default() };
    LocalContainer { address: address(0, 100), team: team.parse().unwrap(), membership }
}

/// Returns a view in which instance 0 is ready, and instance 1 is being replaced.
fn view() -> Arc<NetworkView> {
    let mut world = NetworkWorld::new(1, &directory(2));
    world.set(1, 0, Serving::Ready);
    world.set(1, 1, Serving::Withdrawn);
    world.set(0, 1, Serving::NotReady);
    world.run(1000);
    world.hosts[0].view.clone()
}

#[test]
fn names_resolve_within_the_application() {
    let view = view();
    for (name, expected) in [
        ("db", Addresses(vec![DB_ADDRESS])),
        ("shop_db", Addresses(vec![DB_ADDRESS])),
        ("db.example.com", Addresses(vec![DB_ADDRESS])),
        ("tasks.db", Addresses(vec![address(1, 0)])),
        ("db-1", Addresses(vec![address(0, 1)])),
        ("db-0.shop.alice.meseta.internal", Addresses(vec![address(1, 0)])),
        ("db-2.shop.alice.meseta.internal", Missing),
        ("2.1.193.10.in-addr.arpa", Pointer("db-0.shop.alice.meseta.internal".into())),
        ("ip-10-193-1-2", Addresses(vec![address(1, 0)])),
        ("ip-192-0-2-1", Foreign),
        ("db-01", Foreign),
        ("example.com", Foreign),
    ] {
        assert_eq!(view.resolve(&client("alice", "shop"), name), expected, "{name}");
    }
}

#[test]
fn other_applications_and_admitted_teams_need_the_full_name() {
    for asker in [client("alice", "blog"), client("carol", "shop")] {
        assert_eq!(view().resolve(&asker, "db"), Foreign);
        assert_eq!(view().resolve(&asker, "db.shop.alice.meseta.internal"), Addresses(vec![DB_ADDRESS]));
    }
}

#[test]
fn names_resolve_only_in_a_common_segment() {
    let full_name = "db.shop.alice.meseta.internal";
    for (group, segment, is_found) in [
        ("shop", "shop/back", true),
        ("shop", "shop/front", false),
        ("staging", "staging/back", false),
        ("proxy", "/shared", true),
    ] {
        let mut asker = client("alice", group);
        asker.membership.segments.insert(segment.into());
        for name in ["db", full_name] {
            assert_eq!(view().resolve(&asker, name) == Addresses(vec![DB_ADDRESS]), is_found, "{segment}");
        }
    }
}

#[test]
fn names_of_other_teams_are_invisible() {
    let bob = client("bob", "shop");
    for start in ["db", "db-0", "tasks.db"] {
        assert_eq!(view().resolve(&bob, start), Foreign);
        assert_eq!(view().resolve(&bob, &format!("{start}.shop.alice.meseta.internal")), Missing);
    }
    assert_eq!(view().resolve(&bob, "2.1.193.10.in-addr.arpa"), Missing);
}

#[test]
fn instance_reaches_itself_by_its_short_name_before_it_is_ready() {
    assert_eq!(view().resolve(&instance(0, 1), "db"), Addresses(vec![address(0, 1)]));
}

#[test]
fn services_of_one_team_share_a_label() {
    let name = "sql.marathon.l4lb.thisdcos.directory";
    let labeled = [10, 192, 0, 9].into();
    let mut directory = directory(1);
    for (key, backend) in [("blue", "192.0.2.0:31000"), ("green", "192.0.2.0:31001")] {
        let mut service = directory.services[DB].clone();
        let target = LabeledTarget::HostPorts(vec![backend.parse().unwrap()]);
        service.names.clear();
        service.virtual_ports = vec![LabeledPort {
            name: Some(name.into()),
            address: labeled,
            port: 80,
            transport: PortTransport::Tcp,
            target,
        }];
        directory.services.insert(key.into(), service);
    }
    let view = view_of(directory, std::iter::empty());
    assert_eq!(view.resolve(&client("alice", ""), name), Addresses(vec![labeled]));
    assert_eq!(view.resolve(&client("carol", ""), name), Missing);
    let ports = view.desired_state([0; 32], Default::default()).unwrap().team_ports;
    assert_eq!(ports.iter().map(|port| port.targets.backends.len()).collect::<Vec<_>>(), [2]);
}

#[test]
fn query_for_ipv6_gets_an_empty_answer_without_an_error() {
    for (kind, count) in [(TYPE::A, 1), (TYPE::AAAA, 0)] {
        let mut query = Packet::new_query(7);
        query.questions.push(Question::new(Name::new_unchecked("DB"), kind.into(), CLASS::IN.into(), false));
        let query = query.build_bytes_vec().unwrap();
        let reply = view().answer(&client("alice", "shop"), &query, DnsTransport::Udp).unwrap();
        assert!(!reply.is_foreign);
        let reply = Packet::parse(&reply.message).unwrap();
        assert_eq!(reply.rcode(), RCODE::NoError);
        assert_eq!(reply.answers.len(), count);
        assert!(reply.has_flags(PacketFlag::RECURSION_AVAILABLE));
    }
}

#[test]
fn only_the_hosts_of_a_constrained_service_can_announce_instances() {
    let mut listed = directory(3);
    listed.services.get_mut(DB).unwrap().instance_hosts = Some([super::agent_id(1)].into());
    let mut world = NetworkWorld::new(1, &listed);
    for host in [0, 1, 2] {
        world.set(host, host as u8, Serving::Ready);
    }
    world.run(1000);
    let view = &world.hosts[0].view;
    assert_eq!(view.resolve(&client("alice", "shop"), "tasks.db"), Addresses(vec![address(1, 1)]));
}
