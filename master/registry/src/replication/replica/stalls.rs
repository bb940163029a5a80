//! Detection of disks that complete no writes, because they are full or hang.
//!
//! A leader cannot apply entries that its own disk lacks, and its heartbeats prevent an election. So it steps down when the others
//! can continue without it. It cannot win again before its disk works, because its requests for votes wait for its writes.

use super::Replica;
use crate::MemberId;
use crate::replication::input::{Leadership, Output};
use crate::replication::limits::{MIN_STALL, STALL_ELECTIONS};

/// The reason why a replica cannot do its work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplicaProblem {
    #[error("the disk of this master completes no writes: it is full or hangs")]
    DiskStalled,
    #[error("this master leads, but too few of the others store its changes: check their disks")]
    CommitsStalled,
    #[error("this master is not a member of a cluster yet: add it with 'meseta cluster master add'")]
    NotMember,
    #[error(
        "no master leads: a majority of the masters must run, reach one another, and write to their disks; if most \
         of them are lost for good, use 'meseta cluster master recover'"
    )]
    NoLeader,
}

/// Counts the ticks for which a replica waits for the same thing.
#[derive(Debug, Default)]
pub(super) struct WaitCounter {
    /// Number of the write or entry.
    awaited: Option<u64>,
    ticks: u32,
}

impl WaitCounter {
    fn tick(&mut self, awaited: Option<u64>) {
        self.ticks = self.ticks_for(awaited).saturating_add(1);
        self.awaited = awaited;
    }

    fn ticks_for(&self, awaited: Option<u64>) -> u32 {
        if awaited.is_some() && awaited == self.awaited { self.ticks } else { 0 }
    }
}

impl Replica {
    /// Returns the reason why this replica cannot do its work, if there is one.
    pub fn problem(&self) -> Option<ReplicaProblem> {
        if self.is_disk_stalled() {
            Some(ReplicaProblem::DiskStalled)
        } else if self.is_stall(self.commit_wait.ticks_for(self.awaited_commit())) {
            Some(ReplicaProblem::CommitsStalled)
        } else if self.disposition != Leadership::Leaderless {
            None
        } else if self.state.masters.contains_key(&self.id()) {
            Some(ReplicaProblem::NoLeader)
        } else {
            Some(ReplicaProblem::NotMember)
        }
    }

    pub(super) fn is_disk_stalled(&self) -> bool {
        self.is_stall(self.disk_wait.ticks_for(self.awaited_write()))
    }

    pub(super) fn stalls_tick(&mut self, out: &mut Vec<Output>) {
        self.disk_wait.tick(self.awaited_write());
        self.commit_wait.tick(self.awaited_commit());
        if self.is_raft_leader() && self.is_disk_stalled() && self.can_others_continue() {
            tracing::error!("giving up the leadership: {}", ReplicaProblem::DiskStalled);
            let term = self.node.raft.term;
            self.node.raft.become_follower(term, raft::INVALID_ID);
            self.after_step(out);
        }
    }

    fn is_stall(&self, ticks: u32) -> bool {
        let waited = self.config.tick.saturating_mul(ticks);
        waited >= MIN_STALL && u64::from(ticks) >= STALL_ELECTIONS * self.election_ticks()
    }

    fn awaited_write(&self) -> Option<u64> {
        self.persists.waiting.front().map(|waiting| waiting.number)
    }

    fn awaited_commit(&self) -> Option<u64> {
        let log = &self.node.raft.raft_log;
        (self.is_raft_leader() && log.committed < log.last_index()).then_some(log.committed + 1)
    }

    /// Returns whether a majority without this leader responds, and has stored entries that its disk lacks. Otherwise no other master
    /// could lead, and this one can at least launch tasks.
    fn can_others_continue(&self) -> bool {
        let log = &self.node.raft.raft_log;
        let is_majority = |voters: &Vec<u64>| {
            let others = voters.iter().map(|id| MemberId(*id)).filter(|id| *id != self.id());
            voters.is_empty() || others.filter(|id| self.responds(*id)).count() * 2 > voters.len()
        };
        log.committed > log.persisted
            && is_majority(&self.members.voters)
            && is_majority(&self.members.voters_outgoing)
    }
}
