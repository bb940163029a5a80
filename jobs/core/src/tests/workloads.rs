//! Properties of the queue for random workloads with failovers. They compare the decisions with the model's own state.

use std::collections::BTreeMap;
use std::time::Duration;

use api::job_file::JobId;
use libactor::{Random, Time};
use protocol::{AgentId, TaskState};

use super::{JobResult, ModelCluster, command, id, variable};

const AGENTS: u64 = 5;
const JOBS: usize = 40;

/// Submits a task, an array or a gang. Its command is its run time in seconds, which is within its limit.
fn submit_random(cluster: &mut ModelCluster, random: &mut Random, name: &str, further: &str) {
    let seconds = 1 + random.below(15);
    let limit = seconds + random.below(3) * random.below(15);
    let count = match random.below(5) {
        0 => format!("nodes={}", 1 + random.below(AGENTS)),
        1 => format!("array='0-{}'", random.below(5)),
        _ => String::new(),
    };
    let size = format!("resources={{cpus={},mem={}}}", 1 + random.below(4), 512 << random.below(5));
    let owner = format!("user='u{}';priority={}", random.below(4), random.below(2));
    let lines =
        format!("command='{seconds}';time_limit='{limit}s';kill_grace='1s';{size};{owner};{count};{further}");
    cluster.try_submit(name, "batch", &lines).unwrap();
}

fn finish_due_tasks(cluster: &mut ModelCluster) {
    for (id, task) in cluster.running.clone() {
        let run_time = Duration::from_secs(command(&task.info).parse().unwrap());
        if cluster.jobs.tables().task(&id).unwrap().1.launched_at + run_time <= cluster.now {
            cluster.report(&id, TaskState::Finished, |_| {});
        }
    }
}

/// Checks that no job waits while it fits on the agents without a reservation.
fn assert_nothing_idles(cluster: &ModelCluster, seed: u64) {
    let is_reserved =
        |id: &AgentId| cluster.reserved.iter().any(|request| request.agent_id.as_ref() == Some(id));
    let free: Vec<_> =
        cluster.agents.keys().filter(|id| !is_reserved(id)).map(|id| cluster.free(id)).collect();
    for name in cluster.jobs.queue.waiting_jobs() {
        let spec = &cluster.jobs.current(&name).spec;
        let open = free.iter().filter(|free| free.contains(&spec.task.resources.resources())).count();
        assert!(
            open < spec.members() as usize,
            "seed {seed}: {name} {}",
            cluster.jobs.explainer().explain(&name)
        );
        assert!(
            cluster.jobs.queue_view().queue_place(&name).unwrap().estimated_start.is_some(),
            "seed {seed}: {name}"
        );
    }
}

/// The next start of a job, for which a time was reserved.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PromisedStart {
    job: JobId,
    earlier_launches: u64,
}

#[test]
fn every_job_starts_nothing_idles_and_no_reservation_is_delayed() {
    for seed in 0..12 {
        let cluster = &mut ModelCluster::new(AGENTS as usize);
        let random = &mut Random::new(seed);
        let mut promises: BTreeMap<PromisedStart, Time> = BTreeMap::new();
        let mut names = (0..JOBS).map(|number| format!("j{number}"));
        for _ in 0..500 {
            if random.chance(600)
                && let Some(name) = names.next()
            {
                submit_random(cluster, random, &name, "");
            }
            finish_due_tasks(cluster);
            cluster.run(1);
            assert_nothing_idles(cluster, seed);
            let records = &cluster.jobs.tables.jobs;
            for (name, job) in records.iter().filter(|(_, job)| job.reserved_since.is_some()) {
                let start = cluster
                    .jobs
                    .queue()
                    .reserved_start(name)
                    .unwrap_or_else(|| panic!("seed {seed}: {name} lost its agents"));
                let promise = PromisedStart { job: name.clone(), earlier_launches: job.launched };
                assert!(
                    promises.insert(promise, start).is_none_or(|old| start <= old),
                    "seed {seed}: {name}"
                );
            }
            for (promise, _) in promises.iter().filter(|(_, time)| **time <= cluster.now) {
                assert!(
                    records[&promise.job].launched > promise.earlier_launches,
                    "seed {seed}: {promise:?}"
                );
            }
            if names.len() == 0 && cluster.running.is_empty() {
                break;
            }
            if random.chance(40) {
                cluster.fail_over();
            }
        }
        assert!(promises.len() > 3, "seed {seed} must make reservations");
        let succeeded =
            cluster.jobs.tables.jobs.values().filter(|job| job.result() == Some(JobResult::Succeeded));
        assert_eq!(succeeded.count(), JOBS, "seed {seed}");
    }
}

#[test]
fn every_job_ends_within_limits_and_guarantees_and_no_preemption_repeats_itself() {
    let cpus = |units| [("cpus".to_owned(), protocol::Scalar::from_units(units))].into();
    for seed in 0..8 {
        let cluster = &mut ModelCluster::new(AGENTS as usize + 2);
        cluster.roles.limits.insert("limited".into(), cpus(20));
        cluster.roles.guarantees.insert("guaranteed".into(), cpus(5));
        let random = &mut Random::new(seed);
        let mut names = (0..JOBS).map(|number| format!("j{number}"));
        for _ in 0..900 {
            if random.chance(600)
                && let Some(name) = names.next()
            {
                let role = ["limited", "limited", "limited", "guaranteed", "plain"][random.below(5) as usize];
                let class = ["scavenger", "normal", "urgent"][random.below(3) as usize];
                submit_random(cluster, random, &name, &format!("role='{role}';class='{class}'"));
            }
            finish_due_tasks(cluster);
            cluster.run(1);
            if names.len() == 0 && cluster.jobs.tables.jobs.values().all(|job| !job.is_active()) {
                break;
            }
            if random.chance(40) {
                cluster.fail_over();
            }
        }
        for (name, job) in cluster.jobs.tables.jobs.iter() {
            assert_eq!(
                job.result(),
                Some(JobResult::Succeeded),
                "seed {seed}: {}",
                cluster.jobs.explainer().explain(name)
            );
        }
        assert_preemptions_have_effects(cluster, seed);
    }
}

/// Checks that a higher class starts a task between any three runs of a task. Two runs can follow each other, because
/// a victim may start again elsewhere before all other victims have ended.
fn assert_preemptions_have_effects(cluster: &ModelCluster, seed: u64) {
    let class = |task| cluster.jobs.current(&id(variable(task, "MESETA_JOB"))).spec.class();
    let mut runs: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (number, task) in cluster.launched.iter().enumerate() {
        let (job_and_index, _) = task.task_id.as_str().rsplit_once('.').unwrap();
        runs.entry(job_and_index).or_default().push(number);
    }
    assert!(runs.len() < cluster.launched.len(), "seed {seed} must preempt");
    for three in runs.values().flat_map(|numbers| numbers.windows(3)) {
        let tasks = &cluster.launched[three[0]..three[2]];
        assert!(tasks.iter().any(|task| class(task) > class(&tasks[0])), "seed {seed}: {}", tasks[0].task_id);
    }
}
