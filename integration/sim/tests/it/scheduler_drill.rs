//! Schedulers under a fake master that exercises them, first with faults and then without.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use cluster_sim::agent::TerminatedProcesses;
use cluster_sim::drill::SchedulerDrill;
use cluster_sim::framework::{FrameworkHost, FrameworkSetup, FrameworkStore};
use cluster_sim::leader_finder::MasterAddresses;
use cluster_sim::{Message, RunPhase};
use libactor::Pid;
use libactor::sim::{Fault, FaultPlan, FaultProfile, Network, Simulation};
use protocol::FrameworkInfo;

const FRAMEWORKS: u8 = 2;

struct SchedulerDrillRun {
    sim: Simulation<Message>,
    master: Pid,
    frameworks: Vec<(Pid, Rc<RefCell<FrameworkStore>>)>,
    terminated: TerminatedProcesses,
    phase: Rc<Cell<RunPhase>>,
}

fn set_up(seed: u64, keep: usize) -> SchedulerDrillRun {
    let mut sim = Simulation::new(seed, Network::default());
    sim.keep_trace_lines(keep);
    let start = sim.now();
    let master: Pid = "master@10.0.0.1:5050".parse().unwrap();
    sim.add(&master, Box::new(move |incarnation| Box::new(SchedulerDrill::new(incarnation))));
    let terminated = TerminatedProcesses::default();
    let phase = Rc::<Cell<RunPhase>>::default();
    let mut frameworks = Vec::new();
    for number in 1..=FRAMEWORKS {
        let pid: Pid = format!("scheduler@10.0.2.{number}:6000").parse().unwrap();
        let store = Rc::new(RefCell::new(FrameworkStore::default()));
        let setup = FrameworkSetup {
            info: FrameworkInfo::new(format!("f{number}")),
            masters: MasterAddresses::Fixed(master.clone()),
            http: false,
            implicit_acknowledgements: seed.is_multiple_of(2),
            phase: phase.clone(),
            terminated: terminated.clone(),
            store: store.clone(),
            followed_masters: Default::default(),
        };
        sim.add(&pid, Box::new(move |incarnation| Box::new(FrameworkHost::new(setup.clone(), incarnation))));
        frameworks.push((pid, store));
    }
    let profile = FaultProfile {
        processes: frameworks.iter().map(|(pid, _)| pid.address()).collect(),
        machines: frameworks
            .iter()
            .map(|(pid, _)| pid)
            .chain([&master])
            .map(|pid| pid.address().ip())
            .collect(),
        mean_interval: Duration::from_secs(20),
        max_duration: Duration::from_secs(60),
        weights: [2, 2, 3, 2, 0],
        message_faults: Default::default(),
    };
    sim.schedule(FaultPlan::generate(
        seed,
        start + Duration::from_secs(20),
        Duration::from_secs(300),
        &profile,
    ));
    SchedulerDrillRun { sim, master, frameworks, terminated, phase }
}

impl SchedulerDrillRun {
    fn run(&mut self) {
        for second in 0..700 {
            match second {
                300 => self.phase.set(RunPhase::Quiet),
                400 => self.phase.set(RunPhase::Teardown),
                _ => {}
            }
            self.sim.run_for(Duration::from_secs(1));
            for process in std::mem::take(&mut *self.terminated.borrow_mut()) {
                self.sim.inject(Fault::Restart { process });
            }
        }
    }

    fn check_converged(&self) {
        let master: &SchedulerDrill = self.sim.host(&self.master).unwrap();
        let enabled = master.with_offers_enabled();
        assert!(enabled.is_empty(), "{enabled:?} have not suppressed offers");
        for (pid, store) in &self.frameworks {
            let host: &FrameworkHost = self.sim.host(pid).expect("frameworks must be running");
            assert!(host.session().master().is_some(), "{pid} is not subscribed");
            let store = store.borrow();
            let id = store.id.as_ref().expect("a subscribed framework must have an ID");
            assert_eq!(master.unacknowledged(id), 0, "{pid} has not acknowledged all updates");
            for (task_id, task) in &store.tasks {
                if *id == task.framework_id {
                    let truth = master.state(task_id);
                    let agrees = truth.map_or(task.state.is_terminal(), |state| state == task.state);
                    assert!(agrees, "{task_id} is {truth:?}, but {} for its framework", task.state);
                    assert!(task.state.is_terminal(), "{task_id} is still {}", task.state);
                }
            }
        }
    }
}

#[test]
fn schedulers_learn_the_terminal_state_of_every_task() {
    let mut launched = 0;
    for seed in 0..12 {
        let mut drill = set_up(seed, 0);
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            drill.run();
            drill.check_converged();
        }));
        if result.is_err() {
            let mut replay = set_up(seed, 60);
            let _ = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| replay.run()));
            replay.sim.trace().lines().for_each(|line| println!("{line}"));
            panic!("the scheduler drill fails at seed {seed}");
        }
        launched += drill.sim.host::<SchedulerDrill>(&drill.master).unwrap().launched();
    }
    println!("launched {launched}");
    assert!(launched > 300, "the drill covers too little: {launched} tasks");
}
