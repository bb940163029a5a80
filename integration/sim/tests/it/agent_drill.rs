//! Agents and executors under a fake master that exercises them, first with faults and then without.

use std::time::Duration;

use agent::core::AgentConfig;
use cluster_sim::agent::{AgentHost, AgentSetup, TerminatedProcesses};
use cluster_sim::drill::AgentDrill;
use cluster_sim::executor::ExecutorHost;
use cluster_sim::leader_finder::MasterAddresses;
use libactor::Pid;
use libactor::sim::{FaultPlan, FaultProfile, MessageFaults, Network, Simulation};
use protocol::{AgentInfo, TaskState};

const AGENTS: u8 = 2;

struct AgentDrillRun {
    sim: Simulation<cluster_sim::Message>,
    master: Pid,
    agents: Vec<Pid>,
    terminated: TerminatedProcesses,
}

fn set_up(seed: u64, message_faults: MessageFaults, keep: usize) -> AgentDrillRun {
    let mut sim = Simulation::new(seed, Network::default());
    sim.keep_trace_lines(keep);
    let master: Pid = "master@10.0.0.1:5050".parse().unwrap();
    let terminated = TerminatedProcesses::default();
    let checkpoint = seed.is_multiple_of(2);
    let quiet_at = sim.now() + Duration::from_secs(300);
    sim.add(
        &master,
        Box::new(move |incarnation| Box::new(AgentDrill::new(incarnation, quiet_at, checkpoint))),
    );
    let mut agents = Vec::new();
    for number in 1..=AGENTS {
        let pid: Pid = format!("slave(1)@10.0.1.{number}:5051").parse().unwrap();
        let info = AgentInfo::new(format!("agent{number}"), 5051, "cpus:4;mem:4096".parse().unwrap());
        let setup = AgentSetup {
            config: AgentConfig::new(pid.clone(), info, "test"),
            masters: MasterAddresses::Fixed(master.clone()),
            launch_failure_thousandths: 30,
            slowest_launch: Duration::from_secs(3),
            terminated: terminated.clone(),
            disk: Default::default(),
            slowest_disk: Duration::from_millis(300),
            full_disk_per_100_000: 0,
            flags_change: false,
            history: Default::default(),
        };
        sim.add(&pid, Box::new(move |incarnation| Box::new(AgentHost::new(setup.clone(), incarnation))));
        agents.push(pid);
    }
    let profile = FaultProfile {
        processes: agents.iter().map(Pid::address).collect(),
        machines: agents.iter().chain([&master]).map(|pid| pid.address().ip()).collect(),
        mean_interval: Duration::from_secs(20),
        max_duration: Duration::from_secs(60),
        weights: [2, 2, 3, 2, 0],
        message_faults,
    };
    let plan =
        FaultPlan::generate(seed, sim.now() + Duration::from_secs(20), Duration::from_secs(300), &profile);
    sim.schedule(plan);
    AgentDrillRun { sim, master, agents, terminated }
}

impl AgentDrillRun {
    fn run(&mut self) {
        self.sim.run_for(Duration::from_secs(900));
    }

    fn master(&self) -> &AgentDrill {
        self.sim.host(&self.master).unwrap()
    }

    fn check_converged(&self, reliable_network: bool) {
        assert!(self.terminated.borrow().is_empty(), "an agent has terminated itself");
        assert_eq!(self.master().connected_agents(), usize::from(AGENTS), "not all agents are registered");
        if reliable_network {
            assert_eq!(self.master().unfinished(), [], "some tasks have not terminated");
        }
        for pid in &self.agents {
            let host: &AgentHost = self.sim.host(pid).expect("agents must be running");
            let left = host.machine().frameworks();
            assert!(left.is_empty(), "{pid} still has tasks or executors: {left:#?}");
            assert_eq!(host.machine().pending_updates(), 0);
        }
        let executors = self.sim.running_hosts().filter(|pid| self.sim.host::<ExecutorHost>(pid).is_some());
        assert_eq!(executors.count(), 0, "executors are left");
    }
}

fn run_seed(seed: u64, message_faults: MessageFaults) -> (u64, [usize; 4]) {
    let mut drill = set_up(seed, message_faults, 0);
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        drill.run();
        drill.check_converged(message_faults == MessageFaults::default());
        let master = drill.master();
        let ended =
            [TaskState::Finished, TaskState::Failed, TaskState::Killed].map(|s| master.count_in_state(s));
        (drill.sim.trace().hash(), [master.launched(), ended[0], ended[1], ended[2]])
    }));
    result.unwrap_or_else(|_| {
        let mut replay = set_up(seed, message_faults, 60);
        let _ = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| replay.run()));
        for line in replay.sim.trace().lines() {
            println!("{line}");
        }
        panic!("the drill fails at seed {seed}, {message_faults:?}");
    })
}

#[test]
fn every_task_terminates_and_no_executor_is_left() {
    let mut sums = [0; 4];
    for seed in 0..12 {
        let (_, numbers) = run_seed(seed, MessageFaults::default());
        for (sum, number) in sums.iter_mut().zip(numbers) {
            *sum += number;
        }
    }
    println!("launched, finished, failed, killed: {sums:?}");
    assert!(sums.iter().all(|sum| *sum > 30), "the drill covers too little: {sums:?}");
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn agents_tolerate_lost_duplicated_and_reordered_messages() {
    let message_faults =
        MessageFaults { drop_thousandths: 30, duplicate_thousandths: 30, reorder_thousandths: 30 };
    for seed in 0..12 {
        run_seed(seed, message_faults);
    }
}

#[test]
fn agent_drill_is_reproducible() {
    assert_eq!(run_seed(7, MessageFaults::default()), run_seed(7, MessageFaults::default()));
}
