//! Directories that cannot be used, and their error messages.

use std::fs;

use journal::{Journal, split};

use super::super::error::words;
use super::super::limits::PORTIONS;
use super::super::record::Record;
use super::*;

fn rejection(directory: &Path) -> String {
    match open(directory) {
        Ok((_, found)) => panic!("the directory was opened: {found:?}"),
        Err(error) => error.to_string(),
    }
}

/// Creates a directory with three records and a log up to entry 3.
fn make_directory_with_entries(directory: &Path) -> Recovered {
    let (mut disk, _) = open(directory).unwrap();
    disk.persist(Persist { entries: entries(2..=2, 1), ..Persist::default() });
    disk.persist(Persist { entries: entries(3..=3, 1), ..Persist::default() });
    drop(disk);
    open(directory).unwrap().1
}

#[test]
fn directory_is_locked_by_one_process() {
    let root = tempfile::tempdir().unwrap();
    let first = open(root.path()).unwrap();
    let message = rejection(root.path());
    assert_eq!(
        message,
        format!("{} is in use by another process: is this master running already?", root.path().display())
    );
    let rejected = repair(root.path(), MemberId(1), DISK, cluster(), "today");
    assert!(matches!(rejected, Err(DiskError::InUse { .. })), "{rejected:?}");
    drop(first);
    open(root.path()).unwrap();
}

#[test]
fn error_names_the_directory_that_cannot_be_created() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("file");
    fs::write(&file, "").unwrap();
    let message = rejection(&file.join("replica"));
    assert!(message.starts_with(&format!("can't create the directory {}", file.display())), "{message}");
    assert!(!message.contains("repair"), "{message}");
}

#[test]
fn error_names_the_missing_part() {
    let root = tempfile::tempdir().unwrap();
    let whole = root.path().join("whole");
    make_directory_with_entries(&whole);
    type Change = fn(&Path);
    let cases: &[(&str, Change, &str)] = &[
        ("no snapshot", |path| fs::remove_file(path.join("snapshots/1-1.snap")).unwrap(), "can't be read"),
        (
            "no journal",
            |path| fs::remove_dir_all(path.join("journal")).unwrap(),
            "the journal is empty, but 3 records were synced",
        ),
        (
            "neither journal nor mark",
            |path| {
                fs::remove_dir_all(path.join("journal")).unwrap();
                fs::remove_file(path.join("mark")).unwrap();
                fs::rename(path.join("snapshots/1-1.snap"), path.join("snapshots/9-2.snap")).unwrap();
            },
            "its journal is empty, but there is a snapshot",
        ),
        (
            "another's snapshot",
            |path| {
                let other = path.with_extension("other");
                let masters = [(MemberId(3), "c:5050".to_owned())].into();
                let begin = |disk| Recovered::founders(MemberId(3), disk, &masters);
                drop(Sled::open(&other, begin, DISK, mpsc::channel(1).0).unwrap());
                fs::copy(other.join("snapshots/1-1.snap"), path.join("snapshots/1-1.snap")).unwrap();
            },
            "does not have the position",
        ),
    ];
    for (name, change, words) in cases {
        let directory = root.path().join(name).join("replica");
        support::copy(&whole, &directory);
        change(&directory);
        let message = rejection(&directory);
        assert!(message.contains(words), "{name}: {message}");
        let way_out = format!(
            "meseta cluster master repair --work_dir={} --from-peer=HOST:PORT",
            directory.parent().unwrap().display()
        );
        assert!(message.ends_with(&way_out), "{name}: {message}");
    }
}

#[test]
fn newer_records_are_rejected_and_kept() {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("replica");
    make_directory_with_entries(&directory);
    let (journal, contents) = Journal::open(&directory, PORTIONS, &words(&directory)).unwrap();
    let sequence = contents.values.last().unwrap().sequence + 1;
    for value in split(sequence, &[2, 1, 2, 3], PORTIONS.value_bytes) {
        journal.put(&value);
    }
    drop(journal);
    for _ in 0..2 {
        let message = rejection(&directory);
        assert!(message.contains("was written by a newer version of this program"), "{message}");
        assert!(message.contains("Start that version again"), "{message}");
    }
}

#[test]
fn torn_tail_is_truncated_permanently() {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("replica");
    let expected = make_directory_with_entries(&directory);
    let (journal, contents) = Journal::open(&directory, PORTIONS, &words(&directory)).unwrap();
    let sequence = contents.values.last().unwrap().sequence + 1;
    let mut torn = Record::default();
    torn.entries(&[entry(4, 1, 10_000)]);
    for value in split(sequence, torn.bytes(), PORTIONS.value_bytes).iter().skip(1) {
        journal.put(value);
    }
    drop(journal);
    // The sequence number of the removed record is reused for a shorter one.
    let (mut disk, found) = open(&directory).unwrap();
    assert_eq!(found, expected);
    disk.persist(Persist { entries: vec![entry(4, 2, 100)], ..Persist::default() });
    drop(disk);
    let (_, found) = open(&directory).unwrap();
    assert_eq!(found.entries.last(), Some(&entry(4, 2, 100)));
}

#[test]
fn repair_moves_a_damaged_directory_aside() {
    let root = tempfile::tempdir().unwrap();
    let replica = super::super::directory(root.path());
    let disks = [1, 2, 3].map(|number| DiskId(Uuid([number; 16])));
    make_directory_with_entries(&replica);
    fs::write(replica.join("journal/conf"), [0; 60]).unwrap();
    rejection(&replica);
    // The identity is still readable.
    assert_eq!(identity(&replica).map(|identity| identity.id), Some(MemberId(1)));
    let retained = repair(&replica, MemberId(1), disks[0], cluster(), "2026-11-21").unwrap();
    assert_eq!(retained, Some(root.path().join("replica.damaged-2026-11-21")));
    let (disk, found) = open(&replica).unwrap();
    assert_eq!(found, Recovered::newcomer(MemberId(1), disks[0], Some(cluster())));
    drop(disk);
    // A second repair on the same day, and a repair where no directory exists.
    let retained = repair(&replica, MemberId(1), disks[1], cluster(), "2026-11-21").unwrap();
    assert_eq!(retained, Some(root.path().join("replica.damaged-2026-11-21-2")));
    assert!(retained.unwrap().join("snapshots/0-0.snap").is_file());
    assert_eq!(identity(&replica).map(|identity| identity.disk), Some(disks[1]));
    let elsewhere = root.path().join("elsewhere/replica");
    assert_eq!(repair(&elsewhere, MemberId(1), disks[2], cluster(), "2026-11-21").unwrap(), None);
    assert_eq!(open(&elsewhere).unwrap().1.identity.disk, disks[2]);
}

#[test]
fn no_event_follows_a_failure() {
    let root = tempfile::tempdir().unwrap();
    let (mut disk, _) = open(root.path()).unwrap();
    disk.persist(Persist { entries: entries(2..=2, 1), ..Persist::default() });
    let snapshots = root.path().join("snapshots");
    fs::remove_dir_all(&snapshots).unwrap();
    disk.sled.save(snapshot(2, 1));
    match disk.event() {
        DiskEvent::Failed(message) => {
            assert!(
                message.starts_with(&format!("can't write a snapshot into {}", snapshots.display())),
                "{message}"
            );
        }
        other => panic!("{other:?}"),
    }
    for index in 3..10 {
        disk.begin(Persist { entries: entries(index..=index, 1), sync: true, ..Persist::default() });
    }
    disk.sled.compact(2);
    let Open { sled, mut events, .. } = disk;
    drop(sled);
    assert!(events.blocking_recv().is_none(), "an event followed the failure");
}

#[test]
fn snapshots_are_too_new_for_builds_that_expect_the_keys_of_an_owner_in_one_part() {
    let root = tempfile::tempdir().unwrap();
    drop(open(root.path()).unwrap());
    let file = fs::read(root.path().join("snapshots/1-1.snap")).unwrap();
    assert!(super::super::cursor::FieldReader(&file[8..]).u32().is_ok_and(|version| version > 1));
}
