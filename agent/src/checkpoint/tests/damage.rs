//! Records that this version cannot read.

use std::fs;

use journal::{Journal, split};

use super::super::error::describe_fault;
use super::super::open::PORTIONS;
use super::*;

#[test]
fn unreadable_records_are_reported_or_set_aside() {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("checkpoint");
    let mut store = open(&directory).unwrap();
    store.write(all_kinds().into_iter().map(put).collect());
    drop(store);
    // A valid journal record that contains an unknown record.
    let (journal, contents) = Journal::open(&directory, PORTIONS, &describe_fault(&directory)).unwrap();
    let sequence = contents.values.last().unwrap().sequence + 1;
    let entry = super::super::codec::Entry {
        key: RecordKey::Drain,
        record: Some(Bytes::from_static(b"\x81\xa5other\x01")),
    };
    let group = super::super::codec::Group::new(vec![entry]);
    for value in split(sequence, &super::super::codec::encode_group(&group).unwrap(), PORTIONS.value_bytes) {
        journal.put(&value);
    }
    drop(journal);
    for _ in 0..2 {
        let message = open(&directory).err().unwrap().to_string();
        assert!(message.contains("cannot decode the record Drain"), "{message}");
        assert!(message.contains("--strict=false"), "{message}");
    }
    let store = open_as(&directory, false).unwrap();
    assert_eq!((store.checkpoint.errors, store.records().0.len()), (1, all_kinds().len() - 1));
    drop(store);
    assert_eq!(fs::read(directory.join("set-aside/1")).unwrap(), b"\x81\xa5other\x01");
    let store = open(&directory).unwrap();
    assert_eq!(store.records().0.len(), all_kinds().len() - 1);
}

#[test]
fn checkpoint_of_a_newer_version_is_rejected_and_not_modified() {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("checkpoint");
    drop(open(&directory).unwrap());
    let (journal, contents) = Journal::open(&directory, PORTIONS, &describe_fault(&directory)).unwrap();
    let sequence = contents.values.last().unwrap().sequence + 1;
    split(sequence, &[2, 1, 2, 3], PORTIONS.value_bytes).iter().for_each(|value| journal.put(value));
    drop(journal);
    for strict in [true, false] {
        let message = open_as(&directory, strict).err().unwrap().to_string();
        assert!(message.contains("written by a newer version of this program"), "{message}");
    }
}
