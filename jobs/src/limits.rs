//! Bounds and intervals of the API and the shell. Those of decisions are in [`crate::core::limits`].

use std::time::Duration;

pub use crate::core::limits::{MAX_DISK_RELEASES, SERVICE_PORTS};
pub(crate) use crate::core::limits::{MAX_MESSAGE_CHARS, RETRY_INTERVAL, SHORTAGE_REMINDER};

/// Maximum number of writes and starts of a driver that wait for the node's thread.
pub(crate) const MAX_CHORES: usize = 16;
/// Maximum number of HTTP requests that wait for the scheduler, and of event streams.
pub const MAX_REQUESTS: usize = 1024;
/// Number of those requests that wait in the mailbox of the machine. A request of another client waits for them.
pub(crate) const MAILBOX_REQUESTS: usize = 8;
/// Maximum number of HTTP requests that wait for a change of a job.
pub(crate) const MAX_WATCHES: usize = 4096;
/// Time for which a watch collects changes other than the end of its job. A large array changes all the time.
pub(crate) const WATCH_COALESCING: Duration = Duration::from_millis(25);
/// Maximum size of a request body, in bytes.
pub(crate) const MAX_BODY_BYTES: usize = 2 << 20;
/// Time that a request waits for a scheduler, or for a list of the agents.
pub(crate) const FAILOVER_WAIT: Duration = Duration::from_secs(5);
/// Maximum age of the list of agents for explanations. Plans and submissions always get a new one.
pub(crate) const AGENTS_AGE: Duration = Duration::from_millis(200);
/// Number of volumes after which a page ends with the present agent. Not in Mesos.
pub(crate) const VOLUME_PAGE: usize = 1000;
/// Time for one call to the controller of a CSI plugin. Not in Mesos.
pub(crate) const DISK_CALL_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of the changes in a list that share one step of the scheduler, and one write.
pub(crate) const CHANGES_PER_PORTION: usize = 500;
/// Time after which a step starts no work for a further job of a list.
pub(crate) const PORTION_TIME: Duration = Duration::from_millis(50);
/// Size of the descriptions of jobs after which a response has no further one, in bytes.
pub(crate) const STATUS_PAGE_BYTES: usize = 2 << 20;
/// Maximum number of events in a response.
pub(crate) const EVENTS_PER_PAGE: usize = 2000;
/// Time for which a request waits for an event.
pub(crate) const EVENT_WAIT: Duration = Duration::from_secs(5);
/// Time for which such a request collects events.
pub(crate) const EVENT_COALESCING: Duration = Duration::from_millis(200);
/// Time for the whole request to a webhook, and for each step with a mail server.
pub(crate) const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of a team's targets for Prometheus.
pub(crate) const MAX_TEAM_TARGETS: usize = 20_000;
/// Maximum number of job files that are parsed at once. Further requests wait for their turn.
pub(crate) const MAX_PARSERS: usize = 2;
/// Maximum number of uploads of one job. Its submission checks each of them at all masters.
pub(crate) const MAX_JOB_UPLOADS: usize = 64;
/// Size with which a smaller chunk counts towards the quotas, in bytes. The quotas thus also limit inodes and memory.
pub(crate) const MIN_CHUNK_CHARGE_BYTES: u64 = 64 << 10;
/// Number of inodes that uploads leave free for the registry.
pub(crate) const MIN_FREE_INODES: u64 = 1024;
/// Number of concurrent operations on the chunks of one master. A team that has none of them gets another one.
pub(crate) const MAX_CHUNK_OPERATIONS: usize = 8;
/// The same for the unanswered requests to another master. They share a connection with Raft.
pub(crate) const MAX_PEER_CHUNK_OPERATIONS: usize = 4;
/// Maximum number of chunks that a master reads for agents at a time. Further agents retry.
pub(crate) const MAX_CHUNK_FETCHES: usize = 64;
/// Time for a master to read or write a chunk. Clients wait a little longer for a submission.
pub(crate) const CHUNK_TIMEOUT: Duration = Duration::from_secs(8);
/// Longest interval at which a master copies the chunks that it lacks, and removes unused ones.
pub(crate) const MAX_UPKEEP_INTERVAL: Duration = Duration::from_secs(120);
/// Maximum delay of the next term after the panic of a job. Each of many faulty jobs needs a term of its own.
pub(crate) const MAX_DELAY_AFTER_JOB_PANIC: Duration = Duration::from_secs(1);
