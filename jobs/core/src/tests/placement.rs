//! Partitions, features, whole agents, and the choice of the number of nodes.

use api::jobs::TaskSpread;
use protocol::{AgentId, TaskState};

use super::{ModelCluster, command, submission};
use crate::{Requester, ShareSettings};

fn partitioned() -> ModelCluster {
    let mut cluster = ModelCluster::new(3);
    let attributes = ["partition:short;features:ib", "partition:long,short;features:ib,avx", "partition:big"];
    for (agent, text) in cluster.agents.values_mut().zip(attributes) {
        agent.attributes = text.parse().unwrap();
    }
    let big = cluster.agents.get_mut(&AgentId::from("a2")).unwrap();
    big.resources = "cpus:8;mem:9000;gpus:2;ports:[31000-31099]".parse().unwrap();
    cluster.run(1);
    cluster
}

/// Lets jobs without GPUs fill the agent that has some.
fn without_gpu_reserve(cluster: &mut ModelCluster) {
    cluster.jobs.set_share_settings(ShareSettings { gpu_reserve_percent: 0, ..ShareSettings::default() });
}

#[test]
fn job_runs_only_in_its_partitions_or_in_the_default_one() {
    for (lines, hosts) in [
        ("", "a0 a1"),
        ("queue.partitions=['long','big']", "a1 a2 a2"),
        ("queue.partitions=['all'];constraints=['features HAS ib&!avx']", "a0"),
    ] {
        let cluster = &mut partitioned();
        without_gpu_reserve(cluster);
        cluster.jobs.set_default_partition(Some("short".to_owned()));
        cluster.submit("a", "batch", &format!("command='x';array='1-9';resources.cpus=4;{lines}"), 1);
        assert_eq!(cluster.hosts(), hosts);
    }
    let refusal = partitioned().try_submit("a", "batch", "command='x';queue.partitions=['gpu']").unwrap_err();
    assert!(refusal.to_string().ends_with("all, big, long, short"), "{refusal}");
}

fn with_limits() -> ModelCluster {
    let mut cluster = partitioned();
    let limits = serde_json::json!({
        "short": { "default_time_secs": 60, "max_time_secs": 600, "max_nodes": 1 },
        "long": { "max_time_secs": 7200 },
        "big": { "teams": ["ml"] },
    });
    let mut policy = cluster.jobs.policy().clone();
    std::sync::Arc::make_mut(&mut policy.rules).partitions =
        serde::Deserialize::deserialize(&limits).unwrap();
    cluster.jobs.set_policy(&policy);
    cluster
}

#[test]
fn job_that_exceeds_the_limits_of_all_its_partitions_is_refused() {
    for (lines, reason) in [
        ("queue.partitions=['short'];time_limit='11m'", "at most 10mins"),
        ("queue.partitions=['short'];nodes=2", "at most 1 node"),
        ("queue.partitions=['big','long'];time_limit='3h'", "'big' is only for other teams, and"),
    ] {
        let mut job = submission("a", "batch", &format!("command='x';{lines}"));
        job.spec.name = job.spec.name.in_team(&"bio".parse().unwrap());
        let refusal = with_limits().jobs.submit(vec![job], Requester::SCHEDULER).unwrap_err();
        assert!(refusal.to_string().contains(reason), "{refusal}");
    }
}

#[test]
fn no_choice_of_partitions_evades_their_limits() {
    for (team, lines, hosts) in [
        ("bio", "time_limit='5m'", "a0 a1"),
        ("bio", "time_limit='1h';queue.partitions=['all']", "a1"),
        ("bio", "time_limit='1h';queue.partitions=['short','big','long']", "a1"),
        ("bio", "", ""),
        ("ml", "", "a2 a2"),
    ] {
        let mut cluster = with_limits();
        without_gpu_reserve(&mut cluster);
        let mut job = submission("a", "batch", &format!("command='x';array='1-9';resources.cpus=4;{lines}"));
        job.spec.name = job.spec.name.in_team(&team.parse().unwrap());
        cluster.jobs.at(cluster.now).submit(vec![job], Requester::SCHEDULER).unwrap();
        cluster.run(2);
        cluster.fail_over();
        cluster.run(10);
        assert_eq!(cluster.hosts(), hosts, "{team}: {lines}");
    }
}

#[test]
fn demand_for_agents_names_the_closed_partitions_of_a_job_in_all() {
    let mut cluster = with_limits();
    cluster.submit("a", "batch", "command='x';time_limit='1h';resources.cpus=99;queue.partitions=['all']", 2);
    assert_eq!(cluster.jobs.agent_demand().needs[0].closed_partitions, ["short"]);
}

#[test]
fn job_that_is_too_long_for_an_agent_does_not_block_a_shorter_one() {
    let mut cluster = with_limits();
    let lines = "constraints=['features IS ib']";
    cluster.submit("a", "batch", &format!("command='long';time_limit='1h';{lines}"), 1);
    cluster.submit("b", "batch", &format!("command='short';time_limit='5m';{lines}"), 1);
    assert_eq!(cluster.census(command), "short");
    cluster.assert_explains("a", "the partition 'short' is only for jobs with a time limit");
}

#[test]
fn volume_does_not_let_a_job_evade_the_limits_of_its_agent() {
    let mut cluster = with_limits();
    let volume = "volumes=[{name='data',path='data',multi_writer=true}]";
    cluster.submit("a", "batch", &format!("command='exit 0';queue.partitions=['short'];{volume}"), 8);
    cluster.submit("b", "batch", &format!("command='endless';{volume}"), 3);
    cluster.submit("c", "batch", &format!("command='short';time_limit='1m';{volume}"), 3);
    assert_eq!(cluster.census(command), "short");
}

#[test]
fn job_gets_the_default_time_of_its_first_partition() {
    for (partitions, seconds) in [("'short','long'", 60), ("'long'", 7200)] {
        let mut cluster = with_limits();
        cluster.submit("a", "batch", &format!("command='x';queue.partitions=[{partitions}]"), 1);
        assert_eq!(cluster.jobs.current(&"a".into()).spec.time_limit().unwrap().as_secs(), seconds);
    }
}

#[test]
fn exclusive_tasks_get_all_of_agents_with_different_sizes() {
    let cluster = &mut partitioned();
    cluster.submit("a", "batch", "command='whole';nodes=3;queue.exclusive=true", 1);
    cluster.fail_over();
    cluster.submit("b", "batch", "command='small'", 2);
    assert_eq!(cluster.census(command), "whole whole whole");
    let all: protocol::Resources = cluster.launched.iter().map(|task| &task.resources).sum();
    assert_eq!([all.cpus().millis(), all.gpus().millis()], [16_000, 2000]);
}

#[test]
fn small_tasks_do_not_starve_an_exclusive_one() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("small", "batch", "command='small';array='1-100%2';time_limit='1m'", 1);
    cluster.submit("whole", "batch", "command='whole';priority=1;queue.exclusive=true", 2);
    cluster.assert_explains("whole", "the job needs a whole host");
    for _ in 0..2 {
        cluster.report(&cluster.first_task(), TaskState::Finished, |_| {});
        cluster.run(1);
    }
    assert_eq!(cluster.census(command), "whole");
}

#[test]
fn processes_are_spread_over_the_fewest_nodes() {
    let cluster = partitioned();
    let job = submission("a", "batch", "command='x';nodes=1;resources={cpus=1,mem=100}");
    for (tasks, expected) in [(8, Some("1 x 8, 800")), (10, Some("3 x 4, 400")), (17, None), (0, None)] {
        let chosen = cluster
            .jobs
            .admission(Requester::SCHEDULER)
            .choose_nodes(&job, TaskSpread { tasks, mem_per_task: true, ..TaskSpread::default() });
        let size = chosen.ok().map(|job| {
            format!(
                "{} x {}, {}",
                job.spec.members(),
                job.spec.task.resources.cpus,
                job.spec.task.resources.mem
            )
        });
        assert_eq!(size.as_deref(), expected);
    }
}

#[test]
fn job_for_a_drained_agent_counts_as_fitting() {
    let cluster = &mut partitioned();
    cluster.draining.insert("a2".into());
    cluster.run(1);
    assert_eq!(
        cluster.jobs.admission(Requester::SCHEDULER).require_fit(&submission(
            "a",
            "batch",
            "command='x';resources.cpus=8"
        )),
        Ok(())
    );
    assert!(
        cluster
            .jobs
            .admission(Requester::SCHEDULER)
            .require_fit(&submission("a", "batch", "command='x';resources.cpus=9"))
            .is_err()
    );
}

#[test]
fn search_for_the_number_of_nodes_is_bounded() {
    let mut cluster = ModelCluster::new(150);
    cluster.run(1);
    let job = submission("a", "batch", "command='x';nodes=1;resources={cpus=0.001,custom={absent=1}}");
    let spread = TaskSpread { tasks: 20_000, ..TaskSpread::default() };
    let refusal = cluster.jobs.admission(Requester::SCHEDULER).choose_nodes(&job, spread).unwrap_err();
    assert!(refusal.to_string().contains("takes too long"), "{refusal}");
}

const MONITOR: &str = "command='monitor';every_agent=true;resources.cpus=0.5";

#[test]
fn exclusive_task_shares_its_agent_only_with_services_on_every_agent() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("monitor", "service", MONITOR, 5);
    cluster.submit("whole", "batch", "command='whole';queue.exclusive=true", 2);
    assert_eq!(cluster.launched[1].resources.cpus().millis(), 3500);
    cluster.submit("small", "batch", "command='small'", 1);
    cluster.report(&cluster.first_task(), TaskState::Failed, |_| {});
    cluster.run(5);
    assert_eq!(cluster.census(command), "monitor whole");
    cluster.jobs.stop(&"monitor".into());
    cluster.run(5);
    cluster.fail_over();
    cluster.run(1);
    cluster.assert_explains("small", "another task has the whole host");
    cluster.submit("monitor", "service", MONITOR, 5);
    assert_eq!(cluster.census(command), "monitor whole");
}

#[test]
fn exclusive_task_leaves_room_for_a_service_on_every_agent_that_starts_later() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("whole", "batch", "command='whole';queue.exclusive=true", 0);
    cluster.submit("monitor", "service", &format!("{MONITOR};after=['started:whole']"), 5);
    assert_eq!(cluster.census(command), "monitor whole");
}
