//! The start and the end of the relation between two hosts.

use protocol::directory::{AgentServicePort, LabeledPort, LabeledTarget, ListedService, PortTransport};
use protocol::serving::Serving;

use super::world::{HostCondition, NetworkWorld};
use super::{DB, address, directory, subnet, task};
use crate::core::limits::TOPIC_RETENTION;

/// Returns three unrelated hosts, of which the last one has the only instance.
fn unrelated_hosts() -> NetworkWorld {
    let mut world = NetworkWorld::new(1, &directory(3));
    world.set(2, 0, Serving::Ready);
    world.run(5000);
    assert!(world.hosts[0].view.containers.is_empty());
    world
}

/// Attaches a container to the first host, and returns as soon as its task may start.
fn start_client(world: &mut NetworkWorld, team: &str) {
    let attached_at = world.millis;
    world.attach(0, task(0, team), Serving::NotReady);
    while world.hosts[0].view.serial < Some(attached_at) {
        assert!(world.millis < attached_at + 1200, "the task must start");
        world.run(20);
    }
}

#[test]
fn first_connection_of_a_permitted_client_finds_the_current_instances() {
    for (team, expected) in [("alice", vec![address(2, 1)]), ("carol", vec![address(2, 1)]), ("bob", vec![])]
    {
        let mut world = unrelated_hosts();
        world.detach(2, address(2, 0));
        world.set(2, 1, Serving::Ready);
        world.run(200);
        start_client(&mut world, team);
        assert_eq!(world.hosts[0].backends, expected, "{team}");
    }
}

#[test]
fn client_starts_without_the_instances_of_a_host_that_has_died_unobserved() {
    let mut world = unrelated_hosts();
    world.hosts[2].condition = HostCondition::Dead;
    start_client(&mut world, "alice");
    assert_eq!(world.hosts[0].view.containers.len(), 1);
}

#[test]
fn host_uses_a_service_as_soon_as_the_directory_gives_it_a_way_there() {
    let transport = PortTransport::Tcp;
    let port = AgentServicePort { port: 80, transport, container_port: 80, loopback: false };
    let target = LabeledTarget::ContainerPort(80);
    let label = LabeledPort { name: None, address: [1, 1, 1, 1].into(), port: 80, transport, target };
    let closed = || directory(1).services[DB].clone();
    for opened in [
        ListedService { is_public: true, ..closed() },
        ListedService { open_to: [closed().team].into(), ..closed() },
        ListedService { published_ports: vec![port], ..closed() },
        ListedService { virtual_ports: vec![label], ..closed() },
    ] {
        let mut world = unrelated_hosts();
        let mut client = task(0, "alice");
        client.membership.segments.insert("blog/default".into());
        world.attach(0, client, Serving::NotReady);
        for (service, backends) in [(closed(), 0), (opened, 1), (closed(), 0)] {
            let mut directory = directory(3);
            directory.services.insert(DB.into(), service);
            world.set_directory(&directory);
            world.run(500);
            assert_eq!(world.hosts[0].backends.len(), backends);
        }
    }
}

#[test]
fn receiver_can_check_the_clients_of_a_host_whose_rules_are_outdated() {
    let mut world = unrelated_hosts();
    start_client(&mut world, "carol");
    world.run(500);
    let has_client =
        |world: &NetworkWorld| assert!(world.hosts[2].view.containers.contains_key(&address(0, 100)));
    world.restart(0);
    world.run_checking(2000, has_client);
    world.hosts[0].condition = HostCondition::Stalled;
    world.detach(2, address(2, 0));
    world.run_checking(TOPIC_RETENTION.as_millis() as u64 + 5000, has_client);
}

/// Closes the service to a client whose host cannot change its rules, and checks that the relation lasts as long as these.
fn check_relation_outlasts_rules(fault: fn(&mut NetworkWorld)) {
    let mut world = unrelated_hosts();
    start_client(&mut world, "carol");
    world.run(500);
    world.hosts[0].rejects_rules = true;
    let mut closed = directory(3);
    closed.services.get_mut(DB).unwrap().open_to.clear();
    world.set_directory(&closed);
    let has_client = |world: &NetworkWorld| world.hosts[2].view.containers.contains_key(&address(0, 100));
    for _ in 0..2 {
        fault(&mut world);
        world.run_checking(10_000, |world| {
            assert!(has_client(world));
            assert!(world.hosts[1].view.containers.is_empty());
        });
    }
    world.repair_kernel(0);
    world.run(500);
    assert!(!has_client(&world));
}

#[test]
fn host_withdraws_its_interest_only_after_its_kernel_has_dropped_the_rules() {
    check_relation_outlasts_rules(|_| {});
}

#[test]
fn new_process_retains_the_previous_interest_until_it_has_replaced_the_rules() {
    check_relation_outlasts_rules(|world| world.restart(0));
}

#[test]
fn service_that_started_during_a_long_partition_is_usable_soon_after_its_end() {
    for partition_millis in [100_000, 105_000] {
        let mut world = NetworkWorld::new(1, &directory(2));
        // The client shares no segment with the service, so the service's host has no interest in the other one.
        start_client(&mut world, "carol");
        world.run(2000);
        world.hosts[1].condition = HostCondition::CutOff;
        world.set(1, 0, Serving::Ready);
        world.run(partition_millis);
        world.hosts[1].condition = HostCondition::Running;
        world.run(2500);
        assert_eq!(world.hosts[0].backends, [address(1, 0)]);
    }
}

#[test]
fn relation_ends_some_time_after_the_last_client() {
    let mut world = unrelated_hosts();
    start_client(&mut world, "alice");
    world.detach(0, address(0, 100));
    world.run(TOPIC_RETENTION.as_millis() as u64 + 1000);
    world.datagrams = 0;
    world.run(5000);
    assert_eq!(world.datagrams, 0);
    assert!(world.hosts[0].view.containers.is_empty());
}

#[test]
fn unrelated_host_that_the_scheduler_gives_up_is_lost_only_if_it_does_not_respond() {
    let mut world = unrelated_hosts();
    world.run(20_000);
    let mut directory = directory(3);
    directory.lost_subnets.insert(subnet(2));
    world.set_directory(&directory);
    world.run_checking(20_000, |world| assert!(world.hosts[0].view.lost_subnets.is_empty()));
    world.hosts[2].condition = HostCondition::Dead;
    world.run(10_200);
    assert_eq!(world.hosts[0].view.lost_subnets, directory.lost_subnets);
}
