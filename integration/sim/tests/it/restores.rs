//! The master's disk is replaced by an older copy, or by an empty one, while jobs run and agents restart.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use api::job_file::JobSpec;
use cluster_sim::jobs_host::JobsWorld;
use cluster_sim::{Message, SimulatedCluster};
use jobs::core::Submission;
use libactor::sim::{Fault, SimEvent};
use libactor::{Random, Time};
use protocol::messages::{AgentCall, AgentEvent};
use protocol::{TaskId, TaskState};

const ARRAY: &str = "name='sim';type='batch';command='sleep 4';array='0-39%3';retries=100";
const SCHEDULE: &str = "name='tick';type='scheduled';command='sleep 3';retries=100;schedule={interval='R8//PT15S',overlap='allow'}";
const SERVICE: &str = "name='db';type='service';command='sleep 1000000';single=true";

/// The traffic between masters and agents.
#[derive(Default)]
struct AgentTraffic {
    launches: usize,
    /// The successful task of each job and index.
    finished: BTreeMap<String, TaskId>,
}

impl AgentTraffic {
    fn observe(&mut self, message: &Message) {
        match message {
            Message::AgentEvent(AgentEvent::RunTask { .. }) => self.launches += 1,
            Message::AgentEvent(AgentEvent::KillTask { task_id, .. }) => panic!("{task_id} is killed"),
            Message::Agent(AgentCall::Update(update)) if update.status.state == TaskState::Finished => {
                let id = &update.status.task_id;
                let (work, _) = id.as_str().rsplit_once('.').unwrap();
                assert_eq!(
                    self.finished.entry(work.to_owned()).or_insert(id.clone()),
                    id,
                    "the work ran twice"
                );
            }
            _ => {}
        }
    }
}

fn submit(world: &RefCell<JobsWorld>, files: &[&str]) {
    for file in files {
        let spec = JobSpec::parse(&file.replace(';', "\n")).unwrap();
        world.borrow_mut().files.push_back((Time::default(), Submission { spec, ..Submission::default() }));
    }
}

fn run(cluster: &mut SimulatedCluster, seconds: u64) {
    cluster.run_until(cluster.sim().now() + Duration::from_secs(seconds));
}

fn restart(cluster: &mut SimulatedCluster, process: SocketAddr) {
    cluster.inject(Fault::Crash { process });
    cluster.inject(Fault::Restart { process });
}

#[allow(clippy::print_stderr, reason = "a failed test must show its seed")]
fn restore(seed: u64, has_copy: bool) {
    eprintln!("seed {seed}");
    let mut random = Random::new(seed);
    let world = Rc::new(RefCell::new(JobsWorld::default()));
    let cluster = &mut SimulatedCluster::calm_with_jobs(seed, world.clone());
    let traffic = Rc::new(RefCell::new(AgentTraffic::default()));
    let observer = traffic.clone();
    cluster.sim_mut().observe(Box::new(move |_, event| {
        if let SimEvent::Sent { message, .. } = event {
            observer.borrow_mut().observe(message);
        }
    }));
    let empty = cluster.copy_master_disks();
    submit(&world, &[ARRAY, SCHEDULE]);
    run(cluster, 15 + random.below(20));
    let copy = cluster.copy_master_disks();
    submit(&world, &[SERVICE]);
    run(cluster, 25 + random.below(40));

    cluster.replace_master_disks(if has_copy { copy } else { empty });
    let launches = traffic.borrow().launches;
    let agents: Vec<_> = cluster.agents().map(|(pid, _)| pid.address()).collect();
    for agent in agents.into_iter().filter(|_| random.chance(500)) {
        restart(cluster, agent);
    }
    run(cluster, 40);
    restart(cluster, cluster.master().unwrap().pid().address());
    run(cluster, 20);
    assert!(cluster.master().unwrap().machine().is_on_hold());
    assert_eq!(traffic.borrow().launches, launches);

    submit(&world, &[ARRAY, SCHEDULE, SERVICE]);
    run(cluster, 15);
    world.borrow_mut().confirms_recovery = true;
    run(cluster, 200);
    assert!(!cluster.master().unwrap().machine().is_on_hold());
    assert_eq!(traffic.borrow().finished.len(), 40 + 8);
    assert_eq!(cluster.executors().flat_map(|(_, executor)| executor.tasks()).count(), 1);
}

#[test]
fn older_copy_of_the_masters_repeats_and_kills_nothing() {
    (0..3).for_each(|seed| restore(seed, true));
}

#[test]
fn new_masters_continue_the_jobs_that_are_submitted_again() {
    (10..13).for_each(|seed| restore(seed, false));
}
