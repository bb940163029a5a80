//! Membership changes without any other proposals.

use std::time::Duration;

use api::masters::MemberRole;

use super::group::{Group, blank};
use super::host::address;
use crate::MemberId;
use crate::replication::{MembersRequest, ReplicaResponse};

/// Interval between proposals: there are none.
const NEVER: Duration = Duration::ZERO;

/// Returns the voters according to a master.
fn voters(group: &Group, id: u64) -> Vec<u64> {
    let masters = group.replica(id).status().masters;
    masters.iter().filter(|master| master.role != MemberRole::Learner).map(|master| master.id.0).collect()
}

#[test]
fn new_master_joins_after_a_snapshot_without_further_entries() {
    for seed in 0..4 {
        let mut group = Group::new(seed, 3, 1, NEVER);
        let leader = group.await_leader(&[]);
        group.run(5);
        let add = MembersRequest::Add { id: MemberId(4), address: address(4) };
        let response = group.response(leader, add);
        assert!(matches!(response, ReplicaResponse::Done), "seed {seed}: {response:?}");
        group.run(1);
        (1..=4).for_each(|id| assert_eq!(voters(&group, id), [1, 2, 3, 4], "seed {seed}"));
    }
}

#[test]
fn new_master_that_never_starts_can_be_removed() {
    let mut group = Group::new(1, 3, 0, NEVER);
    let leader = group.await_leader(&[]);
    group.run(5);
    let add = MembersRequest::Add { id: MemberId(9), address: address(9) };
    let adds = group.send_request(leader, add);
    group.run(10);
    assert!(group.responses(&adds).is_empty(), "it is waited for");
    let other = group.response(leader, MembersRequest::Remove { id: MemberId(1 + leader % 3) });
    assert!(matches!(&other, ReplicaResponse::Rejected(why) if why.contains("in progress")), "{other:?}");
    let learner = group.replica(leader).status().masters.pop().expect("there are members");
    assert_eq!((learner.id, learner.role), (MemberId(9), MemberRole::Learner));
    let removed = group.response(leader, MembersRequest::Remove { id: MemberId(9) });
    assert!(matches!(removed, ReplicaResponse::Done), "{removed:?}");
    let response = group.await_response(&adds, 1);
    assert!(matches!(&response, ReplicaResponse::Rejected(why) if why.contains("removed")), "{response:?}");
    group.run(1);
    (1..=3).for_each(|id| assert_eq!(group.replica(id).status().masters.len(), 3));
}

#[test]
fn new_disk_ignores_the_removal_of_the_old_one() {
    for seed in 0..4 {
        let mut group = Group::new(seed, 3, 0, NEVER);
        let leader = group.await_leader(&[]);
        group.run(5);
        let lost = 1 + leader % 3;
        group.crash(lost);
        group.wipe(lost, blank(lost, 2));
        // Waits until it counts as not responding.
        group.run(6);
        let id = MemberId(lost);
        let address = address(lost);
        let replaces =
            group.send_request(leader, MembersRequest::Replace { old: id, new: id, address, disk: None });
        group.run(2);
        group.restart(lost);
        let response = group.await_response(&replaces, 60);
        assert!(matches!(response, ReplicaResponse::Done), "seed {seed}: {response:?}");
        group.run(1);
        (1..=3).for_each(|id| assert_eq!(voters(&group, id), [1, 2, 3], "seed {seed}"));
    }
}
