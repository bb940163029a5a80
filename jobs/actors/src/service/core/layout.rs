//! The members of a service, and their shards. It is one value in the masters' store, which any member can replace.
//!
//! A member replaces the layout with a conditional write, and a pure function evens out the shards. So no task has to
//! be elected.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::service::messages::MemberId;
use crate::service::records::{ClusterTime, ShardId};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    pub(crate) members: BTreeMap<MemberId, Member>,
    /// The time at which a member has last suspected or removed another one. It grows with each such change.
    pub(crate) last_loss: ClusterTime,
    /// The newest generation that runs. When all members leave, it keeps its value.
    pub(crate) serving_generation: Option<u64>,
}

/// A running task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) address: SocketAddr,
    /// Present if the service answers HTTP requests.
    pub(crate) http_address: Option<SocketAddr>,
    /// The port that the scheduler has given to the task. The task listens elsewhere if that port is in use.
    pub(crate) allocated_port: u16,
    /// The index of the task within its job.
    pub(crate) index: u32,
    pub(crate) host: String,
    /// Is higher for a program that was deployed later.
    pub(crate) generation: u64,
    /// Whether the task only finishes the handlers of its former shards.
    pub(crate) is_leaving: bool,
    /// The version of the layout in which a peer has missed this member. The member removes it to show that it is alive.
    pub(crate) suspected_in: Option<u64>,
    pub(crate) shards: BTreeSet<ShardId>,
}

impl Layout {
    pub(crate) fn owner_of(&self, shard: ShardId) -> Option<(MemberId, &Member)> {
        self.members
            .iter()
            .find(|(_, member)| member.shards.contains(&shard))
            .map(|(id, member)| (*id, member))
    }

    /// Returns the member that reports the actors to the masters.
    pub(crate) fn reporter(&self) -> Option<MemberId> {
        self.staying().find(|(_, member)| member.suspected_in.is_none()).map(|(id, _)| *id)
    }

    pub(crate) fn newest_generation(&self) -> Option<u64> {
        self.staying().map(|(_, member)| member.generation).max()
    }

    fn staying(&self) -> impl Iterator<Item = (&MemberId, &Member)> {
        self.members.iter().filter(|(_, member)| !member.is_leaving)
    }

    /// Gives each shard an owner, and evens out their numbers with as few moves as possible.
    ///
    /// No shard moves to an older generation while a newer one runs, because an older program may not read its actors' state.
    pub(crate) fn rebalance(&mut self) {
        for member in self.members.values_mut().filter(|member| member.is_leaving) {
            member.shards.clear();
        }
        let Some(newest) = self.newest_generation() else { return };
        let free: Vec<ShardId> = ShardId::all().filter(|shard| self.owner_of(*shard).is_none()).collect();
        for shard in free {
            let receiver = self.least_loaded(newest).expect("the newest generation must have a member");
            self.shards_of(receiver).insert(shard);
        }
        while let Some([donor, receiver]) = self.next_move() {
            let shard = self.shards_of(donor).pop_last().expect("a donor must have shards");
            self.shards_of(receiver).insert(shard);
        }
    }

    fn least_loaded(&self, min_generation: u64) -> Option<MemberId> {
        let suitable = self.staying().filter(|(_, member)| member.generation >= min_generation);
        suitable.min_by_key(|(_, member)| member.shards.len()).map(|(id, _)| *id)
    }

    /// Returns the most loaded member that can give a shard to another one, and that other one.
    fn next_move(&self) -> Option<[MemberId; 2]> {
        let moves = self.staying().filter_map(|(id, donor)| {
            let receiver = self.least_loaded(donor.generation)?;
            (donor.shards.len() > self.members[&receiver].shards.len() + 1).then_some([*id, receiver])
        });
        moves.max_by_key(|[donor, _]| self.members[donor].shards.len())
    }

    fn shards_of(&mut self, member: MemberId) -> &mut BTreeSet<ShardId> {
        &mut self.members.get_mut(&member).expect("the member must exist").shards
    }
}

#[cfg(test)]
impl Member {
    pub(crate) fn for_test(address: SocketAddr, generation: u64) -> Self {
        Self {
            address,
            http_address: None,
            allocated_port: address.port(),
            index: 0,
            host: address.ip().to_string(),
            generation,
            is_leaving: false,
            suspected_in: None,
            shards: BTreeSet::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn join(layout: &mut Layout, id: u64, generation: u64) -> Vec<usize> {
        layout.members.insert(MemberId(id), Member::for_test(([10, 0, 0, 1], 1).into(), generation));
        layout.rebalance();
        layout.members.values().map(|member| member.shards.len()).collect()
    }

    #[test]
    fn new_member_gets_its_part_and_no_other_shard_moves() {
        let mut layout = Layout::default();
        assert_eq!(join(&mut layout, 1, 1), [256]);
        assert_eq!(join(&mut layout, 2, 1), [128, 128]);
        let before = layout.clone();
        assert_eq!(join(&mut layout, 3, 1).into_iter().min(), Some(85));
        assert!(before.members.iter().all(|(id, old)| layout.members[id].shards.is_subset(&old.shards)));
    }

    #[test]
    fn shards_reach_an_older_program_only_if_no_newer_one_runs() {
        let mut layout = Layout::default();
        join(&mut layout, 1, 1);
        assert_eq!(join(&mut layout, 2, 2), [128, 128]);
        assert_eq!(join(&mut layout, 3, 1), [64, 128, 64]);
        layout.members.remove(&MemberId(3));
        layout.rebalance();
        assert_eq!(layout.members[&MemberId(2)].shards.len(), 192);
        layout.members.get_mut(&MemberId(2)).unwrap().is_leaving = true;
        layout.rebalance();
        assert_eq!(layout.members[&MemberId(1)].shards.len(), 256);
    }
}
