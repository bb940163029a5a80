//! Masters that are upgraded at different positions of the log.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::store::Transaction;

use super::group::{Group, disk_id};
use super::host::{address, config};
use crate::replication::{Entry, EntryKind, Recovered, ReplicaConfig};
use crate::{DataFormat, MemberId, Operation, RegistryMigrations, State, StoreWrite, codec};

fn put(key: &str, value: String) -> Operation {
    let transaction = Transaction::default().put(key, value);
    Operation::WriteStore(StoreWrite { owner: "a".into(), quota: u64::MAX, transaction })
}

/// A step whose result depends on all records, and reveals a second run.
fn count_keys(state: &mut State, _: DataFormat) {
    let count = state.store["a"].key_count();
    state.apply(&put("count", count.to_string()));
}

/// Returns a disk of the previous release. Its log has a write for each key, and only the first is known as committed.
fn old_disk(id: u64, term: u64, keys: &[&str]) -> Recovered {
    let masters: BTreeMap<_, _> = (1..=3).map(|id| (MemberId(id), address(id))).collect();
    let mut disk = Recovered::founders(MemberId(id), disk_id(id, 1), &masters);
    for (index, key) in (2..).zip(keys) {
        let data = codec::encode_operations(&[put(key, String::new())]).into();
        let term = if index == 2 { 2 } else { term };
        disk.entries.push(Entry { index, term, kind: EntryKind::Normal, data, context: Default::default() });
        disk.hard_state.term = term;
        disk.hard_state.commit = 2;
    }
    disk
}

#[test]
fn replicas_with_different_logs_convert_the_same_state_once() {
    for seed in 0..5 {
        let mut group = Group::new(seed, 0, 0, Duration::ZERO);
        let disks =
            [old_disk(1, 3, &["a", "b"]), old_disk(2, 2, &["a", "lost", "lost too"]), old_disk(3, 0, &[])];
        for (id, disk) in (1..).zip(disks) {
            let config = ReplicaConfig { migrations: RegistryMigrations { step: count_keys }, ..config(id) };
            group.insert(id, disk, config, Duration::ZERO);
        }
        // The master without a log starts late, and the master with the older log cannot win without it.
        group.crash(3);
        assert_eq!(group.await_leader(&[]), 1);
        group.crash(1);
        group.restart(3);
        group.await_leader(&[1]);
        group.restart(1);
        group.assert_settled(&[1, 2, 3]);
        for id in 1..=3 {
            let state = group.replica(id).state();
            assert_eq!(state.format, DataFormat::CURRENT);
            assert_eq!(state.store["a"].entry("count").unwrap().value, "2", "master {id}");
        }
    }
}
