//! Limits of the disk's queues and files.

use journal::Config;

/// Sizes of the journal's values and segments: a sled leaf of 33 values stays well below a quarter of a segment.
pub(super) const PORTIONS: Config =
    Config { value_bytes: 4096, segment_bytes: 2 << 20, cache_bytes: 1 << 20 };

/// Maximum size of a record that groups several writes, in bytes.
pub(super) const GROUP_BYTES: usize = 1 << 20;

/// Maximum number of bytes that wait for the disk. Raft keeps less in flight (64 MiB of its own proposals, 256 messages
/// of 1 MiB from a leader), so a longer queue means that the disk does not keep up, and the replica stops with an
/// error.
pub(super) const QUEUE_BYTES: usize = 512 << 20;

/// Maximum number of snapshot pieces that wait to be read; further requests are dropped and sent again by the
/// requester.
pub(super) const WAITING_PIECES: usize = 64;

/// Size of a piece of a snapshot, in bytes.
pub(super) const PIECE_BYTES: u64 = 1 << 20;

/// Maximum number of obsolete values that are removed between two groups of writes.
pub(super) const REMOVED_AT_ONCE: usize = 128;

/// Size of a snapshot's data after which it is synced, in bytes. A sync of the journal may have to wait for all of it.
pub(super) const UNSYNCED_SNAPSHOT_BYTES: u64 = 16 << 20;
