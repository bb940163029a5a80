//! Accounting records, and the removal of ended work.

use std::time::Duration;

use api::usage::MeasuredUse;
use protocol::{TaskState, UnixTime};

use super::{ModelCluster, id};
use crate::limits::{MIN_HISTORY, RECENT_WORK_BYTES};

#[test]
fn each_attempt_leaves_one_record_through_failovers() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='exit $MESETA_INDEX';array='0-1';retries=2", 0);
    for _ in 0..15 {
        cluster.run(2);
        cluster.fail_over();
    }
    let mut results: Vec<_> = cluster.accounted.iter().map(|task| (task.exit_status, task.failed)).collect();
    results.sort_unstable();
    assert_eq!(results, [(Some(0), false), (Some(1), true), (Some(1), true), (Some(1), true)]);
}

#[test]
fn record_has_the_measurements_and_the_time_of_the_agent() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='x';resources.cpus=2;time_limit='1h';priority=7", 100);
    let used = MeasuredUse { cpu_ms: Some(1500), ..MeasuredUse::default() };
    let exited_at = UnixTime((cluster.now - Duration::from_secs(60)).as_nanos());
    cluster.report(&cluster.first_task(), TaskState::Finished, |status| {
        status.usage.get_or_insert_default().cpu_ms = used.cpu_ms;
        status.timestamp = Some(exited_at);
    });
    cluster.run(1);
    let task = cluster.accounted.remove(0);
    assert_eq!((task.used, task.ended_at), (used, exited_at.as_secs_f64()));
    assert_eq!((task.resources.cpus, task.time_limit_secs, task.priority), (2.0, Some(3600.0), 7));
}

#[test]
fn older_batch_jobs_leave_memory_unless_another_job_waits_for_them() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("stopped", "service", "command='x'", 2);
    cluster.jobs.stop(&id("stopped"));
    cluster.submit("awaited", "batch", "command='exit 0'", 0);
    cluster.submit("endless", "batch", "command='x'", 0);
    cluster.submit("follower", "batch", "command='x';after=['awaited','endless']", 5);
    let lines = format!("command='exit 0';env.A='{}'", "a".repeat(RECENT_WORK_BYTES as usize / 100));
    for number in 0..110 {
        cluster.submit(&format!("j{number}"), "batch", &lines, 1);
    }
    cluster.fail_over();
    cluster.run(120);
    assert_eq!(cluster.jobs.tables.jobs.len(), 114);
    cluster.run(MIN_HISTORY.as_secs());
    let exists = |name| cluster.jobs.tables.jobs.contains_key(name);
    assert_eq!(["j0", "j30", "awaited", "stopped"].map(exists), [false, true, true, true]);
    assert_eq!(cluster.accounted.len(), 112);
}
