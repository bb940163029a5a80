//! The masters of a simulated cluster: their disks and processes, and the faults that hit the leader.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use libactor::sim::{Fault, FaultPlan, Simulation};
use libactor::{Pid, Random, Time};
use protocol::Uuid;
use registry::replication::{self, Recovered, ReplicaConfig};
use registry::{DiskId, MemberId};

use super::agent::TerminatedProcesses;
use super::disk::{Disk, DiskCounters, DiskProfile};
use super::history::SharedHistory;
use super::invariants::RegistryHistory;
use super::master::{MasterHost, MasterSetup, Standby};
use super::operator::{self, MasterServer, Operator, OperatorSetup};
use super::replica::{ExitedMasters, ReplicaHost, ReplicaSetup};
use super::{Message, RunPhase};

/// Duration of a Raft tick. A long tick keeps the number of events low.
const TICK: Duration = Duration::from_millis(200);
/// Maximum random delay before a terminated master is restarted, in milliseconds.
const RESTART_MS: u64 = 8_000;

/// The masters of a simulated cluster.
#[derive(Debug)]
pub struct MasterGroup {
    history: SharedHistory,
    servers: Vec<MasterServer>,
    registry_history: Rc<RefCell<RegistryHistory>>,
    exited: ExitedMasters,
    /// Masters whose disk was replaced, and which must be restarted.
    replaced: TerminatedProcesses,
    has_operator: bool,
    /// Restart times of masters that have terminated themselves.
    restarts: BTreeMap<SocketAddr, Time>,
    /// Time of the next fault of the leader.
    next_disruption: Time,
    /// Time after which there are no faults.
    calm_at: Time,
    random: Random,
}

impl MasterGroup {
    /// Chooses the number of masters, their initial disks, and whether an operator changes the membership.
    /// [`MasterGroup::start`] adds them to the simulation.
    pub fn new(seed: u64, first_disruption: Time, calm_at: Time, history: SharedHistory) -> Self {
        let mut random = Random::new(seed);
        let founders = [1, 3, 3, 3, 3, 3, 5][random.below(7) as usize];
        let has_operator = random.chance(600);
        Self {
            next_disruption: first_disruption,
            calm_at,
            ..Self::of(random, founders, has_operator, history)
        }
    }

    /// Creates a group of this size without any random faults and changes.
    pub fn calm(seed: u64, founders: u64, history: SharedHistory) -> Self {
        Self::of(Random::new(seed), founders, false, history)
    }

    fn of(mut random: Random, founders: u64, has_operator: bool, history: SharedHistory) -> Self {
        let spares = if has_operator { 1 + random.below(2) } else { 0 };
        let addresses: BTreeMap<MemberId, String> =
            (1..=founders).map(|id| (MemberId(id), address(id).to_string())).collect();
        let servers = (1..=founders + spares).map(|number| {
            let id = MemberId(number);
            let disk = DiskId(Uuid::from_random(random.next_u128()));
            let recovered = if addresses.contains_key(&id) {
                Recovered::founders(id, disk, &addresses)
            } else {
                Recovered::newcomer(id, disk, None)
            };
            MasterServer { id, pid: Pid::new(replication::NAME, address(number)), disk: Disk::new(recovered) }
        });
        let servers = servers.collect();
        Self {
            history,
            servers,
            registry_history: Rc::default(),
            exited: ExitedMasters::default(),
            replaced: TerminatedProcesses::default(),
            has_operator,
            restarts: BTreeMap::new(),
            next_disruption: Time::default(),
            calm_at: Time::default(),
            random,
        }
    }

    /// Adds the masters and their operator to the simulation. See [`MasterSetup::new`] for `operator_phase`.
    pub fn start(
        &mut self,
        sim: &mut Simulation<Message>,
        operator_phase: Option<Rc<Cell<RunPhase>>>,
        reregister_timeout: Duration,
    ) {
        let slow_disks = self.random.chance(300);
        let frequent_snapshots = self.random.chance(600);
        for server in &self.servers {
            let master = Pid::new(master::NAME, server.pid.address());
            let mut config = ReplicaConfig::new(server.pid.clone(), master.clone());
            config.hostname = format!("master{}", server.id);
            config.tick = TICK;
            config.election_ticks = 10;
            config.heartbeat_ticks = 4;
            if frequent_snapshots {
                config.snapshot_entries = 5 + self.random.below(30);
                config.kept_entries = self.random.below(20);
            }
            let mut profile = DiskProfile {
                sync: Duration::from_millis(1 + self.random.below(30)),
                slow_thousandths: if slow_disks { self.random.below(60) } else { 5 },
                slowest: Duration::from_millis(3_000),
                failures_per_100_000: if self.random.chance(100) { 100 } else { 0 },
                chunk_bytes: 256 + self.random.below(4096) as usize,
            };
            if self.history.borrow().programs.is_some() {
                profile.slow_thousandths = 0;
                profile.failures_per_100_000 = 0;
            }
            let setup = ReplicaSetup {
                config,
                disk: server.disk.clone(),
                profile,
                registry_history: self.registry_history.clone(),
                exited: self.exited.clone(),
            };
            sim.add(
                &server.pid,
                Box::new(move |incarnation| Box::new(ReplicaHost::new(setup.clone(), incarnation))),
            );
            let setup = MasterSetup::new(
                master.clone(),
                server.pid.clone(),
                operator_phase.clone(),
                reregister_timeout,
                self.history.clone(),
            );
            sim.add(
                &master,
                Box::new(move |incarnation| Box::new(Standby::new(setup.clone(), incarnation.seed))),
            );
        }
        let setup = OperatorSetup {
            servers: self.servers.clone(),
            until: if self.has_operator { self.calm_at } else { Time::default() },
            max_interval: Duration::from_secs(5 + self.random.below(40)),
            restarts: self.replaced.clone(),
            registry_history: self.registry_history.clone(),
        };
        let operator = operator::address();
        sim.add(&operator, Box::new(move |incarnation| Box::new(Operator::new(setup.clone(), incarnation))));
    }

    /// Returns the contents of the disks. The masters must not run.
    pub(super) fn copy_disks(&mut self) -> Vec<Recovered> {
        self.servers.iter().map(|server| server.disk.recover(&mut self.random)).collect()
    }

    /// Replaces the disks, with which another history begins. The masters must not run.
    pub(super) fn replace_disks(&mut self, copies: Vec<Recovered>) {
        for (server, copy) in self.servers.iter().zip(copies) {
            server.disk.replace(copy);
        }
        self.registry_history.take();
    }

    /// Returns the actors of all masters.
    pub fn masters(&self) -> Vec<Pid> {
        self.servers.iter().map(|server| Pid::new(master::NAME, server.pid.address())).collect()
    }

    /// Returns the actors of all replicas.
    pub fn replicas(&self) -> impl Iterator<Item = &Pid> {
        self.servers.iter().map(|server| &server.pid)
    }

    /// Returns the masters that consider themselves the leader.
    pub fn leading_masters<'a>(&self, sim: &'a Simulation<Message>) -> impl Iterator<Item = &'a MasterHost> {
        self.masters().into_iter().filter_map(|pid| sim.host(&pid))
    }

    /// Returns the registries that the replicas have applied.
    pub fn registry_history(&self) -> std::cell::Ref<'_, RegistryHistory> {
        self.registry_history.borrow()
    }

    /// Returns how often each noteworthy event has occurred.
    pub fn counters(&self) -> BTreeMap<&'static str, u64> {
        let disks: Vec<DiskCounters> = self.servers.iter().map(|server| server.disk.counters()).collect();
        let sum = |counter: fn(&DiskCounters) -> u64| disks.iter().map(counter).sum();
        BTreeMap::from([
            ("terms with a leader", self.registry_history().terms()),
            ("snapshots saved", sum(|disk| disk.snapshots_saved)),
            ("snapshots installed", sum(|disk| disk.snapshots_installed)),
            ("writes lost", sum(|disk| disk.writes_lost)),
        ])
    }

    /// Restarts masters, as an init system and an operator do, and disrupts the leader from time to time.
    pub fn supervise(&mut self, sim: &mut Simulation<Message>) {
        let now = sim.now();
        for process in std::mem::take(&mut *self.replaced.borrow_mut()) {
            sim.inject(Fault::Crash { process });
            sim.inject(Fault::Restart { process });
        }
        for (pid, _, _) in self.exited.borrow_mut().drain(..) {
            let at = now + Duration::from_millis(1_000 + self.random.below(RESTART_MS));
            self.restarts.insert(pid.address(), at);
        }
        let due: Vec<SocketAddr> =
            self.restarts.iter().filter(|(_, at)| **at <= now).map(|(process, _)| *process).collect();
        for process in due {
            self.restarts.remove(&process);
            sim.inject(Fault::Restart { process });
        }
        if self.next_disruption <= now && now < self.calm_at {
            self.next_disruption = now + Duration::from_secs(5 + self.random.below(40));
            self.disrupt_leader(sim);
        }
    }

    /// Crashes, pauses or partitions the leader for a while.
    fn disrupt_leader(&mut self, sim: &mut Simulation<Message>) {
        let now = sim.now();
        let master = self.masters().into_iter().find(|pid| sim.host::<MasterHost>(pid).is_some());
        let Some(process) = master.map(|pid| pid.address()) else { return };
        let repaired_at = now + Duration::from_millis(200 + self.random.below(15_000));
        let mut faults = Vec::new();
        match self.random.below(4) {
            0 => {
                // The host's clock is changed while the process is down, and the next process starts with the
                // new time.
                let ahead = self.random.below(120_000_000_000) as i64 - 60_000_000_000;
                sim.set_clock_offset(process.ip(), ahead);
                faults.extend([(now, Fault::Crash { process }), (repaired_at, Fault::Restart { process })]);
            }
            1 => faults.extend([(now, Fault::Pause { process }), (repaired_at, Fault::Resume { process })]),
            direction => {
                for other in self.servers.iter().map(|server| server.pid.address().ip()) {
                    let from = process.ip();
                    let to = other;
                    if from != to {
                        faults.push((now, Fault::Block { from, to }));
                        faults.push((repaired_at, Fault::Unblock { from, to }));
                    }
                    if from != to && direction == 2 {
                        faults.push((now, Fault::Block { from: to, to: from }));
                        faults.push((repaired_at, Fault::Unblock { from: to, to: from }));
                    }
                }
            }
        }
        // All faults are repaired at `calm_at` anyway.
        faults.retain(|(at, _)| *at < self.calm_at);
        self.history.borrow_mut().faults.plan(&faults);
        sim.schedule(FaultPlan { faults });
    }
}

fn address(number: u64) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, number as u8], 5050))
}
