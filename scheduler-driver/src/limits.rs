//! Bounds and timeouts of the driver. None of them is in Mesos, except where noted.

use std::time::Duration;

/// Maximum number of queued callbacks before offers, messages and repeated updates are shed.
pub const MAX_CALLBACKS: usize = 4_096;
/// Maximum number of queued callbacks. Callbacks that cannot be shed (updates of the master, lost agents, connection
/// changes) may fill the queue up to this length; one more ends the driver with an error. The master refuses a gang
/// with one update for each of its tasks, so the queue has room for the tasks of the largest call.
pub const MAX_CALLBACKS_HARD: usize = 16 * MAX_CALLBACKS;
/// Maximum number of the framework's calls that wait for the session. One more ends the driver with an error.
pub const MAX_CALLS: usize = 65_536;
/// Delay before the first retry of a failed subscription; doubled with each retry. Mesos waits 2 seconds.
pub const MIN_BACKOFF: Duration = Duration::from_millis(100);
/// Maximum delay before a subscription is retried. In Mesos it is 1 minute.
pub const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// Time that the master has to reply to the first subscription; doubled with each retry.
pub const MIN_SUBSCRIBE_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum time that the master has to reply to a subscription.
pub const MAX_SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(15);
/// Time without a leading master after which the driver logs a warning.
pub const NO_LEADER_WARNING_DELAY: Duration = Duration::from_secs(1);
/// Time that a request to the store waits for a leader, and then for its response.
pub const STORE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for the lookup of the masters of saved logins.
pub const CONTEXT_LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which the driver asks about a launched task that has had no update.
pub const LAUNCH_RECONCILE_DELAY: Duration = Duration::from_secs(5);
/// Time after which an unanswered question about a task is repeated; doubled with each repetition.
pub const MIN_RECONCILE_BACKOFF: Duration = Duration::from_secs(1);
/// Maximum time after which an unanswered question about a task is repeated.
pub const MAX_RECONCILE_BACKOFF: Duration = Duration::from_secs(15);
/// Interval at which the driver verifies a known state, because the master does not repeat its own updates.
pub const RECONCILE_INTERVAL: Duration = Duration::from_secs(600);
/// Maximum number of tasks about which the driver asks in one call.
pub const MAX_RECONCILED_TASKS: usize = 1_000;
/// Minimum time between two such calls.
pub const RECONCILE_PAUSE: Duration = Duration::from_millis(200);
/// Interval at which the active scheduler renews its lease.
pub const LEASE_RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which a standby reads the lease.
pub const STANDBY_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Number of consecutive reads without a renewal after which a standby takes over. Time without a leader does not count.
pub const STANDBY_POLLS: u32 = 10;
/// Maximum time for which the end of a driver waits to release its lease.
pub const LEASE_RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
/// Time after which an elected scheduler subscribes again when another one has displaced it.
pub const DISPLACED_DELAY: Duration = Duration::from_secs(2);
/// The `failover_timeout` of a framework with saved state that sets none.
pub const DEFAULT_FAILOVER_TIMEOUT: Duration = Duration::from_secs(7 * 86_400);
/// Delay before a request to the leader is repeated.
pub const REQUEST_RETRY_DELAY: Duration = Duration::from_millis(200);
/// Time for which one step of an upload is repeated while the masters are unavailable, and the timeout of each attempt.
pub const UPLOAD_PATIENCE: Duration = Duration::from_secs(90);
/// Interval at which the driver renews an uploaded executor. Well below the default of the masters' `--upload_grace`.
pub const UPLOAD_RENEWAL_INTERVAL: Duration = Duration::from_secs(60);
/// Time for which a stopped driver still tries to save its state. Shorter than it waits for its actor.
pub const LAST_SAVE_TIMEOUT: Duration = Duration::from_secs(3);
