//! Bounds and intervals of the ingress.

use std::time::Duration;

pub(crate) use crate::core::limits::MAX_ACCESS_LINE_BYTES;

/// Interval in which a copy reads the tasks of services. Must be well below the shutdown delay of services.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// Interval in which a copy reports to the leader.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_millis(700);

/// Time for which a client's connection stays open between two requests.
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(30);
/// Maximum number of previous processes of HAProxy that still have connections.
pub(crate) const MAX_DRAINING: usize = 128;
/// Maximum memory of these processes together, in bytes. The ingress's job has 4 GB, also for the newest process.
pub(crate) const MAX_DRAINING_BYTES: u64 = 3 << 30;
/// Maximum number of client connections of one process.
pub(crate) const MAX_CONNECTIONS: u64 = 30_000;
/// Maximum number of these connections from one public address.
pub(crate) const MAX_CLIENT_CONNECTIONS: u64 = 2000;
/// Minimum number of further instances that a backend can get without a reload.
pub(crate) const SPARE_SLOTS: usize = 8;
/// Length of a socket's queue, which holds the connections that arrive during a reload.
pub(crate) const BACKLOG: u32 = 4096;
/// Time for HAProxy to start, or to answer a command.
pub(crate) const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// Time before a failed reload is repeated.
pub(crate) const RELOAD_PAUSE: Duration = Duration::from_secs(2);
/// Number of reloads that a team can cause without a delay.
pub(crate) const RELOAD_BURST: u32 = 10;
/// Time after which a team can cause one more reload.
pub(crate) const RELOAD_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of runs of HAProxy that check certificates in one round. It suffices to bisect 30,000 of them.
pub(crate) const MAX_CERTIFICATE_CHECKS: usize = 17;
/// Time after a rejected certificate for which the other certificates of its team are not checked.
pub(crate) const REJECTION_PAUSE: Duration = Duration::from_secs(2);

/// Maximum size of the access logs in one report, in bytes.
pub(crate) const MAX_REPORTED_ACCESS_BYTES: usize = 128 << 10;

/// Time over which a copy averages the requests of a service.
pub(crate) const TRAFFIC_WINDOW: Duration = Duration::from_secs(10);
/// Maximum number of connections that wait for sleeping services at one copy.
/// When all slots are in use, the team with the most connections loses its newest one.
pub(crate) const MAX_WAITING: usize = 1024;
/// Maximum number of these connections for one port.
pub(crate) const MAX_WAITING_PER_PORT: usize = 256;
/// Maximum number of connections of one waiting room, including those that are being served or refused.
pub(crate) const MAX_ROOM_CONNECTIONS: usize = 2048;
/// Number of bytes after which a waiting connection is no longer read.
pub(crate) const MAX_EARLY_BYTES: usize = 16 << 10;
/// Interval in which a waiting connection tries to reach an instance.
pub(crate) const ROOM_RETRY: Duration = Duration::from_millis(100);
/// Time for a waiting room to connect to an instance, or to deliver a refusal.
pub(crate) const ROOM_TIMEOUT: Duration = Duration::from_secs(2);

/// Minimum time between two reviews of all certificates.
pub(crate) const REVIEW_INTERVAL: Duration = Duration::from_millis(500);
/// Interval in which the leader removes the stored certificates that have expired.
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_secs(3600);
/// Time before the leader tries again to store a certificate from ACME.
pub(crate) const STORE_PAUSE: Duration = Duration::from_secs(30);
/// Validity of a certificate from the cluster's authority.
pub(crate) const SITE_LIFETIME: Duration = Duration::from_secs(90 * 86_400);
/// Validity of the cluster's authority for routes.
pub(crate) const AUTHORITY_LIFETIME: Duration = Duration::from_secs(30 * 365 * 86_400);
/// Size of a team's certificates from which its other host names get none, in bytes. Each name counts its own copy.
pub(crate) const MAX_TEAM_CERTIFICATE_BYTES: usize = 4 << 20;
/// Maximum number of concurrent ACME orders. Each team has at most one.
pub(crate) const MAX_ORDERS: usize = 8;
/// Maximum number of a team's orders within [`ORDER_WINDOW`]. All teams share the rate limits of one account.
pub(crate) const MAX_TEAM_ORDERS: usize = 30;
/// Time for which an order counts against its team.
pub(crate) const ORDER_WINDOW: Duration = Duration::from_secs(3600);
/// Time for a whole order.
pub(crate) const ORDER_TIMEOUT: Duration = Duration::from_secs(180);
/// Time for one request to the ACME server.
pub(crate) const ACME_REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Minimum time between two orders for a name. It grows fourfold with each failure.
pub(crate) const ORDER_DELAY: Duration = Duration::from_secs(5);
/// Maximum time between two orders for a name that needs a certificate.
pub(crate) const MAX_ORDER_DELAY: Duration = Duration::from_secs(3600);
