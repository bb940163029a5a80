//! Construction of simulated clusters: random ones for a seed, and calm ones for directed scenarios.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use agent::core::AgentConfig;
use libactor::sim::{FaultPlan, FaultProfile, Network, Simulation};
use libactor::{Pid, Random};
use protocol::gpus::{GpuModel, GpuStock, WHOLE_GPU};
use protocol::{AgentInfo, Capability, FrameworkInfo, Role};

use super::{FAULT_PERIOD, FULL_LENGTH_THOUSANDTHS, SimulatedCluster, WARM_UP};
use crate::agent::{AgentHost, AgentSetup, TerminatedProcesses};
use crate::agent_disk::AgentDisk;
use crate::framework::{Behavior, FollowedMasters, FrameworkHost, FrameworkSetup, FrameworkStore};
use crate::greedy::GreedyScheduler;
use crate::history::SharedHistory;
use crate::invariants::{
    AgentLosses, ConsistentViews, Draining, Failovers, Invariant, JobFiles, Kills, MasterAgreement,
    OfferDemand, OfferUse, OneLeaderPerTerm, QuotaDurability, RegistryDurability, ResourceChanges,
    ResourceLimits, ServiceKinds, StatusUpdates, TaskLosses, TaskOutcomes, TaskStates, TeamBorders,
};
use crate::jobs_host::{self, JobsHost, JobsWorld};
use crate::leader_finder::MasterAddresses;
use crate::master_group::MasterGroup;
use crate::teams::{OpenDoor, SCHEDULERS, TeamScheduler, TeamsWorld};

/// Time in which disconnected agents must return, in the clusters of directed scenarios and in most random ones. It is
/// short, so that some agents come back too late.
const SHORT_REREGISTER_TIMEOUT: Duration = Duration::from_secs(15);
/// The same for the other clusters: longer than the ping timeout.
const LONG_REREGISTER_TIMEOUT: Duration = Duration::from_secs(100);

impl SimulatedCluster {
    /// Builds a cluster whose size, workload and faults are derived from a seed. `keep`: number of trace
    /// lines to keep. `shared_fate`: see [`Network::shared_fate`].
    pub fn new(seed: u64, keep: usize, shared_fate: bool) -> Self {
        Self::random(seed, keep, shared_fate, false)
    }

    /// Builds a cluster as [`SimulatedCluster::new`], whose frameworks and operators change reservations, volumes and quotas.
    pub fn stateful(seed: u64, keep: usize, shared_fate: bool) -> Self {
        Self::random(seed, keep, shared_fate, true)
    }

    fn random(seed: u64, keep: usize, shared_fate: bool, stateful: bool) -> Self {
        let mut random = Random::new(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let mut sim = Simulation::new(seed, Network { shared_fate, ..Network::default() });
        sim.keep_trace_lines(keep);
        let history = SharedHistory::default();
        history.borrow_mut().stateful = stateful;
        let first_fault = sim.now() + WARM_UP;
        let masters =
            MasterGroup::new(random.next_u64(), first_fault, first_fault + FAULT_PERIOD, history.clone());
        let timeouts = [SHORT_REREGISTER_TIMEOUT, SHORT_REREGISTER_TIMEOUT, LONG_REREGISTER_TIMEOUT];
        let reregister_timeout = timeouts[random.below(3) as usize];
        let mut cluster = Self::with_masters(sim, masters, history, reregister_timeout);
        cluster.full_length = random.chance(FULL_LENGTH_THOUSANDTHS);
        cluster.set_clocks(&mut random);
        let phase = (stateful || random.chance(300)).then(|| cluster.phase.clone());
        cluster.master_group.start(&mut cluster.sim, phase, reregister_timeout);
        for _ in 0..=random.below(3) {
            let cpus = 1 + random.below(6);
            let mem = 512 * (1 + random.below(8));
            let reserved = if random.chance(300) { ";cpus(a):1" } else { "" };
            let resources = format!("cpus:{cpus};mem:{mem};disk:1000;ports:[31000-32000]{reserved}");
            cluster.add_agent(&resources, &mut random);
        }
        for _ in 0..=random.below(3) {
            cluster.add_random_framework(&mut random);
        }
        cluster.plan_faults(seed, &mut random);
        cluster
    }

    /// Builds a cluster with random faults whose only framework is the scheduler of jobs.
    pub fn with_jobs(seed: u64, keep: usize) -> Self {
        let mut random = Random::new(!seed);
        let mut cluster = Self::for_jobs(seed, keep, SharedHistory::default(), &mut random);
        let files = JobFiles::new(cluster.start, &mut random);
        cluster.add_jobs_scheduler(files.world.clone(), Box::new(files));
        cluster.plan_faults(seed, &mut random);
        cluster
    }

    /// Builds such a cluster for services that scale, run on every agent, migrate, or limit their restarts.
    pub fn with_services(seed: u64, keep: usize) -> Self {
        let mut random = Random::new(!seed);
        let mut cluster = Self::for_jobs(seed, keep, SharedHistory::default(), &mut random);
        let services = ServiceKinds::new(cluster.start, &mut random);
        cluster.add_jobs_scheduler(services.world.clone(), Box::new(services));
        cluster.plan_faults(seed, &mut random);
        cluster
    }

    /// Builds a cluster with random faults that several [teams](crate::teams) share. With an open door, that is
    /// the only fault besides those of the masters.
    pub fn with_teams(seed: u64, keep: usize, open_door: Option<OpenDoor>) -> Self {
        let mut random = Random::new(!seed);
        let teams = Rc::new(RefCell::new(TeamsWorld::new(open_door)));
        let history = SharedHistory::default();
        history.borrow_mut().teams = Some(teams.clone());
        let mut cluster = Self::for_jobs(seed, keep, history, &mut random);
        let jobs = Rc::new(RefCell::new(JobsWorld { teams: Some(teams.clone()), ..JobsWorld::default() }));
        let members_change_at =
            cluster.start + WARM_UP + Duration::from_secs(random.below(FAULT_PERIOD.as_secs()));
        cluster.add_jobs_scheduler(
            jobs.clone(),
            Box::new(TeamBorders::new(teams.clone(), jobs, members_change_at)),
        );
        for (member, host) in SCHEDULERS.into_iter().zip(2..) {
            let pid: Pid = format!("{}@10.0.2.{host}:6000", member.0).parse().expect("address must be valid");
            let masters = MasterAddresses::Elected(cluster.master_group.masters());
            let teams = teams.clone();
            cluster.sim.add(
                &pid,
                Box::new(move |incarnation| {
                    Box::new(TeamScheduler::new(member, teams.clone(), &masters, incarnation))
                }),
            );
            cluster.frameworks.push((pid, Rc::default()));
        }
        if open_door.is_none() {
            cluster.plan_faults(seed, &mut random);
        }
        cluster
    }

    /// Builds the masters and agents for a scheduler of jobs.
    fn for_jobs(seed: u64, keep: usize, history: SharedHistory, random: &mut Random) -> Self {
        let mut sim = Simulation::new(seed, Network { shared_fate: true, ..Network::default() });
        sim.keep_trace_lines(keep);
        let first_fault = sim.now() + WARM_UP;
        let masters =
            MasterGroup::new(random.next_u64(), first_fault, first_fault + FAULT_PERIOD, history.clone());
        // The random requests of an operator would look like successful attacks.
        let has_operator = random.chance(300) && history.borrow().teams.is_none();
        let mut cluster = Self::with_masters(sim, masters, history, SHORT_REREGISTER_TIMEOUT);
        let phase = has_operator.then(|| cluster.phase.clone());
        cluster.master_group.start(&mut cluster.sim, phase, SHORT_REREGISTER_TIMEOUT);
        (0..3).for_each(|_| cluster.add_agent("cpus:2;mem:2048;disk:1000;ports:[31000-32000]", random));
        cluster
    }

    fn add_jobs_scheduler(&mut self, world: Rc<RefCell<JobsWorld>>, invariant: Box<dyn Invariant>) {
        let masters = MasterAddresses::Elected(self.master_group.masters());
        self.sim.add(
            &jobs_host::address(),
            Box::new(move |incarnation| Box::new(JobsHost::new(world.clone(), &masters, incarnation))),
        );
        // The other invariants need the records of the random frameworks.
        *self.invariants.borrow_mut() = vec![Box::new(MasterAgreement), Box::new(ResourceLimits), invariant];
        self.frameworks.push((jobs_host::address(), Rc::default()));
    }

    /// Builds a cluster without faults, and without agents and frameworks.
    pub fn calm(seed: u64, masters: u64) -> Self {
        let sim = Simulation::new(seed, Network::default());
        let history = SharedHistory::default();
        let masters = MasterGroup::calm(seed, masters, history.clone());
        let mut cluster = Self::with_masters(sim, masters, history, SHORT_REREGISTER_TIMEOUT);
        cluster.master_group.start(&mut cluster.sim, None, SHORT_REREGISTER_TIMEOUT);
        cluster
    }

    /// Builds a cluster without faults that has the scheduler of jobs, and three agents with 4 CPUs.
    pub fn calm_with_jobs(seed: u64, world: Rc<RefCell<JobsWorld>>) -> Self {
        let mut cluster = Self::calm(seed, 1);
        let mut random = Random::new(!seed);
        for _ in 0..3 {
            cluster.add_agent("cpus:4;mem:4096;disk:4096;ports:[31000-31099]", &mut random);
        }
        cluster.add_jobs_scheduler(world, Box::new(OneLeaderPerTerm::default()));
        cluster
    }

    /// Adds a framework that fills every offer.
    pub fn add_greedy_framework(&mut self) {
        let pid: Pid = "greedy@10.0.2.9:6000".parse().expect("address must be valid");
        let masters = MasterAddresses::Elected(self.master_group.masters());
        self.sim
            .add(&pid, Box::new(move |incarnation| Box::new(GreedyScheduler::new(&masters, incarnation))));
    }

    fn with_masters(
        sim: Simulation<super::Message>,
        master_group: MasterGroup,
        history: SharedHistory,
        reregister_timeout: Duration,
    ) -> Self {
        let followed_masters = FollowedMasters::default();
        let invariants: Vec<Box<dyn Invariant>> = vec![
            Box::new(MasterAgreement),
            Box::new(ResourceLimits),
            Box::new(OfferUse::default()),
            Box::new(TaskStates::new(followed_masters.clone())),
            Box::new(StatusUpdates::new(history.clone(), followed_masters.clone())),
            Box::new(TaskOutcomes::new(followed_masters.clone())),
            Box::new(OneLeaderPerTerm::default()),
            Box::new(RegistryDurability::default()),
            Box::new(Draining::default()),
            Box::new(TaskLosses::new(history.clone())),
            Box::new(AgentLosses::new(history.clone(), reregister_timeout)),
            Box::new(Failovers::new(history.clone(), reregister_timeout)),
            Box::new(OfferDemand::new(history.clone())),
            Box::new(Kills::new(history.clone())),
            Box::new(ConsistentViews),
            Box::new(ResourceChanges::default()),
            Box::new(QuotaDurability::default()),
        ];
        let start = sim.now();
        let mut cluster = Self {
            sim,
            master_group,
            agents: Vec::new(),
            disks: Vec::new(),
            frameworks: Vec::new(),
            terminated: TerminatedProcesses::default(),
            followed_masters,
            seen_offers: Rc::default(),
            history: history.clone(),
            invariants: Rc::new(RefCell::new(invariants)),
            start,
            phase: Rc::default(),
            full_length: false,
        };
        let invariants = cluster.invariants.clone();
        cluster.sim.observe(Box::new(move |now, event| {
            history.borrow_mut().observe(now, event);
            invariants.borrow_mut().iter_mut().for_each(|invariant| invariant.observe(now, event));
        }));
        cluster
    }

    /// Gives some hosts a wrong clock.
    fn set_clocks(&mut self, random: &mut Random) {
        for (net, hosts) in [(0, 7), (1, 3), (2, 3)] {
            for host in 1..=hosts {
                if random.chance(300) {
                    let ahead = random.below(600_000_000_000) as i64 - 300_000_000_000;
                    self.sim.set_clock_offset([10, 0, net, host].into(), ahead);
                }
            }
        }
    }

    /// Adds an agent with these resources. Its containerizer and disk are random. Half of its GPUs are A10s, and half A100s.
    pub fn add_agent(&mut self, resources: &str, random: &mut Random) {
        let number = self.agents.len() + 1;
        let pid: Pid = format!("slave(1)@10.0.1.{number}:5051").parse().expect("address must be valid");
        let info = AgentInfo::new(
            format!("agent{number}"),
            pid.address().port(),
            resources.parse().expect("resources must be valid"),
        );
        let mut config = AgentConfig::new(pid.clone(), info, "simulated");
        config.network = Some(Default::default());
        config.recovery_timeout = Duration::from_secs(60);
        let gpus = (config.info.resources.gpus().millis() / WHOLE_GPU) as u32;
        for (name, healthy) in [("A10", gpus / 2), ("A100", gpus.div_ceil(2))] {
            let model = GpuModel { name: name.to_owned(), memory_gb: 0 };
            config.gpus.extend((healthy > 0).then_some(GpuStock { model, healthy, unplanned: 0 }));
        }
        let disk = AgentDisk::default();
        self.disks.push(disk.clone());
        let setup = AgentSetup {
            config,
            masters: MasterAddresses::Elected(self.master_group.masters()),
            launch_failure_thousandths: random.below(60),
            slowest_launch: Duration::from_secs(3),
            terminated: self.terminated.clone(),
            disk,
            slowest_disk: Duration::from_millis(1 + random.below(600)),
            full_disk_per_100_000: if random.chance(100) { 300 } else { 0 },
            flags_change: random.chance(300),
            history: self.history.clone(),
        };
        self.sim.add(&pid, Box::new(move |incarnation| Box::new(AgentHost::new(setup.clone(), incarnation))));
        self.agents.push(pid);
    }

    fn add_random_framework(&mut self, random: &mut Random) {
        let failover_secs = [0, 20, 604_800, 604_800][random.below(4) as usize];
        let mut capabilities = BTreeSet::new();
        for capability in [Capability::PartitionAware, Capability::TaskKillingState] {
            if random.chance(500) {
                capabilities.insert(capability);
            }
        }
        let stateful = self.history.borrow().stateful;
        if stateful && random.chance(800) {
            capabilities.insert(Capability::SharedResources);
        }
        // The default role cannot have reservations.
        let first = if stateful { "a" } else { "*" };
        let mut roles = BTreeSet::from([Role::from([first, "a", "b"][random.below(3) as usize])]);
        if random.chance(300) {
            roles.insert(Role::from("c"));
            capabilities.insert(Capability::MultiRole);
        }
        let info = FrameworkInfo {
            failover_timeout: Duration::from_secs(failover_secs),
            checkpoint: random.chance(700),
            capabilities,
            roles,
            ..FrameworkInfo::new("")
        };
        let behavior = match random.below(10) {
            0..3 => Behavior::Trusting,
            3..5 => Behavior::Hostile,
            _ => Behavior::Diligent,
        };
        self.add_framework(info, behavior, random);
    }

    /// Adds a framework. Its name is replaced.
    pub fn add_framework(&mut self, info: FrameworkInfo, behavior: Behavior, random: &mut Random) {
        let number = self.frameworks.len() + 1;
        let pid: Pid = format!("scheduler@10.0.2.{number}:6000").parse().expect("address must be valid");
        let seen_offers = self.seen_offers.clone();
        let stateful = self.history.borrow().stateful;
        let store = FrameworkStore { behavior, stateful, seen_offers, ..FrameworkStore::default() };
        let store = Rc::new(RefCell::new(store));
        let setup = FrameworkSetup {
            info: FrameworkInfo { name: format!("f{number}"), ..info },
            masters: MasterAddresses::Elected(self.master_group.masters()),
            http: random.chance(400),
            implicit_acknowledgements: random.chance(500),
            phase: self.phase.clone(),
            terminated: self.terminated.clone(),
            store: store.clone(),
            followed_masters: self.followed_masters.clone(),
        };
        self.sim
            .add(&pid, Box::new(move |incarnation| Box::new(FrameworkHost::new(setup.clone(), incarnation))));
        self.frameworks.push((pid, store));
    }

    fn plan_faults(&mut self, seed: u64, random: &mut Random) {
        let schedulers = self.frameworks.iter().map(|(pid, _)| pid);
        let pids: Vec<&Pid> =
            self.agents.iter().chain(schedulers).chain(self.master_group.replicas()).collect();
        let profile = FaultProfile {
            processes: pids.iter().map(|pid| pid.address()).collect(),
            machines: pids.iter().map(|pid| pid.address().ip()).collect(),
            mean_interval: Duration::from_secs(5 + random.below(30)),
            max_duration: Duration::from_secs(10 + random.below(110)),
            weights: [2, 2, 2, 1, 1],
            message_faults: Default::default(),
        };
        let plan = FaultPlan::generate(!seed, self.start + WARM_UP, FAULT_PERIOD, &profile);
        self.history.borrow_mut().faults.plan(&plan.faults);
        self.sim.schedule(plan);
    }
}
