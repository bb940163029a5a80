//! The interval between snapshots.

use std::collections::{BTreeMap, VecDeque};

use libactor::{Machine, Time};
use protocol::store::Transaction;

use super::group::disk_id;
use super::host::{address, config};
use crate::replication::limits::{FULL_REGISTRY_BYTES, MAX_LOG_BYTES, SNAPSHOT_TO_LOG_RATIO};
use crate::replication::{Input, Leadership, Output, Recovered, Replica, ReplicaConfig};
use crate::{AccessChange, MemberId, Operation, StoreWrite};

/// A single master whose disk completes every request at once.
struct SingleMaster {
    replica: Replica,
    /// Size that the disk reports for each new snapshot.
    snapshot_bytes: u64,
    /// Indexes of the saved snapshots.
    snapshots: Vec<u64>,
    rejections: usize,
    /// The commit index that a crash would leave on the disk.
    durable_commit: u64,
}

impl SingleMaster {
    fn start(recovered_bytes: u64, snapshot_bytes: u64) -> Self {
        let masters = BTreeMap::from([(MemberId(1), address(1))]);
        let founders = Recovered::founders(MemberId(1), disk_id(1, 1), &masters);
        let recovered = Recovered { snapshot_bytes: recovered_bytes, ..founders };
        let config = ReplicaConfig { snapshot_entries: 10, ..config(1) };
        let replica = Replica::new(config, recovered, 1, Time::default());
        let mut master =
            Self { replica, snapshot_bytes, snapshots: Vec::new(), rejections: 0, durable_commit: 0 };
        master.feed(Input::Look);
        assert_eq!(*master.replica.disposition(), Leadership::Leading);
        master
    }

    fn feed(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let mut out = Vec::new();
            self.replica.handle(Time::default(), input, &mut out);
            self.replica.tick(Time::default(), &mut out);
            for output in out {
                match output {
                    Output::Persist(persist) => {
                        if let Some(state) = persist.hard_state.filter(|_| persist.sync) {
                            self.durable_commit = state.commit;
                        }
                        inputs.push_back(Input::Persisted { number: persist.number });
                    }
                    Output::SaveSnapshot(snapshot) => {
                        let index = snapshot.position.index;
                        self.snapshots.push(index);
                        inputs.push_back(Input::SnapshotSaved { index, bytes: self.snapshot_bytes });
                    }
                    Output::Rejected { .. } => self.rejections += 1,
                    _ => {}
                }
            }
        }
    }

    fn propose(&mut self, operation: Operation) {
        self.feed(Input::Propose { term: self.replica.term(), operations: vec![operation] });
    }

    fn write(&mut self, count: usize, value_bytes: usize) {
        for _ in 0..count {
            let transaction = Transaction::default().put("key", vec![0; value_bytes]);
            self.propose(Operation::WriteStore(StoreWrite {
                owner: String::new(),
                quota: u64::MAX,
                transaction,
            }));
        }
    }
}

/// Returns the number of snapshots that a new master takes during some writes, if its disk reports this size for each.
fn count_snapshots(snapshot_bytes: u64, writes: usize, value_bytes: usize) -> usize {
    let mut master = SingleMaster::start(0, snapshot_bytes);
    master.write(writes, value_bytes);
    assert_eq!(master.rejections, 0);
    master.snapshots.len()
}

#[test]
fn restart_does_not_rewrite_a_large_state() {
    let mut master = SingleMaster::start(1 << 30, 1 << 30);
    master.write(100, 10);
    assert!(master.snapshots.is_empty());
}

#[test]
fn full_registry_accepts_operations_again_soon_after_a_clean_up() {
    let mut master = SingleMaster::start(FULL_REGISTRY_BYTES, FULL_REGISTRY_BYTES);
    let growing = Operation::UpdateWeights { weights: BTreeMap::from([("role".into(), 2000)]) };
    master.propose(growing.clone());
    assert_eq!(master.rejections, 1);
    master.write(100, 0);
    assert!(master.snapshots.is_empty());
    master.snapshot_bytes = 1000;
    master.propose(Operation::RemoveAgent { agent_id: "a".into() });
    master.propose(growing);
    assert_eq!(master.rejections, 1);
}

#[test]
fn full_registry_takes_a_snapshot_once_the_store_has_shrunk_enough() {
    let mut master = SingleMaster::start(FULL_REGISTRY_BYTES, FULL_REGISTRY_BYTES + 500);
    master.write(1, 1000);
    master.propose(Operation::RemoveAgent { agent_id: "a".into() });
    master.write(1, 900);
    assert_eq!(master.snapshots.len(), 1);
    master.write(1, 0);
    assert_eq!(master.snapshots.len(), 2);
}

#[test]
fn commit_of_a_revocation_survives_a_crash_of_a_quiet_master() {
    let mut master = SingleMaster::start(0, 1000);
    master.propose(Operation::ChangeAccess(AccessChange::RevokeToken { id: "t".into() }));
    assert_eq!(master.durable_commit, master.replica.applied());
}

#[test]
fn damaged_snapshot_is_replaced_once_even_in_an_idle_cluster() {
    let mut master = SingleMaster::start(0, 1 << 30);
    while master.snapshots.is_empty() {
        master.write(1, 10);
    }
    let index = master.snapshots[0];
    assert_eq!(master.replica.applied(), index);
    for _ in 0..2 {
        master.feed(Input::SnapshotDamaged { index });
        assert_eq!(master.snapshots, [index, index + 1]);
    }
    master.write(1, 10);
    assert_eq!(master.replica.applied(), index + 2);
}

#[test]
fn snapshots_of_a_large_state_cost_a_fixed_multiple_of_the_log() {
    assert_eq!(count_snapshots(1000, 1000, 10_000), 100);
    // The first snapshot reveals the size, and each further one replaces 3 MB of the 10 MB.
    assert_eq!(count_snapshots(3_000_000 * SNAPSHOT_TO_LOG_RATIO, 1000, 10_000), 4);
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn log_stays_bounded_however_large_the_state_is() {
    let writes = (MAX_LOG_BYTES >> 20) as usize + 20;
    assert_eq!(count_snapshots(FULL_REGISTRY_BYTES - 1, writes, 1 << 20), 2);
}
