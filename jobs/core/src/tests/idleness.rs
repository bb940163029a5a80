//! The end of idle sessions, and of jobs with idle GPUs.

use std::sync::Arc;
use std::time::Duration;

use protocol::idle::IdleReport;

use super::*;
use crate::Requester;

const LONG: Duration = Duration::from_secs(99);
const IDLE_GPUS: IdleReport = IdleReport { session: Duration::ZERO, gpus: LONG };

/// Starts the job `a` of a user who may be idle for 40 seconds.
fn start(kind: &str, lines: &str) -> ModelCluster {
    let mut cluster = ModelCluster::new(2);
    set_limits(&mut cluster);
    let mut job = submission("a", kind, &format!("command='x';{lines}"));
    job.principal = Some("ann".to_owned());
    cluster.jobs.at(cluster.now).submit(vec![job], Requester::SCHEDULER).unwrap();
    cluster.run(2);
    cluster
}

fn set_limits(cluster: &mut ModelCluster) {
    let mut policy = cluster.jobs.policy().clone();
    Arc::make_mut(&mut policy.directory).users.update("ann", |user| {
        user.queue.idle_gpu_secs = Some(40);
        user.queue.idle_session_secs = Some(40);
    });
    cluster.jobs.set_policy(&policy);
}

/// Repeats a message about the first tasks for some seconds.
fn report(cluster: &mut ModelCluster, tasks: usize, report: IdleReport, seconds: u64) {
    let tasks: Vec<TaskInfo> = cluster.running.values().take(tasks).map(|task| task.info.clone()).collect();
    for _ in 0..seconds {
        for task in &tasks {
            let data = protocol::task::ExecutorReport::Idle(report).to_message();
            cluster.notify(Callback::Message {
                agent_id: task.agent_id.clone(),
                executor_id: task.executor_id(),
                data,
            });
        }
        cluster.run(1);
    }
}

#[test]
fn gang_is_stopped_after_a_warning_only_if_all_members_are_idle() {
    let cluster = &mut start("batch", "nodes=2;retries=3");
    report(cluster, 1, IDLE_GPUS, 20);
    assert_eq!(cluster.jobs.job(&id("a")).idle_warning(), None);
    report(cluster, 2, IDLE_GPUS, 8);
    assert!(cluster.jobs.job(&id("a")).idle_warning().unwrap().contains("within 10secs"));
    report(cluster, 2, IDLE_GPUS, 20);
    assert_eq!(cluster.result("a"), Some(JobResult::Stopped));
    assert_eq!(cluster.launched.len(), 2);
}

#[test]
fn idle_array_task_ends_alone_and_is_not_retried() {
    let cluster = &mut start("batch", "array='1-2';retries=3");
    report(cluster, 1, IDLE_GPUS, 30);
    assert_eq!(cluster.running.len(), 1);
    assert_eq!(cluster.launched.len(), 2);
}

#[test]
fn work_and_failovers_start_the_notice_again() {
    let cluster = &mut start("batch", "");
    report(cluster, 1, IDLE_GPUS, 8);
    report(cluster, 1, IdleReport::default(), 1);
    assert_eq!(cluster.jobs.job(&id("a")).idle_warning(), None);
    report(cluster, 1, IDLE_GPUS, 8);
    cluster.fail_over();
    set_limits(cluster);
    report(cluster, 1, IDLE_GPUS, 8);
    assert!(cluster.jobs.job(&id("a")).idle_warning().is_some());
}

#[test]
fn services_and_sleeping_batch_jobs_continue() {
    for (kind, gpus) in [("service", LONG), ("batch", Duration::ZERO)] {
        let cluster = &mut start(kind, "");
        report(cluster, 1, IdleReport { session: LONG, gpus }, 20);
        assert!(cluster.jobs.is_active(&id("a")), "{kind}");
    }
}

#[test]
fn pool_is_stopped_only_if_all_its_gpus_are_idle() {
    let cluster = &mut ModelCluster::new(2);
    set_limits(cluster);
    let mut pool = submission("a", "service", "command='x';instances=2");
    pool.principal = Some("ann".to_owned());
    pool.lease = Some(LONG);
    cluster.jobs.at(cluster.now).submit(vec![pool], Requester::SCHEDULER).unwrap();
    cluster.run(2);
    report(cluster, 1, IDLE_GPUS, 15);
    assert_eq!(cluster.result("a"), None);
    report(cluster, 2, IDLE_GPUS, 15);
    assert_eq!(cluster.result("a"), Some(JobResult::Stopped));
}

#[test]
fn idle_limit_of_the_owning_team_applies_to_a_job_with_another_account() {
    let cluster = &mut ModelCluster::new(2);
    let mut policy = cluster.jobs.policy().clone();
    for (name, idle_gpu_secs) in [("ml", Some(40)), ("grant", None)] {
        let queue = access::QueueLimits { idle_gpu_secs, ..Default::default() };
        let team = access::Team { queue, ..access::Team::default() };
        Arc::make_mut(&mut policy.directory).teams.insert(name.parse().unwrap(), team);
    }
    cluster.jobs.set_policy(&policy);
    cluster.submit("a@ml", "batch", "command='x';queue.account='grant'", 2);
    report(cluster, 1, IDLE_GPUS, 30);
    assert_eq!(cluster.result("a@ml"), Some(JobResult::Stopped));
}
