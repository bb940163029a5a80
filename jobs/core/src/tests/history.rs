//! Accounting records, and the removal of ended work.

use std::collections::BTreeSet;
use std::time::Duration;

use api::usage::MeasuredUse;
use protocol::{TaskState, UnixTime};

use super::{ModelCluster, id};
use crate::limits::{MAX_ENDED_TASKS, MIN_HISTORY, RECENT_WORK_BYTES};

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
    cluster.jobs.settings.output_time = Duration::ZERO;
    cluster.run(120);
    assert_eq!(cluster.jobs.tables.jobs.len(), 114);
    cluster.run(MIN_HISTORY.as_secs());
    let exists = |name| cluster.jobs.tables.jobs.contains_key(name);
    assert_eq!(["j0", "j30", "awaited", "stopped"].map(exists), [false, true, true, true]);
    assert_eq!(cluster.accounted.len(), 112);
}

#[test]
fn array_with_more_results_than_a_job_lists_is_rejected() {
    let mut cluster = ModelCluster::new(1);
    let array = |tasks: usize| format!("command='x';results=['out'];array='1-{tasks}'");
    let refusal = cluster.try_submit("sweep", "batch", &array(MAX_ENDED_TASKS + 1)).unwrap_err();
    assert!(refusal.to_string().contains("split it into several arrays"), "{refusal}");
    cluster.try_submit("sweep", "batch", &array(MAX_ENDED_TASKS)).unwrap();
}

#[test]
fn failed_attempts_do_not_displace_the_tasks_with_results() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("sweep", "batch", "command='exit $MESETA_INDEX';results=['out'];array='0-1'", 10);
    let now = cluster.now;
    let tables = &mut cluster.jobs.tables;
    let keys = tables.ended.keys_of(&id("sweep"));
    let mut key = keys.into_iter().find(|key| tables.ended[key].has_failed()).unwrap();
    tables.ended.edit(&key).is_void = true;
    let failed = tables.ended[&key].clone();
    for serial in 3..=2 * MAX_ENDED_TASKS as u64 {
        key.serial = serial;
        tables.archive(now, &key, failed.clone());
    }
    let keys = tables.ended.keys_of(&id("sweep"));
    let positions: BTreeSet<u32> = keys.iter().map(|key| tables.ended[key].position).collect();
    assert_eq!((keys.len(), positions.len()), (MAX_ENDED_TASKS + 1, 2));
}

#[test]
fn earlier_larger_array_does_not_displace_the_tasks_with_results() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("sweep", "batch", "command='exit $MESETA_INDEX';results=['out'];array='0-1'", 10);
    let now = cluster.now;
    let tables = &mut cluster.jobs.tables;
    let keys = tables.ended.keys_of(&id("sweep"));
    let attempt = |has_failed: bool| {
        keys.iter()
            .map(|key| &tables.ended[key])
            .find(|task| task.has_failed() == has_failed)
            .unwrap()
            .clone()
    };
    let mut earlier = attempt(true);
    earlier.unfetched = Default::default();
    let finished = attempt(false);
    let mut key = keys[0].clone();
    for position in 3..MAX_ENDED_TASKS as u32 + 3 {
        key.serial = position.into();
        earlier.position = position;
        tables.ended.insert(key.clone(), earlier.clone());
    }
    key.serial = 2 * MAX_ENDED_TASKS as u64;
    tables.archive(now, &key, finished);
    let keys = tables.ended.keys_of(&id("sweep"));
    assert_eq!((keys.len(), keys.contains(&key)), (MAX_ENDED_TASKS + 3, true));
}
