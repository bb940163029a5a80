//! Changes of tokens and revoked nodes.

use std::time::Duration;

use access::{AccessToken, TokenHash};
use protocol::UnixTime;

use super::group::Group;
use crate::AccessChange;
use crate::replication::{MembersRequest, ReplicaResponse};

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
