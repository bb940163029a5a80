//! The keys and values that a service stores. Both stores hold the same ones, in an encoding with named fields.
//!
//! | key | value |
//! |---|---|
//! | `a/TYPE/KEY` | the [`ActorRecord`] of a durable actor |
//! | `k/TYPE/LENGTH/KEY/NUMBER` | a [`KeyPage`] of that actor; the length separates it from an actor with a longer key |
//! | `m/SHARD/DUE/ID` | a [`StoredMessage`] for an actor of that shard, followed by padding |
//! | `s/SHARD` | the [`ShardRecord`] |
//!
//! In PostgreSQL, each key is a row of `meseta_state`.
//!
//! A full store accepts only changes that take no room. So each post and reminder is stored with about 100 bytes of
//! padding, which its mark, its postponement and its setting aside then use. Only a full disk of PostgreSQL can
//! refuse those writes. The message then runs without its mark.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use libactor::Random;
use libactor::codec::named;
use protocol::actor_store::{ACTOR_PREFIX, KeyRange};
use serde::{Deserialize, Serialize};

use super::limits::{INBOX_WINDOW, MAX_KEY_BYTES, MAX_NAME_BYTES, TRIAL_BYTES};

/// The start of the keys of stored messages.
pub(crate) const MESSAGE_PREFIX: &str = "m/";
/// The start of the keys of pages with idempotency keys.
pub(crate) const KEY_PAGE_PREFIX: &str = "k/";
/// The start of the keys of the records of shards.
pub(crate) const SHARD_PREFIX: &str = "s/";

/// A stamp is at least the time of its message, multiplied by this.
pub(crate) const STAMPS_PER_MILLISECOND: u64 = 1000;

/// One of the 256 parts of a service. A shard is the unit of placement and of fencing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ShardId(pub(crate) u8);

impl ShardId {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..=u8::MAX).map(Self)
    }

    pub(crate) fn store_key(self) -> String {
        format!("{SHARD_PREFIX}{:02x}", self.0)
    }
}

/// The number of one claim of a shard. A store refuses the commits of all earlier claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Epoch(pub(crate) u64);

/// The time of the leading master, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ClusterTime(pub(crate) u64);

impl ClusterTime {
    pub(crate) fn after(self, duration: std::time::Duration) -> Self {
        Self(self.0.saturating_add(duration.as_millis().try_into().unwrap_or(u64::MAX)))
    }

    pub(crate) fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    pub(crate) fn since(self, earlier: Self) -> std::time::Duration {
        std::time::Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

/// The identity of an actor within its service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ActorAddress {
    pub(crate) type_name: Arc<str>,
    pub(crate) key: Arc<str>,
}

/// A key or a type that a store cannot hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidAddress {
    #[error("the key of an actor must have 1 to {MAX_KEY_BYTES} bytes, and no control character")]
    Key,
    #[error("the name of an actor's type must have 1 to {MAX_NAME_BYTES} bytes, and no slash")]
    Type,
}

impl ActorAddress {
    pub(crate) fn new(type_name: &str, key: &str) -> Self {
        Self { type_name: type_name.into(), key: key.into() }
    }

    pub(crate) fn validate(&self) -> Result<(), InvalidAddress> {
        let is_valid =
            |text: &str, limit| (1..=limit).contains(&text.len()) && !text.contains(char::is_control);
        if !is_valid(&self.type_name, MAX_NAME_BYTES) || self.type_name.contains('/') {
            return Err(InvalidAddress::Type);
        }
        if is_valid(&self.key, MAX_KEY_BYTES) { Ok(()) } else { Err(InvalidAddress::Key) }
    }

    /// Returns the shard of the actor. Stored messages depend on this function, so it must never change.
    pub(crate) fn shard(&self) -> ShardId {
        let hash = protocol::stable_hash(&self.key) ^ protocol::stable_hash(&self.type_name).rotate_left(32);
        ShardId(Random::new(hash).next_u64() as u8)
    }

    pub(crate) fn store_key(&self) -> String {
        format!("{ACTOR_PREFIX}{}/{}", self.type_name, self.key)
    }

    pub(crate) fn page_key(&self, number: u64) -> String {
        format!("{KEY_PAGE_PREFIX}{}/{:03x}/{}/{number:016x}", self.type_name, self.key.len(), self.key)
    }

    pub(crate) fn from_store_key(key: &str) -> Option<Self> {
        let (type_name, key) = key.strip_prefix(ACTOR_PREFIX)?.split_once('/')?;
        Some(Self::new(type_name, key))
    }
}

impl fmt::Display for ActorAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} '{}'", self.type_name, self.key)
    }
}

/// A message of the user, with its name on the wire.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EncodedMessage {
    pub(crate) name: String,
    pub(crate) body: Bytes,
}

/// The identity of a stored message. The messages of one sender have increasing stamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct MessageId {
    pub(crate) stamp: u64,
    /// The random ID of the process that has stored the message.
    pub(crate) origin: u64,
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", self.stamp, self.origin)
    }
}

/// The position of a message among those of its receiver's shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct InboxSlot {
    /// Zero for a message that is due at once, so that clocks cannot reorder those.
    pub(crate) due: ClusterTime,
    pub(crate) id: MessageId,
}

impl InboxSlot {
    pub(crate) fn store_key(self, shard: ShardId) -> String {
        format!("{}{}", inbox_prefix(shard, self.due), self.id)
    }

    /// Selects the first messages of a shard that are due by a time.
    pub(crate) fn due_by(shard: ShardId, time: ClusterTime) -> KeyRange {
        let last = format!("{}~", inbox_prefix(shard, time));
        KeyRange { first: inbox_prefix(shard, ClusterTime(0)), last, limit: INBOX_WINDOW }
    }
}

fn inbox_prefix(shard: ShardId, due: ClusterTime) -> String {
    format!("{MESSAGE_PREFIX}{:02x}/{:016x}/", shard.0, due.0)
}

/// A message that its sender's commit adds to the store, and its receiver's commit removes. It thus takes effect once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredMessage {
    pub(crate) slot: InboxSlot,
    pub(crate) to: ActorAddress,
    pub(crate) content: StoredContent,
    /// The time at which the sender has run. The stamp can be far ahead of it, after a jump of the clock.
    pub(crate) sent_at: ClusterTime,
    /// Number of attempts that have failed.
    pub(crate) failures: u32,
    /// Present if the handler may end or block its task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) trial: Option<TrialRecord>,
}

/// The evidence against a stored message. A handler that ends its process cannot report that, so this is stored before it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TrialRecord {
    /// Number of trials that have not ended.
    pub(crate) faults: u32,
    /// The generation of the program in the last trial.
    pub(crate) generation: u64,
    pub(crate) stage: TrialStage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TrialStage {
    /// The handler may be running. The trial counts as a fault if the layout shows a later loss than this one.
    /// `origin` is the random ID of the process that runs it.
    Running { last_loss: ClusterTime, origin: u64 },
    /// A handler that has hung before runs again. This stage only carries the number of faults, and is never stored.
    Unmarked,
    /// The handler does not run before this time, unless a newer generation gets the message.
    SetAside { until: ClusterTime, fault: HandlerFault },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum HandlerFault {
    EndsTask,
    NeverReturns,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StoredContent {
    Post(EncodedMessage),
    /// It counts only while the receiver's record has this name with the ID of the message.
    Reminder {
        name: String,
        message: EncodedMessage,
    },
    /// Removes the receipts that have expired, and with them the record of an actor without state.
    Sweep,
}

impl StoredMessage {
    pub(crate) fn store_key(&self) -> String {
        self.slot.store_key(self.to.shard())
    }

    /// Returns the value for the store. Its padding makes its size independent of failures and trials, because a full store
    /// accepts only changes that take no room. The decoder ignores the padding.
    pub(crate) fn encode(&self) -> Bytes {
        let mut value = Vec::from(encode_record(self));
        value.resize(self.stored_bytes().max(value.len()), 0);
        value.into()
    }

    /// Returns the size of the value for the store, in bytes.
    pub(crate) fn stored_bytes(&self) -> usize {
        if self.message().is_none() {
            return encode_record(self).len();
        }
        let slot = InboxSlot { due: ClusterTime(0), ..self.slot };
        encode_record(&Self { slot, failures: 0, trial: None, ..self.clone() }).len() + TRIAL_BYTES
    }

    /// Returns the time from which on a task may have run the message.
    pub(crate) fn ready_since(&self) -> ClusterTime {
        self.slot.due.max(self.sent_at)
    }

    pub(crate) fn message(&self) -> Option<&EncodedMessage> {
        match &self.content {
            StoredContent::Post(message) | StoredContent::Reminder { message, .. } => Some(message),
            StoredContent::Sweep => None,
        }
    }
}

/// The identity of a request, which all its repetitions share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RequestId {
    /// The random ID of the client, or the hash of a key for idempotence.
    pub(crate) session: u64,
    pub(crate) number: u64,
}

impl RequestId {
    /// The number of each request with a key for idempotence. No other request has it.
    pub(crate) const KEYED: u64 = 0;

    pub(crate) fn is_keyed(self) -> bool {
        self.number == Self::KEYED
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", self.session, self.number)
    }
}

/// The result of a request that has taken effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Receipt {
    /// The hash of the message, which shows whether a key for idempotence was used for another one.
    pub(crate) fingerprint: u64,
    /// Absent if the actor had no room for it.
    pub(crate) reply: Option<Bytes>,
}

/// The requests of one client to one actor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClientReceipts {
    /// The client no longer waits for requests with lower numbers.
    pub(crate) first_open: u64,
    /// The time at which the client has issued its latest request.
    pub(crate) issued: ClusterTime,
    /// The time of the latest receipt, if it has a key, or if `issued` was ahead of it. The receipts then expire by this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) used: Option<ClusterTime>,
    pub(crate) receipts: BTreeMap<u64, Receipt>,
}

/// The receipts of idempotency keys that have left the record of their actor. A page never changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyPage {
    /// The time at which the first of these keys was used.
    pub(crate) since: ClusterTime,
    pub(crate) keys: Vec<PagedKey>,
}

/// The receipt of one key. It is stored as a list, because the names of its fields would take more room than their values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "PagedKeyFields", into = "PagedKeyFields")]
pub(crate) struct PagedKey {
    pub(crate) hash: u64,
    /// The lower half of [`Receipt::fingerprint`].
    pub(crate) fingerprint: u32,
    /// The time from [`KeyPage::since`] to the use of this key.
    pub(crate) delay_ms: u64,
    /// The time by which the clock of the request was ahead of that use.
    pub(crate) ahead_ms: u64,
    pub(crate) reply: Option<Bytes>,
}

#[derive(Serialize, Deserialize)]
struct PagedKeyFields(u64, u32, u64, u64, Option<Bytes>);

impl From<PagedKeyFields> for PagedKey {
    fn from(PagedKeyFields(hash, fingerprint, delay_ms, ahead_ms, reply): PagedKeyFields) -> Self {
        Self { hash, fingerprint, delay_ms, ahead_ms, reply }
    }
}

impl From<PagedKey> for PagedKeyFields {
    fn from(PagedKey { hash, fingerprint, delay_ms, ahead_ms, reply }: PagedKey) -> Self {
        Self(hash, fingerprint, delay_ms, ahead_ms, reply)
    }
}

/// The numbers of the stored pages of an actor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PageNumbers {
    pub(crate) first: u64,
    /// The number after the last one.
    pub(crate) next: u64,
}

impl PageNumbers {
    pub(crate) fn is_empty(&self) -> bool {
        self.first >= self.next
    }
}

/// Everything that is stored for one actor, except for the messages to it and its older idempotency keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ActorRecord {
    /// Absent if the actor has its default state, or has deleted itself.
    pub(crate) state: Option<Bytes>,
    pub(crate) sessions: BTreeMap<u64, ClientReceipts>,
    /// Requests that were issued up to this time may have lost their receipts, so they are refused whatever the clocks show.
    pub(crate) forgotten_until: ClusterTime,
    pub(crate) reminders: BTreeMap<String, InboxSlot>,
    /// The stamp of the last message that the actor has stored.
    pub(crate) stamp: u64,
    /// Whether a [`StoredContent::Sweep`] is on its way.
    pub(crate) awaits_sweep: bool,
    #[serde(default, skip_serializing_if = "PageNumbers::is_empty")]
    pub(crate) key_pages: PageNumbers,
}

impl ActorRecord {
    /// Reports whether the store needs no key for this record.
    pub(crate) fn is_empty(&self) -> bool {
        self.state.is_none()
            && self.sessions.is_empty()
            && self.reminders.is_empty()
            && self.key_pages.is_empty()
            && !self.awaits_sweep
    }
}

/// The remains of all removed records of a shard. An actor without a record starts with these values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShardRecord {
    /// The highest [`ActorRecord::forgotten_until`].
    pub(crate) forgotten_until: ClusterTime,
    /// The highest [`ActorRecord::stamp`].
    pub(crate) stamp: u64,
}

impl ShardRecord {
    pub(crate) fn absorb(&mut self, removed: &ActorRecord) {
        self.forgotten_until = self.forgotten_until.max(removed.forgotten_until);
        self.stamp = self.stamp.max(removed.stamp);
    }

    pub(crate) fn new_actor(self) -> ActorRecord {
        ActorRecord { forgotten_until: self.forgotten_until, stamp: self.stamp, ..ActorRecord::default() }
    }
}

/// Encodes a record of this module, or of the coordination of tasks.
pub(crate) fn encode_record(record: &impl Serialize) -> Bytes {
    named::encode(record, usize::MAX).expect("a record must have an encoding").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_shards_stay_the_same() {
        let address = ActorAddress::new("Account", "ada/1");
        assert_eq!(address.store_key(), "a/Account/ada/1");
        assert_eq!(address.page_key(16), "k/Account/005/ada/1/0000000000000010");
        assert_eq!(ActorAddress::from_store_key(&address.store_key()), Some(address.clone()));
        let slot = InboxSlot { due: ClusterTime(255), id: MessageId { stamp: 1, origin: 2 } };
        assert_eq!(slot.store_key(address.shard()), "m/4c/00000000000000ff/00000000000000010000000000000002");
    }

    #[test]
    fn size_of_a_stored_message_does_not_depend_on_its_failures() {
        let new = StoredMessage {
            slot: InboxSlot { due: ClusterTime(0), id: MessageId { stamp: 1, origin: 2 } },
            to: ActorAddress::new("Account", "ada"),
            content: StoredContent::Post(EncodedMessage { name: "Pay".to_owned(), body: Bytes::new() }),
            sent_at: ClusterTime(1),
            failures: 0,
            trial: None,
        };
        let end = ClusterTime(u64::MAX);
        for stage in [
            TrialStage::Running { last_loss: end, origin: u64::MAX },
            TrialStage::SetAside { until: end, fault: HandlerFault::NeverReturns },
        ] {
            let trial = Some(TrialRecord { faults: u32::MAX, generation: u64::MAX, stage });
            let slot = InboxSlot { due: end, ..new.slot };
            let failed = StoredMessage { slot, failures: u32::MAX, trial, ..new.clone() };
            assert_eq!(failed.encode().len(), new.encode().len());
            assert_eq!(named::decode::<StoredMessage>(&failed.encode()).unwrap(), failed);
        }
    }

    #[test]
    fn similar_keys_spread_over_all_shards() {
        let mut counts = BTreeMap::new();
        for number in 0..25_600 {
            *counts.entry(ActorAddress::new("Account", &format!("user-{number}")).shard()).or_insert(0) += 1;
        }
        assert!(counts.len() == 256 && counts.values().all(|count| (60..150).contains(count)), "{counts:?}");
    }
}
