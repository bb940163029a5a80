//! Passes messages of other replicas to Raft, if they are plausible.

use raft::eraftpb::{Message, MessageType};

use super::Replica;
use crate::MemberId;
use crate::replication::convert;
use crate::replication::input::Output;
use crate::replication::limits::{MAX_MESSAGES_PER_PARCEL, MAX_TERM_ADVANCE};
use crate::replication::message::{Body, RaftMessage};

impl Replica {
    /// Handles the messages of a parcel. `known` states whether its sender has the registered disk.
    pub(super) fn on_raft(
        &mut self,
        from: MemberId,
        known: bool,
        messages: Vec<RaftMessage>,
        out: &mut Vec<Output>,
    ) {
        for message in messages.into_iter().take(MAX_MESSAGES_PER_PARCEL) {
            if message.from != from.0 || message.to != self.identity.id.0 {
                tracing::debug!("ignoring a message from master {from} with another sender or receiver");
                continue;
            }
            match convert::raft_message(message) {
                Ok(message) => self.step(message, known, out),
                Err(odd) => tracing::warn!("dropping a message from master {from}: {odd}"),
            }
            if self.ended {
                return;
            }
        }
    }

    /// Passes a message to Raft, unless Raft would panic on it.
    fn step(&mut self, message: Message, known: bool, out: &mut Vec<Output>) {
        if self.is_too_far_ahead(&message) {
            return self.after_step(out);
        }
        let raft = &self.node.raft;
        let last = raft.raft_log.last_index();
        let from_leader = matches!(
            message.msg_type,
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
        );
        if from_leader && message.term >= raft.term {
            if message.msg_type == MessageType::MsgHeartbeat && message.commit > last {
                return self.on_missing_entries(MemberId(message.from), known, message.commit, out);
            }
            if message.msg_type != MessageType::MsgAppend {
                self.missing_since = None;
            }
            self.has_heard_leader = true;
            self.last_leader = Some(MemberId(message.from));
            self.rejected_by.clear();
        }
        if message.msg_type == MessageType::MsgTimeoutNow && self.installing() {
            return;
        }
        let beyond =
            message.msg_type == MessageType::MsgAppendResponse && !message.reject && message.index > last;
        if beyond {
            tracing::warn!("ignoring master {}: it acknowledges entries that were not sent", message.from);
            return;
        }
        if message.msg_type == MessageType::MsgSnapshot && !self.on_snapshot_announced(&message, out) {
            return;
        }
        if let Err(error) = self.node.step(message) {
            tracing::debug!("raft ignores a message: {error}");
        }
        self.after_step(out);
    }

    /// Handles a leader that assumes entries which this replica does not have: the disk has lost them or was replaced.
    /// In the latter case the leader will reject this replica. Only a known master can stop this one.
    fn on_missing_entries(&mut self, leader: MemberId, known: bool, commit: u64, out: &mut Vec<Output>) {
        let ticks = self.ticks;
        let since = *self.missing_since.get_or_insert(ticks);
        self.send(leader, Body::Hello, out);
        if known && self.passed(since, 4) {
            let last = self.node.raft.raft_log.last_index();
            let message = format!(
                "The log ends at entry {last}, but this master has acknowledged entry {commit}: its disk has lost data that it \
                 had reported as durable. Restore it from another master: meseta cluster master repair --from-peer"
            );
            self.end(message, true, out);
        }
    }

    /// Returns whether a message has an implausibly large term, and approaches that term by the largest plausible step.
    /// Raft adopts any larger term for ever, so that a single forged message could otherwise use up all terms.
    fn is_too_far_ahead(&mut self, message: &Message) -> bool {
        let limit = self.base_term.saturating_add(MAX_TERM_ADVANCE);
        if message.term <= limit {
            return false;
        }
        // Raft does not adopt the terms of these.
        let tentative = match message.msg_type {
            MessageType::MsgRequestPreVote => true,
            MessageType::MsgRequestPreVoteResponse => !message.reject,
            _ => false,
        };
        if !tentative && self.node.raft.term < limit {
            tracing::warn!(
                from = message.from,
                term = message.term,
                limit,
                "implausible term in a message of a master"
            );
            self.node.raft.become_follower(limit, raft::INVALID_ID);
        }
        true
    }
}
