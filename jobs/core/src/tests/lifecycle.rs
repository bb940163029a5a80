//! Services on every agent, tasks before updates, and limits for restarts.

use api::jobs::JobState;
use protocol::{AgentId, TaskState};

use super::{JobResult, ModelCluster, command, id};
use crate::Requester;

const SHIPPER: &str = "every_agent=true;ports=[{host_port=31000}]";

fn launched_commands(cluster: &ModelCluster) -> Vec<&str> {
    cluster.launched.iter().map(command).collect()
}

#[test]
fn service_follows_the_matching_agents() {
    let mut cluster = ModelCluster::new(4);
    let late = cluster.agents.remove_entry(&AgentId::from("a3"));
    cluster.run(1);
    cluster.submit("logs", "service", "command='v1';every_agent=true;constraints=['rack != r1']", 5);
    assert_eq!(cluster.hosts(), "a0 a2");
    cluster.agents.extend(late);
    cluster.run(2);
    cluster.fail_over();
    cluster.run(20);
    assert_eq!(cluster.hosts(), "a0 a2 a3");
    assert_eq!(cluster.launched.len(), 3);
    cluster.partition("a0", |cluster| {
        cluster.run(5);
        assert_eq!(cluster.jobs.job(&id("logs")).size(), 2);
        assert_eq!(cluster.launched.len(), 3);
    });
}

#[test]
fn agents_are_updated_in_place_one_at_a_time() {
    let mut cluster = ModelCluster::new(3);
    cluster.submit("logs", "service", &format!("command='v1';{SHIPPER}"), 5);
    cluster.submit("logs", "service", &format!("command='v2';{SHIPPER}"), 6);
    cluster.fail_over();
    cluster.run(30);
    assert_eq!(cluster.census(command), "v2 v2 v2");
    assert_eq!(cluster.extremes(), (2, 3));
    assert_eq!(cluster.jobs.job(&id("logs")).state(), JobState::Running);
}

#[test]
fn broken_version_affects_at_most_one_agent() {
    for broken in [
        "command='sick';readiness={}",
        "command='v2';resources.cpus=9",
        "command='v2';constraints=['os == x']",
    ] {
        let mut cluster = ModelCluster::new(3);
        cluster.submit("logs", "service", &format!("command='v1';{SHIPPER}"), 5);
        cluster.submit("logs", "service", &format!("{broken};update.deadline='30s';{SHIPPER}"), 60);
        assert_eq!(cluster.census(command), "v1 v1 v1", "{broken}");
        assert!(cluster.min_serving >= 2, "{broken}");
        assert!(cluster.jobs.tables.jobs["logs"].update_failure.is_some(), "{broken}");
    }
}

#[test]
fn drained_agent_retains_its_task_and_is_updated_later() {
    let mut cluster = ModelCluster::new(2);
    cluster.submit("logs", "service", &format!("command='v1';{SHIPPER}"), 5);
    cluster.draining.insert("a0".into());
    cluster.submit("logs", "service", &format!("command='v2';{SHIPPER}"), 20);
    assert_eq!(cluster.census(command), "v1 v2");
    assert_eq!(cluster.jobs.job(&id("logs")).state(), JobState::Running);
    cluster.draining.clear();
    cluster.run(10);
    assert_eq!(cluster.census(command), "v2 v2");
}

#[test]
fn full_agent_blocks_no_update_and_gives_its_first_room_to_the_service() {
    let mut cluster = ModelCluster::new(2);
    let large = "command='large';resources.cpus=4;constraints=['hostname == a0']";
    cluster.submit("first", "service", large, 2);
    cluster.submit("second", "service", large, 2);
    cluster.submit("logs", "service", &format!("command='v1';{SHIPPER}"), 10);
    cluster.assert_explains("logs", "the host a0, which is busy");
    cluster.submit("logs", "service", &format!("command='v2';{SHIPPER}"), 30);
    assert_eq!(cluster.census(command), "large v2");
    cluster.jobs.at(cluster.now).stop(&id("first"));
    cluster.run(3);
    assert_eq!(cluster.census(command), "v2 v2");
}

#[test]
fn migration_runs_once_despite_a_failover_and_scaling() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("api", "service", "command='v1';before_update.command='migrate'", 3);
    cluster.assert_explains("api", "waits for api:1");
    cluster.fail_over();
    cluster.jobs.at(cluster.now).scale(&id("api"), 2, Requester::SCHEDULER).unwrap();
    cluster.run(20);
    cluster.report(&cluster.first_task(), TaskState::Finished, |_| {});
    cluster.run(5);
    cluster.jobs.at(cluster.now).scale(&id("api"), 3, Requester::SCHEDULER).unwrap();
    cluster.run(5);
    assert_eq!(launched_commands(&cluster), ["migrate", "v1", "v1", "v1"]);
}

#[test]
fn failed_migration_leaves_the_old_tasks_and_can_be_retried() {
    for rollback in [true, false] {
        let mut cluster = ModelCluster::new(1);
        cluster.submit("api", "service", "command='v1';before_update.command='exit 0'", 8);
        for _ in 0..2 {
            let broken =
                format!("command='v2';before_update.command='exit 3';update.auto_rollback={rollback}");
            cluster.submit("api", "service", &broken, 8);
            let failure = cluster.jobs.tables.jobs["api"].update_failure.clone().unwrap();
            assert!(failure.contains("meseta logs api:"), "{failure}");
        }
        assert_eq!(launched_commands(&cluster), ["exit 0", "v1", "exit 3", "exit 3"]);
        assert_eq!(cluster.census(command), "v1");
    }
}

#[test]
fn migrations_do_not_overlap() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("api", "service", "command='v1';before_update.command='migrate'", 3);
    cluster.submit("api", "service", "command='v2';before_update.command='exit 0'", 5);
    assert_eq!(launched_commands(&cluster), ["migrate"]);
    cluster.report(&cluster.first_task(), TaskState::Finished, |_| {});
    cluster.run(5);
    assert_eq!(launched_commands(&cluster), ["migrate", "exit 0", "v2"]);
}

#[test]
fn rollback_runs_no_migration() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("api", "service", "command='v1';before_update.command='exit 0'", 8);
    cluster.submit("api", "service", "command='v2';before_update.command='exit 0'", 8);
    cluster.jobs.at(cluster.now).roll_back(&id("api"), None, Requester::SCHEDULER).unwrap();
    cluster.run(8);
    assert_eq!(launched_commands(&cluster), ["exit 0", "v1", "exit 0", "v2", "v1"]);
}

#[test]
fn service_ends_when_no_instance_restarts() {
    for (lines, launches, result) in [
        ("command='exit 1';restart.attempts=2", 3, JobResult::Failed),
        ("command='exit 1';restart={attempts=0,on='failure'}", 1, JobResult::Failed),
        ("command='exit 0';restart.attempts=1", 2, JobResult::Failed),
        ("command='exit 0';restart.on='failure';instances=2", 2, JobResult::Succeeded),
    ] {
        let mut cluster = ModelCluster::new(1);
        cluster.submit("api", "service", lines, 3);
        cluster.fail_over();
        cluster.run(60);
        assert_eq!(cluster.launched.len(), launches, "{lines}");
        assert_eq!(cluster.result("api"), Some(result), "{lines}");
    }
}

#[test]
fn only_failures_within_the_window_count_and_other_instances_continue() {
    let mut cluster = ModelCluster::new(1);
    let lines = "command='v1';instances=2;restart={attempts=1,window='30s'}";
    cluster.submit("api", "service", lines, 5);
    for (pause, running) in [(40, 2), (40, 2), (20, 2), (60, 1)] {
        cluster.report(&cluster.first_task(), TaskState::Failed, |_| {});
        cluster.run(pause);
        assert_eq!(cluster.running.len(), running);
    }
    assert_eq!(cluster.jobs.job(&id("api")).state(), JobState::Failing);
    cluster.assert_explains("api", "allows no further start");
    cluster.submit("api", "service", lines, 5);
    assert_eq!(cluster.running.len(), 2);
}

#[test]
fn update_that_uses_up_its_restarts_is_rolled_back_at_once() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("api", "service", "command='v1';single=true", 5);
    cluster.submit("api", "service", "command='exit 1';single=true;restart.attempts=0", 8);
    assert_eq!(launched_commands(&cluster), ["v1", "exit 1", "v1"]);
}

#[test]
fn service_can_wait_for_the_start_of_another() {
    let mut cluster = ModelCluster::new(1);
    cluster.pulls_hang = true;
    cluster.submit("db", "service", "command='sick';ports=[{}];readiness={}", 2);
    cluster.submit("api", "service", "command='v1';after=['started:db']", 2);
    assert_eq!(cluster.census(command), "sick");
    cluster.report_start(&cluster.first_task());
    cluster.run(2);
    assert_eq!(cluster.census(command), "sick v1");
}

#[test]
fn shutdown_of_an_agent_uses_up_no_restart_but_a_failed_health_check_does() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("api", "service", "command='v1';health.command='true';restart.attempts=0", 5);
    cluster.report(&cluster.first_task(), TaskState::Killed, |_| {});
    cluster.run(5);
    assert_eq!(cluster.census(command), "v1");
    cluster.report(&cluster.first_task(), TaskState::Killed, |status| status.healthy = Some(false));
    cluster.run(5);
    assert_eq!(cluster.result("api"), Some(JobResult::Failed));
}

#[test]
fn restart_after_a_rollback_runs_no_old_migration() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("api", "service", "command='v1';before_update.command='exit 0'", 10);
    cluster.submit("api", "service", "command='v2';before_update.command='exit 0'", 10);
    cluster.jobs.at(cluster.now).roll_back(&id("api"), None, Requester::SCHEDULER).unwrap();
    cluster.run(10);
    cluster.jobs.at(cluster.now).restart(&id("api"), Requester::SCHEDULER).unwrap();
    cluster.run(10);
    cluster.submit("api", "service", "command='v2';before_update.command='exit 0'", 10);
    assert_eq!(launched_commands(&cluster)[4..], ["v1", "v1", "exit 0", "v2"]);
}
