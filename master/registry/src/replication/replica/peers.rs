//! The other masters: addresses, identities, and rejections.
//!
//! A master is identified by its disk. A known ID with another disk is rejected until an operator replaces it,
//! because that disk has lost the master's votes.

use libactor::Pid;
use raft::SnapshotStatus;
use raft::eraftpb::MessageType;

use super::{Peer, Replica};
use crate::replication::NAME;
use crate::replication::input::Output;
use crate::replication::limits::{LET_GO_ELECTIONS, MAX_MEMBERS, MAX_REASON_BYTES, MAX_REJECTED};
use crate::replication::message::{Body, Parcel};
use crate::{DiskId, MemberId, Operation};

impl Replica {
    /// Returns a parcel from this replica.
    pub(super) fn parcel(&self, to: MemberId, body: Body) -> Parcel {
        let from = self.identity.id;
        let disk = self.identity.disk;
        Parcel { cluster: self.identity.cluster, from, disk, to, body }
    }

    /// Sends a message if the receiver's address is known, and links to the receiver.
    pub(super) fn send(&mut self, to: MemberId, body: Body, out: &mut Vec<Output>) {
        let Some(peer) = self.peers.get_mut(&to) else {
            // A message may have waited for the disk while its receiver was being removed.
            if let Some((_, Some(pid))) =
                self.removed_masters.get(&to).filter(|_| self.is_leaving(to)).cloned()
            {
                let parcel = self.parcel(to, body);
                out.push(Output::Send { to: pid, parcel });
            }
            return;
        };
        let Some(pid) = peer.pid.clone() else { return };
        if !std::mem::replace(&mut peer.linked, true) {
            out.push(Output::Link { pid: pid.clone() });
            if body != Body::Hello {
                let parcel = self.parcel(to, Body::Hello);
                out.push(Output::Send { to: pid.clone(), parcel });
            }
        }
        let parcel = self.parcel(to, body);
        out.push(Output::Send { to: pid, parcel });
    }

    /// Returns whether a master was removed recently.
    fn is_leaving(&self, id: MemberId) -> bool {
        self.removed_masters.get(&id).is_some_and(|(since, _)| !self.passed(*since, LET_GO_ELECTIONS))
    }

    /// Updates the peers from the registry. Peers that have sent a message before the registry names them are kept.
    pub(super) fn refresh_peers(&mut self, out: &mut Vec<Output>) {
        let me = self.identity.id;
        let mut gone: Vec<MemberId> = self.peers.keys().copied().collect();
        gone.retain(|id| !self.state.masters.contains_key(id) && self.state.former_masters.contains_key(id));
        for id in gone {
            let peer = self.peers.remove(&id).unwrap_or_default();
            self.removed_masters.insert(id, (self.ticks, peer.pid.clone()));
            if let Peer { pid: Some(pid), linked: true, .. } = peer {
                out.push(Output::Unlink { pid });
            }
        }
        let wanted: Vec<_> = self.state.masters.iter().filter(|(id, _)| **id != me).collect();
        for (id, member) in wanted {
            let peer = self.peers.entry(*id).or_default();
            if peer.address.is_empty() {
                peer.address = member.address.clone();
            } else if peer.address != member.address {
                if let (Some(pid), true) = (peer.pid.take(), peer.linked) {
                    out.push(Output::Unlink { pid });
                }
                *peer = Peer { address: member.address.clone(), resolve_at: self.ticks, ..Peer::default() };
            }
        }
        self.members_changed = true;
        self.resolve_peers(out);
    }

    fn resolve_peers(&mut self, out: &mut Vec<Output>) {
        let again = self.ticks + 2 * self.election_ticks();
        for (id, peer) in &mut self.peers {
            let lost = !peer.linked && !peer.resolving && !peer.address.is_empty();
            if lost && peer.resolve_at <= self.ticks {
                peer.resolving = true;
                peer.resolve_at = again;
                out.push(Output::Resolve { id: *id, address: peer.address.clone() });
            }
        }
    }

    pub(super) fn on_resolved(&mut self, id: MemberId, pid: Option<Pid>) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.resolving = false;
        if let (Some(pid), false) = (pid, peer.linked) {
            peer.pid = Some(pid);
        }
    }

    pub(super) fn on_exited(&mut self, pid: &Pid, out: &mut Vec<Output>) {
        self.watchers.remove(pid);
        let gone = self.peers.iter_mut().find(|(_, peer)| peer.linked && peer.pid.as_ref() == Some(pid));
        if let Some((id, peer)) = gone {
            peer.linked = false;
            peer.resolve_at = self.ticks;
            peer.lost = true;
            let id = id.0;
            self.node.report_unreachable(id);
            self.node.report_snapshot(id, SnapshotStatus::Failure);
            self.after_step(out);
        }
    }

    pub(super) fn peers_tick(&mut self, out: &mut Vec<Output>) {
        self.resolve_peers(out);
        let ticks = self.ticks;
        if self.removed && ticks.is_multiple_of(self.election_ticks()) {
            for id in self.members.voters.clone() {
                self.send(MemberId(id), Body::Hello, out);
            }
        }
        let while_rejected = self.election_ticks() * 8;
        self.rejected.retain(|_, since| ticks - *since < while_rejected);
    }

    pub(super) fn on_parcel(&mut self, from: Pid, parcel: Parcel, out: &mut Vec<Output>) {
        if from.name() == NAME && self.fence(&from, &parcel, out) {
            return;
        }
        if from.name() != NAME || parcel.to != self.identity.id || parcel.from == MemberId(0) {
            return self.reject(&from, "the message is for another master", None, out);
        }
        if let Body::NotWanted { reason } = &parcel.body {
            if self.is_from_known_master(&parcel) {
                self.on_rejected(parcel.from, reason, out);
            } else {
                tracing::debug!(%from, "ignoring a rejection: its sender is not a known master of this cluster");
            }
            return;
        }
        if let Some(reason) = self.rejection_reason(&parcel).filter(|_| !self.is_from_valid_leader(&parcel)) {
            // A recently removed master learns of its removal from the log, and stops cleanly.
            if self.is_leaving(parcel.from) {
                return;
            }
            return self.reject(&from, &reason, Some(parcel.from), out);
        }
        // An unknown sender may be newer than the applied registry, but then it knows the cluster's id.
        let new = !self.peers.contains_key(&parcel.from);
        let unknown = parcel.cluster.is_none() && self.identity.cluster.is_some();
        if new && (unknown || self.peers.len() >= MAX_MEMBERS * 2) {
            return;
        }
        let ticks = self.ticks;
        let known = self.is_from_known_master(&parcel);
        let peer = self.peers.entry(parcel.from).or_default();
        peer.received = Some(ticks);
        peer.lost = false;
        // A sender with another disk than the registered one must not redirect the messages of a connected master.
        if peer.pid.as_ref() != Some(&from) && (known || !peer.linked) {
            let before = peer.pid.replace(from);
            if let (Some(pid), true) = (before, std::mem::replace(&mut peer.linked, false)) {
                out.push(Output::Unlink { pid });
            }
        }
        self.identify(parcel.from, parcel.disk);
        match parcel.body {
            Body::Raft(messages) => self.on_raft(parcel.from, known, messages, out),
            Body::Pull { index, offset } => self.on_pull(parcel.from, index, offset, out),
            Body::Piece { index, offset, total, bytes } => {
                self.on_piece(parcel.from, index, offset, total, &bytes, out);
            }
            Body::Hello | Body::NotWanted { .. } => {}
        }
    }

    /// Records a master's disk in the registry, if this replica leads and the master has none yet.
    pub(super) fn identify(&mut self, id: MemberId, disk: DiskId) {
        let is_unknown = self.state.masters.get(&id).is_some_and(|member| member.disk.is_none());
        let Some(leader_term) = &mut self.leader_term else { return };
        if !is_unknown || !leader_term.proposed || leader_term.pending_identities.get(&id) == Some(&disk) {
            return;
        }
        if self.propose_entry(&[Operation::IdentifyMaster { id, disk }], None)
            && let Some(leader_term) = &mut self.leader_term
        {
            leader_term.pending_identities.insert(id, disk);
        }
    }

    /// Returns the reason for which a parcel's sender is rejected.
    fn rejection_reason(&self, parcel: &Parcel) -> Option<String> {
        let id = parcel.from;
        let state = &self.state;
        if let (Some(ours), Some(theirs)) = (self.identity.cluster, parcel.cluster)
            && ours != theirs
        {
            return Some(format!(
                "master {id} belongs to cluster {theirs}, not to cluster {ours}: check the lists of masters, or give it \
                 an empty work directory"
            ));
        }
        if id == self.identity.id {
            return Some(format!("another master has the number {id}: each needs its own"));
        }
        let former = state.former_masters.get(&id);
        let removed = format!(
            "master {id} was removed from the cluster: add it again with a number that was never used"
        );
        match state.masters.get(&id) {
            Some(member) if member.disk.is_some_and(|disk| disk != parcel.disk) => Some(format!(
                "master {id} has another work directory than the cluster knows. If the old one was lost, run this on another \
                 master: `meseta cluster master --master=HOST:PORT replace {id} {id}={}`, then start it again",
                member.address
            )),
            Some(member) if member.disk.is_none() && former == Some(&Some(parcel.disk)) => Some(removed),
            Some(_) => None,
            None => former.filter(|disk| disk.is_none_or(|disk| disk == parcel.disk)).map(|_| removed),
        }
    }

    /// Returns whether the sender belongs to this cluster and has the disk that the registry names. Disk ids are only known
    /// to masters. While the cluster or the disk is unknown, as at the first start of a master, any sender qualifies.
    fn is_from_known_master(&self, parcel: &Parcel) -> bool {
        let same_cluster = self.identity.cluster.is_none() || self.identity.cluster == parcel.cluster;
        let disk = self.state.masters.get(&parcel.from).and_then(|member| member.disk);
        same_cluster && disk.is_none_or(|disk| disk == parcel.disk)
    }

    /// Returns whether the parcel comes from a valid leader whose disk differs from the one in this replica's registry.
    /// Then that registry is outdated: a leader has the votes of members that know its disk, and will send the newer
    /// registry.
    fn is_from_valid_leader(&self, parcel: &Parcel) -> bool {
        let raft = &self.node.raft;
        let kinds = [MessageType::MsgAppend, MessageType::MsgHeartbeat, MessageType::MsgSnapshot];
        let leads = match &parcel.body {
            Body::Raft(messages) => messages.iter().all(|message| {
                kinds.iter().any(|kind| *kind as i32 == message.kind) && message.term >= raft.term
            }),
            Body::Piece { .. } => raft.leader_id == parcel.from.0,
            Body::Hello | Body::Pull { .. } | Body::NotWanted { .. } => false,
        };
        let ours = parcel.cluster.is_some() && parcel.cluster == self.identity.cluster;
        leads && ours && parcel.from != self.identity.id && self.state.masters.contains_key(&parcel.from)
    }

    /// Rejects a sender. It is notified and logged once in a while.
    pub(super) fn reject(
        &mut self,
        from: &Pid,
        reason: &str,
        member: Option<MemberId>,
        out: &mut Vec<Output>,
    ) {
        if self.rejected.contains_key(from) || self.rejected.len() >= MAX_REJECTED {
            return;
        }
        tracing::warn!("rejecting master {from}: {reason}");
        self.rejected.insert(from.clone(), self.ticks);
        if let Some(to) = member {
            let parcel = self.parcel(to, Body::NotWanted { reason: reason.to_owned() });
            out.push(Output::Send { to: from.clone(), parcel });
        }
    }

    /// Handles a rejection. A single outdated master cannot stop this one: it takes the last leader, or more than half
    /// of the others. A master that has never belonged to a cluster accepts the first rejection.
    fn on_rejected(&mut self, from: MemberId, reason: &str, out: &mut Vec<Output>) {
        let reason: String = reason.chars().take(MAX_REASON_BYTES).filter(|c| !c.is_control()).collect();
        tracing::warn!("rejected by master {from}: {reason}");
        if self.removed {
            return self.end_removed(out);
        }
        let me = self.identity.id.0;
        let others: Vec<u64> = self.members.voters.iter().copied().filter(|id| *id != me).collect();
        if others.contains(&from.0) {
            self.rejected_by.insert(from);
        }
        let unknown = self.identity.cluster.is_none() && !self.has_heard_leader;
        if unknown || self.last_leader == Some(from) || self.rejected_by.len() * 2 > others.len() {
            self.end(format!("The other masters reject this master, number {me}: {reason}"), true, out);
        }
    }
}
