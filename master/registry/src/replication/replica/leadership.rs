//! Leadership: the start and end of a term as leader, proposals, and announcements of the leader.

use libactor::detect::LeaderAnnouncement;
use libactor::{Pid, Time};
use protocol::{UnixTime, Uuid};
use raft::eraftpb::{Message, MessageType};

use super::{LeaderTerm, Proposal, Replica, access};
use crate::replication::input::{Leadership, Output, RequestId};
use crate::replication::limits::{
    ENTRY_BYTES, FULL_REGISTRY_BYTES, MAX_OPERATION_BYTES, MAX_OPERATIONS_PER_ENTRY, MAX_WAITING_OPERATIONS,
    MAX_WATCHERS,
};
use crate::{ClusterId, DataFormat, LeaderInfo, MemberId, Operation, codec};

impl Replica {
    /// Reacts to a change of Raft's role.
    pub(super) fn watch_role(&mut self, out: &mut Vec<Output>) {
        let term = self.node.raft.term;
        let leads = self.is_raft_leader() && !self.ended && !self.removed;
        if self.leader_term.as_ref().is_some_and(|leader_term| !leads || leader_term.term != term) {
            self.depose(out);
        }
        if leads && self.leader_term.is_none() {
            self.leader_term = Some(LeaderTerm { term, ..LeaderTerm::default() });
        }
    }

    /// Campaigns as the target of a transfer does, because the others ignore ordinary candidates while they have a leader.
    pub(super) fn renew_term(&mut self, term: u64, out: &mut Vec<Output>) {
        if !self.is_raft_leader() || self.node.raft.term != term {
            return;
        }
        let id = self.identity.id.0;
        self.node.raft.become_follower(term, raft::INVALID_ID);
        let order =
            Message { msg_type: MessageType::MsgTimeoutNow, from: id, to: id, term, ..Message::default() };
        // A single voter would win at once, which Raft allows only with a durable log. It then waits for its timeout.
        let can_campaign = !self.node.raft.prs().is_singleton()
            || self.node.raft.raft_log.persisted == self.node.raft.raft_log.last_index();
        if can_campaign && let Err(error) = self.node.step(order) {
            tracing::debug!(%error, "cannot campaign before the election timeout");
        }
        self.after_step(out);
    }

    pub(super) fn depose(&mut self, out: &mut Vec<Output>) {
        let Some(leader_term) = self.leader_term.take() else { return };
        if leader_term.announced {
            out.push(Output::Deposed { term: leader_term.term });
        }
        out.extend(access::deposed(leader_term.proposals));
        self.change_is_deposed(out);
    }

    /// Proposes the operation that starts a term. Once it is applied, so are all earlier entries.
    pub(super) fn start_term(&mut self, now: Time) {
        let Some(leader_term) = self.leader_term.as_ref().filter(|leader_term| !leader_term.proposed) else {
            return;
        };
        let leader = LeaderInfo {
            id: self.identity.id,
            term: leader_term.term,
            pid: self.config.master.to_string(),
            hostname: self.config.hostname.clone(),
            version: self.config.version.clone(),
            since: UnixTime(now.as_nanos()),
        };
        let mut operations = Vec::new();
        if self.state.cluster.is_none() {
            let cluster = ClusterId(Uuid::from_random(self.random.next_u128()));
            operations.push(Operation::FoundCluster { cluster });
        }
        operations.push(Operation::StartTerm { leader, format: DataFormat::CURRENT });
        let proposed = self.propose_entry(&operations, None);
        if let (true, Some(leader_term)) = (proposed, &mut self.leader_term) {
            leader_term.proposed = true;
        }
        self.identify(self.identity.id, self.identity.disk);
    }

    pub(super) fn term_is_applied(&mut self, id: MemberId, term: u64, out: &mut Vec<Output>) {
        let me = self.identity.id;
        let Some(leader_term) =
            self.leader_term.as_mut().filter(|leader_term| leader_term.term == term && id == me)
        else {
            return;
        };
        leader_term.announced = true;
        tracing::info!("master {me} leads in term {term}");
        out.push(Output::Lead { term, state: self.state.clone() });
    }

    pub(super) fn on_propose(&mut self, term: u64, operations: Vec<Operation>, out: &mut Vec<Output>) {
        let full = self.snapshots.bytes >= FULL_REGISTRY_BYTES;
        let Some(leader_term) =
            self.leader_term.as_mut().filter(|leader_term| leader_term.term == term && leader_term.announced)
        else {
            return;
        };
        for operation in operations {
            let reason = if full && grows(&operation) {
                "the registry is full: remove frameworks and agents that are no longer used".to_owned()
            } else if leader_term.waiting.len() >= MAX_WAITING_OPERATIONS {
                "the registry is overloaded: its disks or the other masters are too slow".to_owned()
            } else {
                leader_term.waiting.push_back(operation);
                continue;
            };
            out.push(Output::Rejected { term, operation, reason });
        }
    }

    /// Proposes the waiting operations in as few entries as possible.
    pub(super) fn propose_waiting(&mut self, out: &mut Vec<Output>) {
        while let Some(leader_term) = self
            .leader_term
            .as_mut()
            .filter(|leader_term| leader_term.announced && !leader_term.waiting.is_empty())
        {
            let term = leader_term.term;
            let mut count = leader_term.waiting.len().min(MAX_OPERATIONS_PER_ENTRY);
            let (bytes, count) = loop {
                let bytes = codec::encode_operations(&leader_term.waiting.make_contiguous()[..count]);
                if bytes.len() <= ENTRY_BYTES || count == 1 {
                    break (bytes, count);
                }
                count = count.div_ceil(2);
            };
            if bytes.len() > MAX_OPERATION_BYTES {
                if let Some(operation) = leader_term.waiting.pop_front() {
                    let reason = format!(
                        "the operation has {} bytes; at most {MAX_OPERATION_BYTES} are allowed",
                        bytes.len()
                    );
                    out.push(Output::Rejected { term, operation, reason });
                }
                continue;
            }
            debug_assert_eq!(
                codec::decode_operations(&bytes).as_deref().ok(),
                Some(&leader_term.waiting.make_contiguous()[..count]),
                "followers must decode the same operations"
            );
            // Raft rejects proposals during a transfer of leadership, and when too much is uncommitted. The operations
            // keep waiting.
            if self.node.propose(Vec::new(), bytes).is_err() {
                break;
            }
            let index = self.node.raft.raft_log.last_index();
            let operations = leader_term.waiting.drain(..count).collect();
            leader_term.proposals.push_back(Proposal { index, reported: true, request: None, operations });
        }
    }

    /// Proposes operations of the replica itself.
    pub(super) fn propose_entry(&mut self, operations: &[Operation], request: Option<RequestId>) -> bool {
        let Some(leader_term) = &mut self.leader_term else { return false };
        if self.node.propose(Vec::new(), codec::encode_operations(operations)).is_err() {
            return false;
        }
        let index = self.node.raft.raft_log.last_index();
        let operations = operations.to_vec();
        leader_term.proposals.push_back(Proposal { index, reported: false, request, operations });
        true
    }

    /// Reports the leadership if it has changed.
    pub(super) fn report_leadership(&mut self, out: &mut Vec<Output>) {
        let raft = &self.node.raft;
        let announced = self.leader_term.as_ref().is_some_and(|leader_term| leader_term.announced);
        let leader_term = self.state.leader.as_ref().map_or(0, |leader| leader.term);
        let status_before = (raft.term, raft.leader_id, announced, leader_term);
        if std::mem::replace(&mut self.reported_leadership, status_before) == status_before
            && !std::mem::take(&mut self.members_changed)
        {
            return;
        }
        let disposition = self.leadership();
        if disposition != self.disposition {
            self.disposition = disposition.clone();
            out.push(Output::LeadershipChanged(disposition));
        }
        let announcement = self.leader_announcement();
        if announcement != self.last_announcement {
            self.last_announcement = announcement;
            for to in &self.watchers {
                out.push(Output::AnnounceLeader {
                    to: to.clone(),
                    announcement: self.last_announcement.clone(),
                });
            }
        }
    }

    fn leadership(&self) -> Leadership {
        if self.leader_term.as_ref().is_some_and(|leader_term| leader_term.announced) {
            return Leadership::Leading;
        }
        let raft = &self.node.raft;
        let leader = self.state.leader.as_ref();
        let leader = leader.filter(|leader| leader.id.0 == raft.leader_id && leader.term == raft.term);
        let leader = leader.filter(|leader| leader.id != self.identity.id);
        match leader.and_then(|leader| leader.pid.parse().ok()) {
            Some(leader) => Leadership::Following { leader },
            None => Leadership::Leaderless,
        }
    }

    /// Returns the announcement for subscribers. The epoch is the term of the last known leader.
    pub(super) fn leader_announcement(&self) -> LeaderAnnouncement {
        let leader = match &self.disposition {
            Leadership::Leading => Some(self.config.master.clone()),
            Leadership::Following { leader } => Some(leader.clone()),
            Leadership::Leaderless => None,
        };
        LeaderAnnouncement {
            epoch: self.state.leader.as_ref().map_or(0, |leader| leader.term),
            leader,
            members: self.state.masters.values().map(|member| member.address.clone()).collect(),
            lineage: self.identity.cluster.map(ClusterId::lineage),
        }
    }

    pub(super) fn on_watch(&mut self, from: Pid, out: &mut Vec<Output>) {
        if self.watchers.len() >= MAX_WATCHERS && !self.watchers.contains(&from) {
            tracing::warn!("ignoring subscriber {from}: there are already {MAX_WATCHERS}");
            return;
        }
        if self.watchers.insert(from.clone()) {
            out.push(Output::Link { pid: from.clone() });
        }
        out.push(Output::AnnounceLeader { to: from, announcement: self.last_announcement.clone() });
    }
}

/// Returns whether the operation can make the registry larger.
fn grows(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::AdmitAgent { .. }
            | Operation::UpdateAgent { .. }
            | Operation::SubscribeFramework { .. }
            | Operation::UpdateWeights { .. }
            | Operation::UpdateQuotas { .. }
            | Operation::UpdateSchedule { .. }
            | Operation::StartMaintenance { .. }
    )
}
