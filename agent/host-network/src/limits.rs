//! Timeouts and bounds of the network process, and of the agent's connection to it.

use std::time::Duration;

/// Maximum size of an announcement with its header, in bytes.
pub(crate) const MAX_DATAGRAM_BYTES: usize = 1400;
/// Size of each buffer of the socket for announcements, in bytes: a thousand hosts may send at once.
pub(crate) const SOCKET_BUFFER_BYTES: usize = 8 << 20;
/// Maximum number of DNS queries of one team that wait for the host's resolvers.
pub(crate) const MAX_FORWARDS_OF_TEAM: usize = 512;
/// Maximum number of resolvers that are tried. Source: `MAXNS` of glibc.
pub(crate) const MAX_RESOLVERS: usize = 3;
/// Maximum number of bytes that are read from a `resolv.conf`.
pub(crate) const MAX_RESOLV_CONF_BYTES: u64 = 16 << 10;
/// Minimum time between two reports from one container, so that none keeps the process busy.
pub(crate) const REPORT_PAUSE: Duration = Duration::from_millis(50);
/// Interval in which the kernel is repaired, and the host's resolvers are read.
pub(crate) const REPAIR_INTERVAL: Duration = Duration::from_secs(1);
/// Interval in which a process without an agent checks whether it is still needed.
pub(crate) const ORPHAN_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which a host without an agent and without containers still serves the ports of services.
pub(crate) const LINGER: Duration = Duration::from_secs(10);
/// The nice value of the process, so that busy tasks do not delay its announcements.
pub(crate) const NICENESS: i32 = -10;

/// Interval in which the agent checks that the process responds.
pub(crate) const WATCHDOG_INTERVAL: Duration = Duration::from_secs(5);
/// Time after which the agent replaces a process that does not respond.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(20);
/// Time for which the start of a container waits for the directory, and then for the process.
pub(crate) const ATTACH_TIMEOUT: Duration = Duration::from_secs(45);
/// Interval in which the agent tries to connect to a process that it has started.
pub(crate) const CONNECT_INTERVAL: Duration = Duration::from_millis(10);
/// Minimum time between two starts of the process.
pub(crate) const RESTART_INTERVAL: Duration = Duration::from_millis(500);
