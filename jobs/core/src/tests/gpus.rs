//! Types and parts of GPUs.

use std::collections::BTreeMap;

use libactor::Random;
use protocol::gpus::{GpuModel, GpuPlan, GpuStock};
use protocol::{AgentId, Resources, TaskState};

use super::queue::{end, submit};
use super::{JobResult, ModelCluster, command, id, submission};
use crate::Requester;

/// Returns agents that each have these numbers of a small and of a large model.
fn cluster_with(agents: usize, small: u32, large: u32) -> ModelCluster {
    let stock = |name: &str, memory_gb, healthy| GpuStock {
        model: GpuModel { name: name.to_owned(), memory_gb },
        healthy,
        unplanned: 0,
    };
    let mut stocks = vec![stock("NVIDIA A10", 22, small), stock("NVIDIA A100", 80, large)];
    stocks.retain(|stock| stock.healthy > 0);
    let mut cluster = ModelCluster::new(agents);
    for (id, agent) in &mut cluster.agents {
        agent.resources += Resources::parse(&format!("gpus:{}", small + large)).unwrap();
        cluster.gpus.insert(id.clone(), stocks.clone());
    }
    cluster.run(1);
    cluster
}

/// Submits a job with little besides its GPUs.
fn request(cluster: &mut ModelCluster, name: &str, gpus: &str, further: &str) {
    submit(cluster, name, &format!("resources={{cpus=0.1,mem=32,gpus={gpus}}};{further}"));
}

fn plan_of(cluster: &ModelCluster, name: &str) -> GpuPlan {
    let task = cluster.running.values().find(|task| command(&task.info) == name).unwrap();
    *task.info.supervision.gpus.clone().unwrap()
}

#[test]
fn rests_of_two_gpus_do_not_add_up_also_after_a_failover() {
    let cluster = &mut cluster_with(1, 0, 2);
    request(cluster, "a", "0.6", "");
    request(cluster, "b", "0.6", "");
    cluster.fail_over();
    request(cluster, "large", "0.8", "");
    assert_eq!(cluster.census(command), "a b");
    cluster.assert_explains("large", "gpus: 0.8 needed, 0.4 available, because other tasks use parts");
    end(cluster, "a", TaskState::Finished);
    assert_eq!(cluster.census(command), "b large");
}

#[test]
fn parts_are_packed_onto_one_device() {
    let cluster = &mut cluster_with(2, 0, 4);
    request(cluster, "most", "3", "constraints=['hostname == a0']");
    request(cluster, "first", "0.25", "constraints=['hostname == a1']");
    request(cluster, "second", "0.75", "");
    assert_eq!(plan_of(cluster, "first"), plan_of(cluster, "second"));
}

#[test]
fn plan_counts_the_parts_that_fit_into_each_device() {
    let cluster = cluster_with(1, 0, 2);
    let lines = "command='x';array='1-5';resources={cpus=0.1,mem=32,gpus=0.4}";
    assert_eq!(
        cluster
            .jobs
            .admission(Requester::SCHEDULER)
            .plan(submission("x", "batch", lines))
            .unwrap()
            .placements["a0"],
        4
    );
}

#[test]
fn job_that_waits_for_one_model_does_not_block_another() {
    let cluster = &mut cluster_with(1, 1, 1);
    request(cluster, "first", "1,gpu_mem='40GB'", "");
    request(cluster, "second", "1,gpu_type='a100'", "");
    cluster.assert_explains("second", "1 of the type 'a100' needed, 0 available");
    request(cluster, "any", "1", "");
    assert_eq!(plan_of(cluster, "any").models[0].model.name, "NVIDIA A10");
    request(cluster, "other", "1,gpu_type='h100'", "");
    cluster.assert_explains(
        "other",
        "can never fit here: gpus: 1 of the type 'h100' needed, but the host has NVIDIA A10 with 22GB",
    );
}

#[test]
fn gpu_of_another_framework_counts_for_each_model_until_the_agent_names_it() {
    let cluster = &mut cluster_with(1, 1, 1);
    cluster.used_by_others.insert("a0".into(), "gpus:1".parse().unwrap());
    cluster.run(1);
    request(cluster, "large", "1,gpu_type='a100'", "");
    assert_eq!(cluster.census(command), "");
    cluster.gpus.get_mut(&AgentId::from("a0")).unwrap()[0].unplanned = 1;
    cluster.run(2);
    assert_eq!(cluster.census(command), "large");
}

#[test]
fn part_does_not_join_the_device_for_which_a_whole_job_waits() {
    let cluster = &mut cluster_with(1, 0, 2);
    request(cluster, "long", "0.5", "time_limit='9h'");
    request(cluster, "short", "0.6", "time_limit='10m'");
    request(cluster, "whole", "1", "time_limit='1h'");
    request(cluster, "late", "0.3", "time_limit='9h'");
    end(cluster, "short", TaskState::Finished);
    assert_eq!(cluster.census(command), "late long whole");
}

#[test]
fn urgent_job_preempts_the_parts_of_one_device() {
    let cluster = &mut cluster_with(1, 0, 2);
    request(cluster, "parts", "0.4", "array='1-4'");
    request(cluster, "urgent", "1", "class='urgent'");
    cluster.run(2);
    assert_eq!(cluster.census(command), "parts parts urgent");
    assert_eq!(cluster.launched.len(), 5);
}

/// Checks the running tasks of an agent with two devices of each model, as the agent would.
fn assert_devices_suffice(cluster: &ModelCluster, agent: &AgentId) {
    let mut devices: BTreeMap<GpuModel, u32> = BTreeMap::new();
    let mut shares: BTreeMap<u32, u64> = BTreeMap::new();
    for task in cluster.running.values().filter(|task| task.info.agent_id == *agent) {
        let plan = *task.info.supervision.gpus.clone().unwrap();
        let size = &cluster.jobs.current(&id(command(&task.info))).spec.task.resources;
        assert_eq!(plan.models.iter().map(|one| one.count).sum::<u32>(), size.gpus.devices());
        let is_new = plan.share.is_none_or(|share| !shares.contains_key(&share));
        if let Some(share) = plan.share {
            *shares.entry(share).or_default() += task.info.resources.gpus().millis();
        }
        for planned in plan.models {
            assert!(size.accepts_gpu(&planned.model));
            *devices.entry(planned.model).or_default() += planned.count * u32::from(is_new);
        }
    }
    assert!(devices.values().all(|count| *count <= 2), "{devices:?}");
    assert!(shares.values().all(|millis| *millis <= 1000), "{shares:?}");
}

#[test]
fn random_parts_and_types_all_run_and_never_exceed_a_device() {
    const JOBS: usize = 30;
    for seed in 0..8 {
        let cluster = &mut cluster_with(2, 2, 2);
        let random = &mut Random::new(seed);
        for step in 0..600 {
            if step < JOBS {
                let mut pick =
                    |choices: &[&'static str]| choices[random.below(choices.len() as u64) as usize];
                let count = pick(&["0.25", "0.4", "0.6", "0.8", "1", "2"]);
                let model = pick(&["", ",gpu_type='a10'", ",gpu_type='a100'", ",gpu_mem='16GB'"]);
                let further = pick(&[
                    "",
                    "nodes=2",
                    "array='1-3'",
                    "class='urgent'",
                    "class='scavenger'",
                    "time_limit='1h'",
                ]);
                request(cluster, &format!("j{step}"), &format!("{count}{model}"), further);
            }
            for task in cluster.running_ids().into_iter().filter(|_| random.chance(120)) {
                cluster.report(&task, TaskState::Finished, |_| {});
            }
            cluster.run(1);
            cluster.agents.keys().for_each(|agent| assert_devices_suffice(cluster, agent));
            if step >= JOBS && cluster.jobs.tables.jobs.values().all(|job| !job.is_active()) {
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
    }
}
