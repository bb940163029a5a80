//! Directed scenarios between hosts.

use protocol::serving::Serving;

use super::world::{HostCondition, NetworkWorld};
use super::{address, catalog, instance, public_directory};
use crate::core::{Input, LocalContainer};

/// Returns three hosts, of which the last one has the only instance.
fn with_database() -> NetworkWorld {
    let mut world = NetworkWorld::new(1, &public_directory(3));
    world.set(2, 0, Serving::Ready);
    world.run(1000);
    leads_to_database(&world);
    world
}

fn leads_to_database(world: &NetworkWorld) {
    for host in &world.hosts {
        assert_eq!(host.backends, [address(2, 0)], "at {} ms", world.millis);
    }
}

#[test]
fn restart_of_any_process_interrupts_nothing() {
    let mut world = with_database();
    for host in 0..3 {
        world.restart(host);
        world.run_checking(3000, leads_to_database);
    }
}

#[test]
fn setting_the_time_of_day_interrupts_nothing() {
    let mut world = with_database();
    for host in 0..3 {
        world.hosts[host].epoch = world.hosts[host].epoch.with_time_of_day(libactor::Time::default());
        world.run_checking(3000, leads_to_database);
        assert_eq!(world.hosts[0].view.containers[&address(2, 0)].serving, Serving::Ready);
    }
}

#[test]
fn overloaded_hosts_keep_the_only_instance() {
    let mut world = with_database();
    for host in [2, 0] {
        for condition in [HostCondition::Stalled, HostCondition::Running] {
            world.hosts[host].condition = condition;
            world.run_checking(20_000, leads_to_database);
        }
    }
}

#[test]
fn lost_packets_do_not_remove_the_only_instance() {
    let mut world = with_database();
    world.loss = 200;
    world.run_checking(120_000, leads_to_database);
}

#[test]
fn silent_host_gets_no_connections_while_another_instance_is_ready() {
    let mut world = with_database();
    world.set(1, 1, Serving::Ready);
    world.hosts[2].condition = HostCondition::Stalled;
    world.run(1600);
    assert_eq!(world.hosts[0].backends, [address(1, 1)]);
}

#[test]
fn host_does_not_confirm_an_old_state_after_a_stall() {
    let mut world = with_database();
    world.set(1, 1, Serving::Ready);
    world.hosts[2].condition = HostCondition::Stalled;
    world.set(2, 0, Serving::NotReady);
    world.run(3000);
    world.hosts[2].condition = HostCondition::Running;
    world.run(20);
    world.hosts[2].condition = HostCondition::CutOff;
    world.run_checking(1000, |world| assert_eq!(world.hosts[0].backends, [address(1, 1)]));
}

#[test]
fn replayed_announcements_do_not_revive_a_dead_host() {
    let mut world = with_database();
    world.replays = 1000;
    world.run(10_000);
    world.hosts[2].condition = HostCondition::Dead;
    world.restart(1);
    world.run(1600);
    world.run_checking(10_000, |world| assert!(world.hosts[..2].iter().all(|host| host.backends.is_empty())));
}

#[test]
fn foreign_addresses_and_foreign_teams_get_no_connections() {
    let mut world = with_database();
    world.attach(1, instance(2, 7), Serving::Ready);
    world.attach(1, LocalContainer { team: "bob".parse().unwrap(), ..instance(1, 1) }, Serving::Ready);
    world.run(1000);
    assert_eq!(world.hosts[0].backends, [address(2, 0)]);
}

#[test]
fn removed_host_leaves_nothing() {
    let mut world = with_database();
    world.hosts[0].deliver(0, Input::Directory(catalog(0, public_directory(2))));
    world.run(1000);
    assert!(world.hosts[0].view.containers.is_empty());
}

#[test]
fn full_host_is_announced_despite_losses_and_then_costs_only_heartbeats() {
    let mut world = with_database();
    world.loss = 200;
    (0..200).for_each(|index| world.set(2, index, Serving::Ready));
    world.run(2000);
    assert_eq!(world.hosts[0].backends.len(), 200);
    world.loss = 0;
    world.datagrams = 0;
    world.run(10_000);
    assert!(world.datagrams < 80, "{}", world.datagrams);
}

#[test]
fn subnet_is_lost_only_while_the_scheduler_and_this_host_agree() {
    use HostCondition::{CutOff, Running};
    let mut world = with_database();
    for (is_given_up, condition, lost) in [(false, CutOff, 0), (true, CutOff, 1), (true, Running, 0)] {
        let mut directory = public_directory(3);
        directory.lost_subnets.extend(is_given_up.then(|| super::subnet(2)));
        world.hosts[0].deliver(world.millis, Input::Directory(catalog(0, directory)));
        world.hosts[2].condition = condition;
        world.run(12_000);
        assert_eq!(
            world.hosts[0].view.desired_state([0; 32], Default::default()).unwrap().lost_subnets.len(),
            lost
        );
    }
}
