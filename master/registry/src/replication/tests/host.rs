//! The host of a simulated replica: its shell, its disk and its master machine.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use libactor::detect::LeaderAnnouncement;
use libactor::sim::{Context, Host, Incarnation};
use libactor::{Machine, Pid, Random, Time};
use protocol::AgentId;

use super::disk::{Disk, Done};
use super::ledger::CommitLedger;
use crate::MemberId;
use crate::replication::{
    Body, Input, Leadership, MembersRequest, NAME, Output, Parcel, Replica, ReplicaConfig, ReplicaResponse,
    RequestId,
};

/// Messages between the simulated processes.
#[derive(Clone)]
pub(super) enum SimMessage {
    Parcel(Parcel),
    Watch,
    YieldLeadership,
    LeaderStatus(LeaderAnnouncement),
    Request(MembersRequest),
    Respond(ReplicaResponse),
}

/// Short, because the trace is hashed.
impl fmt::Debug for SimMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SimMessage::YieldLeadership => f.write_str("yield"),
            SimMessage::Parcel(parcel) => match &parcel.body {
                Body::Raft(messages) => {
                    f.write_str("raft")?;
                    for message in messages {
                        let index = message.index;
                        let entries = message.entries.len();
                        write!(f, " {}:{}:{index}+{entries}", message.kind, message.term)?;
                        write!(f, "c{}{}", message.commit, if message.reject { "!" } else { "" })?;
                    }
                    Ok(())
                }
                Body::Piece { index, offset, total, .. } => write!(f, "piece {index} {offset}/{total}"),
                other => write!(f, "{other:?}"),
            },
            SimMessage::Watch => f.write_str("watch"),
            SimMessage::LeaderStatus(announcement) => write!(f, "{announcement:?}"),
            SimMessage::Request(request) => write!(f, "{request:?}"),
            SimMessage::Respond(ReplicaResponse::Registry(state)) => {
                write!(f, "registry of {}", state.gone.len())
            }
            SimMessage::Respond(response) => write!(f, "{response:?}"),
        }
    }
}

/// Disks by member; they survive the processes.
pub(super) type Disks = Rc<RefCell<BTreeMap<MemberId, Disk>>>;

pub(super) struct ReplicaHost {
    pub(super) replica: Replica,
    disks: Disks,
    ledger: Rc<RefCell<CommitLedger>>,
    id: MemberId,
    random: Random,
    leading_term: Option<u64>,
    propose_at: Option<Time>,
    /// Maximum time between two proposals; zero for no proposals.
    pub(super) pace: Duration,
    pub(super) piece_bytes: usize,
    requests: BTreeMap<RequestId, (Pid, BTreeSet<AgentId>)>,
    next_request_id: u64,
    out: Vec<Output>,
    pub(super) standing: Leadership,
    applied: u64,
}

/// Returns the address of a member.
pub(super) fn pid(id: u64) -> Pid {
    Pid::new(NAME, SocketAddr::from(([10, 0, 0, id as u8], 5050)))
}

pub(super) fn address(id: u64) -> String {
    pid(id).address().to_string()
}

pub(super) fn config(id: u64) -> ReplicaConfig {
    let master = Pid::new("master", pid(id).address());
    ReplicaConfig {
        tick: Duration::from_millis(250),
        snapshot_entries: 60,
        kept_entries: 20,
        ..ReplicaConfig::new(pid(id), master)
    }
}

impl ReplicaHost {
    pub(super) fn new(
        config: ReplicaConfig,
        id: MemberId,
        incarnation: Incarnation,
        disks: Disks,
        ledger: Rc<RefCell<CommitLedger>>,
        pace: Duration,
    ) -> Self {
        let recovered = {
            let mut disks = disks.borrow_mut();
            let disk = disks.get_mut(&id).expect("a master has a disk");
            disk.crash();
            disk.recovered()
        };
        ledger.borrow_mut().crashed(id);
        let replica = Replica::new(config, recovered, incarnation.seed, incarnation.started_at);
        Self {
            applied: replica.applied(),
            replica,
            disks,
            ledger,
            id,
            random: Random::new(incarnation.seed ^ 1),
            leading_term: None,
            propose_at: None,
            pace,
            piece_bytes: 300,
            requests: BTreeMap::new(),
            next_request_id: 0,
            out: Vec::new(),
            standing: Leadership::Leaderless,
        }
    }

    fn tell(&mut self, now: Time, input: Input, cx: &mut Context<SimMessage>) {
        self.replica.handle(now, input, &mut self.out);
        self.execute(now, cx);
    }

    fn execute(&mut self, now: Time, cx: &mut Context<SimMessage>) {
        while !self.out.is_empty() {
            for output in std::mem::take(&mut self.out) {
                self.one(now, output, cx);
            }
        }
        if self.replica.applied() != self.applied && !self.replica.ended() {
            self.applied = self.replica.applied();
            if self.applied.is_multiple_of(32) {
                self.ledger.borrow_mut().applied(&self.replica);
            }
        }
    }

    fn one(&mut self, now: Time, output: Output, cx: &mut Context<SimMessage>) {
        let mut disks = self.disks.borrow_mut();
        let disk = disks.get_mut(&self.id).expect("a master has a disk");
        let mut ledger = self.ledger.borrow_mut();
        match output {
            Output::Send { to, parcel } => cx.send(&to, SimMessage::Parcel(parcel)),
            Output::Link { pid } => cx.link(&pid),
            Output::Unlink { pid } => cx.unlink(&pid),
            Output::Resolve { id, address } => {
                let pid = address.parse().ok().map(|address| Pid::new(NAME, address));
                self.replica.handle(now, Input::Resolved { id, pid }, &mut self.out);
            }
            Output::Persist(persist) => disk.persist(now, persist),
            Output::SaveSnapshot(snapshot) => disk.save(now, snapshot),
            Output::Superseded { .. } => {}
            Output::Compact { before } => disk.compact(now, before),
            Output::SendPiece { to, mut parcel, index, offset } => {
                if let Some((total, bytes)) = disk.piece(index, offset, self.piece_bytes) {
                    parcel.body = Body::Piece { index, offset, total, bytes };
                    cx.send(&to, SimMessage::Parcel(parcel));
                }
            }
            Output::Lead { term, state } => {
                ledger.leads(self.id, term, &state);
                self.leading_term = Some(term);
                self.propose_at = (!self.pace.is_zero()).then_some(now);
                cx.note(format!("leads in {term}"));
            }
            Output::Deposed { term } => {
                assert_eq!(self.leading_term.take(), Some(term), "the lead that ends is the one that began");
                ledger.deposed(self.id, term);
                self.propose_at = None;
                cx.note(format!("is deposed in {term}"));
            }
            Output::Committed { term, operations } => ledger.committed(self.id, term, &operations),
            Output::Rejected { reason, .. } => panic!("rejected: {reason}"),
            Output::LeadershipChanged(standing) => {
                assert_eq!(standing == Leadership::Leading, self.leading_term.is_some());
                self.standing = standing;
            }
            Output::AnnounceLeader { to, announcement } => {
                cx.send(&to, SimMessage::LeaderStatus(announcement))
            }
            Output::Respond { request_id, response } => {
                let (from, least) =
                    self.requests.remove(&request_id).expect("each question is answered once");
                if let ReplicaResponse::Registry(state) = &response {
                    ledger.read(state, &least);
                }
                cx.send(&from, SimMessage::Respond(response));
            }
            Output::End { message, failed } => {
                cx.note(format!("ends: {message}"));
                ledger.crashed(self.id);
                ledger.ended.insert(self.id, (message, failed));
                cx.exit(i32::from(failed));
            }
        }
    }
}

impl Host for ReplicaHost {
    type Message = SimMessage;

    fn start(&mut self, _now: Time, _me: &Pid, _cx: &mut Context<SimMessage>) {}

    fn message(&mut self, now: Time, from: Pid, message: SimMessage, cx: &mut Context<SimMessage>) {
        let input = match message {
            SimMessage::Parcel(parcel) => Input::Peer { from, parcel },
            SimMessage::YieldLeadership => Input::YieldLeadership { term: self.replica.status().term },
            SimMessage::Watch => Input::Watch { from },
            SimMessage::Request(request) => {
                self.next_request_id += 1;
                let request_id = RequestId(self.next_request_id);
                let least = match request {
                    MembersRequest::Registry => self.ledger.borrow().acknowledged.clone(),
                    _ => BTreeSet::new(),
                };
                self.requests.insert(request_id, (from, least));
                Input::Request { request_id, request }
            }
            SimMessage::LeaderStatus(_) | SimMessage::Respond(_) => return,
        };
        self.tell(now, input, cx);
    }

    fn exited(&mut self, now: Time, pid: Pid, cx: &mut Context<SimMessage>) {
        self.tell(now, Input::Exited { pid }, cx);
    }

    fn deadline(&self) -> Option<Time> {
        let disk = self.disks.borrow().get(&self.id).and_then(Disk::deadline);
        self.replica.deadline().into_iter().chain(disk).chain(self.propose_at).min()
    }

    fn tick(&mut self, now: Time, cx: &mut Context<SimMessage>) {
        let done = self.disks.borrow_mut().get_mut(&self.id).map(|disk| disk.done(now)).unwrap_or_default();
        for done in done {
            let input = match done {
                Done::Persisted(number) => Input::Persisted { number },
                Done::Saved(index, bytes) => Input::SnapshotSaved { index, bytes },
            };
            self.tell(now, input, cx);
        }
        if let Some(term) = self.leading_term
            && self.propose_at.is_some_and(|at| at <= now)
        {
            let many = 1 + self.random.below(5);
            let operations = (0..many).map(|_| self.ledger.borrow_mut().propose(self.id, term)).collect();
            self.propose_at = Some(now + self.pace * (1 + self.random.below(100) as u32) / 100);
            self.tell(now, Input::Propose { term, operations }, cx);
        }
        if self.replica.deadline().is_some_and(|at| at <= now) {
            self.replica.tick(now, &mut self.out);
            self.execute(now, cx);
        }
    }

    fn check(&self) {
        self.replica.check();
    }
}
