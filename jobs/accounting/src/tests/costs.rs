//! The space that records take, and the work of queries.

use std::ops::Range;

use api::job_file::Progression;
use api::jobs::{JobRow, RowFilter, RowState};
use api::usage::{EndedTask, MeasuredUse, UsageFilter};
use serde_json::Value;

use super::{HOUR, MARCH, database, everything, task};
use crate::database::{Database, NumberedTask, RecordBatch};
use crate::http::RecordSelection;
use crate::job_rows::ArchivedRow;
use crate::limits::MAX_CACHED_BYTES;

/// The size of a task in the help of `--accounting_max_size`, in bytes. A megabyte of that flag has 2^20 bytes.
const STATED_BYTES: u64 = (350 << 20) / 1_000_000;

/// Returns the records of a job's tasks, as the scheduler writes them. A job with one task has no array.
fn ended_job(name: &str, job_number: u32, indices: Range<u32>) -> RecordBatch {
    let mut batch = RecordBatch::default();
    for index in indices.clone() {
        let serial = job_number + index;
        let mut task = task(name, serial);
        task.id = format!("{}.{index}.{job_number:06x}-{index}", task.job.base()).into();
        task.index = index;
        task.agent_id = format!("7d1c2f0e-52b4-4c6a-9e37-0b8f6a41d5c9-S{}", serial % 50).into();
        task.host = format!("node{:03}", serial % 50);
        // SQLite would store whole seconds in less space.
        task.submitted_at += f64::from(job_number) + 0.125;
        task.launched_at += 0.125;
        task.ended_at += f64::from(serial * 7 % 60) + 0.375;
        task.used = MeasuredUse {
            cpu_ms: Some(3_000_000 + u64::from(serial)),
            peak_mem_bytes: Some((1 << 30) + 4096 * u64::from(serial)),
            ..MeasuredUse::default()
        };
        let mut row = row_of(&task, job_number);
        if indices.len() > 1 {
            row = row.with_array(vec![Progression { offset: index, first: index, step: 1, length: 1 }]);
        }
        let revision = 1_000_000 + u64::from(serial);
        batch.rows.push(ArchivedRow { revision, document: serde_json::to_string(&row).unwrap() });
        batch.records.push(NumberedTask { revision, task });
    }
    batch
}

fn row_of(task: &EndedTask, job_number: u32) -> JobRow {
    JobRow {
        number: job_number.into(),
        job_number: job_number.into(),
        name: Some(task.job.clone()),
        title: Some(task.job.base().to_owned()),
        team: Some(task.team.clone()),
        submitter: task.submitter.clone(),
        user: Some(task.account.clone()),
        partition: "compute".to_owned(),
        state: RowState::Completed,
        submitted_at: task.submitted_at,
        started_at: Some(task.launched_at),
        ended_at: Some(task.ended_at),
        time_limit_secs: Some(7200),
        nodes: 1,
        hosts: vec![task.host.clone()],
        resources: task.resources.clone(),
        directory: Some("/home/alice/projects/protein-folding".to_owned()),
        used: task.used,
        ..JobRow::default()
    }
}

#[test]
fn tasks_take_about_the_space_that_the_help_states() {
    const TASKS: u32 = 6000;
    for tasks_per_job in [1, 1000] {
        let (_directory, mut database) = database([]);
        let empty = database.bytes().unwrap();
        let mut batch = RecordBatch::default();
        for job in 0..TASKS / tasks_per_job {
            let name = format!("fold-{job}@lab{}", job % 5);
            let ended = ended_job(&name, 100_000 + job * (tasks_per_job + 1), 0..tasks_per_job);
            batch.records.extend(ended.records);
            batch.rows.extend(ended.rows);
        }
        database.insert(&batch).unwrap();
        let bytes = (database.bytes().unwrap() - empty) / u64::from(TASKS);
        assert!(bytes.abs_diff(STATED_BYTES) < STATED_BYTES * 15 / 100, "{tasks_per_job} per job: {bytes}");
    }
}

/// Returns the number of this thread's system calls that read. SQLite makes one for each page that it has not cached.
fn reads() -> u64 {
    let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
    counters.lines().find_map(|line| line.strip_prefix("syscr: ")).unwrap().parse().unwrap()
}

#[track_caller]
fn assert_reads_few_pages(database: &mut Database, work: impl FnOnce(&mut Database)) {
    database.0.execute_batch("PRAGMA wal_checkpoint; PRAGMA shrink_memory").unwrap();
    let before = reads();
    work(database);
    let pages = reads() - before;
    assert!((1..55).contains(&pages), "{pages} pages");
}

#[test]
fn work_for_one_job_does_not_read_the_other_records() {
    let (_directory, mut database) = database([]);
    let database = &mut database;
    database.insert(&ended_job("large@ml", 10, 0..20_000)).unwrap();
    database.insert(&ended_job("other@web", 1, 0..2)).unwrap();
    assert_reads_few_pages(database, |database| {
        database.insert(&ended_job("small@ml", 30_000, 0..2)).unwrap()
    });
    assert_reads_few_pages(database, |database| database.expire(MARCH).unwrap());
    for (job, team) in [(Some("small"), None), (Some("small"), Some("ml")), (None, Some("web"))] {
        let team = team.map(|team| team.parse().unwrap());
        let filter = UsageFilter { job: job.map(Into::into), team, ..UsageFilter::default() };
        let selection = RecordSelection { filter, ..everything() };
        assert_reads_few_pages(database, |database| {
            assert_eq!(selection.page(database, None).unwrap().tasks.len(), 2);
        });
    }
    let numbered = |job: &str| RowFilter { jobs: vec![job.parse().unwrap()], ..RowFilter::default() };
    for (filter, count) in [
        (numbered("30000"), 2),
        (numbered("10_777"), 1),
        (numbered("777"), 1),
        // This job follows the large array, and has not ended.
        (numbered("25000"), 0),
        (RowFilter { titles: vec!["small".to_owned()], ..RowFilter::default() }, 2),
        (RowFilter { titles: vec!["large".to_owned()], since: Some(2.0 * MARCH), ..RowFilter::default() }, 0),
    ] {
        assert_reads_few_pages(database, |database| {
            assert_eq!(everything().rows(database, &filter).unwrap().rows.len(), count);
        });
    }
}

#[test]
fn team_is_charged_for_the_space_of_long_values() {
    let empty = database([]).1.bytes().unwrap();
    for length in [900, 1950, 4000] {
        let (_directory, database) = database((0..200).map(|number| task_with_long_value(number, length)));
        let charged: u32 = database.0.query_row("SELECT bytes FROM teams", [], |row| row.get(0)).unwrap();
        let used = database.bytes().unwrap() - empty;
        assert!(used < u64::from(charged) * 11 / 10, "length {length}: {used} used, {charged} charged");
    }
}

fn task_with_long_value(number: u32, length: usize) -> EndedTask {
    EndedTask { reason: Some(format!("{number:length$}")), ..task("a@ml", number) }
}

#[test]
fn values_with_the_same_hash_are_not_merged() {
    let (_directory, mut database) = database([task("a", 0)]);
    database.0.execute("UPDATE shared SET document = replace(document, 'node1', 'node2')", []).unwrap();
    let records = vec![NumberedTask { revision: 2, task: task("a", 1) }];
    database.insert(&RecordBatch { records, ..RecordBatch::default() }).unwrap();
    let tasks = everything().page(&database, None).unwrap().tasks;
    assert_eq!([&tasks[0].host, &tasks[1].host], ["node2", "node1"]);
}

#[test]
fn scan_reads_more_values_than_its_cache_holds() {
    let tasks: Vec<_> = (0..110).map(|number| task_with_long_value(number, MAX_CACHED_BYTES / 100)).collect();
    let (_directory, database) = database(tasks.clone());
    assert_eq!(everything().page(&database, None).unwrap().tasks, tasks);
}

#[test]
fn view_for_operators_has_the_values_of_a_record() {
    let task = task("a@ml", 1);
    let (_directory, database) = database([task.clone()]);
    let query = "SELECT account, gpus, host, exit_status FROM tasks WHERE team = 'ml'";
    let found: (String, f64, String, Option<i32>) =
        database.0.query_row(query, [], |row| row.try_into()).unwrap();
    assert_eq!(found, (task.account, task.resources.gpus, task.host, task.exit_status));
}

/// Other releases read this array by position, and the recorded formats do not include it.
#[test]
fn stored_settings_of_a_task_stay_the_same() {
    let (_directory, database) = database([task("a@ml", 1)]);
    let query = "SELECT document FROM shared WHERE id = (SELECT settings FROM attempts)";
    let stored: String = database.0.query_row(query, [], |row| row.get(0)).unwrap();
    let expected = concat!(
        r#"["ml","nobody","batch","urgent",-3,"batch",5,7200.5,4.0,2048.0,1.0,"cpus:4; gpus:1; mem:2048","#,
        r#""TASK_KILLED","REASON_CONTAINER_PREEMPTED",143,false,null,"debug"]"#
    );
    assert_eq!(stored, expected);
}

#[test]
fn shared_values_are_removed_with_their_last_record() {
    let (_directory, mut database) = database([]);
    for (name, number) in [("a@ml", 1), ("b@ml", 1001), ("b@ml", 1001)] {
        database.insert(&ended_job(name, number, 0..3)).unwrap();
    }
    database.expire(MARCH + HOUR + 500.0).unwrap();
    assert_eq!(everything().page(&database, None).unwrap().tasks.len(), 3);
    assert_eq!(database.rows_between(0, u64::MAX).unwrap().len(), 3);
    database.expire(2.0 * MARCH).unwrap();
    let query = "SELECT (SELECT count(*) FROM shared), records, bytes FROM teams";
    let left: (i64, i64, i64) = database.0.query_row(query, [], |row| row.try_into()).unwrap();
    assert_eq!(left, (0, 0, 0));
}

#[test]
fn stored_row_retains_all_values_and_unknown_fields() {
    let (_directory, mut database) = database([]);
    let mut row = row_of(&task("a@ml", 1), 1);
    row.hosts.push("node2".to_owned());
    row.used.cpu_ms = Some(u64::MAX);
    let mut document = serde_json::to_value(&row).unwrap();
    document["newer"] = 7.into();
    let rows = vec![ArchivedRow { revision: 1, document: document.to_string() }];
    database.insert(&RecordBatch { rows, ..RecordBatch::default() }).unwrap();
    let stored = database.rows_between(0, 1).unwrap().remove(0).document;
    assert_eq!(serde_json::from_str::<JobRow>(&stored).unwrap(), row);
    assert_eq!(serde_json::from_str::<Value>(&stored).unwrap()["newer"], 7);
}
