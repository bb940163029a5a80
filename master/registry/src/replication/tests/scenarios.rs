//! Directed scenarios of elections, snapshots and reads.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use libactor::sim::SimEvent;

use super::disk::Speed;
use super::group::Group;
use super::host::{SimMessage, config};
use crate::MemberId;
use crate::replication::{Body, Leadership, MembersRequest, ReplicaConfig, ReplicaResponse};

const PACE: Duration = Duration::from_millis(400);

#[test]
fn single_master_leads_at_once() {
    let mut group = Group::new(1, 1, 0, PACE);
    group.sim.run_for(Duration::from_millis(50));
    assert_eq!(group.leader(), Some(1), "without waiting for an election");
    group.assert_settled(&[1]);
    assert!(!group.ledger.borrow().acknowledged.is_empty());
    group.crash(1);
    group.restart(1);
    group.sim.run_for(Duration::from_millis(50));
    assert_eq!(group.leader(), Some(1));
}

#[test]
fn three_masters_agree() {
    let mut group = Group::new(1, 3, 0, PACE);
    group.await_leader(&[]);
    group.assert_settled(&[1, 2, 3]);
    assert!(group.ledger.borrow().acknowledged.len() > 20);
}

#[test]
fn crash_of_a_majority_loses_no_acknowledged_operation() {
    for seed in 0..4 {
        let mut group = Group::new(seed, 5, 0, Duration::from_millis(120));
        for disk in group.disks.borrow_mut().values_mut() {
            let most = Duration::from_millis(300);
            disk.speed = Speed { least: most / 2, most, stalls: 0, stall: most };
        }
        for _ in 0..4 {
            let leader = group.await_leader(&[]);
            group.run(3);
            let unsynced = group.disks.borrow().values().filter(|disk| disk.unsynced() > 0).count();
            assert!(unsynced >= 3, "seed {seed}: {unsynced} disks have a tail to lose");
            let followers: Vec<u64> = (1..=5).filter(|id| *id != leader).collect();
            let victims = if seed % 2 == 0 { vec![leader, followers[0], followers[1]] } else { followers };
            victims.iter().for_each(|id| group.crash(*id));
            group.run(1);
            victims.iter().for_each(|id| group.restart(*id));
            group.run(15);
        }
        group.assert_settled(&[1, 2, 3, 4, 5]);
        assert!(group.ledger.borrow().acknowledged.len() > 50, "seed {seed}");
    }
}

#[test]
fn partitioned_leader_acknowledges_nothing() {
    for seed in 0..4 {
        let mut group = Group::new(seed, 5, 0, Duration::from_millis(100));
        let old = group.await_leader(&[]);
        group.run(3);
        let others: Vec<u64> = (1..=5).filter(|id| *id != old).collect();
        let (with, without) = others.split_at(1);
        let minority = [old, with[0]];
        group.part(&minority, without);
        let before = group.ledger.borrow().acknowledged.len();
        // Longer than an election timeout, so the old leader notices that it has lost its majority. The ledger rejects
        // reports from a previous term.
        group.run(6);
        assert_ne!(group.host(old).map(|host| &host.standing), Some(&Leadership::Leading), "seed {seed}");
        let new = group.await_leader(&minority);
        assert!(without.contains(&new));
        group.run(10);
        assert!(group.ledger.borrow().acknowledged.len() > before, "seed {seed}: the majority goes on");
        group.heal(&minority, without);
        group.run(10);
        group.assert_settled(&[1, 2, 3, 4, 5]);
    }
}

#[test]
fn suspended_leader_resumes_as_a_follower() {
    for seed in 0..4 {
        let mut group = Group::new(seed, 3, 0, Duration::from_millis(100));
        let old = group.await_leader(&[]);
        group.run(2);
        group.pause(old);
        let before = group.sim.now();
        let new = group.await_leader(&[old]);
        let took = group.sim.now().since(before);
        assert!(
            took < Duration::from_secs(12),
            "seed {seed}: {took:?}, that is 4 election timeouts and more"
        );
        group.run(5);
        // The old leader still believes that it leads, but must not answer a read from its outdated registry.
        let operator = group.send_request(old, MembersRequest::Registry);
        group.resume(old);
        let response = group.await_response(&operator, 60);
        assert!(matches!(response, ReplicaResponse::Registry(_)), "{response:?}");
        assert_eq!(group.leader(), Some(new));
        group.assert_settled(&[1, 2, 3]);
    }
}

#[test]
fn lagging_follower_fetches_a_snapshot_while_newer_ones_are_taken() {
    // In the later cases a new snapshot is due every quarter of a second. The leader waits for transfers in progress,
    // but not forever.
    for (seed, entries, most) in [(1, 60, 1), (2, 5, 9), (3, 5, 9)] {
        let eager = move |id| ReplicaConfig { snapshot_entries: entries, kept_entries: 2, ..config(id) };
        let mut group = Group::with(seed, 3, 0, Duration::from_millis(100), eager);
        let leader = group.await_leader(&[]);
        let behind = 1 + leader % 3;
        group.crash(behind);
        group.run(60);
        let pieces = Rc::new(Cell::new(0));
        let indexes = Rc::new(Cell::new((0, 0)));
        let count = pieces.clone();
        let seen = indexes.clone();
        group.sim.observe(Box::new(move |_, what| {
            if let SimEvent::Delivered { message: SimMessage::Parcel(parcel), .. } = what
                && let Body::Piece { index, .. } = parcel.body
            {
                count.set(count.get() + 1);
                let (last, different) = seen.get();
                seen.set((index, different + u32::from(index != last)));
            }
        }));
        let first = group.disks.borrow()[&MemberId(leader)].recovered().snapshot.position.index;
        group.restart(behind);
        group.run(20);
        let last = group.disks.borrow()[&MemberId(leader)].recovered().snapshot.position.index;
        assert!(last > first, "newer ones were taken");
        assert!(pieces.get() > 20, "{} pieces", pieces.get());
        assert!(
            indexes.get().1 <= most,
            "seed {seed}: {} snapshots were begun to be pulled",
            indexes.get().1
        );
        group.assert_settled(&[1, 2, 3]);
    }
}

#[test]
fn log_is_compacted_after_a_snapshot() {
    let mut group = Group::new(3, 3, 0, Duration::from_millis(100));
    group.await_leader(&[]);
    group.run(100);
    for id in 1..=3 {
        let status = group.replica(id).status();
        assert!(status.snapshot.index > 300, "{status:?}");
        assert!(status.log.last - status.log.first < 60 + 20 + 20, "{status:?}");
        let recovered = group.disks.borrow()[&MemberId(id)].recovered();
        assert!(recovered.entries.len() < 100, "{} entries on the disk", recovered.entries.len());
    }
}

#[test]
fn reads_are_linearizable_on_every_member() {
    let mut group = Group::new(5, 3, 0, Duration::from_millis(50));
    // There is no leader yet: the read is repeated until there is one.
    let early = group.send_request(2, MembersRequest::Registry);
    let leader = group.await_leader(&[]);
    assert!(matches!(group.await_response(&early, 30), ReplicaResponse::Registry(_)));
    for round in 0..20 {
        group.sim.run_for(Duration::from_millis(137));
        // The ledger compares the response with the operations that were acknowledged before the request.
        let response = group.response(1 + round % 3, MembersRequest::Registry);
        assert!(matches!(response, ReplicaResponse::Registry(_)), "{response:?}");
    }
    let cut = 1 + leader % 3;
    let others: Vec<u64> = (1..=3).filter(|id| *id != cut).collect();
    group.part(&[cut], &others);
    let response = group.response(cut, MembersRequest::Registry);
    assert!(
        matches!(&response, ReplicaResponse::Rejected(why) if why.contains("no leader has responded")),
        "{response:?}"
    );
}
