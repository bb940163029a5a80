//! Settings of a replica.

use std::time::Duration;

use libactor::Pid;

use crate::RegistryMigrations;

/// Settings of a replica. The defaults suit a network with round trips of a few milliseconds: the loss of a leader is
/// detected after 250 to 500 ms.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// Pid of the replica's actor, `masters@ip:port`.
    pub pid: Pid,
    /// Pid of the master machine in the same process, `master@ip:port`.
    pub master: Pid,
    /// Host name for display.
    pub hostname: String,
    /// Version of the program.
    pub version: String,
    /// Converts the registry of an earlier release.
    pub migrations: RegistryMigrations,
    /// Duration of a Raft tick.
    pub tick: Duration,
    /// A follower starts an election after this many to twice as many ticks without a message from a leader.
    pub election_ticks: usize,
    /// Ticks between two heartbeats of a leader.
    pub heartbeat_ticks: usize,
    /// Number of entries since the last snapshot after which a new one is taken. A large state waits for a longer log.
    pub snapshot_entries: u64,
    /// The same limit for the size of these entries, in bytes.
    pub snapshot_bytes: u64,
    /// Number of entries that stay in the log after a snapshot, for followers that lag slightly.
    pub kept_entries: u64,
}

impl ReplicaConfig {
    /// Returns the default settings for a replica with these pids.
    pub fn new(pid: Pid, master: Pid) -> Self {
        Self {
            pid,
            master,
            hostname: "localhost".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            migrations: RegistryMigrations::NONE,
            tick: Duration::from_millis(25),
            election_ticks: 10,
            heartbeat_ticks: 2,
            snapshot_entries: 10_000,
            snapshot_bytes: 32 << 20,
            kept_entries: 5_000,
        }
    }
}
