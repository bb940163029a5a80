//! Builds a new cluster from the registry of one that has lost its majority.
//!
//! # A recovery creates the next generation
//! `meseta cluster master recover` works on the directory of a stopped master. From a survivor, it applies the whole
//! log, because the lost leader may have acknowledged entries that the survivor does not know as committed.
//! `Recovered::rebuilt` then creates a replica with these changes:
//!
//! - The cluster gets a new ID. Its first half, the *origin*, stays. Its second half is the *generation*: the time of
//!   the recovery, and at least one more than any known generation. So the later of two recoveries from one backup
//!   wins, provided that the clocks are roughly right.
//! - This master is the only voter. The others are learners, and the leader promotes each of them when it has caught
//!   up. A master with an empty disk asks its `--peers` for their cluster first, so that two empty masters do not
//!   found another one.
//! - The revisions of the store advance to the time of the recovery in microseconds, so that a version which a client
//!   has seen after the backup does not return with another value.
//!
//! The command also sets the hold that lasts until `meseta cluster recovery confirm`. One rename commits all new
//! files (`meseta/daemon/src/master/staging.rs`).
//!
//! # Old masters are fenced three times
//! Raft's terms cannot order two generations: a backup has an old term, and two old masters can continue to hold
//! elections.
//!
//! - Masters: A master that receives any message from a later generation marks its disk, exits, and never starts with
//!   that registry again. The test is `old_majority_stops_when_it_meets_the_recovered_master`.
//! - Agents and drivers: The detector ignores earlier generations once it has seen a later one. An agent stores that
//!   in `lineage.json`. The test is `old_majority_gets_no_agents_and_stops_for_good`.
//! - Commands: A client drops the answers of earlier generations. If a leader misses one of its members, the client
//!   waits 250 ms for further answers. The test is `leader_from_before_a_recovery_is_ignored_despite_its_term`.
//!
//! A part of the network that has never had contact with the new generation cannot know of it. There, an old majority
//! continues to serve. Fencing protects against accidents. A stolen master still has the authority, which must be
//! replaced.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft::eraftpb::ConfChangeType;

use super::{
    Entry, EntryKind, HardState, Identity, Membership, Recovered, Snapshot, SnapshotPosition, convert,
};
use crate::codec::{self, Unreadable};
use crate::{Member, MemberId, Operation, RegistryMigrations, State};

/// Revisions of the store for each millisecond of the generation; no cluster writes that fast. Clients may hold versions
/// from after a backup, which must never name another value. etcd has `--bump-revision` for that.
const REVISIONS_PER_MILLISECOND: u64 = 1000;
/// Distance by which the term advances, so that the new leader is not mistaken for a recent one at the same address.
const TERM_JUMP: u64 = 1000;
/// Index of the first snapshot. Founders have another registry at index 1.
const FIRST_INDEX: u64 = 2;

impl Recovered {
    /// Returns the registry after all entries of the log. That includes the entries that are not known to be
    /// committed, because a lost leader may have acknowledged them.
    ///
    /// # Errors
    /// An entry is missing, corrupt, or of a newer version.
    pub fn into_newest_state(self, migrations: RegistryMigrations) -> Result<State, Unreadable> {
        let start = self.snapshot.position.index;
        let mut state = Arc::unwrap_or_clone(self.snapshot.state);
        for (expected, entry) in
            (start + 1..).zip(self.entries.into_iter().filter(|entry| entry.index > start))
        {
            if entry.index != expected {
                return Err(Unreadable::Corrupt(format!("the log has no entry {expected}")));
            }
            for operation in operations(entry)? {
                migrations.apply(&mut state, &operation);
            }
        }
        Ok(state)
    }

    /// Returns the initial state of the only voter of a recovered cluster. `masters` has the addresses of this master
    /// and of the others, which are learners until they have started with empty disks.
    pub fn rebuilt(mut state: State, identity: Identity, masters: &BTreeMap<MemberId, String>) -> Self {
        let term = state.leader.take().map_or(0, |leader| leader.term).saturating_add(TERM_JUMP);
        state.cluster = identity.cluster;
        state.masters = masters.iter().map(|(id, address)| (*id, Member::new(address))).collect();
        let others = masters.keys().filter(|id| **id != identity.id);
        state.former_masters = others.clone().map(|id| (*id, None)).collect();
        let generation = identity.cluster.map_or(0, |cluster| cluster.lineage().generation);
        for (owner, keys) in &mut state.store {
            let keys = Arc::make_mut(keys);
            keys.revision = keys.revision.max(generation.saturating_mul(REVISIONS_PER_MILLISECOND));
            keys.last_removal = keys.revision;
            // The tasks of actor services have outlived the masters, and must not mix their memory with an older state.
            if owner.starts_with(crate::ACTOR_SERVICES) {
                keys.renew_versions();
            }
        }
        let members = Membership {
            voters: vec![identity.id.0],
            learners: others.map(|id| id.0).collect(),
            ..Membership::default()
        };
        let position = SnapshotPosition { index: FIRST_INDEX, term, members };
        Self {
            identity,
            hard_state: HardState { term, vote: 0, commit: FIRST_INDEX },
            snapshot: Snapshot { position, state: Arc::new(state) },
            snapshot_bytes: 0,
            entries: Vec::new(),
        }
    }
}

fn operations(entry: Entry) -> Result<Vec<Operation>, Unreadable> {
    let decode =
        |bytes: &[u8]| if bytes.is_empty() { Ok(Vec::new()) } else { codec::decode_operations(bytes) };
    if entry.kind == EntryKind::Normal {
        return decode(&entry.data);
    }
    let mut operations = decode(&entry.context)?;
    // A joint change removes a master without an operation.
    let change = convert::change(&convert::raft_entry(entry))
        .map_err(|error| Unreadable::Corrupt(error.to_owned()))?;
    let removals = change.changes.iter().filter(|single| single.change_type == ConfChangeType::RemoveNode);
    operations.extend(removals.map(|single| Operation::RemoveMaster { id: MemberId(single.node_id) }));
    Ok(operations)
}
