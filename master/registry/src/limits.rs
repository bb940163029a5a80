//! Limits of the registry, with units and sources.

use crate::replication::limits::FULL_REGISTRY_BYTES;

/// Unreachable agents in the registry (Mesos: `--registry_max_agent_count`).
pub const MAX_UNREACHABLE_AGENTS: usize = 102_400;
/// Agents that operators marked gone in the registry. As many as Mesos's registry holds.
pub const MAX_GONE_AGENTS: usize = 102_400;
/// Removed frameworks in the registry, whose IDs cannot subscribe again. Not in Mesos.
pub const MAX_REMOVED_FRAMEWORKS: usize = 100_000;
/// Machines in the maintenance schedule. Not in Mesos.
pub const MAX_MACHINES: usize = 10_000;
/// Size of the administrators' keys, in bytes. They include the records of a million waiting jobs.
pub const ADMINISTRATORS_QUOTA: u64 = 1280 << 20;
/// Size of the keys of all other principals together, in bytes.
pub const MAX_STORE_BYTES: u64 = 512 << 20;
/// Keys that a watch compares after a transaction. A watch of more keys returns after every transaction of their owner.
pub const MAX_WATCHED_KEYS: usize = 4096;
/// Size of the keys and values in one part of a snapshot, in bytes. The entry that exceeds it is the last of its part.
pub const STORE_PART_BYTES: usize = 256 << 10;
// A full store must leave a gibibyte for agents, frameworks and secrets.
const _: () = assert!(ADMINISTRATORS_QUOTA + MAX_STORE_BYTES + (1 << 30) <= FULL_REGISTRY_BYTES);
/// Size of all teams, users and tokens up to which the leader accepts further teams and users, in bytes. Not in Mesos: agents
/// receive them in one message, and would miss all later revocations if it became too large.
pub const MAX_BYTES_FOR_GRANTS: usize = 10 << 20;
/// The same limit for logins. It is higher, so that the managers of teams cannot block them.
pub const MAX_BYTES_FOR_LOGINS: usize = 12 << 20;
/// Size up to which administrators can create tokens and enlarge the settings of teams. Logins must not block that.
pub const MAX_BYTES_FOR_SETTINGS: usize = 14 << 20;
/// Room for pending proposals, and for the changes that are never refused, in bytes.
const ACCESS_MARGIN_BYTES: usize = 2 << 20;
const _: () = assert!(MAX_BYTES_FOR_GRANTS < MAX_BYTES_FOR_LOGINS);
const _: () = assert!(MAX_BYTES_FOR_SETTINGS + ACCESS_MARGIN_BYTES <= libactor::limits::MAX_FRAME_BYTES);
