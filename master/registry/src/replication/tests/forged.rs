//! Messages that an unauthenticated client sends in the name of a master.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use libactor::sim::{Context, Host};
use libactor::{Pid, Time};

use super::group::{Group, disk_id};
use super::host::{SimMessage, pid};
use crate::replication::message::RaftMessage;
use crate::replication::{Body, NAME, Parcel};
use crate::{ClusterId, MemberId};

const PACE: Duration = Duration::from_millis(200);
/// Raft's kind of a heartbeat.
const HEARTBEAT: i32 = 8;

/// Sends parcels when it starts.
struct Forger(Vec<(Pid, Parcel)>);

impl Host for Forger {
    type Message = SimMessage;
    fn start(&mut self, _now: Time, _me: &Pid, cx: &mut Context<SimMessage>) {
        for (to, parcel) in self.0.drain(..) {
            cx.send(&to, SimMessage::Parcel(parcel));
        }
    }
    fn message(&mut self, _now: Time, _from: Pid, _message: SimMessage, _cx: &mut Context<SimMessage>) {}
    fn exited(&mut self, _now: Time, _pid: Pid, _cx: &mut Context<SimMessage>) {}
    fn deadline(&self) -> Option<Time> {
        None
    }
    fn tick(&mut self, _now: Time, _cx: &mut Context<SimMessage>) {}
}

/// Sends a parcel from an unknown disk to a master.
fn forge(group: &mut Group, port: u16, cluster: Option<ClusterId>, from: u64, to: u64, body: Body) {
    let at = Pid::new(NAME, SocketAddr::from(([10, 0, 2, 1], port)));
    let disk = disk_id(99, 99);
    let parcel = Parcel { cluster, from: MemberId(from), disk, to: MemberId(to), body };
    let sent = vec![(pid(to), parcel)];
    group
        .sim
        .add(&at, Box::new(move |_| Box::new(Forger(sent.clone())) as Box<dyn Host<Message = SimMessage>>));
}

fn heartbeat(from: u64, to: u64, term: u64, commit: u64) -> Body {
    Body::Raft(vec![RaftMessage {
        kind: HEARTBEAT,
        to,
        from,
        term,
        log_term: 0,
        index: 0,
        entries: Vec::new(),
        commit,
        commit_term: 0,
        snapshot: None,
        request_snapshot: 0,
        reject: false,
        reject_hint: 0,
        context: Bytes::new(),
        priority: 0,
    }])
}

#[test]
fn forged_terms_do_not_prevent_elections() {
    for (seed, term) in [(1, 1 << 62), (2, 1 << 63), (3, 1 << 40)] {
        let mut group = Group::new(seed, 3, 0, PACE);
        let leader = group.await_leader(&[]);
        group.run(5);
        let cluster = group.replica(leader).identity().cluster;
        let victim = 1 + leader % 3;
        for port in 1..=3 {
            forge(&mut group, port, cluster, leader, victim, heartbeat(leader, victim, term, 0));
            group.run(4);
        }
        group.run(60);
        group.assert_settled(&[1, 2, 3]);
        assert!(group.replica(leader).term() < 1 << 32, "terms are not used up");
    }
}

#[test]
fn forged_rejections_stop_no_master() {
    let mut group = Group::new(1, 3, 0, PACE);
    let leader = group.await_leader(&[]);
    group.run(5);
    let cluster = group.replica(leader).identity().cluster;
    let mut port = 0;
    for cluster in [None, cluster] {
        for (from, to) in (1..=3).flat_map(|from| (1..=3).map(move |to| (from, to))) {
            port += 1;
            forge(&mut group, port, cluster, from, to, Body::NotWanted { reason: "go away".to_owned() });
        }
    }
    group.run(10);
    group.assert_settled(&[1, 2, 3]);
}

#[test]
fn forged_heartbeats_neither_stop_a_master_nor_replace_the_disk_of_another() {
    let mut group = Group::new(1, 3, 0, PACE);
    let leader = group.await_leader(&[]);
    group.run(5);
    let cluster = group.replica(leader).identity().cluster;
    let other = 1 + leader % 3;
    for port in 1..=12 {
        let term = group.replica(other).term();
        forge(&mut group, port, cluster, leader, other, heartbeat(leader, other, term, 1 << 40));
        forge(&mut group, 100 + port, cluster, other, leader, heartbeat(other, leader, term, 0));
        group.run(1);
    }
    group.assert_settled(&[1, 2, 3]);
}
