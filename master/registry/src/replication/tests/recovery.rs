//! A new cluster from the disk of one master.

use std::time::Duration;

use api::masters::MemberRole;
use protocol::UnixTime;

use super::group::{Group, blank, disk_id};
use super::host::address;
use crate::replication::{Identity, Recovered};
use crate::{ClusterId, MemberId, RegistryMigrations};

/// Crashes all masters, and recovers the cluster on the disk of one of them.
fn recover(group: &mut Group, survivor: u64) {
    (1..=3).for_each(|id| group.crash(id));
    let id = MemberId(survivor);
    let state = group.disks.borrow()[&id].recovered().into_newest_state(RegistryMigrations::NONE).unwrap();
    let cluster = state.cluster.map(|old| old.successor(UnixTime(0)));
    let masters = (1..=3).map(|id| (MemberId(id), address(id))).collect();
    group.wipe(
        survivor,
        Recovered::rebuilt(state, Identity { id, disk: disk_id(survivor, 2), cluster }, &masters),
    );
}

#[test]
fn survivor_retains_acknowledged_changes_and_empty_masters_become_voters() {
    for seed in 0..5 {
        let mut group = Group::new(seed, 3, 0, Duration::from_millis(50));
        let leader = group.await_leader(&[]);
        let survivor = 1 + leader % 3;
        // Without the third master, the survivor is a part of each majority.
        group.crash(1 + survivor % 3);
        group.run(3);
        assert!(!group.ledger.borrow().acknowledged.is_empty());
        recover(&mut group, survivor);
        group.restart(survivor);
        assert_eq!(group.await_leader(&[]), survivor);
        for id in (1..=3).filter(|id| *id != survivor) {
            group.wipe(id, blank(id, 2));
            group.restart(id);
        }
        group.assert_settled(&[1, 2, 3]);
        assert!(
            group.replica(survivor).status().masters.iter().all(|master| master.role != MemberRole::Learner)
        );
        group.crash(survivor);
        group.await_leader(&[survivor]);
    }
}

#[test]
fn old_majority_stops_when_it_meets_the_recovered_master() {
    for seed in 0..5 {
        let mut group = Group::new(seed, 3, 0, Duration::ZERO);
        group.settle();
        recover(&mut group, 1);
        group.restart(2);
        group.restart(3);
        group.await_leader(&[1]);
        group.run(5);
        group.restart(1);
        group.run(10);
        for id in [2, 3] {
            assert!(group.ledger.borrow().ended[&MemberId(id)].0.contains("recovered without this master"));
        }
        assert_eq!(group.leader(), Some(1));
    }
}

#[test]
fn later_recovery_supersedes_earlier_ones_of_the_same_cluster_only() {
    let original = ClusterId(protocol::Uuid::from_random(u128::MAX));
    let first = original.successor(UnixTime(5_000_000));
    let second = original.successor(UnixTime(6_000_000));
    assert!(!original.is_recovered() && first.supersedes(original) && second.supersedes(first));
    assert!(!first.supersedes(first) && !original.supersedes(first));
    assert!(second.successor(UnixTime(0)).supersedes(second), "a clock that is behind does no harm");
    assert!(!second.supersedes(ClusterId(protocol::Uuid::from_random(1))));
}
