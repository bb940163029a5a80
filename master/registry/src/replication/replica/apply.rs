//! Applies committed entries and takes snapshots. Every replica applies the same entries in the same order.

use std::collections::BTreeSet;
use std::sync::Arc;

use raft::eraftpb::{Entry, EntryType};

use super::{Proposal, Replica, access};
use crate::replication::input::{Output, Snapshot};
use crate::replication::limits::{
    ENTRY_OVERHEAD_BYTES, FULL_REGISTRY_BYTES, MAX_LOG_BYTES, MAX_LOG_BYTES_WITH_PULLERS,
    PATIENCE_WITH_PULLERS, SNAPSHOT_TO_LOG_RATIO,
};
use crate::replication::log::{Membership, SnapshotPosition};
use crate::replication::{convert, view};
use crate::{AccessChange, MemberId, Operation, Outcome, codec};

/// Reports whether an operation can end the access of a client or a node.
fn may_revoke(operation: &Operation) -> bool {
    use AccessChange::{Policy, RevokeNode, RevokeToken, RotateJoinTokens, UseToken};
    let Operation::ChangeAccess(change) = operation else { return false };
    matches!(change, RevokeToken { .. } | UseToken { .. } | RevokeNode { .. } | RotateJoinTokens | Policy(_))
}

impl Replica {
    pub(super) fn apply_all(&mut self, entries: Vec<Entry>, out: &mut Vec<Output>) {
        for entry in entries {
            if self.ended {
                return;
            }
            self.snapshots.since_bytes += view::size(&entry);
            self.applied = (entry.index, entry.term);
            match entry.entry_type {
                EntryType::EntryNormal if entry.data.is_empty() => {}
                EntryType::EntryNormal => self.apply_operations(entry, out),
                EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => self.apply_change(entry, out),
            }
        }
    }

    fn apply_operations(&mut self, entry: Entry, out: &mut Vec<Output>) {
        if let Some(own) = self.take_proposal(entry.index, entry.term) {
            let outcome = self.apply_each(&own.operations, out);
            out.extend(own.request.map(|request_id| access::applied(request_id, outcome)));
            if let Some(leader_term) =
                self.leader_term.as_ref().filter(|leader_term| own.reported && leader_term.announced)
            {
                out.push(Output::Committed { term: leader_term.term, operations: own.operations });
            }
            return;
        }
        match codec::decode_operations(&entry.data) {
            Ok(operations) => {
                self.apply_each(&operations, out);
            }
            Err(error) => self.end(unreadable(entry.index, &error), true, out),
        }
    }

    /// Returns the proposal of this term at this index. No other replica can have proposed an entry in the same term.
    fn take_proposal(&mut self, index: u64, term: u64) -> Option<Proposal> {
        let leader_term = self.leader_term.as_mut().filter(|leader_term| leader_term.term == term)?;
        if leader_term.proposals.front()?.index != index {
            return None;
        }
        let own = leader_term.proposals.pop_front()?;
        debug_assert!(
            leader_term.proposals.front().is_none_or(|next| next.index > index),
            "proposals must be in order"
        );
        Some(own)
    }

    /// Applies operations. Returns the outcome of the last one.
    fn apply_each(&mut self, operations: &[Operation], out: &mut Vec<Output>) -> Outcome {
        let state = Arc::make_mut(&mut self.state);
        let mut outcome = Outcome::default();
        for operation in operations {
            outcome = self.config.migrations.apply(state, operation);
        }
        for operation in operations {
            match operation {
                Operation::FoundCluster { .. } => self.learn_cluster(out),
                Operation::StartTerm { leader, .. } => self.term_is_applied(leader.id, leader.term, out),
                Operation::IdentifyMaster { id, .. } => {
                    if let Some(leader_term) = &mut self.leader_term {
                        leader_term.pending_identities.remove(id);
                    }
                }
                Operation::AddMaster { .. }
                | Operation::RemoveMaster { .. }
                | Operation::ReplaceMaster { .. } => self.refresh_peers(out),
                Operation::RemoveAgent { .. }
                | Operation::RemoveFramework { .. }
                | Operation::Prune { .. } => {
                    self.snapshots.has_removals = true;
                }
                _ => {}
            }
        }
        if operations.iter().any(may_revoke) {
            self.persist_commit(out);
        }
        outcome
    }

    pub(super) fn learn_cluster(&mut self, out: &mut Vec<Output>) {
        if self.identity.cluster.is_none() && self.state.cluster.is_some() {
            self.identity.cluster = self.state.cluster;
            self.persist_identity(out);
        }
    }

    /// Applies a membership change and the operations that belong to it.
    fn apply_change(&mut self, entry: Entry, out: &mut Vec<Output>) {
        let change = match convert::change(&entry) {
            Ok(change) => change,
            Err(odd) => return self.end(unreadable(entry.index, &odd), true, out),
        };
        let operations =
            if entry.context.is_empty() { Ok(Vec::new()) } else { codec::decode_operations(&entry.context) };
        let operations = match operations {
            Ok(operations) => operations,
            Err(error) => return self.end(unreadable(entry.index, &error), true, out),
        };
        let before = std::mem::take(&mut self.members);
        match self.node.apply_conf_change(&change) {
            Ok(state) => self.members = convert::membership(&state),
            Err(error) => {
                // Every replica gets the same error, because it depends only on the members before the change.
                tracing::warn!("ignoring the invalid membership change at entry {}: {error}", entry.index);
                self.members = before;
                return;
            }
        }
        let disk = self.state.masters.get(&self.id()).and_then(|member| member.disk);
        self.apply_each(&operations, out);
        if self.members.voters_outgoing.is_empty() {
            self.remove_former_members(out);
        }
        let me = self.id().0;
        // The removed member may also be one that had the same number before, on another disk. A master whose disk was
        // never recorded is notified by a rejection.
        if holds(&before, me) && !holds(&self.members, me) && disk == Some(self.identity.disk) {
            // If a leader exists, it knows that the removal is committed. Without one, the others may need this
            // replica's vote to commit it.
            if self.has_heard_leader && !self.is_raft_leader() {
                return self.end_removed(out);
            }
            tracing::info!("master {me} was removed; it stops once another master knows that too");
            self.removed = true;
            if self.is_raft_leader() {
                // Raft does not support a leader that is not a member.
                let term = self.node.raft.term;
                self.node.raft.become_follower(term, raft::INVALID_ID);
            }
            self.after_step(out);
        }
        self.change_is_applied(entry.index, out);
    }

    pub(super) fn end_removed(&mut self, out: &mut Vec<Output>) {
        let me = self.id();
        let message = format!(
            "This master, number {me}, was removed from the cluster. Its work directory can be deleted."
        );
        self.end(message, false, out);
    }

    /// Removes masters from the registry that neither vote nor learn, once the change is complete.
    fn remove_former_members(&mut self, out: &mut Vec<Output>) {
        let stay: BTreeSet<u64> = all(&self.members).collect();
        let gone: Vec<MemberId> =
            self.state.masters.keys().filter(|id| !stay.contains(&id.0)).copied().collect();
        let gone: Vec<Operation> = gone.into_iter().map(|id| Operation::RemoveMaster { id }).collect();
        if !gone.is_empty() {
            self.apply_each(&gone, out);
        }
    }

    /// Replaces the applied state by a snapshot.
    pub(super) fn install(&mut self, snapshot: Snapshot, out: &mut Vec<Output>) {
        let Snapshot { position, state } = snapshot;
        self.applied = (position.index, position.term);
        self.members = position.members;
        self.state = state;
        self.snapshots.started = position.index;
        self.snapshots.since_bytes = 0;
        self.snapshots.store_bytes = self.state.store_bytes();
        self.learn_cluster(out);
        self.refresh_peers(out);
    }

    /// Requests a snapshot if the log has become long.
    pub(super) fn maybe_save_snapshot(&mut self, out: &mut Vec<Output>) {
        self.snapshots.wanted |= self.node.store().take_wanted();
        if self.snapshots.saving.is_some() || self.applied.0 <= self.snapshots.started {
            return;
        }
        if !self.is_log_long() && !self.snapshots.wanted && !self.may_have_room_again() {
            return;
        }
        let (index, term) = self.applied;
        let position = SnapshotPosition { index, term, members: self.members.clone() };
        self.snapshots.saving = Some(position.clone());
        self.snapshots.started = index;
        self.snapshots.since_bytes = 0;
        self.snapshots.store_bytes = self.state.store_bytes();
        self.snapshots.wanted = false;
        self.snapshots.has_removals = false;
        out.push(Output::SaveSnapshot(Snapshot { position, state: self.state.clone() }));
    }

    /// Reports whether a clean-up may have made room in a full registry. Only a new snapshot can confirm that.
    fn may_have_room_again(&self) -> bool {
        let Some(excess) = self.snapshots.bytes.checked_sub(FULL_REGISTRY_BYTES) else { return false };
        let freed = self.snapshots.store_bytes.saturating_sub(self.state.store_bytes());
        (self.snapshots.has_removals || freed > excess) && !self.has_transfers()
    }

    /// Reports whether the entries since the last snapshot are worth another one.
    fn is_log_long(&self) -> bool {
        let patience = if self.has_transfers() { PATIENCE_WITH_PULLERS } else { 1 };
        let entries = self.applied.0 - self.snapshots.started;
        let bytes = self.snapshots.since_bytes;
        let exceeds_settings = entries >= self.config.snapshot_entries.saturating_mul(patience)
            || bytes >= self.config.snapshot_bytes.saturating_mul(patience);
        let memory = bytes + entries * ENTRY_OVERHEAD_BYTES;
        exceeds_settings && memory >= min_log_bytes(self.snapshots.bytes, self.has_transfers())
    }

    /// Requests a snapshot in place of a damaged one, unless a newer one exists or is being saved.
    pub(super) fn on_snapshot_damaged(&mut self, index: u64) {
        if self.snapshots.saving.is_some() || index != self.node.store().snapshot_position().index {
            return;
        }
        self.snapshots.wanted = true;
        // The new snapshot needs a higher index, and an idle cluster has no entry for it.
        if self.is_raft_leader()
            && self.node.raft.raft_log.last_index() == index
            && let Err(error) = self.node.propose(Vec::new(), Vec::new())
        {
            // The follower repeats its request, so the damage is reported again.
            tracing::debug!("cannot propose an empty entry: {error}");
        }
    }

    pub(super) fn on_snapshot_saved(&mut self, index: u64, bytes: u64, out: &mut Vec<Output>) {
        let Some(position) = self.snapshots.saving.take() else { return };
        // A snapshot that was installed in the meantime is newer.
        if position.index != index || index <= self.node.store().snapshot_position().index {
            return;
        }
        self.snapshots.bytes = bytes;
        let entries = self.config.kept_entries;
        let bytes = self.config.snapshot_bytes;
        let before = self.node.mut_store().compact(position, entries, bytes);
        out.push(Output::Compact { before });
    }
}

/// Returns the memory that the log must use before a snapshot of this size is replaced, in bytes.
fn min_log_bytes(snapshot_bytes: u64, has_transfers: bool) -> u64 {
    let share_of_state = snapshot_bytes / SNAPSHOT_TO_LOG_RATIO;
    if has_transfers {
        // A new snapshot restarts the transfers.
        (share_of_state * PATIENCE_WITH_PULLERS).min(MAX_LOG_BYTES_WITH_PULLERS)
    } else {
        share_of_state.min(MAX_LOG_BYTES)
    }
}

/// Returns the ids of all voters and learners.
pub(super) fn all(members: &Membership) -> impl Iterator<Item = u64> + '_ {
    let Membership { voters, learners, voters_outgoing, .. } = members;
    voters.iter().chain(learners).chain(voters_outgoing).copied()
}

fn holds(members: &Membership, id: u64) -> bool {
    all(members).any(|other| other == id)
}

fn unreadable(index: u64, error: &dyn std::fmt::Display) -> String {
    format!("This master cannot apply entry {index} of the masters' log: {error}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfer_defers_the_next_snapshot_of_a_state_of_any_size() {
        for bytes in [1 << 20, 1 << 30, FULL_REGISTRY_BYTES - 1, FULL_REGISTRY_BYTES] {
            let deferred = min_log_bytes(bytes, true);
            assert!(deferred >= 4 * min_log_bytes(bytes, false), "{bytes}");
            assert!((1..=MAX_LOG_BYTES_WITH_PULLERS).contains(&deferred), "{bytes}");
        }
    }
}
