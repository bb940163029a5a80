use std::thread;

use super::*;
use crate::fake::{FakeMaster, client, member};
use crate::status::tests::{cluster, member as member_status, status};

const LONG: Duration = Duration::from_secs(20);

fn remove(id: u64) -> Change {
    Change::Remove { id: MemberId(id) }
}

fn run(masters: &[FakeMaster], change: Change) -> Result<(), String> {
    let client = client(&[&masters.last().unwrap().address], LONG);
    client.change_members(&change, LONG, Until::Done, |_| {}).map_err(|error| error.to_string())
}

/// Makes all masters report another leader.
fn elect(masters: &[FakeMaster], id: u64, term: u64) {
    for master in masters {
        master.elect(id, term);
    }
}

#[test]
fn changes_are_requested_from_the_leader() {
    let masters = FakeMaster::start_cluster(3);
    masters[0].respond(&[(200, "")]);
    masters[1].respond(&[(409, "master 2 was asked")]);
    masters[2].respond(&[(409, "master 3 was asked")]);
    assert_eq!(run(&masters, remove(3)), Ok(()));
    masters[0].respond(&[(409, "there is no master 9")]);
    assert_eq!(run(&masters, remove(9)), Err("there is no master 9".into()));
}

#[test]
fn a_change_continues_with_the_next_leader_after_a_failover() {
    let masters = FakeMaster::start_cluster(3);
    // The first leader does not respond, and stops.
    masters[1].respond(&[(200, "")]);
    let done = thread::scope(|scope| {
        scope.spawn(|| {
            masters[0].wait_for_request();
            elect(&masters, 2, 2);
            masters[0].stop();
        });
        run(&masters, remove(3))
    });
    assert_eq!(done, Ok(()));
}

#[test]
fn changes_that_the_lost_leader_completed_are_not_repeated() {
    let masters = FakeMaster::start_cluster(2);
    masters[0].respond(&[(503, "No leader elected")]);
    masters[1].respond(&[(409, "there is no master 9")]);
    // Master 9 is not a member any more when the status is read for the second time.
    assert_eq!(run(&masters, remove(9)), Ok(()));
    elect(&masters, 2, 2);
    assert_eq!(run(&masters, Change::Transfer { to: None }), Err("there is no master 9".into()));
}

#[test]
fn masters_that_do_not_lead_leave_the_change_to_the_leader() {
    let masters = FakeMaster::start_cluster(2);
    // The first master has just transferred the leadership, and the second one must still execute the change.
    masters[0].respond(&[(307, "")]);
    masters[1].respond(&[(409, "there is no master 9")]);
    let done = thread::scope(|scope| {
        scope.spawn(|| {
            masters[0].wait_for_request();
            elect(&masters, 2, 2);
        });
        run(&masters, remove(9))
    });
    assert_eq!(done, Err("there is no master 9".into()));
}

#[test]
fn clusters_without_a_reachable_master_are_reported() {
    let masters = FakeMaster::start_cluster(1);
    masters[0].stop();
    let error = run(&masters, remove(1)).unwrap_err();
    assert!(error.contains(&format!("no master answers ({}: ", masters[0].address)), "{error}");
}

#[test]
fn waiting_can_end_when_the_new_master_is_a_member() {
    let masters = FakeMaster::start_cluster(1);
    {
        let mut state = masters[0].state.lock().unwrap();
        state.status.masters.push(member(2, "b..invalid:5050", MemberRole::Learner));
        state.status.change = Some("adding master 2 at b..invalid:5050".into());
    }
    let client = client(&[&masters[0].address], LONG);
    let add = Change::Add { id: MemberId(2), address: "b..invalid:5050".into() };
    client.change_members(&add, LONG, Until::Started, |_| {}).unwrap();
}

#[test]
fn an_interrupted_replacement_keeps_the_new_disk() {
    let id = MemberId(3);
    let address = "host3:5050".to_owned();
    let replace = Change::Replace { old: id, new: id, address: address.clone() };
    let add = Change::Add { id, address };
    for (role, answers, expected) in [
        (Some(MemberRole::Follower), false, Some(&replace)),
        (None, false, Some(&replace)),
        (Some(MemberRole::Learner), false, Some(&add)),
        (Some(MemberRole::Learner), true, Some(&add)),
        (Some(MemberRole::Follower), true, None),
    ] {
        let members: Vec<_> = role.map(|role| member_status(3, role, None, None)).into_iter().collect();
        let ids = if answers { vec![1, 3] } else { vec![1] };
        let cluster = cluster(ids.into_iter().map(|id| status(id, 1, Some(1), 1, members.clone())));
        let remaining = remaining_change(&cluster, &replace, Some(MemberId(1)));
        assert_eq!(remaining.as_ref(), expected, "{role:?} {answers}");
    }
}

#[test]
fn changes_are_requested_as_the_masters_expect_them() {
    let address = || "host:5050".to_owned();
    let add = Change::Add { id: MemberId(4), address: address() };
    let replace = Change::Replace { old: MemberId(1), new: MemberId(4), address: address() };
    for (change, path, body) in [
        (add, "/masters/add", r#"{"id":4,"address":"host:5050"}"#),
        (remove(1), "/masters/remove", r#"{"id":1}"#),
        (replace, "/masters/replace", r#"{"old":1,"new":4,"address":"host:5050"}"#),
        (Change::Transfer { to: None }, "/masters/transfer", r#"{"to":null}"#),
    ] {
        let request = change.request(None);
        assert_eq!(request.target, path);
        assert_eq!(request.body.unwrap(), body.as_bytes());
    }
}
