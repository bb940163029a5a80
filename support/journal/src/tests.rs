//! Tests of the space that a journal takes.

use std::sync::Arc;

use super::*;

const CONFIG: Config = Config { value_bytes: 2048, segment_bytes: 512 << 10, cache_bytes: 512 << 10 };

fn open(home: &Path) -> (Journal, Contents) {
    let describe: DescribeFault = Arc::new(Fault::to_string);
    Journal::open(home, CONFIG, &describe).unwrap()
}

#[test]
fn discarded_values_do_not_pile_up_while_records_are_appended() {
    let root = tempfile::tempdir().unwrap();
    let (mut journal, _) = open(root.path());
    let mut previous = Vec::new();
    for _ in 0..5 {
        let (sequence, values) = journal.append(&vec![1; 300_000]).unwrap();
        journal.sync().unwrap();
        journal.discard(previous);
        previous = (0..values).map(|part| (sequence, part)).collect();
    }
    journal.close().unwrap();
    let (_journal, contents) = open(root.path());
    let mut sequences: Vec<u64> = contents.values.iter().map(|value| value.sequence).collect();
    sequences.dedup();
    assert_eq!(sequences, [4, 5]);
}

#[test]
fn large_records_fit_into_the_space_that_is_allocated_for_them() {
    let root = tempfile::tempdir().unwrap();
    let (mut journal, _) = open(root.path());
    journal.append(b"first").unwrap();
    let mut previous = Vec::new();
    for mebibytes in [1, 4, 4, 4] {
        let record = vec![1; mebibytes << 20];
        let allocated = space::max_growth(record.len() as u64, CONFIG.segment_bytes as u64);
        let before = journal.file.metadata().unwrap().len();
        let (sequence, values) = journal.append(&record).unwrap();
        journal.sync().unwrap();
        journal.discard(previous);
        previous = (0..values).map(|part| (sequence, part)).collect();
        let after = journal.file.metadata().unwrap().len();
        assert!(after <= before + allocated, "the file grew from {before} to {after} bytes");
    }
}
