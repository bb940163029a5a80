//! Membership changes while masters crash, lose their disks, or are partitioned.

use std::time::Duration;

use libactor::sim::Fault;

use super::disk::Speed;
use super::group::{Group, blank, machine};
use super::host::{address, config, pid};
use crate::MemberId;
use crate::replication::{EntryKind, MembersRequest, Recovered, ReplicaConfig, ReplicaResponse};

const PACE: Duration = Duration::from_millis(200);

fn add(id: u64) -> MembersRequest {
    MembersRequest::Add { id: MemberId(id), address: address(id) }
}

fn remove(id: u64) -> MembersRequest {
    MembersRequest::Remove { id: MemberId(id) }
}

fn replace(old: u64, new: u64) -> MembersRequest {
    MembersRequest::Replace { old: MemberId(old), new: MemberId(new), address: address(new), disk: None }
}

/// Repeats a request to the current leader until it succeeds, as `meseta cluster master` does.
fn request_until_done(group: &mut Group, request: &MembersRequest) {
    for _ in 0..40 {
        let leader = group.await_leader(&[]);
        let operator = group.send_request(leader, request.clone());
        for _ in 0..100 {
            if let Some(response) = group.responses(&operator).first() {
                match response {
                    ReplicaResponse::Done => return,
                    ReplicaResponse::NotLeading { .. } => break,
                    ReplicaResponse::Rejected(why) if why.contains("another change") => break,
                    ReplicaResponse::Rejected(why) if why.contains("respond") => break,
                    other => panic!("{other:?}"),
                }
            }
            group.sim.run_for(Duration::from_millis(100));
        }
        group.run(1);
    }
    panic!("{request:?} is never done");
}

fn run_until(group: &mut Group, done: impl Fn(&Group) -> bool) {
    for _ in 0..60_000 {
        if done(group) {
            return;
        }
        group.sim.run_for(Duration::from_millis(1));
    }
    panic!("it does not come to that within a minute");
}

fn assert_rejected(response: &ReplicaResponse, part: &str) {
    let ReplicaResponse::Rejected(why) = response else { panic!("{response:?}") };
    assert!(why.contains(part), "{why:?} says {part:?}");
}

#[test]
fn cluster_grows_from_one_master_and_shrinks_back() {
    let mut group = Group::new(1, 1, 2, PACE);
    group.await_leader(&[]);
    for id in [2, 3] {
        let response = group.response(1, add(id));
        assert!(matches!(response, ReplicaResponse::Done), "{response:?}");
        let again = group.response(1, add(id));
        assert!(matches!(again, ReplicaResponse::Done), "what is so already is done: {again:?}");
    }
    group.assert_settled(&[1, 2, 3]);
    request_until_done(&mut group, &remove(3));
    request_until_done(&mut group, &remove(1));
    group.assert_settled(&[2]);
    assert_rejected(&group.response(2, remove(2)), "the last one that votes");
    let ended = group.ledger.borrow().ended.clone();
    for id in [1, 3] {
        assert!(!ended[&MemberId(id)].1, "a master that was removed ends well: {ended:?}");
    }
}

#[test]
fn removed_leader_transfers_leadership_first() {
    for seed in 0..5 {
        let mut group = Group::new(seed, 3, 0, PACE);
        let old = group.await_leader(&[]);
        group.run(5);
        let ReplicaResponse::NotLeading { leader: Some(next) } = group.response(old, remove(old)) else {
            panic!("the operator is sent to the new leader")
        };
        let new = group.await_leader(&[old]);
        assert_eq!(next, pid(new), "seed {seed}");
        request_until_done(&mut group, &remove(old));
        group.run(5);
        assert_eq!(group.leader(), Some(new), "seed {seed}: nobody was disturbed");
        let rest: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
        group.assert_settled(&rest);
        let (message, failed) = group.ledger.borrow().ended[&MemberId(old)].clone();
        assert!(!failed && message.contains("was removed"), "{message}");
    }
}

#[test]
fn leadership_is_transferred_on_request() {
    let mut group = Group::new(4, 5, 0, PACE);
    let mut leader = group.await_leader(&[]);
    for to in [Some(1 + leader % 5), None, None] {
        let request = MembersRequest::Transfer { to: to.map(MemberId) };
        let before = group.sim.now();
        let response = group.response(leader, request);
        assert!(matches!(response, ReplicaResponse::Done), "{response:?}");
        let took = group.sim.now().since(before);
        assert!(took < Duration::from_secs(2), "{took:?}: without waiting for an election");
        let next = group.await_leader(&[leader]);
        assert!(to.is_none_or(|to| to == next));
        leader = next;
    }
    let response = group.response(leader, MembersRequest::Transfer { to: Some(MemberId(leader)) });
    assert!(matches!(response, ReplicaResponse::Done), "{response:?}");
    let follower = 1 + leader % 5;
    let response = group.response(follower, MembersRequest::Transfer { to: None });
    assert!(
        matches!(&response, ReplicaResponse::NotLeading { leader: Some(at) } if *at == pid(leader)),
        "{response:?}"
    );
    group.crash(follower);
    group.run(8);
    let response = group.response(leader, MembersRequest::Transfer { to: Some(MemberId(follower)) });
    assert_rejected(&response, "does not respond");
}

/// The leader crashes or is partitioned at various moments of a replacement. The change is then continued or repeated.
#[test]
fn joint_change_survives_the_loss_of_its_leader() {
    for moment in 0..24_u64 {
        let mut group = Group::new(moment, 3, 1, PACE);
        let leader = group.await_leader(&[]);
        group.run(2);
        let old = 1 + leader % 3;
        group.send_request(leader, replace(old, 4));
        group.sim.run_for(Duration::from_millis(12 * moment));
        match moment % 3 {
            0 => {
                group.crash(leader);
                group.run(10);
                group.restart(leader);
            }
            1 => {
                // One side has the old majority; the new majority is split.
                group.part(&[leader, 4], &[old, 1 + old % 3]);
                group.run(15);
                group.heal(&[leader, 4], &[old, 1 + old % 3]);
            }
            _ => {
                group.part(&[leader], &[1, 2, 3, 4]);
                group.run(15);
                group.heal(&[leader], &[1, 2, 3, 4]);
            }
        }
        group.run(5);
        request_until_done(&mut group, &replace(old, 4));
        let mut rest: Vec<u64> = (1..=4).filter(|id| *id != old).collect();
        rest.sort_unstable();
        group.assert_settled(&rest);
    }
}

#[test]
fn lost_disk_is_replaced_under_the_same_number() {
    let mut group = Group::new(2, 3, 0, PACE);
    let leader = group.await_leader(&[]);
    group.run(5);
    let lost = 1 + leader % 3;
    group.crash(lost);
    group.wipe(lost, blank(lost, 2));
    let operator = group.send_request(leader, replace(lost, lost));
    group.run(5);
    group.restart(lost);
    let response = group.await_response(&operator, 60);
    assert!(matches!(response, ReplicaResponse::Done), "{response:?}");
    group.assert_settled(&[1, 2, 3]);
}

#[test]
fn invalid_changes_are_rejected_with_a_reason() {
    let mut group = Group::new(3, 3, 1, Duration::ZERO);
    let leader = group.await_leader(&[]);
    group.run(3);
    let a = 1 + leader % 3;
    let b = 1 + (1 + leader) % 3;
    let at = |id: u64, address: &str| MembersRequest::Add { id: MemberId(id), address: address.to_owned() };
    let table = [
        (remove(9), "there is no master 9; there are 1, 2, 3"),
        (replace(9, 4), "there is no master 9"),
        (MembersRequest::Transfer { to: Some(MemberId(9)) }, "there is no master 9"),
        (at(a, "10.0.0.9:5050"), "is in use"),
        (at(0, "10.0.0.9:5050"), "0 is not the number of a master"),
        (at(4, "10.0.0.9"), "expected host:port"),
        (at(4, ":5050"), "expected host:port"),
        (at(4, &address(a)), "already has the address 10.0.0"),
        (replace(a, b), "already votes"),
    ];
    for (request, part) in table {
        assert_rejected(&group.response(leader, request), part);
    }
    // With one master dead, the other one is needed for a majority.
    group.crash(a);
    group.run(8);
    assert_rejected(&group.response(leader, remove(b)), "there would be no majority");
    request_until_done(&mut group, &remove(a));
    assert_rejected(&group.response(leader, add(a)), "was used before");
    // A new master that never starts stays a learner, the operator gets an error, and other changes are rejected
    // meanwhile.
    let waiting = group.send_request(leader, at(7, "10.0.0.7:5050"));
    group.run(3);
    assert_rejected(&group.response(leader, add(4)), "another change is in progress (adding master 7");
    let status = group.replica(leader).status();
    assert!(status.change.is_some_and(|change| change.contains("waiting for master 7 to catch up")));
    assert_rejected(&group.await_response(&waiting, 4000), "has not caught up");
    request_until_done(&mut group, &remove(7));
    request_until_done(&mut group, &add(4));
    let mut rest = vec![leader, b, 4];
    rest.sort_unstable();
    group.assert_settled(&rest);
}

/// A leader removed the only other master, lost that fact with the unsynced tail of its disk, and then waited forever
/// for the removed master's vote.
#[test]
fn last_master_remembers_the_removal_of_the_others() {
    for seed in 0..8 {
        let mut group = Group::new(seed, 2, 0, Duration::ZERO);
        let leader = group.await_leader(&[]);
        let other = 3 - leader;
        group.run(5);
        if let Some(disk) = group.disks.borrow_mut().get_mut(&MemberId(leader)) {
            let most = Duration::from_millis(300);
            disk.speed = Speed { least: most, most, stalls: 0, stall: most };
        }
        group.send_request(leader, remove(other));
        run_until(&mut group, |group| group.host(other).is_none());
        group.crash(leader);
        group.restart(leader);
        group.assert_settled(&[leader]);
    }
}

/// An operator who repeats a replacement because the response was lost must not remove the new disk.
#[test]
fn repeated_replacement_keeps_the_new_disk() {
    let mut group = Group::new(3, 3, 0, PACE);
    let leader = group.await_leader(&[]);
    group.run(5);
    let lost = 1 + leader % 3;
    group.crash(lost);
    group.wipe(lost, blank(lost, 2));
    group.run(1);
    // The master has become a learner, and the leader that added it crashes.
    let operator = group.send_request(leader, replace(lost, lost));
    let learns = |group: &Group| {
        let masters = &group.replica(leader).state().masters;
        masters.get(&MemberId(lost)).is_some_and(|member| member.disk.is_none())
    };
    run_until(&mut group, learns);
    group.crash(leader);
    group.restart(leader);
    group.restart(lost);
    group.run(10);
    assert!(group.responses(&operator).is_empty());
    request_until_done(&mut group, &replace(lost, lost));
    group.assert_settled(&[1, 2, 3]);
    let known = group.replica(leader).state().masters[&MemberId(lost)].disk;
    let leader = group.await_leader(&[]);
    if leader != lost {
        assert_rejected(&group.response(leader, replace(lost, lost)), "there is nothing to replace");
    }
    group.assert_settled(&[1, 2, 3]);
    assert_eq!(group.replica(leader).state().masters[&MemberId(lost)].disk, known);
}

/// The new disk may already vote when the operator repeats the request, and its master may be silent at that moment.
#[test]
fn repeated_replacement_keeps_the_new_disk_of_a_silent_master() {
    let mut group = Group::new(3, 3, 0, PACE);
    let leader = group.await_leader(&[]);
    group.run(5);
    let lost = 1 + leader % 3;
    let disk = |group: &Group, at: u64| group.replica(at).state().masters[&MemberId(lost)].disk;
    let old = disk(&group, leader).unwrap();
    let id = MemberId(lost);
    let request =
        MembersRequest::Replace { old: id, new: id, address: address(lost), disk: Some(old.short()) };
    group.crash(lost);
    group.wipe(lost, blank(lost, 2));
    // Waits until it counts as not responding.
    group.run(6);
    let operator = group.send_request(leader, request.clone());
    group.run(5);
    group.restart(lost);
    let response = group.await_response(&operator, 60);
    assert!(matches!(response, ReplicaResponse::Done), "{response:?}");
    group.run(5);
    group.crash(lost);
    group.run(30);
    let leader = group.await_leader(&[lost]);
    let new = disk(&group, leader);
    assert!(new.is_some_and(|new| new != old), "{new:?}");
    let response = group.response(leader, request);
    assert!(matches!(response, ReplicaResponse::Done), "{response:?}");
    assert_eq!(disk(&group, leader), new);
    group.restart(lost);
    group.assert_settled(&[1, 2, 3]);
}

/// The log tells a master with a new disk that a master with its number was removed: the one with the old disk.
#[test]
fn master_ignores_the_removal_of_its_previous_disk() {
    let patient = |id| ReplicaConfig { snapshot_entries: 10_000, ..config(id) };
    let mut group = Group::with(4, 3, 0, PACE, patient);
    let leader = group.await_leader(&[]);
    group.run(5);
    let lost = 1 + leader % 3;
    let third = 6 - leader - lost;
    group.crash(lost);
    group.run(1);
    let operator = group.send_request(leader, replace(lost, lost));
    group.run(10);
    assert!(group.responses(&operator).is_empty(), "nobody has come");
    // The new disk starts with a snapshot from before the removal.
    let mut before = group.disks.borrow()[&MemberId(third)].recovered();
    let removed =
        before.entries.iter().position(|entry| entry.kind != EntryKind::Normal).expect("it was let go");
    before.entries.truncate(removed);
    before.hard_state.commit = before.snapshot.position.index;
    group.wipe(lost, Recovered { identity: blank(lost, 2).identity, ..before });
    group.restart(lost);
    assert!(matches!(group.await_response(&operator, 60), ReplicaResponse::Done));
    group.assert_settled(&[1, 2, 3]);
}

/// A master that was offline knows the leader only by its previous disk, and must not ignore it.
#[test]
fn returning_master_follows_a_leader_with_a_new_disk() {
    let mut group = Group::new(5, 5, 0, PACE);
    let leader = group.await_leader(&[]);
    group.run(5);
    let [lost, away, ..] = [1, 2, 3, 4].map(|place| 1 + (leader - 1 + place) % 5);
    group.crash(away);
    group.crash(lost);
    group.wipe(lost, blank(lost, 2));
    group.run(2);
    let operator = group.send_request(leader, replace(lost, lost));
    group.run(5);
    group.restart(lost);
    assert!(matches!(group.await_response(&operator, 60), ReplicaResponse::Done));
    request_until_done(&mut group, &MembersRequest::Transfer { to: Some(MemberId(lost)) });
    group.restart(away);
    group.run(10);
    assert_eq!(group.leader(), Some(lost));
    group.assert_settled(&[1, 2, 3, 4, 5]);
}

/// A leader starts to remove another master, which then becomes the leader itself. That master must not stop as soon as its
/// removal is committed, because the remaining master waits for its vote.
#[test]
fn leader_that_inherits_its_own_removal_runs_until_others_know() {
    let mut inherited = 0;
    for seed in 0..12 {
        let mut group = Group::new(seed, 2, 0, Duration::ZERO);
        let old = group.await_leader(&[]);
        let next = 3 - old;
        group.run(5);
        // The entry is delivered, but the response is lost.
        group.sim.inject(Fault::Block { from: machine(next), to: machine(old) });
        let before = group.replica(next).status().log.last;
        group.send_request(old, remove(next));
        run_until(&mut group, |group| group.replica(next).status().log.last > before);
        group.sim.run_for(Duration::from_millis(100));
        group.crash(old);
        group.sim.inject(Fault::Unblock { from: machine(next), to: machine(old) });
        group.restart(old);
        let mut led = false;
        for _ in 0..3000 {
            group.sim.run_for(Duration::from_millis(2));
            led |= group.host(next).is_some_and(|host| host.replica.status().leader == Some(MemberId(next)));
        }
        inherited += u32::from(led);
        group.run(20);
        group.assert_settled(&[old]);
        assert!(group.host(next).is_none(), "seed {seed}: it has ended");
        let (message, failed) = group.ledger.borrow().ended[&MemberId(next)].clone();
        assert!(!failed && message.contains("was removed"), "{message}");
    }
    assert!(inherited > 2, "{inherited} of them were led by the one that was removed");
}

#[test]
fn leader_can_be_lost_as_soon_as_a_third_master_is_reported_as_added() {
    for seed in 0..10 {
        let mut group = Group::new(seed, 2, 1, PACE);
        let leader = group.await_leader(&[]);
        let operator = group.send_request(leader, add(3));
        run_until(&mut group, |group| !group.responses(&operator).is_empty());
        assert!(matches!(group.responses(&operator), [ReplicaResponse::Done]));
        group.part(&[leader], &[3 - leader, 3]);
        group.crash(leader);
        group.await_leader(&[leader]);
    }
}
