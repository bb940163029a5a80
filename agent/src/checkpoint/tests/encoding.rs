//! The encoding of records.

use super::super::codec::{self, Entry, Group};
use super::*;

fn group() -> Group {
    let entry = |record: Record| Entry { key: record.key(), record: Some(codec::encode(&record).unwrap()) };
    let mut changes: Vec<Entry> = all_kinds().into_iter().map(entry).collect();
    changes.push(Entry { key: update("t1", 2, false).key(), record: None });
    Group { first: Some(7), ..Group::new(changes) }
}

#[test]
fn records_of_every_kind_are_decoded() {
    let group = codec::decode_group(&codec::encode_group(&group()).unwrap()).unwrap();
    assert_eq!(group.first, Some(7));
    let mut records = Records::default();
    for Entry { key, record } in group.changes {
        match record {
            Some(bytes) => drop(records.0.insert(key.clone(), codec::decode(&key, &bytes).unwrap())),
            None => assert_eq!(key, update("t1", 2, false).key()),
        }
    }
    let mut expected = Records::default();
    all_kinds().into_iter().for_each(|record| expected.apply(put(record)));
    assert_eq!(records, expected);
}

#[test]
fn newer_formats_and_mismatched_keys_are_rejected() {
    let mut bytes = codec::encode_group(&group()).unwrap();
    bytes[0] = 2;
    assert!(matches!(codec::decode_group(&bytes), Err(journal::Fault::Newer(_))));
    let framework = codec::encode(&framework()).unwrap();
    assert!(codec::decode(&RecordKey::Agent, &framework).unwrap_err().contains("Framework"));
}
