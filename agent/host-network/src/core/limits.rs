//! Intervals and bounds of the machine.
//!
//! A virtual address must leave an instance within two seconds: [`LEASE`], a [`TICK`], and the change of the kernel.

use std::time::Duration;

/// Interval in which the timers of the peers are reviewed, and unanswered announcements are repeated.
pub(crate) const TICK: Duration = Duration::from_millis(100);
/// Minimum time between two reviews. Changes in between are announced and published together.
pub(crate) const BATCH: Duration = Duration::from_millis(25);
/// Interval of the announcements to a peer that uses this host's instances.
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(400);
/// Interval of the announcements in the other direction, and of those to a peer that is silent.
pub(crate) const IDLE_HEARTBEAT: Duration = Duration::from_secs(2);
/// Age of a peer's announcement from which a new one is requested, and the peer's kernel is probed.
pub(crate) const SUSPICION: Duration = Duration::from_millis(700);
/// Time for which an announcement or a probe is valid, from the moment at which it was sent.
pub(crate) const LEASE: Duration = Duration::from_millis(1400);
/// Interval of the probes of a silent peer's kernel.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// Silence after which nothing is repeated quickly any more.
pub(crate) const RETRY_PERIOD: Duration = Duration::from_secs(5);
/// Silence after which the instances of a peer are dropped although its kernel responds.
pub(crate) const MAX_SILENCE: Duration = Duration::from_secs(60);
/// Gap between two reviews which shows that this process has not run. Its peers then get the same time to respond.
pub(crate) const STALL: Duration = Duration::from_millis(400);
/// Maximum time for which a new process or a new container waits for the reports of executors and peers.
pub(crate) const SETTLING: Duration = Duration::from_secs(1);
/// Number of peers that a sweep contacts in each [`BATCH`]: about 5,000 a second, so that it delays no heartbeat.
pub(crate) const SWEEP_HOSTS: usize = 128;
/// Time for which a host retains a topic without containers, so that short tasks and restarts cause no sweeps.
pub(crate) const TOPIC_RETENTION: Duration = Duration::from_secs(300);
/// Maximum number of such topics. They are part of each list that the host sends, and all other hosts store them.
pub(crate) const MAX_RETAINED_TOPICS: usize = 128;

/// Maximum size of an encoded topic, in bytes.
pub(crate) const TOPIC_BYTES: usize = 10;
/// Maximum size of the topics and containers in one datagram, in bytes, so that it is not fragmented.
pub(crate) const PAGE_BYTES: usize = 1100;
/// Maximum size of an encoded container without its segments and the name of its team, in bytes.
pub(crate) const ENTRY_BYTES: usize = 30;
/// Maximum size of an encoded segment, in bytes.
pub(crate) const SEGMENT_BYTES: usize = 9;
/// Maximum number of datagrams with the containers of one host.
pub(crate) const MAX_PAGES: usize = 256;

/// Time for which clients may cache an answer, in seconds. The server is on their own host.
pub(crate) const TTL_SECONDS: u32 = 1;
/// Maximum number of addresses in an answer.
pub(crate) const MAX_ADDRESSES: usize = 1024;
/// Time without a sign of life after which a host agrees with the scheduler that another host has died.
pub(super) const DEADLY_SILENCE: Duration = Duration::from_secs(10);
/// Number of rules on a host for the instances behind a team's service ports and VIPs. Each port has at least one.
pub(crate) const MAX_TEAM_RULES: usize = 8192;
