//! Several simulated replicas, and operations on them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use libactor::detect::LeaderAnnouncement;
use libactor::sim::{Context, Fault, Host, Network, SimEvent, Simulation};
use libactor::{Pid, Time};
use protocol::Uuid;

use super::disk::Disk;
use super::host::{Disks, ReplicaHost, SimMessage, address, config, pid};
use super::ledger::CommitLedger;
use crate::replication::{
    HardState, Identity, Leadership, MembersRequest, Recovered, Replica, ReplicaConfig, ReplicaResponse,
    Snapshot,
};
use crate::{DiskId, MemberId};

/// A simulated operator that collects the responses to its requests.
#[derive(Default)]
pub(super) struct Operator {
    pub(super) responses: Vec<ReplicaResponse>,
    requests: Vec<(Time, Pid, SimMessage)>,
}

impl Host for Operator {
    type Message = SimMessage;
    fn start(&mut self, _now: Time, _me: &Pid, _cx: &mut Context<SimMessage>) {}
    fn message(&mut self, _now: Time, _from: Pid, message: SimMessage, _cx: &mut Context<SimMessage>) {
        if let SimMessage::Respond(response) = message {
            self.responses.push(response);
        }
    }
    fn exited(&mut self, _now: Time, _pid: Pid, _cx: &mut Context<SimMessage>) {}
    fn deadline(&self) -> Option<Time> {
        self.requests.first().map(|(at, ..)| *at)
    }
    fn tick(&mut self, now: Time, cx: &mut Context<SimMessage>) {
        while self.requests.first().is_some_and(|(at, ..)| *at <= now) {
            let (_, to, request) = self.requests.remove(0);
            cx.send(&to, request);
        }
    }
}

#[derive(Default)]
struct Watcher {
    of: Vec<Pid>,
    received: BTreeMap<Pid, LeaderAnnouncement>,
}

impl Host for Watcher {
    type Message = SimMessage;
    fn start(&mut self, _now: Time, _me: &Pid, cx: &mut Context<SimMessage>) {
        self.of.iter().for_each(|pid| cx.send(pid, SimMessage::Watch));
    }
    fn message(&mut self, _now: Time, from: Pid, message: SimMessage, _cx: &mut Context<SimMessage>) {
        if let SimMessage::LeaderStatus(announcement) = message {
            self.received.insert(from, announcement);
        }
    }
    fn exited(&mut self, _now: Time, _pid: Pid, _cx: &mut Context<SimMessage>) {}
    fn deadline(&self) -> Option<Time> {
        None
    }
    fn tick(&mut self, _now: Time, _cx: &mut Context<SimMessage>) {}
}

pub(super) struct Group {
    pub(super) sim: Simulation<SimMessage>,
    pub(super) disks: Disks,
    pub(super) ledger: Rc<RefCell<CommitLedger>>,
    seed: u64,
    operators: u16,
}

pub(super) fn machine(id: u64) -> IpAddr {
    pid(id).address().ip()
}

pub(super) fn disk_id(id: u64, number: u64) -> DiskId {
    DiskId(Uuid::from_random(u128::from(number) << 96 | u128::from(id)))
}

impl Group {
    /// Creates a cluster with masters 1 to `founders`, and further masters that have not joined it.
    pub(super) fn new(seed: u64, founders: u64, newcomers: u64, pace: Duration) -> Self {
        Self::with(seed, founders, newcomers, pace, config)
    }

    pub(super) fn with(
        seed: u64,
        founders: u64,
        newcomers: u64,
        pace: Duration,
        config: impl Fn(u64) -> ReplicaConfig,
    ) -> Self {
        let mut group = Self {
            sim: Simulation::new(seed, Network::default()),
            disks: Disks::default(),
            ledger: Rc::default(),
            seed,
            operators: 0,
        };
        let lines = std::env::var("MESETA_SIM_LINES").ok().and_then(|lines| lines.parse().ok());
        group.sim.keep_trace_lines(lines.unwrap_or(0));
        let ledger = group.ledger.clone();
        group.sim.observe(Box::new(move |_, seen| {
            if let SimEvent::Ended { process } = seen {
                ledger.borrow_mut().gone(*process);
            }
        }));
        let masters: BTreeMap<_, _> = (1..=founders).map(|id| (MemberId(id), address(id))).collect();
        for id in 1..=founders + newcomers {
            let member = MemberId(id);
            let recovered = if id <= founders {
                Recovered::founders(member, disk_id(id, 1), &masters)
            } else {
                Recovered::newcomer(member, disk_id(id, 1), None)
            };
            group.insert(id, recovered, config(id), pace);
        }
        group
    }

    pub(super) fn insert(&mut self, id: u64, recovered: Recovered, config: ReplicaConfig, pace: Duration) {
        let member = MemberId(id);
        self.disks.borrow_mut().insert(member, Disk::new(recovered, self.seed ^ id));
        let disks = self.disks.clone();
        let ledger = self.ledger.clone();
        let factory = move |incarnation| {
            let host =
                ReplicaHost::new(config.clone(), member, incarnation, disks.clone(), ledger.clone(), pace);
            Box::new(host) as Box<dyn Host<Message = SimMessage>>
        };
        self.sim.add(&pid(id), Box::new(factory));
    }

    /// Adds a master at another address, with a disk that the group does not manage.
    pub(super) fn insert_at(&mut self, at: Pid, id: u64, recovered: Recovered, config: ReplicaConfig) {
        let member = MemberId(id);
        let disks = Disks::default();
        disks.borrow_mut().insert(member, Disk::new(recovered, self.seed ^ id));
        let ledger = self.ledger.clone();
        let factory = move |incarnation| {
            let disks = disks.clone();
            let ledger = ledger.clone();
            let host = ReplicaHost::new(config.clone(), member, incarnation, disks, ledger, Duration::ZERO);
            Box::new(host) as Box<dyn Host<Message = SimMessage>>
        };
        self.sim.add(&at, Box::new(factory));
    }

    /// Adds an actor that subscribes to announcements of the leader.
    pub(super) fn watch(&mut self, of: &[u64]) -> Pid {
        self.operators += 1;
        let me = Pid::new("watcher", SocketAddr::from(([10, 0, 1, 1], 1000 + self.operators)));
        let of: Vec<Pid> = of.iter().map(|id| pid(*id)).collect();
        let watcher = move |_| {
            Box::new(Watcher { of: of.clone(), ..Watcher::default() }) as Box<dyn Host<Message = SimMessage>>
        };
        self.sim.add(&me, Box::new(watcher));
        me
    }

    /// Returns the subscriber's latest announcement from each master.
    pub(super) fn received(&self, watcher: &Pid) -> BTreeMap<Pid, LeaderAnnouncement> {
        self.sim.host::<Watcher>(watcher).expect("watchers live").received.clone()
    }

    pub(super) fn host(&self, id: u64) -> Option<&ReplicaHost> {
        self.sim.host::<ReplicaHost>(&pid(id))
    }

    pub(super) fn replica(&self, id: u64) -> &Replica {
        &self.host(id).expect("the master lives").replica
    }

    pub(super) fn run(&mut self, seconds: u64) {
        self.sim.run_for(Duration::from_secs(seconds));
    }

    /// Returns the leader according to the ledger.
    pub(super) fn leader(&self) -> Option<u64> {
        self.ledger.borrow().leading().map(|(id, _)| id.0)
    }

    /// Runs until a master outside of this list leads.
    pub(super) fn await_leader(&mut self, not: &[u64]) -> u64 {
        for _ in 0..600 {
            if let Some(leader) = self.leader().filter(|id| !not.contains(id)) {
                return leader;
            }
            self.sim.run_for(Duration::from_millis(100));
        }
        panic!("nobody leads but {not:?}");
    }

    pub(super) fn crash(&mut self, id: u64) {
        self.sim.inject(Fault::Crash { process: pid(id).address() });
    }

    pub(super) fn restart(&mut self, id: u64) {
        self.sim.inject(Fault::Restart { process: pid(id).address() });
    }

    pub(super) fn pause(&mut self, id: u64) {
        self.sim.inject(Fault::Pause { process: pid(id).address() });
    }

    pub(super) fn resume(&mut self, id: u64) {
        self.sim.inject(Fault::Resume { process: pid(id).address() });
    }

    /// Blocks all messages between the two groups.
    pub(super) fn part(&mut self, these: &[u64], those: &[u64]) {
        for (a, b) in these.iter().flat_map(|a| those.iter().map(move |b| (*a, *b))) {
            self.sim.inject(Fault::Block { from: machine(a), to: machine(b) });
            self.sim.inject(Fault::Block { from: machine(b), to: machine(a) });
        }
    }

    pub(super) fn heal(&mut self, these: &[u64], those: &[u64]) {
        for (a, b) in these.iter().flat_map(|a| those.iter().map(move |b| (*a, *b))) {
            self.sim.inject(Fault::Unblock { from: machine(a), to: machine(b) });
            self.sim.inject(Fault::Unblock { from: machine(b), to: machine(a) });
        }
    }

    /// Sends a request to a master and returns the operator's pid, for [`Group::await_answer`].
    pub(super) fn send_request(&mut self, id: u64, request: MembersRequest) -> Pid {
        let at = self.sim.now();
        self.request_at(&[(at, id, request)])
    }

    pub(super) fn request_at(&mut self, requests: &[(Time, u64, MembersRequest)]) -> Pid {
        let messages =
            requests.iter().map(|(at, id, request)| (*at, pid(*id), SimMessage::Request(request.clone())));
        self.send_at(messages.collect())
    }

    pub(super) fn ask_to_yield(&mut self, id: u64) {
        self.send_at(vec![(self.sim.now(), pid(id), SimMessage::YieldLeadership)]);
    }

    fn send_at(&mut self, requests: Vec<(Time, Pid, SimMessage)>) -> Pid {
        self.operators += 1;
        let me = Pid::new("operator", SocketAddr::from(([10, 0, 1, 1], 1000 + self.operators)));
        let operator = move |_| {
            Box::new(Operator { responses: Vec::new(), requests: requests.clone() })
                as Box<dyn Host<Message = SimMessage>>
        };
        self.sim.add(&me, Box::new(operator));
        me
    }

    pub(super) fn responses(&self, operator: &Pid) -> &[ReplicaResponse] {
        &self.sim.host::<Operator>(operator).expect("operators live").responses
    }

    pub(super) fn await_response(&mut self, operator: &Pid, seconds: u64) -> ReplicaResponse {
        for _ in 0..seconds * 10 {
            if let Some(response) = self.responses(operator).first() {
                return response.clone();
            }
            self.sim.run_for(Duration::from_millis(100));
        }
        panic!("no answer within {seconds} s");
    }

    /// Sends a request and waits for the response.
    pub(super) fn response(&mut self, id: u64, request: MembersRequest) -> ReplicaResponse {
        let operator = self.send_request(id, request);
        self.await_response(&operator, 120)
    }

    /// Replaces the content of a master's disk.
    pub(super) fn wipe(&mut self, id: u64, recovered: Recovered) {
        self.disks.borrow_mut().insert(MemberId(id), Disk::new(recovered, self.seed ^ id));
    }

    /// Asserts that the cluster works and has exactly these members.
    pub(super) fn assert_settled(&mut self, members: &[u64]) {
        assert_eq!(self.settle(), members);
    }

    /// Waits until all members follow the same leader and have the same registry. Returns the members.
    pub(super) fn settle(&mut self) -> Vec<u64> {
        let leader = self.await_leader(&[]);
        let before = self.replica(leader).applied();
        self.run(20);
        let leader = self.await_leader(&[]);
        let state = self.replica(leader).state().clone();
        let members: Vec<u64> = state.masters.keys().map(|id| id.0).collect();
        let busy = self.host(leader).is_some_and(|host| !host.pace.is_zero());
        assert!(!busy || self.replica(leader).applied() > before, "it goes on");
        let newest = self.replica(leader).applied();
        for id in &members {
            let host = self
                .host(*id)
                .unwrap_or_else(|| panic!("master {id} lives: {:?}", self.ledger.borrow().ended));
            let follows = Leadership::Following { leader: Pid::new("master", pid(leader).address()) };
            let expected = if *id == leader { Leadership::Leading } else { follows };
            assert_eq!(host.standing, expected, "of master {id}");
            // Entries that were proposed within the last few seconds may not be applied everywhere.
            let under_way = 20 + Duration::from_secs(6).as_millis() / host.pace.as_millis().max(1000 / 50);
            let applied = host.replica.applied();
            assert!(
                u128::from(newest.saturating_sub(applied)) <= under_way,
                "master {id} has {applied} of {newest}"
            );
            assert_eq!(host.replica.state().cluster, state.cluster);
            assert!(state.masters[&MemberId(*id)].disk.is_some(), "master {id} is known by its disk");
        }
        let lost: Vec<_> = self
            .ledger
            .borrow()
            .acknowledged
            .iter()
            .filter(|id| !state.gone.contains_key(id))
            .cloned()
            .collect();
        assert!(lost.is_empty(), "lost: {lost:?}");
        members
    }
}

/// Prints the trace of a failed run; `MESETA_SIM_LINES` limits its length.
impl Drop for Group {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for line in self.sim.trace().lines() {
                eprintln!("{line}");
            }
        }
    }
}

/// Returns an empty disk with an id of its own.
pub(super) fn blank(id: u64, disk: u64) -> Recovered {
    Recovered {
        identity: Identity { id: MemberId(id), disk: disk_id(id, disk), cluster: None },
        hard_state: HardState::default(),
        snapshot: Snapshot::default(),
        snapshot_bytes: 0,
        entries: Vec::new(),
    }
}
