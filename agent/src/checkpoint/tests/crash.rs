//! Runs the crash and damage tests that all users of the journal share.

use super::support::{self, JournalUser, OpenError};
use super::*;

/// Number of tasks that exist at any time.
const TASKS: u64 = 20;

/// The store of an agent. Each batch adds a task with its update, and removes the oldest task.
struct Checkpoint;

fn bytes(number: u64) -> usize {
    usize::try_from(number * 7919 % 900).unwrap() + if number.is_multiple_of(41) { 20_000 } else { 0 }
}

fn name(number: u64) -> String {
    format!("{number:08}")
}

fn newest(records: &Records) -> u64 {
    let tasks = records.0.keys().filter_map(|key| match key {
        RecordKey::Task(_, task_id) => Some(task_id.as_str().parse().unwrap()),
        _ => None,
    });
    tasks.max().unwrap_or(0)
}

impl JournalUser for Checkpoint {
    const WRITER_TEST: &str = "checkpoint::tests::crash::writer";
    const DIRECTORY: &str = "checkpoint";
    const FULL_DISK_SIZE: &str = "6m";
    const REMEDY: &str = "--strict=false";

    type Open = Open;
    type Contents = Records;

    fn open(directory: &Path) -> Result<Open, OpenError> {
        open(directory).map_err(|error| OpenError {
            damaged: matches!(error, CheckpointError::Damaged { .. }),
            message: error.to_string(),
        })
    }

    fn contents(open: &Open) -> &Records {
        open.records()
    }

    /// Every batch is stored completely or not at all.
    fn check(contents: &Records, keep_all: bool) -> u64 {
        let newest = newest(contents);
        let mut expected = Records::default();
        let oldest = if keep_all { 1 } else { (newest + 1).saturating_sub(TASKS).max(1) };
        for number in oldest..=newest {
            expected.apply(put(task(&name(number), bytes(number))));
            expected.apply(put(update(&name(number), number, false)));
        }
        assert_eq!(*contents, expected);
        newest
    }

    fn write(mut store: Open, keep_all: bool, mut report: impl FnMut(u64)) -> String {
        let first = newest(store.records()) + 1;
        for next in first.. {
            let mut changes =
                vec![put(task(&name(next), bytes(next))), put(update(&name(next), next, false))];
            if let (Some(old), false) = (next.checked_sub(TASKS).filter(|old| *old > 0), keep_all) {
                changes.push(Change::Remove(task(&name(old), 0).key()));
                changes.push(Change::Remove(update(&name(old), old, false).key()));
            }
            let number = store.submit(changes);
            // A few batches are always in progress.
            if let Some(number) = number.checked_sub(4).filter(|number| *number > 0) {
                let status = store.wait(number);
                if let Some(failure) = status.failure {
                    return failure.to_string();
                }
                report(first + status.number - 1);
            }
        }
        unreachable!("the numbers are unlimited")
    }

    /// Two runs, of which the second is killed.
    fn create_sample(root: &Path, killed: &Path) -> Records {
        let directory = root.join("alive");
        for run in 0..2 {
            let mut store = open(&directory).unwrap();
            store.write(all_kinds().into_iter().map(put).collect());
            for number in 0..60 {
                let name = format!("{run}-{number}");
                store.write(vec![put(task(&name, 4_000)), put(update(&name, 1, false))]);
                if number >= 10 {
                    store.write(vec![Change::Remove(task(&format!("{run}-{}", number - 10), 0).key())]);
                }
            }
            if run == 1 {
                support::copy(&directory, killed);
            }
        }
        open(&directory).unwrap().records().clone()
    }

    /// Without `strict`, the store continues with the readable records, counts the others, keeps the damaged directory,
    /// and is undamaged afterwards.
    fn salvage(directory: &Path, expected: &Records, how: &str) {
        let mut store = open_as(directory, false).unwrap();
        assert!(store.checkpoint.errors > 0, "{how}");
        // Removed records may reappear, but every record is as it was written.
        for (key, record) in &store.records().0 {
            assert!(expected.0.get(key).is_none_or(|expected| expected == record), "{how}: {key:?}");
        }
        store.write(vec![put(task("after", 10))]);
        drop(store);
        assert!(directory.with_extension("damaged-1").is_dir(), "{how}");
        let store = open(directory).unwrap();
        assert!(store.records().0.contains_key(&task("after", 10).key()), "{how}");
        assert_eq!(store.checkpoint.errors, 0, "{how}");
    }
}

#[test]
#[ignore = "helper: other tests start it as a process"]
fn writer() {
    support::write::<Checkpoint>();
}

#[test]
fn durable_records_survive_a_killed_process() {
    support::killed_process::<Checkpoint>();
}

#[test]
#[ignore = "system test: needs root and loop devices"]
fn durable_records_survive_a_power_loss() {
    support::power_loss::<Checkpoint>();
}

#[test]
#[ignore = "system test: needs root"]
fn writer_waits_for_space_on_a_full_disk() {
    support::full_disk::<Checkpoint>();
}

#[test]
fn random_damage_is_harmless_or_reported() {
    support::random_damage::<Checkpoint>();
}
