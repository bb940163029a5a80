//! Transfer of snapshots. Raft's message announces a snapshot, the follower requests its pieces, and Raft receives the
//! message when they are complete.

use std::sync::Arc;

use raft::eraftpb::Message;
use raft::{ProgressState, SnapshotStatus};

use super::Replica;
use crate::codec::StateDecoder;
use crate::replication::convert;
use crate::replication::input::{Output, Snapshot};
use crate::replication::limits::{MAX_SNAPSHOT_BYTES, RETRY_ELECTIONS, SNAPSHOT_ELECTIONS};
use crate::replication::log::SnapshotPosition;
use crate::replication::message::Body;
use crate::{MemberId, State};

/// A snapshot that is being fetched.
#[derive(Debug)]
pub(super) struct Transfer {
    from: MemberId,
    /// Raft's announcement, which is passed on to Raft at the end.
    message: Message,
    position: SnapshotPosition,
    total: Option<u64>,
    /// Size of the received pieces, in bytes.
    received: u64,
    /// Decodes each piece at once: a whole snapshot would take longer than an election timeout.
    decoder: StateDecoder,
    /// Ticks of the last request, and of the last piece that was received.
    requested_at: u64,
    came: u64,
}

impl Replica {
    /// Handles the announcement of a snapshot. Returns whether Raft can process the message at once.
    pub(super) fn on_snapshot_announced(&mut self, message: &Message, out: &mut Vec<Output>) -> bool {
        let position = convert::position(message.get_snapshot());
        let raft = &self.node.raft;
        let log = &raft.raft_log;
        // The snapshot is outdated or already covered by the log, so Raft can respond without it.
        if message.term < raft.term
            || position.index <= log.committed
            || log.match_term(position.index, position.term)
        {
            return true;
        }
        let from = MemberId(message.from);
        if let Some(pulling) = &mut self.transfer
            && (pulling.from, &pulling.position) == (from, &position)
        {
            pulling.message = message.clone();
            return false;
        }
        tracing::info!("fetching the snapshot at entry {} from master {from}", position.index);
        self.transfer = Some(Transfer {
            from,
            message: message.clone(),
            position,
            total: None,
            received: 0,
            decoder: StateDecoder::default(),
            requested_at: self.ticks,
            came: self.ticks,
        });
        self.pull(out);
        false
    }

    fn pull(&mut self, out: &mut Vec<Output>) {
        let Some(pulling) = &mut self.transfer else { return };
        pulling.requested_at = self.ticks;
        let to = pulling.from;
        let index = pulling.position.index;
        let offset = pulling.received;
        self.send(to, Body::Pull { index, offset }, out);
    }

    /// Handles a follower's request for a piece.
    pub(super) fn on_pull(&mut self, from: MemberId, index: u64, offset: u64, out: &mut Vec<Output>) {
        let newest = self.node.store().snapshot_position().index;
        let ticks = self.ticks;
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let Some(to) = peer.pid.clone() else { return };
        if index != newest {
            // The snapshot was replaced, so Raft must announce the newer one.
            self.node.report_snapshot(from.0, SnapshotStatus::Failure);
            self.after_step(out);
            return;
        }
        peer.pulled = ticks;
        let parcel = self.parcel(from, Body::Hello);
        out.push(Output::SendPiece { to, parcel, index, offset });
    }

    pub(super) fn on_piece(
        &mut self,
        from: MemberId,
        index: u64,
        offset: u64,
        total: u64,
        bytes: &[u8],
        out: &mut Vec<Output>,
    ) {
        let Some(pulling) = &mut self.transfer else { return };
        let next = pulling.received;
        if (pulling.from, pulling.position.index, next) != (from, index, offset) {
            return;
        }
        let fits = next + bytes.len() as u64 <= total && total <= MAX_SNAPSHOT_BYTES;
        if !fits || bytes.is_empty() || *pulling.total.get_or_insert(total) != total {
            tracing::warn!("restarting a snapshot transfer: master {from} sent an invalid piece");
            self.transfer = None;
            return;
        }
        pulling.came = self.ticks;
        pulling.received += bytes.len() as u64;
        let pushed = pulling.decoder.push(bytes);
        if pushed.is_ok() && pulling.received < total {
            return self.pull(out);
        }
        match pushed.and_then(|()| std::mem::take(&mut pulling.decoder).finish()) {
            Ok(state) => {
                self.snapshots.bytes = total;
                let message = pulling.message.clone();
                let position = pulling.position.clone();
                self.transfer = None;
                if let Err(error) = self.node.step(message) {
                    tracing::debug!("raft ignores a snapshot: {error}");
                }
                self.after_step(out);
                // If Raft does not accept the snapshot now, it never will.
                if self.node.snap().is_some_and(|accepted| accepted.get_metadata().index == position.index) {
                    self.pulled = Some(Snapshot { position, state: Arc::new(state) });
                }
            }
            Err(error) => {
                let message = format!("This master cannot decode the registry from master {from}: {error}");
                self.end(message, true, out);
            }
        }
    }

    /// Returns the registry of a snapshot that Raft wants to install.
    pub(super) fn take_pulled(&mut self, position: &SnapshotPosition) -> Option<Arc<State>> {
        let pulled = self.pulled.take()?;
        (pulled.position.index == position.index && pulled.position.term == position.term)
            .then_some(pulled.state)
    }

    pub(super) fn pull_tick(&mut self, out: &mut Vec<Output>) {
        self.watch_followers(out);
        let Some(pulling) = &self.transfer else { return };
        let log = &self.node.raft.raft_log;
        let needless = pulling.position.index <= log.committed;
        let requested_at = pulling.requested_at;
        let came = pulling.came;
        if needless || self.passed(came, SNAPSHOT_ELECTIONS) {
            self.transfer = None;
        } else if self.passed(requested_at, RETRY_ELECTIONS) {
            self.pull(out);
        }
    }

    pub(super) fn snapshot_offered(&mut self, to: MemberId) {
        let ticks = self.ticks;
        if let Some(peer) = self.peers.get_mut(&to) {
            peer.pulled = ticks;
        }
    }

    /// Returns whether a follower is fetching a snapshot; then the next one can wait.
    pub(super) fn has_transfers(&self) -> bool {
        self.is_raft_leader() && self.receivers().next().is_some()
    }

    fn receivers(&self) -> impl Iterator<Item = MemberId> + '_ {
        let progresses = self.node.raft.prs().iter();
        let receiving = progresses.filter(|(_, progress)| progress.state == ProgressState::Snapshot);
        receiving.map(|(id, _)| MemberId(*id))
    }

    /// Reports a failed transfer for followers that no longer request pieces, so that Raft probes them again.
    fn watch_followers(&mut self, out: &mut Vec<Output>) {
        if !self.is_raft_leader() {
            return;
        }
        let silent = |id: &MemberId| {
            self.peers.get(id).is_none_or(|peer| self.passed(peer.pulled, SNAPSHOT_ELECTIONS))
        };
        let mut failed: Vec<MemberId> = self.receivers().filter(silent).collect();
        failed.sort_unstable();
        for id in failed {
            self.node.report_snapshot(id.0, SnapshotStatus::Failure);
            self.after_step(out);
        }
    }
}
