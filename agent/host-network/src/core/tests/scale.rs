//! The work of common events, in a small cluster and in one with a hundred times as many hosts and services.

use std::net::Ipv4Addr;

use protocol::directory::ListedService;
use protocol::serving::Serving;

use super::world::{HostCondition, NetworkWorld};
use super::{DB, DB_ADDRESS, address, agent_id, directory, task};

const SIZES: [usize; 2] = [5, 500];

/// Returns a cluster in which each host runs a task of another team. Only the first two hosts have the whole directory,
/// which saves the time for the others to meet.
fn cluster(size: usize) -> NetworkWorld {
    let mut whole = directory(size);
    for number in 1..size as u32 {
        let team = format!("owner{number}").parse().unwrap();
        let address = Ipv4Addr::from_bits(DB_ADDRESS.to_bits() + number);
        let service = ListedService { team, address, ..whole.services[DB].clone() };
        whole.services.insert(format!("shop/db@owner{number}"), service);
    }
    let mut world = NetworkWorld::with_directories(1, size, |host| {
        let mut own = if host < 2 { whole.clone() } else { directory(2) };
        own.hosts.insert(agent_id(host), whole.hosts[&agent_id(host)].clone());
        own
    });
    for host in 2..size {
        world.attach(host, task(host, &format!("team{host}")), Serving::NotReady);
    }
    world.run(2000);
    world
}

/// Returns the datagrams, the visits of peers, and the published entries of all hosts in the seconds after an event.
fn work(world: &mut NetworkWorld, event: fn(&mut NetworkWorld)) -> [usize; 3] {
    world.datagrams = 0;
    world.entries = 0;
    world.hosts.iter_mut().for_each(|host| host.machine.peers.visits = 0);
    event(world);
    world.run(2000);
    [world.datagrams, world.hosts.iter().map(|host| host.machine.peers.visits).sum(), world.entries]
}

#[test]
fn hosts_that_use_no_instances_do_no_work_while_nothing_changes() {
    for size in SIZES {
        let mut world = cluster(size);
        world.attach(0, task(0, "team2"), Serving::NotReady);
        world.run(1000);
        assert!(world.hosts[0].view.containers.contains_key(&address(2, 100)));
        assert!(world.hosts[2].view.containers.contains_key(&address(0, 100)));
        assert_eq!(work(&mut world, |_| {}), [0; 3]);
    }
}

#[test]
fn work_of_an_event_does_not_grow_with_the_cluster() {
    let mut worlds = SIZES.map(cluster);
    for world in &mut worlds {
        world.attach(0, task(0, "alice"), Serving::NotReady);
        world.set(1, 0, Serving::Ready);
        world.run(2000);
        assert_eq!(world.hosts[0].backends, [address(1, 0)]);
    }
    let mut compare = |name: &str, event: fn(&mut NetworkWorld)| {
        let [small, large] = worlds.each_mut().map(|world| work(world, event));
        // Random delays cause a few repetitions.
        assert!(
            small.iter().zip(large).all(|(small, large)| large <= 2 * small),
            "{name}: {small:?} and {large:?}"
        );
    };
    compare("heartbeats", |_| {});
    compare("change of readiness", |world| world.set(1, 0, Serving::NotReady));
    compare("further instance", |world| world.set(1, 1, Serving::Ready));
    compare("end of a task", |world| world.detach(0, address(0, 100)));
    compare("next task", |world| world.attach(0, task(0, "alice"), Serving::NotReady));
    compare("death of an unrelated host", |world| world.hosts[3].condition = HostCondition::Dead);
    compare("death of a related host", |world| world.hosts[1].condition = HostCondition::Dead);
}

#[test]
fn new_topic_costs_one_exchange_with_each_host_and_changes_no_other_kernel() {
    for size in SIZES {
        let [datagrams, _, entries] = work(&mut cluster(size), |world| world.set(1, 0, Serving::Ready));
        assert!((2 * (size - 1)..=3 * size).contains(&datagrams), "{datagrams}");
        assert_eq!(entries, 3);
    }
}
