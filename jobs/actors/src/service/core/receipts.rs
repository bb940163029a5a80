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
//! A call with an idempotency key has the hash of that key as its client, and always gets a receipt. That receipt has the
//! lifetime that the service has chosen, and soon moves from the record into a page (`key_pages`).
//!
//! All times are those of the leading master, which each reading of the layout returns.

use std::time::Duration;

use bytes::Bytes;

use super::key_pages::KeyPages;
use crate::service::limits::{RECEIPT_BYTES, RECEIPT_LIFETIME};
use crate::service::messages::{Call, CallContent, CallOutcome, Refusal, RefusalKind};
use crate::service::records::{ActorRecord, ClientReceipts, ClusterTime, Receipt, RequestId};

fn fingerprint(content: &CallContent) -> u64 {
    let CallContent::Message(message) = content else { return 0 };
    // FNV-1a, continued from the name.
    let add = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    message.body.iter().fold(protocol::stable_hash(&message.name), add)
}

fn outcome_of_repetition(is_same_message: bool, reply: Option<Bytes>) -> CallOutcome {
    if !is_same_message {
        let reason = "an earlier request with this idempotency key had another message; use a new key";
        return CallOutcome::Refused(Refusal::new(RefusalKind::ReusedKey, reason));
    }
    reply.map_or(CallOutcome::ReplyForgotten, CallOutcome::Replied)
}

impl ClientReceipts {
    pub(super) fn is_keyed(&self) -> bool {
        self.receipts.contains_key(&RequestId::KEYED)
    }

    pub(super) fn last_used(&self) -> ClusterTime {
        self.used.unwrap_or(self.issued)
    }

    fn expiry(&self, key_lifetime: Duration) -> ClusterTime {
        self.last_used().after(if self.is_keyed() { key_lifetime } else { RECEIPT_LIFETIME })
    }

    fn reply_bytes(&self) -> usize {
        self.receipts.values().flat_map(|receipt| &receipt.reply).map(Bytes::len).sum()
    }
}

impl ActorRecord {
    pub(super) fn forget_old_sessions(&mut self, key_lifetime: Duration, now: ClusterTime) {
        self.forget_sessions(|session| session.expiry(key_lifetime) < now);
    }

    /// Retains only the receipts for keys for idempotence, whose repetitions have new times.
    pub(super) fn forget_clients(&mut self) {
        self.forget_sessions(|session| !session.is_keyed());
    }

    fn forget_sessions(&mut self, is_old: impl Fn(&ClientReceipts) -> bool) {
        for (_, session) in self.sessions.extract_if(.., |_, session| is_old(session)) {
            self.forgotten_until = self.forgotten_until.max(session.issued);
        }
    }

    /// Returns the earliest time at which the receipts of all clients, all keys of the record, or a page have expired.
    pub(super) fn next_expiry(&self, pages: &KeyPages, key_lifetime: Duration) -> Option<ClusterTime> {
        let last_expiry = |is_keyed: bool| {
            let sessions = self.sessions.values().filter(|session| session.is_keyed() == is_keyed);
            sessions.map(|session| session.expiry(key_lifetime)).max()
        };
        let of_page = pages.oldest_use(self).map(|used| used.after(key_lifetime));
        [last_expiry(false), last_expiry(true), of_page].into_iter().flatten().min()
    }

    /// Returns the outcome of a request that must not run, because it has or may have run before.
    pub(super) fn earlier_outcome(
        &mut self,
        call: &Call,
        pages: &KeyPages,
        key_lifetime: Duration,
        now: ClusterTime,
    ) -> Option<CallOutcome> {
        if call.id.is_keyed() {
            self.forget_old_sessions(key_lifetime, now);
        }
        let session = self.sessions.get(&call.id.session);
        if let Some(receipt) = session.and_then(|session| session.receipts.get(&call.id.number)) {
            let is_same_message = receipt.fingerprint == fingerprint(&call.content);
            return Some(outcome_of_repetition(is_same_message, receipt.reply.clone()));
        }
        if call.id.is_keyed()
            && let Some((key, times)) = pages.find(call.id.session)
        {
            if now.since(times.used) <= key_lifetime {
                let is_same_message = key.fingerprint == fingerprint(&call.content) as u32;
                return Some(outcome_of_repetition(is_same_message, key.reply));
            }
            self.forgotten_until = self.forgotten_until.max(times.issued);
        }
        let is_settled = session.is_some_and(|session| call.id.number < session.first_open);
        let is_old = call.issued <= self.forgotten_until || now.since(call.issued) > RECEIPT_LIFETIME;
        // Its receipt would stay too long.
        let is_ahead = call.issued > now.after(RECEIPT_LIFETIME).max(self.forgotten_until.next());
        (is_settled || is_old || is_ahead).then_some(CallOutcome::Expired(self.forgotten_until))
    }

    /// Removes the receipts that nobody needs any more, and returns the number of the others that have no key.
    pub(super) fn count_receipts(&mut self, call: &Call, key_lifetime: Duration, now: ClusterTime) -> usize {
        self.forget_old_sessions(key_lifetime, now);
        if let Some(session) = self.sessions.get_mut(&call.id.session) {
            session.first_open = session.first_open.max(call.first_open);
            session.receipts = session.receipts.split_off(&session.first_open);
        }
        // A session without receipts takes room too, unless the new receipt joins it.
        let count = |(id, session): (&u64, &ClientReceipts)| {
            session.receipts.len().max(usize::from(*id != call.id.session))
        };
        self.sessions.iter().filter(|(_, session)| !session.is_keyed()).map(count).sum()
    }

    /// Estimates the size of the receipts, in bytes.
    pub(super) fn receipt_bytes(&self) -> usize {
        let receipts = self.sessions.values().flat_map(|session| session.receipts.values());
        receipts.map(|receipt| RECEIPT_BYTES + receipt.reply.as_ref().map_or(0, Bytes::len)).sum()
    }

    /// Reports whether the keys must move into a page before a receipt with this reply is added.
    pub(super) fn has_full_page(&self, reply: &Bytes, max_reply_bytes: usize, per_page: usize) -> bool {
        let keyed = || self.sessions.values().filter(|session| session.is_keyed());
        let bytes = reply.len() + keyed().map(ClientReceipts::reply_bytes).sum::<usize>();
        let count = keyed().count();
        count >= per_page || (count > 0 && bytes > max_reply_bytes / 2)
    }

    /// Forgets the oldest replies of clients, which are the least likely to be needed, until the others have at most this size.
    fn limit_replies(&mut self, max_bytes: usize) {
        let mut bytes: usize = self.sessions.values().map(ClientReceipts::reply_bytes).sum();
        if bytes <= max_bytes {
            return;
        }
        let mut clients = Vec::from_iter(self.sessions.values_mut().filter(|session| !session.is_keyed()));
        clients.sort_by_key(|session| session.last_used());
        for receipt in clients.into_iter().flat_map(|session| session.receipts.values_mut()) {
            if bytes <= max_bytes {
                return;
            }
            bytes -= receipt.reply.take().map_or(0, |reply| reply.len());
        }
    }

    /// Omits the reply if it alone exceeds `max_reply_bytes`.
    pub(super) fn add_receipt(
        &mut self,
        call: &Call,
        reply: &Bytes,
        max_reply_bytes: usize,
        now: ClusterTime,
    ) {
        let reply = (reply.len() <= max_reply_bytes).then(|| reply.clone());
        if let Some(reply) = &reply {
            self.limit_replies(max_reply_bytes - reply.len());
        }
        let session = self.sessions.entry(call.id.session).or_default();
        session.first_open = session.first_open.max(call.first_open);
        session.issued = session.issued.max(call.issued);
        session.used = (call.id.is_keyed() || session.issued > now).then_some(now);
        session.receipts.insert(call.id.number, Receipt { fingerprint: fingerprint(&call.content), reply });
    }
}
