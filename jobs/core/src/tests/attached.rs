//! Jobs with a lease.

use std::time::Duration;

use protocol::output::{ATTACHED, MODE_VARIABLE};
use protocol::{Reason, TaskState};

use super::JobResult::{Failed, Stopped, Succeeded};
use super::{LaunchFailure, ModelCluster, Refusal, Submission, id, submission, variable};
use crate::Requester;
use crate::limits::MAX_ENDED_ATTACHED;

const LEASE: Duration = Duration::from_secs(10);

fn attach(cluster: &mut ModelCluster, name: &str, kind: &str, lines: &str) -> Result<(), Refusal> {
    cluster.jobs.at(cluster.now).submit(
        vec![Submission { lease: Some(LEASE), ..submission(name, kind, lines) }],
        Requester::SCHEDULER,
    )
}

#[test]
fn lease_needs_a_new_job_without_a_schedule() {
    let cluster = &mut ModelCluster::new(1);
    assert!(matches!(
        attach(cluster, "cron", "scheduled", "command='x';schedule.cron='* * * * *'"),
        Err(Refusal::Invalid(_))
    ));
    attach(cluster, "run", "batch", "command='exit 0'").unwrap();
    assert!(matches!(attach(cluster, "run", "batch", "command='exit 0'"), Err(Refusal::Conflict(_))));
    cluster.run(3);
    attach(cluster, "run", "batch", "command='exit 0'").unwrap();
    cluster.run(3);
    assert_eq!(cluster.launched.len(), 2);
    for lease in [Duration::ZERO, Duration::MAX] {
        let submission = Submission { lease: Some(lease), ..submission("odd", "batch", "command='x'") };
        assert!(matches!(
            cluster.jobs.submit(vec![submission], Requester::SCHEDULER),
            Err(Refusal::Invalid(_))
        ));
    }
}

#[test]
fn update_retains_the_lease_and_a_restart_has_none() {
    let cluster = &mut ModelCluster::new(1);
    attach(cluster, "run", "batch", "command='x'").unwrap();
    cluster.submit("run", "batch", "command='x';priority=1", 11);
    assert_eq!(variable(&cluster.launched[0], MODE_VARIABLE), ATTACHED);
    assert_eq!(cluster.result("run"), Some(Stopped));
    cluster.jobs.restart(&id("run"), Requester::SCHEDULER).unwrap();
    cluster.run(30);
    assert_eq!(cluster.result("run"), None);
    let variables = &cluster.launched[1].command.as_ref().unwrap().environment.0;
    assert!(variables.iter().all(|(name, _)| name != MODE_VARIABLE));
    assert!(matches!(cluster.jobs.renew(&id("run")), Err(Refusal::Conflict(_))));
}

#[test]
fn task_that_has_not_started_on_a_dead_host_is_reported_as_unreachable_early() {
    for has_started in [false, true] {
        let cluster = &mut ModelCluster::new(2);
        cluster.pulls_hang = !has_started;
        attach(cluster, "run", "batch", "command='x'").unwrap();
        cluster.run(2);
        cluster.silent.insert(cluster.launched[0].agent_id.clone(), api::cluster::Silence::PresumedDead);
        cluster.run(2);
        let is_unreachable = cluster.jobs.tasks(&id("run")).any(|task| task.state == TaskState::Unreachable);
        assert_eq!((is_unreachable, cluster.launched.len()), (!has_started, 1));
    }
}

#[test]
fn lease_keeps_its_length_when_the_clock_is_set() {
    let cluster = &mut ModelCluster::new(1);
    attach(cluster, "run", "batch", "command='x'").unwrap();
    cluster.run(2);
    cluster.now = cluster.now.with_time_of_day(cluster.now + Duration::from_secs(86_400));
    cluster.run(6);
    assert_eq!(cluster.result("run"), None);
    cluster.run(3);
    assert_eq!(cluster.result("run"), Some(Stopped));
}

#[test]
fn task_that_may_have_run_is_not_launched_again() {
    for (state, reason) in [(TaskState::Killed, Some(Reason::AgentDraining)), (TaskState::Gone, None)] {
        let cluster = &mut ModelCluster::new(2);
        attach(cluster, "run", "batch", "command='x'").unwrap();
        cluster.run(1);
        cluster.report(&cluster.first_task(), state, |status| status.reason = reason);
        cluster.run(5);
        assert_eq!(cluster.result("run"), Some(Failed));
        assert_eq!(cluster.jobs.tables.jobs["run"].tally.exit_status, api::jobs::exit_status::LOST);
        assert_eq!(cluster.launched.len(), 1);
    }
}

#[test]
fn task_that_has_not_reached_its_agent_is_launched_again() {
    for (state, reason) in [(TaskState::Dropped, None), (TaskState::Gone, Some(Reason::Reconciliation))] {
        let cluster = &mut ModelCluster::new(1);
        cluster.launch_failure = Some(LaunchFailure { starts: false, state, reason });
        attach(cluster, "run", "batch", "command='exit 0'").unwrap();
        cluster.run(1);
        cluster.launch_failure = None;
        cluster.run(5);
        assert_eq!(cluster.result("run"), Some(Succeeded));
    }
}

#[test]
fn only_the_newest_ended_jobs_are_retained() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("detached", "batch", "command='exit 0'", 0);
    for number in 0..MAX_ENDED_ATTACHED + 5 {
        attach(cluster, &format!("run{number}"), "batch", "command='exit 0'").unwrap();
        cluster.run(1);
    }
    cluster.run(80);
    let jobs = &cluster.jobs.tables.jobs;
    assert_eq!(jobs.len(), MAX_ENDED_ATTACHED + 1);
    assert!(jobs.contains_key("detached") && jobs.contains_key("run5") && !jobs.contains_key("run4"));
}

fn positions(cluster: &ModelCluster) -> Vec<u32> {
    let mut all: Vec<u32> = cluster.jobs.tasks(&id("pool")).map(|task| task.position).collect();
    all.sort_unstable();
    all
}

#[test]
fn pool_has_each_number_once_after_a_cancelled_drain() {
    let cluster = &mut ModelCluster::new(2);
    let others = cluster.agents.split_off(&protocol::AgentId::from("a1"));
    cluster.run(1);
    attach(cluster, "pool", "service", "command='x';instances=2;update.min_healthy_time='30s'").unwrap();
    cluster.run(2);
    cluster.agents.extend(others);
    cluster.draining.insert("a0".into());
    cluster.run(2);
    cluster.draining.clear();
    cluster.run(4);
    assert_eq!(positions(cluster), [0, 1]);
}

#[test]
fn pool_competes_with_batch_jobs_and_ends_with_its_lease() {
    let cluster = &mut ModelCluster::new(1);
    attach(cluster, "pool", "service", "command='x';instances=2;ports=[{}]").unwrap();
    assert!(cluster.jobs.current(&id("pool")).service_ports.is_empty());
    assert_eq!(cluster.jobs.current(&id("pool")).spec.class(), protocol::JobClass::Normal);
    cluster.run(12);
    assert_eq!(cluster.result("pool"), Some(Stopped));
    assert!(matches!(cluster.jobs.scale(&id("pool"), 1, Requester::SCHEDULER), Err(Refusal::Conflict(_))));
    assert!(matches!(cluster.jobs.restart(&id("pool"), Requester::SCHEDULER), Err(Refusal::Conflict(_))));
}

#[test]
fn pool_loses_its_highest_instances_even_while_a_lower_one_is_missing() {
    let cluster = &mut ModelCluster::new(1);
    attach(cluster, "pool", "service", "command='x';instances=3").unwrap();
    cluster.run(2);
    cluster.jobs.give_up_tasks(&id("pool"), &[cluster.launched[0].task_id.clone()]).unwrap();
    cluster.jobs.scale(&id("pool"), 2, Requester::SCHEDULER).unwrap();
    cluster.run(3);
    assert_eq!(positions(cluster), [0, 1]);
    assert!(cluster.running_ids().contains(&cluster.launched[1].task_id));
}

#[test]
fn client_gives_up_only_the_tasks_of_its_own_job() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("other", "service", "command='x'", 2);
    attach(cluster, "pool", "service", "command='x'").unwrap();
    let foreign = [cluster.launched[0].task_id.clone()];
    cluster.jobs.give_up_tasks(&id("pool"), &foreign).unwrap();
    cluster.run(3);
    assert!(cluster.running_ids().contains(&foreign[0]));
}

#[test]
fn given_up_task_on_a_silent_host_is_replaced_and_killed_when_it_returns() {
    for (kind, lines) in [("service", "command='x';instances=2"), ("batch", "command='x';nodes=2;retries=9")]
    {
        let cluster = &mut ModelCluster::new(3);
        attach(cluster, "pool", kind, lines).unwrap();
        cluster.run(1);
        let lost = [cluster.launched[0].task_id.clone()];
        cluster.silent.insert(cluster.launched[0].agent_id.clone(), api::cluster::Silence::Suspected);
        cluster.run(1);
        cluster.jobs.give_up_tasks(&id("pool"), &lost).unwrap();
        cluster.run(4);
        assert_eq!(positions(cluster), [0, 1], "{kind}");
        assert!(cluster.jobs.tasks(&id("pool")).all(|task| task.id != lost[0]), "{kind}");
        cluster.silent.clear();
        cluster.run(2);
        assert_eq!(cluster.running_ids().len(), 2, "{kind}");
    }
}

#[test]
fn pool_ends_at_the_maximum_time() {
    let cluster = &mut ModelCluster::new(1);
    let mut policy = cluster.jobs.policy().clone();
    std::sync::Arc::make_mut(&mut policy.rules).max_time_secs = Some(10);
    cluster.jobs.set_policy(&policy);
    attach(cluster, "pool", "service", "command='x'").unwrap();
    for result in [None, Some(Failed)] {
        cluster.run(7);
        cluster.jobs.at(cluster.now).renew(&id("pool")).unwrap();
        cluster.run(1);
        assert_eq!(cluster.result("pool"), result);
    }
}

#[test]
fn pool_cannot_grow_beyond_the_limit_of_its_user() {
    let cluster = &mut ModelCluster::with_agent("cpus:8;mem:8192;gpus:8");
    let mut policy = cluster.jobs.policy().clone();
    std::sync::Arc::make_mut(&mut policy.directory).users.update("ann", |user| user.queue.gpus = Some(2));
    cluster.jobs.set_policy(&policy);
    let pool = submission("pool", "service", "command='x';resources.gpus=1");
    let pool = Submission { lease: Some(LEASE), principal: Some("ann".to_owned()), ..pool };
    cluster.jobs.at(cluster.now).submit(vec![pool], Requester::SCHEDULER).unwrap();
    cluster.run(2);
    cluster.jobs.scale(&id("pool"), 2, Requester::SCHEDULER).unwrap();
    let refusal = cluster.jobs.scale(&id("pool"), 3, Requester::SCHEDULER).unwrap_err().to_string();
    assert!(refusal.contains("exceed a limit of 2 gpus"), "{refusal}");
}
