//! The queue of jobs shares three agents of 4 CPUs with a framework that fills every offer.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use api::job_file::JobSpec;
use cluster_sim::SimulatedCluster;
use cluster_sim::greedy::GREEDY;
use cluster_sim::jobs_host::JobsWorld;
use jobs::core::Submission;
use libactor::Random;
use protocol::Scalar;
use protocol::gpus::SharedGpus;

/// The CPUs of the tasks at one time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cpus {
    jobs: u64,
    greedy: u64,
}

pub(crate) struct Contest {
    pub(crate) cluster: SimulatedCluster,
    world: Rc<RefCell<JobsWorld>>,
}

impl Contest {
    pub(crate) fn new(seed: u64) -> Self {
        let world = Rc::<RefCell<JobsWorld>>::default();
        Self { cluster: SimulatedCluster::calm_with_jobs(seed, world.clone()), world }
    }

    pub(crate) fn submit(&self, fields: &str) {
        let spec = JobSpec::parse(&format!("type='batch';retries=100;{fields}").replace(';', "\n")).unwrap();
        let submission = Submission { spec, ..Submission::default() };
        self.world.borrow_mut().files.push_back((self.cluster.sim().now(), submission));
    }

    /// Runs the cluster, and returns a sample for each second.
    pub(crate) fn run(&mut self, seconds: usize) -> Vec<Cpus> {
        let mut samples = vec![Cpus::default(); seconds];
        for sample in &mut samples {
            self.cluster.run_until(self.cluster.sim().now() + Duration::from_secs(1));
            let Some(master) = self.cluster.master() else { continue };
            for (id, framework) in master.machine().frameworks() {
                let tasks = framework.tasks.values().filter(|record| record.uses_resources());
                let sum = if id.as_str() == GREEDY { &mut sample.greedy } else { &mut sample.jobs };
                *sum += tasks.map(|record| record.task.resources.cpus().millis()).sum::<u64>() / 1000;
            }
        }
        samples
    }
}

#[test]
fn reservation_holds_against_a_greedy_framework() {
    for seed in 0..3 {
        let mut contest = Contest::new(seed);
        contest.cluster.add_greedy_framework();
        assert!(contest.run(30).iter().any(|cpus| cpus.greedy == 12), "seed {seed}");
        contest.submit("name='all';nodes=3;resources.cpus=4;command='sleep 5'");
        let samples = contest.run(40);
        assert!(samples.iter().any(|cpus| cpus.jobs == 12), "seed {seed}: the gang starves: {samples:?}");
        assert!(contest.run(60).iter().any(|cpus| cpus.greedy == 12), "seed {seed}: the reservation remains");
    }
}

#[test]
fn long_queue_and_greedy_framework_both_get_a_share() {
    for size in [1, 2, 4] {
        let mut contest = Contest::new(size);
        contest.submit(&format!("name='many';array='0-999';resources.cpus={size};command='sleep 10'"));
        assert!(contest.run(30).iter().any(|cpus| cpus.jobs == 12), "size {size}");
        contest.cluster.add_greedy_framework();
        contest.run(30);
        let samples = contest.run(100);
        let jobs: u64 = samples.iter().map(|cpus| cpus.jobs).sum();
        let greedy: u64 = samples.iter().map(|cpus| cpus.greedy).sum();
        let outcome =
            format!("size {size}: of 1200 CPU seconds, jobs have {jobs} and the framework {greedy}");
        println!("{outcome}");
        assert!(jobs.min(greedy) >= 350, "{outcome}");
    }
}

/// Checks that the tasks occupy at most two GPUs of a model, and adds the names of their jobs to a set.
fn check_gpus(contest: &Contest, model: &str, jobs: &mut BTreeSet<String>) {
    let Some(master) = contest.cluster.master() else { return };
    let mut shared = SharedGpus::default();
    let mut used = Scalar::ZERO;
    let records = master.machine().frameworks().values().flat_map(|framework| framework.tasks.values());
    for task in records.filter(|record| record.uses_resources()).map(|record| &record.task) {
        if task.supervision.gpus.as_ref().is_some_and(|plan| plan.models[0].model.name == model) {
            shared.add(&task.resources, task.supervision.gpus.as_deref());
            used = used + task.resources.gpus();
            jobs.insert(task.name.clone());
        }
    }
    assert!(used + shared.rest() <= Scalar::from_units(2), "{used} of {model} in {shared:?}");
}

#[test]
fn parts_and_types_of_gpus_stay_within_the_devices_of_each_model() {
    for seed in 0..3 {
        let mut contest = Contest::new(seed);
        contest.cluster.add_agent("cpus:8;mem:4096;gpus:4;ports:[31000-31099]", &mut Random::new(seed));
        for (name, gpus) in [("large", "0.6"), ("pair", "2,gpu_type='a100'"), ("small", "0.3,gpu_type='a10'")]
        {
            contest.submit(&format!(
                "name='{name}';array='1-5';command='sleep 3';resources={{cpus=0.1,mem=32,gpus={gpus}}}"
            ));
        }
        let mut on_a10 = BTreeSet::new();
        let mut on_a100 = BTreeSet::new();
        for _ in 0..180 {
            contest.run(1);
            check_gpus(&contest, "A10", &mut on_a10);
            check_gpus(&contest, "A100", &mut on_a100);
        }
        assert!(on_a10.contains("small") && !on_a10.contains("pair"), "seed {seed}: {on_a10:?}");
        assert!(on_a100.contains("pair") && !on_a100.contains("small"), "seed {seed}: {on_a100:?}");
    }
}
