//! Changes of tokens and revoked nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use access::{AccessToken, TokenHash};
use protocol::UnixTime;

use super::group::{Group, disk_id};
use super::host::{address, config};
use crate::replication::{MembersRequest, Recovered, ReplicaConfig, ReplicaResponse};
use crate::{AccessChange, Member, MemberId, Operation, VERSION};

const PACE: Duration = Duration::from_millis(200);

fn create(id: &str) -> MembersRequest {
    let token = AccessToken {
        hash: TokenHash([1; 32]),
        principal: "p".into(),
        role: "agent".into(),
        created: UnixTime(1),
        expires: None,
        remaining_uses: Some(1),
    };
    MembersRequest::ChangeAccess(AccessChange::CreateToken { id: id.into(), token })
}

fn use_token(id: &str) -> MembersRequest {
    MembersRequest::ChangeAccess(AccessChange::UseToken { id: id.into(), at: UnixTime(2) })
}

fn assert_rejected(response: &ReplicaResponse, part: &str) {
    let ReplicaResponse::Rejected(why) = response else { panic!("{response:?}") };
    assert!(why.contains(part), "{why}");
}

#[test]
fn tokens_reach_every_master_and_are_used_once() {
    let mut group = Group::new(3, 3, 0, PACE);
    let leader = group.await_leader(&[]);
    let standby = 1 + leader % 3;
    let response = group.response(standby, create("t"));
    assert!(matches!(response, ReplicaResponse::NotLeading { leader: Some(_) }), "{response:?}");
    assert!(matches!(group.response(leader, create("t")), ReplicaResponse::Done));
    assert_rejected(&group.response(leader, create("t")), "exists already");
    group.run(5);
    for id in 1..=3 {
        assert!(group.replica(id).state().access.tokens.contains_key("t"), "master {id}");
    }
    assert!(matches!(group.response(leader, use_token("t")), ReplicaResponse::Done));
    assert_rejected(&group.response(leader, use_token("t")), "used as often as allowed");
}

#[test]
fn disconnected_leader_answers_requests_for_tokens() {
    let mut group = Group::new(4, 3, 0, PACE);
    let leader = group.await_leader(&[]);
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    group.part(&[leader], &others);
    let response = group.response(leader, create("t"));
    assert!(matches!(response, ReplicaResponse::NotLeading { .. }), "{response:?}");
    group.heal(&[leader], &others);
    group.assert_settled(&[1, 2, 3]);
}

/// Returns a leader of the next release, whose registry lists another master with this version.
fn upgraded_leader_beside(version: u32) -> Group {
    let founders = BTreeMap::from([(MemberId(1), address(1))]);
    let mut recovered = Recovered::founders(MemberId(1), disk_id(1, 1), &founders);
    let other = Member { address: address(2), disk: None, version };
    Arc::make_mut(&mut recovered.snapshot.state).masters.insert(MemberId(2), other);
    let mut group = Group::new(5, 0, 0, PACE);
    group.insert(1, recovered, ReplicaConfig { protocol: VERSION + 1, ..config(1) }, PACE);
    group.await_leader(&[]);
    group
}

#[test]
fn common_version_is_that_of_the_oldest_master() {
    for version in [VERSION, VERSION + 1] {
        assert_eq!(upgraded_leader_beside(version).replica(1).common_version(), version);
    }
}

#[test]
fn operation_that_a_master_lacks_is_rejected_and_the_leader_continues() {
    let mut group = upgraded_leader_beside(VERSION);
    assert_rejected(&group.response(1, create(Operation::NEWER_TOKEN)), "upgrade all masters first");
    group.run(5);
    assert_eq!(group.leader(), Some(1));
}
