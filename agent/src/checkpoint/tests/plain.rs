use std::fs;

use super::*;
use crate::checkpoint::codec::Group;
use crate::checkpoint::writer::{FULL_PART_BYTES, fill_group};
use crate::core::checkpoint::Batch;
use crate::core::limits::FULL_CHECKPOINT_WRITE_BYTES;

#[test]
fn records_survive_a_restart() {
    let root = tempfile::tempdir().unwrap();
    let directory = super::super::directory(root.path());
    let mut store = open(&directory).unwrap();
    assert_eq!(*store.records(), Records::default());
    store.write(all_kinds().into_iter().map(put).collect());
    store.write(vec![
        put(task("large", 100_000)),
        put(update("t1", 4, false)),
        Change::Remove(RecordKey::Drain),
    ]);
    drop(store);
    for _ in 0..2 {
        let store = open(&directory).unwrap();
        let mut expected = Records::default();
        let remaining = all_kinds().into_iter().filter(|record| *record != drain());
        remaining
            .chain([task("large", 100_000), update("t1", 4, false)])
            .for_each(|record| expected.apply(put(record)));
        assert_eq!(*store.records(), expected);
        assert_eq!(store.checkpoint.errors, 0);
    }
}

#[test]
fn waiting_batches_share_a_sync_and_are_all_reported() {
    let root = tempfile::tempdir().unwrap();
    let mut store = open(root.path()).unwrap();
    for number in 0..500 {
        store.submit(vec![put(update("t1", number, false))]);
    }
    assert_eq!(store.wait(500).number, 500);
    drop(store);
    assert_eq!(open(root.path()).unwrap().records().0.len(), 500);
}

#[test]
fn obsolete_records_take_no_space() {
    let root = tempfile::tempdir().unwrap();
    let mut store = open(root.path()).unwrap();
    store.write(vec![put(agent()), put(task("running", 5_000))]);
    for round in 0..400 {
        let name = format!("t{round}");
        store.write(vec![put(task(&name, 20_000)), put(update(&name, round, false))]);
        store.write(vec![
            Change::Remove(task(&name, 0).key()),
            Change::Remove(update(&name, round, false).key()),
        ]);
    }
    drop(store);
    let bytes = fs::metadata(root.path().join("journal/db")).unwrap().len();
    assert!(bytes < 6 << 20, "{bytes} bytes are used after 8 MB became obsolete");
    let store = open(root.path()).unwrap();
    assert_eq!(store.records().0.len(), 2);
    super::super::open::open(&root.path().join("other"), true, &|_| Ok(())).unwrap();
}

#[test]
fn file_does_not_grow_while_a_large_record_is_replaced() {
    let root = tempfile::tempdir().unwrap();
    let mut store = open(root.path()).unwrap();
    for _ in 0..30 {
        store.write(vec![put(task("large", 2 << 20))]);
    }
    drop(store);
    let bytes = fs::metadata(root.path().join("journal/db")).unwrap().len();
    assert!(bytes < 35 << 20, "{bytes} bytes are used after 58 MiB became obsolete");
    assert_eq!(open(root.path()).unwrap().records().0.len(), 1);
}

#[test]
fn a_directory_can_be_opened_by_one_process_only() {
    let root = tempfile::tempdir().unwrap();
    let first = open(root.path()).unwrap();
    let error = open(root.path()).err().unwrap().to_string();
    let expected =
        format!("{} is in use by another process; is this agent already running?", root.path().display());
    assert_eq!(error, expected);
    drop(first);
    open(root.path()).unwrap();
}

#[test]
fn the_error_names_a_directory_that_cannot_be_created() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("file");
    fs::write(&file, "").unwrap();
    let message = open(&file.join("checkpoint")).err().unwrap().to_string();
    assert!(message.starts_with(&format!("cannot create the directory {}", file.display())), "{message}");
}

/// The end of a thousand tasks causes thousands of batches, faster than any disk syncs.
#[test]
fn burst_of_batches_is_not_mistaken_for_a_stuck_disk() {
    let root = tempfile::tempdir().unwrap();
    let mut store = open(root.path()).unwrap();
    for _ in 0..20_000 {
        store.submit(vec![Change::Remove(RecordKey::Drain)]);
    }
    assert_eq!(store.wait(20_000).number, 20_000);
}

#[test]
fn full_write_leaves_further_batches_waiting() {
    let changes = vec![put(task("t", FULL_CHECKPOINT_WRITE_BYTES / 2))];
    let mut waiting = (1..=5).map(|number| Batch { number, changes: changes.clone() });
    let (batches, group) = fill_group(&mut waiting).unwrap();
    assert_eq!([batches.len(), group.changes.len(), waiting.count()], [2, 2, 3]);
}

#[test]
fn large_record_survives_its_move() {
    let root = tempfile::tempdir().unwrap();
    let mut store = open(root.path()).unwrap();
    let large = |id: &str| task(id, FULL_CHECKPOINT_WRITE_BYTES);
    store.write(vec![put(large("a")), put(large("b")), put(large("c"))]);
    store.write(vec![Change::Remove(large("b").key()), Change::Remove(large("c").key())]);
    store.write(vec![put(agent())]);
    drop(store);
    let mut expected = Records::default();
    expected.apply(put(large("a")));
    expected.apply(put(agent()));
    assert!(*open(root.path()).unwrap().records() == expected);
}

#[test]
fn batch_above_the_limit_of_a_journal_record_is_stored() {
    let root = tempfile::tempdir().unwrap();
    let mut store = open(root.path()).unwrap();
    let limit = usize::from(u16::MAX) * super::super::open::PORTIONS.value_bytes;
    let count = limit / FULL_PART_BYTES + 1;
    store.write((0..count).map(|number| put(task(&format!("t{number}"), FULL_PART_BYTES))).collect());
    drop(store);
    assert_eq!(open(root.path()).unwrap().records().0.len(), count);
}

#[test]
fn removals_of_one_batch_are_split_by_the_size_of_their_keys() {
    let root = tempfile::tempdir().unwrap();
    let mut writer = super::super::open::open(root.path(), true, &|_| Ok(())).unwrap().writer;
    let before = writer.index().last_sequence();
    let remove = |number| Change::Remove(RecordKey::Update("F1".into(), "t".repeat(255).into(), number));
    let changes = (0..FULL_PART_BYTES as u64 / 255).map(remove).collect();
    let (_, group) = fill_group(std::iter::once(Batch { number: 1, changes })).unwrap();
    writer.write(group).unwrap();
    assert_eq!(writer.index().last_sequence(), before + 2);
}

#[test]
fn interrupted_write_of_a_large_batch_changes_nothing() {
    let root = tempfile::tempdir().unwrap();
    let mut writer = super::super::open::open(root.path(), true, &|_| Ok(())).unwrap().writer;
    let (_, part) = fill_group(std::iter::once(Batch { number: 1, changes: vec![put(drain())] })).unwrap();
    writer.write(Group { continued: true, ..part }).unwrap();
    writer.sync().unwrap();
    drop(writer);
    let mut store = open(root.path()).unwrap();
    assert_eq!(*store.records(), Records::default());
    // The last part of a later batch must not complete the interrupted one.
    store.write(vec![put(task("large", FULL_PART_BYTES)), put(agent())]);
    drop(store);
    let keys = Vec::from_iter(open(root.path()).unwrap().records().0.keys().cloned());
    assert_eq!(keys, [RecordKey::Agent, task("large", 0).key()]);
}
