//! The policy for scarce devices: packing, slices, the reserve for free GPUs, and the loan of guarantees.

use std::collections::BTreeSet;
use std::time::Duration;

use api::cluster::{ImpairedHost, ObservedCondition};
use libactor::Random;
use protocol::conditions::ConditionKind;
use protocol::gpus::{GpuModel, GpuStock};
use protocol::{AgentId, Scalar, TaskState};

use super::queue::{end, submit};
use super::{JobResult, ModelCluster, command, id, submission};
use crate::{Requester, Submission};

const H100: &str = "NVIDIA H100 80GB HBM3";
const SLICE: &str = "NVIDIA H100 80GB HBM3 MIG 1g.10gb";

fn stock(name: &str, healthy: u32) -> GpuStock {
    GpuStock { model: GpuModel { name: name.to_owned(), memory_gb: 10 }, healthy, unplanned: 0 }
}

/// Returns a cluster whose first agents have GPUs. All agents have 80 CPUs, so each of eight GPUs has a claim to nine.
fn lab_with(with_gpus: usize, without_gpus: usize, stocks: &[GpuStock]) -> ModelCluster {
    let mut cluster = ModelCluster::new(with_gpus + without_gpus);
    for (number, (id, agent)) in cluster.agents.iter_mut().enumerate() {
        let mut gpus = 0;
        if number < with_gpus {
            gpus = stocks.iter().map(|stock| stock.healthy).sum();
            cluster.gpus.insert(id.clone(), stocks.to_vec());
        }
        agent.resources = format!("cpus:80;mem:80000;ports:[31000-31099];gpus:{gpus}").parse().unwrap();
    }
    cluster.run(1);
    cluster
}

fn lab(with_gpus: usize, without_gpus: usize) -> ModelCluster {
    lab_with(with_gpus, without_gpus, &[stock(H100, 8)])
}

fn size(cpus: u32, gpus: u32) -> String {
    format!("resources={{cpus={cpus},mem=64,gpus={gpus}}}")
}

fn batch(cluster: &mut ModelCluster, name: &str, cpus: u32, gpus: u32, lines: &str) {
    submit(cluster, name, &format!("{};{lines}", size(cpus, gpus)));
    cluster.run(3);
}

fn serve(cluster: &mut ModelCluster, name: &str, cpus: u32, gpus: u32, lines: &str) {
    cluster.submit(name, "service", &format!("command='{name}';{};{lines}", size(cpus, gpus)), 2);
}

fn count(cluster: &ModelCluster, name: &str) -> usize {
    cluster.running.values().filter(|task| command(&task.info) == name).count()
}

/// Returns the numbers of tasks on the agents, in ascending order.
fn tasks_by_agent(cluster: &ModelCluster) -> Vec<usize> {
    let on = |id: &AgentId| cluster.running.values().filter(|task| task.info.agent_id == *id).count();
    let mut counts: Vec<usize> = cluster.agents.keys().map(on).collect();
    counts.sort_unstable();
    counts
}

fn guarantee(cluster: &mut ModelCluster, role: &str, gpus: u64) {
    cluster.roles.guarantees.insert(role.into(), [("gpus".to_owned(), Scalar::from_units(gpus))].into());
    cluster.run(1);
}

/// Lets the preempted tasks end, and the queue use their resources.
fn end_victims(cluster: &mut ModelCluster) {
    cluster.run(40);
}

#[test]
fn small_services_share_one_server() {
    let cluster = &mut lab(3, 0);
    for name in ["embed", "rerank", "chat"] {
        serve(cluster, name, 1, 1, "");
    }
    assert_eq!(tasks_by_agent(cluster), [0, 0, 3]);
}

#[test]
fn pool_fills_one_server() {
    let cluster = &mut lab(3, 0);
    let pool = submission("pool", "service", &format!("command='pool';instances=4;{}", size(1, 1)));
    let pool = Submission { lease: Some(Duration::from_secs(60)), ..pool };
    cluster.jobs.at(cluster.now).submit(vec![pool], Requester::SCHEDULER).unwrap();
    cluster.run(2);
    assert_eq!(tasks_by_agent(cluster), [0, 0, 4]);
}

#[test]
fn replicas_are_packed_but_no_server_has_most_of_them() {
    for (instances, expected) in [(2, [0, 0, 1, 1]), (3, [0, 0, 1, 2]), (8, [0, 0, 4, 4])] {
        let cluster = &mut lab(4, 0);
        let lines = format!("command='chat';{};instances={instances}", size(1, 1));
        let plan =
            cluster.jobs.admission(Requester::SCHEDULER).plan(submission("chat", "service", &lines)).unwrap();
        assert_eq!(plan.placements.len(), 2, "{plan:?}");
        serve(cluster, "chat", 1, 1, &format!("instances={instances}"));
        assert_eq!(tasks_by_agent(cluster), expected);
    }
}

#[test]
fn service_joins_other_services_rather_than_a_fuller_server_that_will_be_empty() {
    let cluster = &mut lab(2, 0);
    serve(cluster, "chat", 1, 1, "constraints=['hostname == a1']");
    batch(cluster, "train", 1, 6, "constraints=['hostname == a0']");
    serve(cluster, "embed", 1, 1, "");
    end(cluster, "train", TaskState::Finished);
    assert_eq!(tasks_by_agent(cluster), [0, 2]);
}

#[test]
fn service_displaces_a_scavenger_to_join_other_services_unless_that_takes_long() {
    for (grace, servers_with_services) in [("30s", 1), ("10m", 3)] {
        let cluster = &mut lab(3, 0);
        for name in ["embed", "rerank", "chat"] {
            serve(cluster, name, 1, 1, "");
            end_victims(cluster);
            assert_eq!(count(cluster, name), 1);
            let sweep = format!("class='scavenger';array='1-7';kill_grace='{grace}'");
            batch(cluster, &format!("sweep-{name}"), 1, 1, &sweep);
        }
        let services = cluster.running.values().filter(|task| !command(&task.info).starts_with("sweep"));
        let servers = BTreeSet::from_iter(services.map(|task| &task.info.agent_id));
        assert_eq!(servers.len(), servers_with_services, "{grace}");
        assert_eq!(cluster.launched.len(), 24 + usize::from(servers_with_services == 1) * 2);
    }
}

#[test]
fn scavengers_do_not_attract_other_jobs_to_their_server() {
    let cluster = &mut lab(2, 0);
    batch(cluster, "notebook", 1, 1, "constraints=['hostname == a1']");
    batch(cluster, "sweep", 1, 7, "class='scavenger';constraints=['hostname == a0']");
    batch(cluster, "small", 1, 1, "");
    end(cluster, "sweep", TaskState::Finished);
    assert_eq!(tasks_by_agent(cluster), [0, 2]);
}

#[test]
fn slices_go_only_to_jobs_that_name_them() {
    let cluster = &mut lab_with(1, 0, &[stock(SLICE, 7), stock(H100, 7)]);
    batch(cluster, "whole", 1, 4, "array='1-2'");
    submit(cluster, "slice", "resources={cpus=1,mem=64,gpus=1,gpu_type='1g.10gb'}");
    let models =
        cluster.launched.iter().map(|task| &task.supervision.gpus.as_ref().unwrap().models[0].model.name);
    assert_eq!(models.collect::<Vec<_>>(), [H100, SLICE]);

    let cluster = &mut lab_with(1, 0, &[stock(SLICE, 7)]);
    batch(cluster, "whole", 1, 1, "");
    cluster.assert_explains(
        "whole",
        "can never fit here: gpus: 1 needed, but the host has NVIDIA H100 80GB HBM3 MIG",
    );
}

#[test]
fn guarantee_keeps_whole_gpus_and_leaves_the_slices_to_others() {
    for sweep in [None, Some("gpus=8"), Some("gpus=4,gpu_type='mig'")] {
        let cluster = &mut lab_with(1, 0, &[stock(SLICE, 8), stock(H100, 8)]);
        guarantee(cluster, "ml", 8);
        if let Some(gpus) = sweep {
            submit(cluster, "sweep", &format!("class='scavenger';resources={{cpus=1,mem=64,{gpus}}}"));
            assert_eq!(count(cluster, "sweep"), 1);
        }
        batch(cluster, "greedy", 1, 1, "role='web'");
        end_victims(cluster);
        cluster.assert_explains("greedy", "guaranteed to other roles");
        submit(cluster, "slice", "role='web';resources={cpus=1,mem=64,gpus=1,gpu_type='mig'}");
        batch(cluster, "train", 1, 8, "role='ml'");
        end_victims(cluster);
        assert_eq!(["greedy", "slice", "train"].map(|name| count(cluster, name)), [0, 1, 1], "{sweep:?}");
    }
}

#[test]
fn job_that_lacks_a_failed_gpu_names_the_condition_of_its_host() {
    let cluster = &mut lab_with(1, 0, &[stock(H100, 7)]);
    let (agent_id, info) = cluster.agents.first_key_value().unwrap();
    let failure =
        ObservedCondition { kind: ConditionKind::Degraded, reason: "XID 79".to_owned(), since: None };
    let host = ImpairedHost { info: info.clone().into(), is_registered: true, conditions: vec![failure] };
    cluster.impaired.insert(agent_id.clone(), Some(host));
    batch(cluster, "train", 1, 8, "");
    cluster.assert_explains("train", "the host a0 is degraded: XID 79");
    batch(cluster, "huge", 99, 1, "");
    assert!(!cluster.jobs.explainer().explain(&id("huge")).contains("degraded"));
}

#[test]
fn busy_gpus_are_named_before_busy_cpus() {
    let cluster = &mut lab(1, 0);
    batch(cluster, "first", 72, 8, "");
    batch(cluster, "second", 72, 8, "");
    cluster.assert_explains("second", "gpus: 8 needed, 0 available");
}

#[test]
fn jobs_without_gpus_leave_room_for_a_job_with_all_gpus() {
    for resources in ["cpus=2,mem=64", "cpus=0.1,mem=2000"] {
        let cluster = &mut lab(1, 0);
        submit(cluster, "prepare", &format!("array='1-50';resources={{{resources}}}"));
        assert_eq!(count(cluster, "prepare"), 4);
        cluster.assert_explains("prepare", "keeps CPUs and memory for its free GPUs");
        submit(cluster, "train", "resources={cpus=72,mem=72000,gpus=8}");
        assert_eq!(count(cluster, "train"), 1);
    }
}

#[test]
fn busy_gpus_have_no_reserve_unless_scavengers_use_them() {
    for (class, expected) in [("normal", 9), ("scavenger", 1)] {
        let cluster = &mut lab(1, 0);
        batch(cluster, "train", 8, 8, &format!("class='{class}'"));
        batch(cluster, "prepare", 8, 0, "array='1-20'");
        assert_eq!(count(cluster, "prepare"), expected, "{class}");
    }
}

#[test]
fn scavengers_use_the_reserve_and_leave_only_as_far_as_needed() {
    let cluster = &mut lab(1, 0);
    batch(cluster, "sweep", 8, 0, "class='scavenger';array='1-10'");
    assert_eq!(count(cluster, "sweep"), 10);
    batch(cluster, "prepare", 8, 0, "");
    batch(cluster, "train", 16, 2, "");
    end_victims(cluster);
    assert_eq!(["prepare", "train", "sweep"].map(|name| count(cluster, name)), [1, 1, 7]);
}

#[test]
fn each_server_runs_one_large_task_only_if_no_other_agent_suits_it() {
    for (without_gpus, expected) in [(0, vec![1, 1]), (1, vec![0, 0, 4])] {
        let cluster = &mut lab(2, without_gpus);
        let lines = format!("command='prepare';array='1-9';{}", size(20, 0));
        let plan = cluster.jobs.admission(Requester::SCHEDULER).plan(submission("prepare", "batch", &lines));
        assert_eq!(plan.unwrap().placements.len(), 2 - without_gpus);
        batch(cluster, "prepare", 20, 0, "array='1-9'");
        assert_eq!(tasks_by_agent(cluster), expected);
    }
}

#[test]
fn job_with_most_cpus_of_the_only_server_is_not_overtaken_by_small_ones() {
    let cluster = &mut lab(1, 0);
    serve(cluster, "web", 1, 0, "");
    batch(cluster, "first", 1, 0, "time_limit='1h'");
    batch(cluster, "huge", 79, 0, "time_limit='1h'");
    batch(cluster, "later", 1, 0, "time_limit='2h'");
    assert_eq!(cluster.census(command), "first web");
    end(cluster, "first", TaskState::Finished);
    assert_eq!(cluster.census(command), "huge web");
}

#[test]
fn job_uses_a_gpu_server_if_services_fill_the_other_agents() {
    let cluster = &mut lab(1, 1);
    serve(cluster, "db", 70, 0, "");
    batch(cluster, "prepare", 20, 0, "");
    assert_eq!(tasks_by_agent(cluster), [1, 1]);
}

#[test]
fn large_task_prefers_a_server_whose_gpus_are_busy() {
    let cluster = &mut lab(2, 0);
    batch(cluster, "small", 1, 7, "constraints=['hostname == a0']");
    batch(cluster, "large", 70, 8, "constraints=['hostname == a1']");
    serve(cluster, "db", 9, 0, "");
    end(cluster, "large", TaskState::Finished);
    assert_eq!(tasks_by_agent(cluster), [0, 2]);
}

#[test]
fn pool_does_not_wait_for_the_job_of_its_program() {
    let cluster = &mut lab(1, 0);
    batch(cluster, "program", 8, 0, "");
    let pool = submission("pool", "service", &format!("command='pool';instances=4;{}", size(1, 0)));
    let pool = Submission { lease: Some(Duration::from_secs(60)), ..pool };
    cluster.jobs.at(cluster.now).submit(vec![pool], Requester::SCHEDULER).unwrap();
    cluster.run(2);
    assert_eq!(cluster.census(command), "pool program");
}

#[test]
fn large_step_does_not_wait_for_the_head_job_of_its_workflow() {
    for cpus in [8, 16] {
        let cluster = &mut lab(1, 0);
        batch(cluster, "head", 1, 0, "");
        batch(cluster, "step", cpus, 0, "array='1-3'");
        assert_eq!(cluster.census(command), "head step");
    }
}

#[test]
fn laptop_with_one_gpu_has_no_reserve() {
    let cluster = &mut lab_with(1, 0, &[stock(H100, 1)]);
    batch(cluster, "prepare", 8, 0, "array='1-20'");
    assert_eq!(count(cluster, "prepare"), 10);
}

#[test]
fn instances_that_the_reserve_excludes_block_nobody_and_start_once_the_gpus_are_busy() {
    let cluster = &mut lab(1, 0);
    serve(cluster, "web", 20, 0, "instances=3");
    assert_eq!(count(cluster, "web"), 1);
    assert!(cluster.reserved.is_empty());
    cluster.assert_explains("web", "keeps CPUs and memory for its free GPUs");
    batch(cluster, "train", 8, 8, "");
    assert_eq!(cluster.census(command), "train web web web");
}

#[test]
fn service_retains_its_place_when_gpus_become_free() {
    let cluster = &mut lab(1, 0);
    batch(cluster, "train", 8, 8, "");
    serve(cluster, "db", 30, 0, "instances=2");
    end(cluster, "train", TaskState::Finished);
    let first = cluster.running_ids().remove(0);
    cluster.report(&first, TaskState::Failed, |_| {});
    cluster.run(60);
    assert_eq!(cluster.census(command), "db db");
}

#[test]
fn idle_guarantee_is_lent_to_scavengers_and_returns_within_their_grace() {
    let cluster = &mut lab(2, 0);
    guarantee(cluster, "ml", 8);
    guarantee(cluster, "web", 8);
    batch(cluster, "sweep", 1, 4, "role='web';class='scavenger';array='1-9'");
    assert_eq!(count(cluster, "sweep"), 4);
    cluster.fail_over();
    batch(cluster, "greedy", 1, 8, "role='web';array='1-2';time_limit='9h'");
    end_victims(cluster);
    assert_eq!(cluster.census(command), "greedy sweep sweep");
    cluster.assert_explains("greedy", "guaranteed to other roles");
    batch(cluster, "train", 1, 8, "role='ml'");
    end_victims(cluster);
    assert_eq!(cluster.census(command), "greedy train");
}

#[test]
fn loans_cause_no_preemptions_for_a_job_that_fits_beside_them() {
    let cluster = &mut lab(2, 0);
    guarantee(cluster, "ml", 8);
    batch(cluster, "sweep", 1, 4, "class='scavenger';array='1-3'");
    batch(cluster, "other", 1, 4, "");
    assert_eq!(cluster.census(command), "other sweep sweep sweep");
    assert!(!cluster.jobs.tasks(&id("sweep")).any(|task| task.is_preempted()));
}

#[test]
fn guarantee_of_an_inner_role_is_kept_from_its_siblings() {
    let cluster = &mut lab(2, 0);
    guarantee(cluster, "ml", 12);
    guarantee(cluster, "ml/serving", 8);
    batch(cluster, "train", 1, 4, "role='ml/research';array='1-4'");
    assert_eq!(count(cluster, "train"), 2);
}

#[test]
fn scavenger_that_the_owner_could_not_preempt_borrows_nothing() {
    let cluster = &mut lab(2, 0);
    cluster.roles.priorities.insert("web".into(), 5);
    guarantee(cluster, "ml", 8);
    batch(cluster, "sweep", 1, 4, "role='web';class='scavenger';array='1-4'");
    assert_eq!(count(cluster, "sweep"), 2);
}

#[test]
fn loan_ends_when_another_framework_subscribes_to_the_role() {
    let cluster = &mut lab(2, 0);
    guarantee(cluster, "spark", 8);
    batch(cluster, "sweep", 1, 4, "class='scavenger';array='1-4'");
    cluster.roles_of_others.insert("spark".into());
    end_victims(cluster);
    assert_eq!(count(cluster, "sweep"), 2);
    assert_eq!(cluster.launched.len(), 4);
    cluster.roles_of_others.clear();
    cluster.run(3);
    assert_eq!(count(cluster, "sweep"), 4);
}

#[test]
fn new_leader_ends_no_loan_before_its_agents_have_returned() {
    let cluster = &mut lab(2, 0);
    guarantee(cluster, "spark", 8);
    cluster.roles_of_others.insert("spark".into());
    batch(cluster, "sweep", 1, 4, "class='scavenger';array='1-2';constraints=['hostname == a0']");
    let (idle, info) = cluster.agents.pop_last().unwrap();
    let awaited = ImpairedHost { info: info.into(), is_registered: false, conditions: Vec::new() };
    cluster.impaired.insert(idle, Some(awaited));
    cluster.fail_over();
    end_victims(cluster);
    assert_eq!(count(cluster, "sweep"), 2);
    cluster.impaired.clear();
    end_victims(cluster);
    assert_eq!(count(cluster, "sweep"), 0, "the guarantee is on the only remaining server");
}

#[test]
fn scavenger_on_the_reservation_of_its_role_borrows_nothing() {
    let cluster = &mut ModelCluster::with_agent("cpus:10;cpus(web):8;mem:1024;ports:[31000-31099]");
    cluster.roles.guarantees.insert("spark".into(), [("cpus".to_owned(), Scalar::from_units(16))].into());
    cluster.roles_of_others.insert("spark".into());
    cluster.run(1);
    batch(cluster, "sweep", 4, 0, "role='web';class='scavenger'");
    end_victims(cluster);
    assert_eq!((count(cluster, "sweep"), cluster.launched.len()), (1, 1));
}

#[test]
fn crashed_scavenger_does_not_keep_a_lent_guarantee_until_its_restart() {
    let cluster = &mut lab(1, 0);
    guarantee(cluster, "ml", 8);
    serve(cluster, "flaky", 1, 8, "class='scavenger';restart={delay='1h',max_delay='1h'}");
    cluster.report(&cluster.first_task(), TaskState::Failed, |_| {});
    batch(cluster, "train", 1, 8, "role='ml'");
    assert_eq!(cluster.census(command), "train");
}

#[test]
fn scavenger_cannot_raise_its_class_through_another_template() {
    let cluster = &mut lab(1, 0);
    serve(cluster, "borrower", 1, 8, "class='scavenger'");
    let mut update = |lines: String| {
        let outcome = cluster
            .jobs
            .at(cluster.now)
            .submit(vec![submission("borrower", "service", &lines)], Requester::SCHEDULER);
        cluster.run(2);
        outcome
    };
    update(format!(
        "command='other';{};class='normal';constraints=['hostname == none'];update.min_healthy=1",
        size(1, 1)
    ))
    .unwrap();
    let refusal = update(format!("command='borrower';{};class='normal'", size(1, 8))).unwrap_err();
    assert!(refusal.to_string().contains("a higher class"), "{refusal}");
}

#[test]
fn random_jobs_all_end_and_only_scavengers_take_a_guarantee() {
    const JOBS: usize = 40;
    for seed in 0..8 {
        let cluster = &mut lab(3, 1);
        guarantee(cluster, "ml", 8);
        let random = &mut Random::new(seed);
        for step in 0..900 {
            if step < JOBS {
                let role = random.pick(&["ml", "web", "web"]).unwrap();
                let class = random.pick(&["scavenger", "scavenger", "normal", "urgent"]).unwrap();
                let further = random.pick(&["", "nodes=2", "array='1-3'", "time_limit='1h'"]).unwrap();
                let resources =
                    size(random.pick(&[1, 8, 20]).unwrap(), random.pick(&[0, 0, 1, 4, 8]).unwrap());
                let lines = format!("role='{role}';class='{class}';{resources};{further}");
                submit(cluster, &format!("{role}-{class}-{step}"), &lines);
            }
            for task in cluster.running_ids().into_iter().filter(|_| random.chance(100)) {
                cluster.report(&task, TaskState::Finished, |_| {});
            }
            cluster.run(1);
            let is_firm = |name: &str| name.starts_with("web") && !name.contains("scavenger");
            let of_web = cluster.running.values().filter(|task| is_firm(command(&task.info)));
            let gpus: Scalar = of_web.map(|task| task.info.resources.gpus()).sum();
            assert!(gpus <= Scalar::from_units(16), "seed {seed}: {gpus}");
            if step >= JOBS && cluster.jobs.tables.jobs.values().all(|job| !job.is_active()) {
                break;
            }
            if random.chance(40) {
                cluster.fail_over();
            }
        }
        for (name, job) in cluster.jobs.tables.jobs.iter() {
            let wait = cluster.jobs.explainer().explain(name);
            assert_eq!(job.result(), Some(JobResult::Succeeded), "seed {seed}: {wait}");
        }
    }
}

#[test]
fn scavenger_does_not_take_the_free_gpus_on_which_a_preemption_counts() {
    let cluster = &mut lab(1, 0);
    batch(cluster, "early", 1, 1, "class='scavenger';array='1-5'");
    cluster.submit("urgent", "batch", &format!("command='urgent';{}", size(1, 4)), 0);
    cluster.submit("late", "batch", &format!("command='late';class='scavenger';{}", size(1, 3)), 0);
    end_victims(cluster);
    assert!(!cluster.launched.iter().any(|task| command(task) == "late"));
    assert_eq!([count(cluster, "urgent"), count(cluster, "early")], [1, 4]);
}

#[test]
fn services_that_arrive_together_join_the_same_server() {
    let cluster = &mut lab(2, 0);
    serve(cluster, "embed", 1, 1, "");
    batch(cluster, "sweep", 1, 1, "class='scavenger';array='1-7'");
    for name in ["rerank", "chat"] {
        cluster.submit(name, "service", &format!("command='{name}';{}", size(1, 1)), 0);
    }
    end_victims(cluster);
    end_victims(cluster);
    let services: Vec<_> = cluster.running.values().filter(|task| command(&task.info) != "sweep").collect();
    let servers = BTreeSet::from_iter(services.iter().map(|task| &task.info.agent_id));
    assert_eq!((services.len(), servers.len()), (3, 1));
}
