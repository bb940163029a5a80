//! Operator requests. Reads of the registry wait until this replica has applied the index that the leader reports.

use api::masters::{LogRange, MasterStatus, MemberRole, SnapshotSize};

use super::Replica;
use crate::replication::input::{MembersRequest, Output, ReplicaResponse, RequestId};
use crate::replication::limits::{MAX_READS, READ_ELECTIONS, RETRY_ELECTIONS};
use crate::{Member, MemberId, Operation};

/// Reads that wait for the leader.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// Mark of the next barrier. Starts at a random number, so that a late response to the previous process is not
    /// mistaken.
    next: u64,
    /// Requests for the next barrier, with the ticks at which they came.
    waiting: Vec<(RequestId, u64)>,
    barrier: Option<Barrier>,
}

#[derive(Debug)]
struct Barrier {
    mark: Vec<u8>,
    requested_at: u64,
    /// Index that this replica must have applied before it responds.
    index: Option<u64>,
    reads: Vec<(RequestId, u64)>,
}

impl Reads {
    pub(super) fn begin(&mut self, first: u64) {
        self.next = first;
    }

    /// Records the index that the leader has reported.
    pub(super) fn confirm(&mut self, mark: &[u8], index: u64) {
        if let Some(barrier) = self.barrier.as_mut().filter(|barrier| barrier.mark == mark) {
            barrier.index = Some(index);
        }
    }
}

impl Replica {
    pub(super) fn on_request(
        &mut self,
        request_id: RequestId,
        request: MembersRequest,
        out: &mut Vec<Output>,
    ) {
        match request {
            MembersRequest::Status => {
                let response = ReplicaResponse::Status(Box::new(self.status()));
                out.push(Output::Respond { request_id, response });
            }
            MembersRequest::LocalRegistry => {
                out.push(Output::Respond {
                    request_id,
                    response: ReplicaResponse::Registry(self.state.clone()),
                });
            }
            MembersRequest::Registry if self.reads.waiting.len() >= MAX_READS => {
                let why = format!("{MAX_READS} requests are already waiting for the leader: try again later");
                out.push(Output::Respond { request_id, response: ReplicaResponse::Rejected(why) });
            }
            MembersRequest::Registry => {
                self.reads.waiting.push((request_id, self.ticks));
                self.begin_barrier(out);
            }
            MembersRequest::ChangeAccess(change) => {
                self.propose_request(request_id, Operation::ChangeAccess(change), out)
            }
            MembersRequest::WriteStore(write) => {
                self.propose_request(request_id, Operation::WriteStore(write), out)
            }
            MembersRequest::ResealStore(reseal) => {
                self.propose_request(request_id, Operation::ResealStore(reseal), out)
            }
            change => self.on_change(request_id, change, out),
        }
    }

    fn begin_barrier(&mut self, out: &mut Vec<Output>) {
        if self.reads.barrier.is_some() || self.reads.waiting.is_empty() {
            return;
        }
        let mut mark = self.identity.id.0.to_le_bytes().to_vec();
        mark.extend(self.reads.next.to_le_bytes());
        self.reads.next = self.reads.next.wrapping_add(1);
        let reads = std::mem::take(&mut self.reads.waiting);
        self.reads.barrier =
            Some(Barrier { mark: mark.clone(), requested_at: self.ticks, index: None, reads });
        self.node.read_index(mark);
        self.after_step(out);
    }

    pub(super) fn respond_to_reads(&mut self, out: &mut Vec<Output>) {
        let applied = self.applied.0;
        let far_enough = |barrier: &mut Barrier| barrier.index.is_some_and(|index| index <= applied);
        if let Some(barrier) = self.reads.barrier.take_if(far_enough) {
            for (request_id, _) in barrier.reads {
                let response = ReplicaResponse::Registry(self.state.clone());
                out.push(Output::Respond { request_id, response });
            }
            self.begin_barrier(out);
        }
    }

    /// Raft drops a barrier silently if there is no leader or the leader is new, so it is repeated.
    pub(super) fn reads_tick(&mut self, out: &mut Vec<Output>) {
        let late = self.reads.barrier.as_ref().is_some_and(|barrier| {
            barrier.index.is_none() && self.passed(barrier.requested_at, RETRY_ELECTIONS)
        });
        if late && let Some(barrier) = self.reads.barrier.take() {
            let waiting = std::mem::take(&mut self.reads.waiting);
            let (old, young): (Vec<_>, Vec<_>) = barrier
                .reads
                .into_iter()
                .chain(waiting)
                .partition(|(_, since)| self.passed(*since, READ_ELECTIONS));
            self.reads.waiting = young;
            for (request_id, _) in old {
                let why =
                    "no leader has responded: too few masters can reach one another; if most of them are \
                           lost for good, use 'meseta cluster master recover'"
                        .to_owned();
                out.push(Output::Respond { request_id, response: ReplicaResponse::Rejected(why) });
            }
            self.begin_barrier(out);
        }
    }

    /// Returns this replica's view of the masters.
    pub fn status(&self) -> MasterStatus {
        let raft = &self.node.raft;
        let store = self.node.store();
        MasterStatus {
            answered_at: String::new(),
            version: protocol::version::RELEASE.to_owned(),
            protocol: protocol::version::PROTOCOL,
            cluster: self.identity.cluster.map(|cluster| cluster.0),
            id: self.identity.id,
            term: raft.term,
            leader: Some(MemberId(raft.leader_id)).filter(|id| id.0 != 0),
            commit: raft.raft_log.committed,
            applied: self.applied.0,
            log: LogRange { first: store.first(), last: raft.raft_log.last_index() },
            snapshot: SnapshotSize { index: store.snapshot_position().index, bytes: self.snapshots.bytes },
            masters: self.state.masters.iter().map(|(id, member)| self.master(*id, member)).collect(),
            change: self.change.as_ref().map(|change| change.description()),
        }
    }

    fn master(&self, id: MemberId, member: &Member) -> api::masters::Member {
        let raft = &self.node.raft;
        let role = if raft.leader_id == id.0 {
            MemberRole::Leader
        } else if self.members.learners.contains(&id.0) {
            MemberRole::Learner
        } else {
            MemberRole::Follower
        };
        let progress = raft.prs().get(id.0).filter(|_| self.leader_term.is_some());
        api::masters::Member {
            id,
            address: member.address.clone(),
            disk: member.disk.map(|disk| disk.short()),
            role,
            matched: progress.map(|progress| progress.matched),
            active: progress.map(|_| self.responds(id)),
        }
    }
}
