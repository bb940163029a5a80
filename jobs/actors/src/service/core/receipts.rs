//! Recognizes repeated requests. The receipts are a part of the actor's record, so they commit together with its state.
//!
//! A call has the ID of its client and a number. If the call changes something, its reply is stored in the actor's
//! record, until the client reports that it has that reply, or for ten minutes. The record also remembers the latest
//! time of a request whose receipt has expired, and refuses older requests. A clock that jumps can therefore fail a
//! call, but cannot make it take effect twice. A deleted actor keeps its record until its receipts have expired. The
//! record of its shard then inherits that time, for all actors without a record. In a full store, a deletion drops
//! the receipts at once, except those of keys for idempotence. It needs no room, unless such a receipt and its sweep
//! are larger than the deleted record. After a jump of the clock, requests can have times in the future. Their
//! receipts expire ten minutes after the last one was written.
//!
//! A call that changes nothing needs no receipt, unless it is a repetition. Its first copy could otherwise arrive
//! later, and succeed after the client has learned of a failure.
//!
//! All times are those of the leading master, which each reading of the layout returns.

use bytes::Bytes;

use crate::service::limits::{RECEIPT_BYTES, RECEIPT_LIFETIME};
use crate::service::messages::{Call, CallContent, CallOutcome, Refusal, RefusalKind};
use crate::service::records::{ActorRecord, ClientReceipts, ClusterTime, Receipt};

fn fingerprint(content: &CallContent) -> u64 {
    let CallContent::Message(message) = content else { return 0 };
    // FNV-1a, continued from the name.
    let add = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    message.body.iter().fold(protocol::stable_hash(&message.name), add)
}

impl ActorRecord {
    /// Returns the outcome of a request that must not run, because it has or may have run before.
    pub(super) fn earlier_outcome(&self, call: &Call, now: ClusterTime) -> Option<CallOutcome> {
        let session = self.sessions.get(&call.id.session);
        if let Some(receipt) = session.and_then(|session| session.receipts.get(&call.id.number)) {
            if receipt.fingerprint != fingerprint(&call.content) {
                let reason =
                    "an earlier request with this key for idempotence had another message; use a new key";
                return Some(CallOutcome::Refused(Refusal::new(RefusalKind::ReusedKey, reason)));
            }
            return Some(receipt.reply.clone().map_or(CallOutcome::ReplyForgotten, CallOutcome::Replied));
        }
        let is_settled = session.is_some_and(|session| call.id.number < session.first_open);
        let is_old = call.issued <= self.forgotten_until || now.since(call.issued) > RECEIPT_LIFETIME;
        // Its receipt would stay too long.
        let is_ahead = call.issued > now.after(RECEIPT_LIFETIME).max(self.forgotten_until.next());
        (is_settled || is_old || is_ahead).then_some(CallOutcome::Expired(self.forgotten_until))
    }

    /// Removes the receipts that nobody needs any more, and returns the number of the others.
    pub(super) fn count_receipts(&mut self, call: &Call, now: ClusterTime) -> usize {
        self.forget_old_sessions(now);
        if let Some(session) = self.sessions.get_mut(&call.id.session) {
            session.first_open = session.first_open.max(call.first_open);
            session.receipts = session.receipts.split_off(&session.first_open);
        }
        // A session without receipts takes room too, unless the new receipt joins it.
        let count = |(id, session): (&u64, &ClientReceipts)| {
            session.receipts.len().max(usize::from(*id != call.id.session))
        };
        self.sessions.iter().map(count).sum()
    }

    /// Estimates the size of the receipts, in bytes.
    pub(super) fn receipt_bytes(&self) -> usize {
        let receipts = self.sessions.values().flat_map(|session| session.receipts.values());
        receipts.map(|receipt| RECEIPT_BYTES + receipt.reply.as_ref().map_or(0, Bytes::len)).sum()
    }

    /// Omits the reply if the replies would then exceed `max_reply_bytes`.
    pub(super) fn add_receipt(
        &mut self,
        call: &Call,
        reply: &Bytes,
        max_reply_bytes: usize,
        now: ClusterTime,
    ) {
        let receipts = self.sessions.values().flat_map(|session| session.receipts.values());
        let remembered: usize = receipts.flat_map(|receipt| &receipt.reply).map(Bytes::len).sum();
        let reply = (remembered + reply.len() <= max_reply_bytes).then(|| reply.clone());
        let session = self.sessions.entry(call.id.session).or_default();
        session.first_open = session.first_open.max(call.first_open);
        session.issued = session.issued.max(call.issued);
        session.used = (session.issued > now).then_some(now);
        session.receipts.insert(call.id.number, Receipt { fingerprint: fingerprint(&call.content), reply });
    }
}
