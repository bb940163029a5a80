use std::collections::BTreeSet;

use protocol::{Reason, TaskState};

use super::JobResult::Succeeded;
use super::{LaunchFailure, ModelCluster};

const DROPPED: LaunchFailure = LaunchFailure { starts: false, state: TaskState::Dropped, reason: None };

/// Types and further lines of job files.
const JOBS: [(&str, &str); 6] = [
    ("service", ""),
    ("service", "sidecars=[{name='proxy',command='y'}]"),
    ("batch", "retries=100"),
    ("batch", "retries=100;sidecars=[{name='proxy',command='y'}]"),
    ("batch", "retries=100;array='1-4'"),
    ("batch", "retries=100;nodes=1"),
];

/// Returns the number of seconds out of 40 in which a job launches tasks on a broken agent.
fn seconds_with_launches(kind: &str, lines: &str, failure: LaunchFailure) -> usize {
    let cluster = &mut ModelCluster::new(1);
    cluster.launch_failure = Some(failure);
    cluster.submit("job", kind, &format!("command='x';resources.cpus=0.5;{lines}"), 40);
    let times = cluster.jobs.tables.ended.values().map(|task| task.launched_at);
    times.collect::<BTreeSet<_>>().len()
}

#[test]
fn failed_launches_back_off_whatever_their_state_and_reason() {
    use TaskState::{Dropped, Error, Failed, Gone, GoneByOperator, Killed, Lost, Unknown};
    let reasons = [
        None,
        Some(Reason::InvalidOffers),
        Some(Reason::ContainerLaunchFailed),
        Some(Reason::ContainerPreempted),
        Some(Reason::AgentDraining),
        Some(Reason::AgentRestarted),
    ];
    for (kind, lines) in JOBS {
        for state in [Dropped, Error, Failed, Gone, GoneByOperator, Killed, Lost, Unknown] {
            for reason in reasons {
                let failure = LaunchFailure { starts: false, state, reason };
                // The delays are 1, 2, 4, 8 and 16 seconds.
                assert_eq!(seconds_with_launches(kind, lines, failure), 6, "{kind} {lines}: {failure:?}");
            }
        }
    }
}

#[test]
fn tasks_that_are_lost_right_after_their_start_back_off() {
    for (kind, lines) in JOBS {
        for (state, reason) in
            [(TaskState::Gone, None), (TaskState::Killed, Some(Reason::ContainerPreempted))]
        {
            let failure = LaunchFailure { starts: true, state, reason };
            assert_eq!(seconds_with_launches(kind, lines, failure), 6, "{kind} {lines}: {failure:?}");
        }
    }
}

#[test]
fn no_policy_repeats_a_failed_launch_at_once() {
    let cluster = &mut ModelCluster::new(1);
    cluster.launch_failure = Some(LaunchFailure { state: TaskState::Failed, ..DROPPED });
    cluster.submit("web", "service", "command='x';restart={delay=0,max_delay=0}", 0);
    cluster.submit("sim", "batch", "command='x';retries=100;restart={delay=0,max_delay=0}", 1);
    for name in ["web", "sim"] {
        cluster.assert_explains(name, "starts again in");
    }
}

#[test]
fn dropped_launches_pause_a_whole_array_through_a_failover_and_use_no_retry() {
    let cluster = &mut ModelCluster::new(1);
    cluster.launch_failure = Some(DROPPED);
    cluster.submit("sim", "batch", "command='exit 0';array='1-40';resources.cpus=1", 10);
    cluster.fail_over();
    cluster.run(2);
    assert_eq!(cluster.launched.len(), 4 * 4);
    cluster.assert_explains("sim", "starts again in");
    cluster.launch_failure = None;
    cluster.run(20);
    assert_eq!(cluster.result("sim"), Some(Succeeded));
}

#[test]
fn one_broken_agent_does_not_stall_an_array() {
    let cluster = &mut ModelCluster::new(2);
    cluster.launch_failure = Some(DROPPED);
    cluster.submit("sim", "batch", "command='exit 0';array='1-80';resources.cpus=1", 20);
    assert!(cluster.jobs.tables.jobs["sim"].tally.succeeded >= 70);
}

#[test]
fn failed_launches_do_not_prolong_the_delay_after_a_later_crash() {
    let cluster = &mut ModelCluster::new(1);
    let crash = |cluster: &mut ModelCluster| {
        cluster.report(&cluster.first_task(), TaskState::Failed, |status| status.exit_status = Some(1));
    };
    cluster.submit("web", "service", "command='x'", 5);
    cluster.launch_failure = Some(super::faults::NO_CONTAINER);
    crash(cluster);
    cluster.run(100);
    cluster.fail_over();
    cluster.launch_failure = None;
    cluster.run(60);
    crash(cluster);
    cluster.run(1);
    assert!(cluster.running.is_empty(), "the second crash must still double the delay");
    cluster.run(3);
    assert_eq!(cluster.running.len(), 1);
}

#[test]
fn crashes_before_a_long_run_do_not_count_after_failed_launches() {
    let cluster = &mut ModelCluster::new(1);
    let crash = |cluster: &mut ModelCluster| {
        cluster.report(&cluster.first_task(), TaskState::Failed, |status| status.exit_status = Some(1));
    };
    cluster.submit("web", "service", "command='x'", 5);
    for _ in 0..5 {
        crash(cluster);
        cluster.run(20);
    }
    cluster.run(1000);
    cluster.launch_failure = Some(super::faults::NO_CONTAINER);
    crash(cluster);
    cluster.run(100);
    cluster.launch_failure = None;
    cluster.run(60);
    crash(cluster);
    cluster.run(3);
    assert_eq!(cluster.running.len(), 1);
}
