//! Pools of workers.

use std::time::Duration;

use api::jobs::{JobState, MAX_LEASE, WaitReason};
use protocol::task::OnDrain;
use protocol::{Reason, TaskId, TaskState};

use super::{ModelCluster, Refusal, Submission, command, id, submission};
use crate::Requester;
use crate::limits::MAX_VERSIONS;
use crate::views::{self, Depth};

const WORKERS: &str = "command='worker';ports=[{name='meseta-workers'}]";

fn pool(lines: &str) -> Submission {
    Submission { lease: Some(MAX_LEASE), ..submission("pool", "service", &format!("{WORKERS};{lines}")) }
}

fn start(cluster: &mut ModelCluster, lines: &str) {
    cluster.jobs.at(cluster.now).submit(vec![pool(lines)], Requester::SCHEDULER).unwrap();
    cluster.run(2);
}

fn scale(cluster: &mut ModelCluster, instances: u32) {
    cluster.jobs.at(cluster.now).scale(&id("pool"), instances, Requester::SCHEDULER).unwrap();
    cluster.run(2);
}

fn task_at(cluster: &ModelCluster, position: u32) -> TaskId {
    cluster.jobs.tasks(&id("pool")).find(|task| task.position == position).unwrap().id.clone()
}

fn release(cluster: &mut ModelCluster, positions: &[u32]) {
    let tasks: Vec<TaskId> = positions.iter().map(|position| task_at(cluster, *position)).collect();
    cluster.jobs.at(cluster.now).give_up_tasks(&id("pool"), &tasks).unwrap();
    cluster.run(2);
}

fn positions(cluster: &ModelCluster) -> Vec<u32> {
    let mut all: Vec<u32> = cluster.jobs.tasks(&id("pool")).map(|task| task.position).collect();
    all.sort_unstable();
    all
}

/// Returns a pool of two workers at the positions 1 and 3.
fn pool_with_holes(lines: &str) -> ModelCluster {
    let mut cluster = ModelCluster::new(1);
    start(&mut cluster, &format!("instances=4;{lines}"));
    scale(&mut cluster, 2);
    release(&mut cluster, &[0, 2]);
    cluster
}

#[test]
fn released_workers_leave_holes_that_are_filled_from_below() {
    let cluster = &mut pool_with_holes("");
    assert_eq!(positions(cluster), [1, 3]);
    let summary = views::summary(&cluster.jobs, &id("pool"), Depth::InspectAgents);
    assert!(summary.pool && summary.state == JobState::Running && summary.waiting.is_none());
    assert_eq!((summary.desired, summary.running, summary.pending), (2, 2, 0));
    scale(cluster, 3);
    assert_eq!(positions(cluster), [0, 1, 3]);
    release(cluster, &[3]);
    assert_eq!(positions(cluster), [0, 1, 2]);
}

#[test]
fn scaling_stops_no_worker_and_has_a_bounded_history() {
    let cluster = &mut ModelCluster::new(1);
    start(cluster, "instances=0;kill_grace='5m'");
    scale(cluster, 3);
    for round in 0..2 * MAX_VERSIONS as u32 {
        cluster.jobs.at(cluster.now).scale(&id("pool"), round % 3, Requester::SCHEDULER).unwrap();
        cluster.advance(Duration::ZERO);
    }
    cluster.run(2);
    assert_eq!((cluster.running.len(), cluster.launched.len()), (3, 3));
    assert!(cluster.jobs.tables.versions.of(&id("pool")).count() <= MAX_VERSIONS + 1);
    assert!(cluster.jobs.tables.jobs["pool"].rollout.is_none());
}

#[test]
fn failed_worker_is_replaced_after_its_delay() {
    let cluster = &mut pool_with_holes("restart.delay='5s'");
    cluster.report(&task_at(cluster, 3), TaskState::Failed, |_| {});
    cluster.run(3);
    assert_eq!(positions(cluster), [1]);
    cluster.run(5);
    assert_eq!(positions(cluster), [0, 1]);
}

#[test]
fn pool_of_workers_may_be_larger_than_the_cluster() {
    let cluster = &mut ModelCluster::new(1);
    let admission = cluster.jobs.admission(Requester::SCHEDULER);
    assert!(admission.require_fit(&pool("instances=9;resources.cpus=2")).is_ok());
    assert!(admission.require_fit(&pool("instances=0;resources.cpus=9")).is_err());
    start(cluster, "instances=9;resources.cpus=2");
    scale(cluster, 20);
    assert_eq!(positions(cluster), [0, 1]);
    let summary = views::summary(&cluster.jobs, &id("pool"), Depth::RecordsOnly);
    assert!(summary.state == JobState::Running && summary.waiting == Some(WaitReason::Resources));
}

#[test]
fn maximum_time_replaces_only_its_worker() {
    let cluster = &mut ModelCluster::new(1);
    let mut policy = cluster.jobs.policy().clone();
    std::sync::Arc::make_mut(&mut policy.rules).max_time_secs = Some(10);
    cluster.jobs.set_policy(&policy);
    start(cluster, "instances=2;restart.delay='1m'");
    assert_eq!(cluster.launched[0].max_completion_time, Some(Duration::from_secs(10)));
    cluster.run(10);
    cluster.jobs.at(cluster.now).renew(&id("pool")).unwrap();
    let late = task_at(cluster, 0);
    cluster.report(&late, TaskState::Failed, |status| status.reason = Some(Reason::MaxCompletionTimeReached));
    cluster.run(2);
    assert_eq!((positions(cluster), cluster.launched.len()), (vec![0, 1], 3));
    let report = views::tasks(&cluster.jobs, &id("pool")).into_iter().find(|task| task.id == late).unwrap();
    assert_eq!((report.cause.as_deref(), report.failed), (Some("time_limit"), false));
}

#[test]
fn workers_with_a_short_time_limit_are_backfilled() {
    for (limit, expected) in [("1m", "first worker"), ("1h", "first")] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit("first", "batch", "command='first';resources.cpus=2;time_limit='10m'", 2);
        cluster.submit("large", "batch", "command='large';resources.cpus=4;time_limit='1h'", 2);
        start(cluster, &format!("resources.cpus=1;time_limit='{limit}'"));
        assert_eq!(cluster.census(command), expected);
    }
}

#[test]
fn time_limit_of_a_service_needs_a_lease() {
    let result = ModelCluster::new(1).try_submit("web", "service", &format!("{WORKERS};time_limit='1m'"));
    assert!(matches!(result, Err(Refusal::Invalid(_))));
}

#[test]
fn drained_worker_ends_before_its_replacement_starts() {
    let cluster = &mut ModelCluster::new(2);
    start(cluster, "restart.delay='1m'");
    let first = cluster.launched[0].clone();
    assert!(first.needs.has_program && first.supervision.on_drain == OnDrain::Kill);
    cluster.draining.insert(first.agent_id.clone());
    cluster.run(2);
    assert_eq!(cluster.launched.len(), 1);
    cluster.report(&first.task_id, TaskState::Killed, |status| status.reason = Some(Reason::AgentDraining));
    cluster.run(2);
    assert_eq!((positions(cluster), cluster.launched.len()), (vec![0], 2));
}

#[test]
fn failover_keeps_the_workers_with_high_positions() {
    let cluster = &mut pool_with_holes("time_limit='1h'");
    cluster.fail_over();
    cluster.run(5);
    assert_eq!((positions(cluster), cluster.launched.len()), (vec![1, 3], 4));
    assert_eq!(cluster.jobs.current(&id("pool")).spec.time_limit(), Some(Duration::from_secs(3600)));
}
