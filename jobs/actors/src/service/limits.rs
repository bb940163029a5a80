//! Limits and intervals of actor services. The limits are the same for both stores, so that a state can always move.

use std::time::Duration;

/// Maximum length of the key of an actor, in bytes.
pub(crate) const MAX_KEY_BYTES: usize = 256;
/// Maximum length of the name of an actor's type, and of a reminder, in bytes.
pub(crate) const MAX_NAME_BYTES: usize = 100;
/// Maximum size of the state of a durable actor, in bytes. With its receipts, it must fit into one value of the masters' store.
pub(crate) const MAX_STATE_BYTES: usize = 512 << 10;
/// Maximum size of the message of a call, in bytes.
pub(crate) const MAX_CALL_BYTES: usize = 4 << 20;
/// Maximum size of a posted message or of a reminder, in bytes.
pub(crate) const MAX_STORED_MESSAGE_BYTES: usize = 256 << 10;
/// Maximum size of the messages that one handler stores, in bytes. An actor also pauses while this much awaits its commit.
pub(crate) const MAX_TURN_BYTES: usize = 384 << 10;
/// Size after which a commit takes no further actor, in bytes. The masters accept 2 MB, and one actor always fits.
pub(crate) const MAX_COMMIT_BYTES: usize = 1800 << 10;
/// Size that a key or a waiting message needs besides its content, in bytes.
pub(crate) const ENTRY_OVERHEAD: usize = 208;
/// Size by which a trial, a later due time and the count of failures can enlarge a stored message, in bytes.
pub(crate) const TRIAL_BYTES: usize = 102;
/// Maximum number of reminders of one actor.
pub(crate) const MAX_REMINDERS: usize = 100;
/// Maximum number of requests without an idempotency key that one actor remembers.
pub(crate) const MAX_RECEIPTS: usize = 2000;
/// Maximum size of the replies in the record of one actor, in bytes.
pub(crate) const MAX_REMEMBERED_REPLY_BYTES: usize = 256 << 10;
/// The same for the calls without a key to an actor in memory, which cannot leave when the task needs room.
pub(crate) const MAX_IN_MEMORY_REPLY_BYTES: usize = 2 << 10;
/// Size of a receipt besides its reply, in bytes.
pub(crate) const RECEIPT_BYTES: usize = 100;
/// Size of receipts that may stay in the record of an idle actor after they have expired, in bytes. A sweep costs about as much.
pub(crate) const UNSWEPT_RECEIPT_BYTES: usize = 512;
/// Number of idempotency keys that move from the record of an actor into a page together.
pub(crate) const KEYS_PER_PAGE: usize = 32;
/// The same for an actor in memory at each sweep of its task. Its keys take much less memory in a page.
pub(crate) const KEYS_PER_SWEPT_PAGE: usize = 4;
/// Maximum number of expired pages that one turn removes.
pub(crate) const MAX_EXPIRED_PAGES: usize = 64;
/// Memory that an idempotency key needs besides its page, in bytes.
pub(crate) const KEY_INDEX_BYTES: usize = 32;
/// Size up to which a page always retains a reply, in bytes.
pub(crate) const SMALL_REPLY_BYTES: usize = 1 << 10;
/// Size of an actor's pages from which on a new page retains only small replies, in bytes.
pub(crate) const MAX_BYTES_WITH_LARGE_REPLIES: usize = 1 << 20;
/// Part of the usable quota of the masters' store up to which actors add pages, in percent. The rest is left for states.
pub(crate) const PAGE_CEILING_PERCENT: u64 = 75;
/// Part of that quota from which on `meseta status` warns, in percent.
pub(crate) const STORE_WARNING_PERCENT: u64 = 70;
/// Maximum number of calls that the search for a cycle follows.
pub(crate) const MAX_TRACED_CALLS: usize = 256;
/// Maximum number of requests of operators that a task serves at once.
pub(crate) const MAX_OPERATOR_REQUESTS: usize = 64;
/// Maximum number of entries that a task reads for one request of an operator.
pub(crate) const OPERATOR_PAGE: u32 = 256;
/// Maximum number of messages that wait for one actor.
pub(crate) const MAX_WAITING_MESSAGES: usize = 4096;
/// Maximum number of actors that one request to the store loads.
pub(crate) const MAX_LOADS: usize = 512;
/// Number of due messages of a shard that a task reads at a time.
pub(crate) const INBOX_WINDOW: u32 = 256;
/// Memory that an active actor needs besides its state, in bytes.
pub(crate) const ACTIVATION_BYTES: usize = 3 << 10;
/// Maximum number of actors whose failing messages a task reports.
pub(crate) const MAX_PROBLEMS: usize = 20;
/// Maximum number of failing messages that a task counts.
pub(crate) const MAX_COUNTED_FAILURES: usize = 100_000;
/// Number of tasks that may be lost during the trials of a stored message, before that message is set aside.
pub(crate) const MAX_FAULTS: u32 = 3;
/// Number of stored messages that a task runs at once after they were on trial in a lost task.
pub(crate) const MAX_REPEATED_TRIALS: u32 = 64;
/// Maximum length of the text of an error, in characters.
pub(crate) const MAX_ERROR_CHARS: usize = 1000;

/// Default time without messages after which an actor leaves memory.
pub(crate) const IDLE_AFTER: Duration = Duration::from_secs(300);
/// Time for which an actor remembers a request, so that a repetition has no further effect.
pub(crate) const RECEIPT_LIFETIME: Duration = Duration::from_secs(600);
/// Default time for which an actor remembers an idempotency key.
pub(crate) const KEY_LIFETIME: Duration = Duration::from_secs(600);
/// Minimum of that time. It must cover the repetitions of one call after the loss of a host.
pub(crate) const MIN_KEY_LIFETIME: Duration = Duration::from_secs(60);
/// Maximum of that time.
pub(crate) const MAX_KEY_LIFETIME: Duration = Duration::from_secs(30 * 86_400);
/// Maximum delay of a sweep, and thus of the effect of a shorter lifetime of keys on an idle actor.
pub(crate) const MAX_SWEEP_DELAY: Duration = Duration::from_hours(1);
/// Time after which a handler that awaits a call first searches for a cycle. It doubles with each search.
pub(crate) const FIRST_CYCLE_PAUSE: Duration = Duration::from_millis(50);
/// Longest pause between two such searches.
pub(crate) const MAX_CYCLE_PAUSE: Duration = Duration::from_secs(2);
/// Time for one request of an operator.
pub(crate) const OPERATOR_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after which a query of an operator first goes to another task. It doubles, because a large answer can be slow.
pub(crate) const FIRST_QUERY_TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum delay before a stored message is tried again.
pub(crate) const MAX_REDELIVERY_DELAY: Duration = Duration::from_secs(60);
/// Time after which a handler is cancelled, or a task with a blocked thread ends.
pub(crate) const HANDLER_TIMEOUT: Duration = Duration::from_secs(300);
/// Time for which a message is set aside at first. It doubles with each further fault.
pub(crate) const FIRST_SET_ASIDE: Duration = Duration::from_secs(600);
/// Maximum time for which a message is set aside.
pub(crate) const MAX_SET_ASIDE: Duration = Duration::from_secs(86_400);
/// Time for which a store counts as full after it has refused a commit.
pub(crate) const FULL_STORE_PERIOD: Duration = Duration::from_secs(65);
/// Interval at which a task reads the layout, probes its peers, and scans its shards for due messages.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The same while shards move.
pub(crate) const HANDOVER_INTERVAL: Duration = Duration::from_millis(25);
/// Pause after a failed request to a store.
pub(crate) const STORE_PAUSE: Duration = Duration::from_millis(250);
/// Time after which a request to a store has failed, although it may still take effect.
pub(crate) const STORE_TIMEOUT: Duration = Duration::from_secs(10);
/// Default time for the connection to one of several servers of PostgreSQL, so that three fit into [`STORE_TIMEOUT`].
#[cfg(feature = "postgres")]
pub(crate) const DATABASE_CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for the response to a probe.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time without a good response after which a task is suspected.
pub(crate) const SUSPECT_AFTER: Duration = Duration::from_secs(5);
/// Time for a suspected task to object through the masters, before it loses its shards.
pub(crate) const EVICT_AFTER: Duration = Duration::from_secs(3);
/// Time between two readings of the layout from which on the masters count as having been away.
pub(crate) const CONTACT_GAP: Duration = Duration::from_millis(2500);
/// Time for the running handlers of a shard that moves. Their calls are then repeated in the next task.
pub(crate) const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time after which a task takes a shard although the previous owner has not confirmed its release.
pub(crate) const HANDOVER_TIMEOUT: Duration = Duration::from_secs(6);
/// Interval at which a client that makes calls reads the layout, which also shows whether its login is still valid.
pub(crate) const LOGIN_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// First pause before a call is repeated.
pub(crate) const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(5);
/// Longest pause before a call is repeated.
pub(crate) const MAX_RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Returns the delay before a stored message is tried again, after this many earlier failures.
pub(crate) fn redelivery_delay(failures: u32) -> Duration {
    Duration::from_secs(1 << failures.min(16)).min(MAX_REDELIVERY_DELAY)
}
