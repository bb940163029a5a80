//! Random faults from a seed. `MESETA_SIM_SEEDS=17..18` replays one.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::ops::Range;

use protocol::serving::Serving;

use super::world::{HostCondition, NetworkWorld};
use super::{address, directory, public_directory};

const HOSTS: usize = 4;
const INSTANCES_OF_HOST: u8 = 3;
/// The promise of two seconds, less the time that a change of the kernel may take.
const LIMIT_MILLIS: u64 = 1700;

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var("MESETA_SIM_SEEDS") else { return 0..20 };
    let (first, end) = text.split_once("..").unwrap_or(("0", &text));
    first.parse().unwrap()..end.parse().unwrap()
}

/// Checks that no virtual address leads for too long to an instance that is not ready.
#[derive(Debug, Default)]
struct StalenessChecker {
    /// The last time at which each instance was ready on a living host.
    ready_at: BTreeMap<Ipv4Addr, u64>,
    /// The last time at which the process of each host did not run, and so could not change its kernel.
    absent_at: [u64; HOSTS],
    /// The last time at which the kernel of each host could be reached.
    reachable_at: [u64; HOSTS],
    /// The last time at which each host was cut off. A probe may pass just before an announcement does.
    cut_off_at: [u64; HOSTS],
}

impl StalenessChecker {
    fn check(&mut self, world: &NetworkWorld, seed: u64) {
        let now = world.millis;
        for (number, host) in world.hosts.iter().enumerate() {
            let ready = host.states.iter().filter(|(_, state)| **state == Serving::Ready);
            self.ready_at.extend(
                ready.filter(|_| host.condition != HostCondition::Dead).map(|(address, _)| (*address, now)),
            );
            self.absent_at[number] =
                if host.process_runs() { self.absent_at[number].max(host.started_millis) } else { now };
            if host.is_reachable() {
                self.reachable_at[number] = now;
            } else {
                self.cut_off_at[number] = now;
            }
        }
        let is_recent = |at: u64| now - at <= LIMIT_MILLIS;
        for (number, host) in
            world.hosts.iter().enumerate().filter(|(number, _)| !is_recent(self.absent_at[*number]))
        {
            let is_last_resort = host
                .view
                .containers
                .values()
                .all(|one| one.service.is_none() || one.serving != Serving::Ready);
            for backend in &host.backends {
                let owner = usize::from(backend.octets()[2]);
                let silenced_at =
                    self.absent_at[owner].max(self.cut_off_at[owner]).max(self.cut_off_at[number]);
                let is_excused = is_last_resort && is_recent(silenced_at);
                let is_reachable = owner == number || is_recent(self.reachable_at[owner]);
                let is_valid = is_reachable && (is_recent(self.ready_at[backend]) || is_excused);
                assert!(
                    is_valid,
                    "seed {seed}: host {number} leads to {backend} at {now} ms: {self:?} {:?}",
                    host.view.containers[backend]
                );
            }
        }
    }
}

fn inject(world: &mut NetworkWorld) {
    let host = world.random.below(HOSTS as u64) as usize;
    let index = world.random.below(INSTANCES_OF_HOST.into()) as u8;
    if world.hosts[host].condition == HostCondition::Dead {
        (0..INSTANCES_OF_HOST).for_each(|index| world.detach(host, address(host, index)));
        world.hosts[host].backends.clear();
        return world.restart(host);
    }
    match world.random.below(16) {
        0..5 => world.set(host, index, Serving::Ready),
        5..7 => world.set(host, index, Serving::NotReady),
        7 => world.detach(host, address(host, index)),
        8 => world.restart(host),
        9 => world.hosts[host].condition = HostCondition::Stalled,
        10 => world.hosts[host].condition = HostCondition::CutOff,
        11 => world.hosts[host].condition = HostCondition::Dead,
        _ => world.hosts[host].condition = HostCondition::Running,
    }
}

#[test]
fn relations_follow_the_directory_despite_faults_and_end_without_a_trace() {
    for seed in seeds() {
        let mut world = NetworkWorld::new(seed, &directory(HOSTS));
        let mut checker = StalenessChecker::default();
        let mut without_service = directory(HOSTS);
        without_service.services.clear();
        let directories = [directory(HOSTS), public_directory(HOSTS), without_service];
        world.loss = world.random.below(300);
        world.replays = world.random.below(300);
        for _ in 0..world.random.below(60) {
            inject(&mut world);
            if world.random.chance(300) {
                let chosen = world.random.below(3) as usize;
                world.set_directory(&directories[chosen]);
            }
            let pause = 20 + world.random.below(500);
            world.run_checking(pause, |world| checker.check(world, seed));
        }

        // No heartbeat remains that could repair a lost update.
        world.set_directory(&directories[2]);
        world.hosts.iter_mut().for_each(|host| host.condition = HostCondition::Running);
        world.run(3000);
        world.loss = 0;
        world.replays = 0;
        world.run(12_000);
        world.datagrams = 0;
        world.run(3000);
        assert_eq!(world.datagrams, 0, "seed {seed}");
        for host in world.hosts.iter().filter(|host| !host.states.is_empty()) {
            let attached = world.hosts.iter().flat_map(|host| host.states.keys());
            assert!(attached.eq(host.view.containers.keys()), "seed {seed}");
        }
    }
}

#[test]
fn virtual_addresses_leave_unready_instances_within_two_seconds() {
    seeds().for_each(check_virtual_addresses);
}

#[test]
fn reply_to_a_replay_after_a_stall_does_not_revive_an_unready_instance() {
    check_virtual_addresses(290);
}

fn check_virtual_addresses(seed: u64) {
    let mut world = NetworkWorld::new(seed, &public_directory(HOSTS));
    let mut checker = StalenessChecker::default();
    world.loss = world.random.below(200);
    world.replays = world.random.below(200);
    for _ in 0..100 {
        inject(&mut world);
        let pause = 20 + world.random.below(1000);
        world.run_checking(pause, |world| checker.check(world, seed));
    }

    world.loss = 0;
    world.hosts.iter_mut().for_each(|host| host.condition = HostCondition::Running);
    world.run(4000);
    let states = world.hosts.iter().flat_map(|host| &host.states);
    let ready: Vec<_> =
        states.filter(|(_, state)| **state == Serving::Ready).map(|(address, _)| *address).collect();
    let attached: usize = world.hosts.iter().map(|host| host.states.len()).sum();
    for host in &world.hosts {
        assert_eq!(host.backends, ready, "seed {seed}");
        assert_eq!(host.view.containers.len(), attached, "seed {seed}");
    }
}
