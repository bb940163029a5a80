//! Holds, and time limits that change.

use api::jobs::{JobAdjustment, SignalScope, TaskSignal};
use protocol::messages::Call;
use protocol::task::{ExecutorReport, TaskOrder};
use protocol::time_limit::NewTimeLimit;
use protocol::{Reason, TaskState};

use super::*;
use crate::model::Observer;
use crate::{JobPart, Mandate, Output, Requester};

/// Lets time pass, and returns the distinct messages to executors. The model loses all of them.
pub(super) fn messages_within(cluster: &mut ModelCluster, seconds: u64) -> Vec<TaskOrder> {
    let output = |output: &Output| match output {
        Output::Call(Call::Message { data, .. }) => vec![String::from_utf8(data.to_vec()).unwrap()],
        _ => Vec::new(),
    };
    cluster.observer = Some(Observer { input: |_| Vec::new(), output, lines: Vec::new() });
    cluster.run(seconds);
    let mut messages: Vec<_> =
        cluster.observer.take().unwrap().lines.into_iter().map(|(_, line)| line).collect();
    messages.dedup();
    messages.iter().map(|line| TaskOrder::from_message(line.as_bytes()).unwrap()).collect()
}

fn confirm(cluster: &mut ModelCluster, change: NewTimeLimit) {
    let data = ExecutorReport::TimeLimit(change).to_message();
    let executor_id = cluster.first_task().as_str().into();
    let callback = Callback::Message { executor_id, agent_id: "a0".into(), data };
    cluster.inputs.push_back(Input::Driver(cluster.framework.id.clone().unwrap(), callback));
}

#[test]
fn new_time_limit_is_repeated_through_a_failover_until_the_executor_confirms_it() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("a", "batch", "command='x';time_limit=50", 1);
    for seconds in [40, 90] {
        let adjustment = JobAdjustment { time_limit_ms: Some(1000 * seconds), ..JobAdjustment::default() };
        cluster
            .jobs
            .at(cluster.now)
            .adjust(&id("a"), adjustment, Mandate::Operator, Requester::SCHEDULER)
            .unwrap();
    }
    let newest = NewTimeLimit { serial: 3, limit: std::time::Duration::from_secs(90) };
    assert_eq!(messages_within(cluster, 2), [TaskOrder::TimeLimit(newest)]);
    cluster.fail_over();
    confirm(cluster, NewTimeLimit { serial: 2, limit: std::time::Duration::from_secs(40) });
    assert_eq!(messages_within(cluster, 2), [TaskOrder::TimeLimit(newest)]);
    confirm(cluster, newest);
    assert!(messages_within(cluster, 3).is_empty());

    cluster.report(&cluster.first_task(), TaskState::Failed, |status| {
        status.reason = Some(Reason::MaxCompletionTimeReached)
    });
    cluster.run(1);
    cluster.assert_explains("a", "timed out after 90secs");
    assert_eq!(cluster.launched.len(), 1);
}

#[test]
fn job_in_docker_gets_only_the_signals_that_its_proxy_forwards() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("a", "batch", "command='x';image='alpine';docker={}", 1);
    let part = JobPart { name: id("a"), elements: None };
    assert!(cluster.jobs.signal(&part, TaskSignal::User1, SignalScope::All).is_ok());
    assert!(cluster.jobs.signal(&part, TaskSignal::Stop, SignalScope::All).is_err());
}

#[test]
fn held_array_finishes_its_running_tasks_and_ages_only_from_its_release() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("a", "batch", "command='exit 0';array='0-1%1'", 1);
    cluster.jobs.at(cluster.now).hold_job(&id("a"), Mandate::Member).unwrap();
    cluster.run(5);
    cluster.fail_over();
    cluster.run(5);
    assert_eq!((cluster.launched.len(), cluster.jobs.tables.jobs["a"].tally.succeeded), (1, 1));
    cluster.assert_explains("a", "meseta job release a");
    cluster.jobs.at(cluster.now).release_hold(&id("a"), Mandate::Member).unwrap();
    assert_eq!(cluster.jobs.tables.jobs["a"].queued_at, Some(cluster.now));
    cluster.run(3);
    assert_eq!(cluster.result("a"), Some(JobResult::Succeeded));
}

#[test]
fn class_and_preferences_change_while_tasks_continue() {
    for (kind, grace_secs) in [("batch", 30), ("service", 3)] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit("a", kind, "command='x'", 2);
        cluster.submit("a", kind, "command='x';class='scavenger';prefer=['rack == r1']", 10);
        let [task] = &cluster.launched[..] else { panic!("the task of the {kind} must continue") };
        assert_eq!(task.kill_policy.unwrap().grace().as_secs(), grace_secs);
    }
}

#[test]
fn long_grace_does_not_evade_the_maximum_time() {
    let cluster = &mut ModelCluster::new(1);
    let mut policy = cluster.jobs.policy().clone();
    std::sync::Arc::make_mut(&mut policy.rules).max_time_secs = Some(60);
    cluster.jobs.set_policy(&policy);
    let refusal = cluster.try_submit("a", "batch", "command='x';kill_grace='30d'").unwrap_err();
    assert!(refusal.to_string().contains("kill_grace can be at most"), "{refusal}");
}
