//! Results and output that nobody has fetched.

use std::time::Duration;

use api::jobs::FetchedData;
use api::scaling::AgentTie;
use protocol::messages::Call;
use protocol::task::{SandboxRelease, TaskOrder};

use super::{ModelCluster, id};
use crate::limits::{MAX_RUNS, MIN_HISTORY, RECENT_WORK_BYTES};

fn tie(cluster: &ModelCluster) -> Option<AgentTie> {
    cluster.jobs.agent_demand().idle[0].needed_for
}

/// Reports the data of all tasks of a job, and returns the releases that follow.
fn fetch(cluster: &mut ModelCluster, name: &str, data: FetchedData) -> Vec<SandboxRelease> {
    let tasks = Vec::from_iter(cluster.jobs.tables.ended.of(&id(name)).map(|(_, task)| task.id.clone()));
    cluster.jobs.note_fetched(&id(name), data, &tasks, None);
    cluster.run(1);
    let release = |call| match call {
        Call::Message { data, .. } => match TaskOrder::from_message(&data)? {
            TaskOrder::Release(release) => Some(release),
            _ => None,
        },
        _ => None,
    };
    cluster.messages.drain(..).filter_map(release).collect()
}

#[test]
fn agent_is_needed_until_its_results_and_its_output_are_fetched() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("fit", "batch", "command='exit 0';results=['model']", 10);
    cluster.fail_over();
    cluster.run(120);
    assert_eq!(tie(cluster), Some(AgentTie::Results));
    assert_eq!(fetch(cluster, "fit", FetchedData::Results), [SandboxRelease::Results]);
    assert_eq!(fetch(cluster, "fit", FetchedData::Results), []);
    assert_eq!(tie(cluster), Some(AgentTie::Output));
    assert_eq!(fetch(cluster, "fit", FetchedData::Output), [SandboxRelease::All]);
    cluster.fail_over();
    cluster.run(120);
    assert_eq!(tie(cluster), None);
}

#[test]
fn copy_of_a_teammate_releases_nothing() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("fit", "batch", "command='exit 0';results=['model']", 10);
    let tasks = [cluster.launched[0].task_id.clone()];
    cluster.jobs.note_fetched(&id("fit"), FetchedData::Results, &tasks, Some("bob"));
    cluster.run(120);
    assert_eq!(tie(cluster), Some(AgentTie::Results));
}

#[test]
fn agent_of_a_running_task_counts_as_having_the_data_that_only_it_will_have() {
    for (lines, leaves_data) in [
        ("results=['model'];streams.stdout='/dev/null'", true),
        ("retries=1", true),
        ("streams.stdout='out.log'", true),
        ("streams.stdout='/var/out.log';image='app'", true),
        ("streams.stdout='/var/out.log'", false),
        ("streams.stdout='/dev/null';image='app'", false),
    ] {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("fit", "batch", &format!("command='x';{lines}"), 10);
        let expected = Vec::from_iter(leaves_data.then(|| cluster.launched[0].agent_id.clone()));
        assert_eq!(cluster.jobs.agent_demand().with_unfetched_data, expected, "{lines}");
    }
}

#[test]
fn later_runs_of_a_schedule_displace_no_unfetched_results() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("report", "scheduled", "command='exit 0';results=['table'];schedule.interval='5s'", 20);
    fetch(cluster, "report:2", FetchedData::Results);
    cluster.run(5 * (MAX_RUNS as u64 + 2));
    assert_eq!(
        ["report:1", "report:2"].map(|run| cluster.jobs.tables.ended.has_any(&id(run))),
        [true, false]
    );
}

#[test]
fn unread_output_needs_its_agent_only_for_the_configured_time() {
    let cluster = &mut ModelCluster::new(1);
    cluster.jobs.settings.output_time = Duration::from_secs(100);
    cluster.submit("table", "batch", "command='exit 0'", 90);
    assert_eq!(tie(cluster), Some(AgentTie::Output));
    cluster.run(20);
    assert_eq!(tie(cluster), None);
}

#[test]
fn later_jobs_of_a_busy_team_displace_no_job_with_unfetched_data() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("results", "batch", "command='exit 0';results=['model']", 5);
    fetch(cluster, "results", FetchedData::Output);
    cluster.submit("output", "batch", "command='exit 0'", 5);
    let lines = format!("command='exit 0';env.A='{}'", "a".repeat(RECENT_WORK_BYTES as usize / 100));
    for name in (0..110).map(|number| format!("j{number}")) {
        cluster.submit(&name, "batch", &lines, 3);
        fetch(cluster, &name, FetchedData::Output);
    }
    cluster.run(MIN_HISTORY.as_secs() + 120);
    assert_eq!(
        ["results", "output", "j0"].map(|name| cluster.jobs.tables.ended.has_any(&id(name))),
        [true, true, false]
    );
}
