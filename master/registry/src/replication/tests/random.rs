//! Random faults, then a phase without faults in which the cluster must recover.

use std::time::Duration;

use libactor::sim::{FaultPlan, FaultProfile, MessageFaults, START_TIME};
use libactor::{Random, Time};

use super::disk::Speed;
use super::group::{Group, machine};
use super::host::{address, pid};
use crate::MemberId;
use crate::replication::MembersRequest;

const SEEDS: u64 = 20;
const TROUBLE: Duration = Duration::from_secs(100);
const NEWCOMERS: u64 = 2;

/// Runs one seed and returns the hash of its trace.
fn run(seed: u64) -> u64 {
    let mut random = Random::new(seed);
    let founders = if random.chance(600) { 3 } else { 5 };
    let all_members = founders + NEWCOMERS;
    let mut group = Group::new(seed, founders, NEWCOMERS, Duration::from_millis(2000));
    if random.chance(300) {
        for disk in group.disks.borrow_mut().values_mut() {
            let slow = Duration::from_millis(200);
            disk.speed = Speed { least: slow / 20, most: slow, stalls: 20, stall: Duration::from_secs(8) };
        }
    }
    let message_faults = if random.chance(400) {
        MessageFaults { drop_thousandths: 20, duplicate_thousandths: 10, reorder_thousandths: 10 }
    } else {
        MessageFaults::default()
    };
    let profile = FaultProfile {
        processes: (1..=all_members).map(|id| pid(id).address()).collect(),
        machines: (1..=all_members).map(machine).collect(),
        mean_interval: Duration::from_secs(3),
        max_duration: Duration::from_secs(20),
        weights: [4, 3, 4, 3, 1],
        message_faults,
    };
    group.sim.schedule(FaultPlan::generate(seed, START_TIME + Duration::from_secs(8), TROUBLE, &profile));
    let requests = requests(&mut random, all_members);
    let operator = group.request_at(&requests);
    group.sim.run_for(TROUBLE + Duration::from_secs(40));
    group.settle();
    assert!(group.responses(&operator).len() > 3, "operators are answered");
    group.sim.trace().hash()
}

fn requests(random: &mut Random, all_members: u64) -> Vec<(Time, u64, MembersRequest)> {
    let mut at = START_TIME;
    let mut requests = Vec::new();
    while at < START_TIME + TROUBLE {
        at = at + Duration::from_millis(random.below(3000));
        let member = |random: &mut Random| 1 + random.below(all_members);
        let whom = member(random);
        let id = member(random);
        let other = member(random);
        let request = match random.below(10) {
            0 => MembersRequest::Status,
            1..4 => MembersRequest::Registry,
            4 => MembersRequest::Transfer { to: random.chance(500).then_some(MemberId(id)) },
            5 | 6 => MembersRequest::Add { id: MemberId(id), address: address(id) },
            7 => MembersRequest::Remove { id: MemberId(id) },
            _ if other == id => MembersRequest::Status,
            _ => MembersRequest::Replace {
                old: MemberId(id),
                new: MemberId(other),
                address: address(other),
                disk: None,
            },
        };
        requests.push((at, whom, request));
    }
    requests
}

fn seeds() -> std::ops::Range<u64> {
    match std::env::var("MESETA_SIM_SEED").ok().and_then(|seed| seed.parse().ok()) {
        Some(seed) => seed..seed + 1,
        None => {
            let many = std::env::var("MESETA_SIM_SEEDS").ok().and_then(|many| many.parse().ok());
            0..many.unwrap_or(SEEDS)
        }
    }
}

#[test]
fn acknowledged_operations_survive_random_faults() {
    let failed: Vec<(u64, String)> = seeds()
        .filter_map(|seed| {
            let panic = libactor::panics::contain(|| run(seed)).err()?;
            Some((seed, panic.message))
        })
        .collect();
    assert!(
        failed.is_empty(),
        "MESETA_SIM_SEED={} cargo test-part meseta-registry replication::tests::random -- --nocapture replays the first of {}: \
         {failed:#?}",
        failed[0].0,
        failed.len()
    );
}

#[test]
fn runs_are_reproducible_by_their_seed() {
    assert_eq!(run(7), run(7));
}
