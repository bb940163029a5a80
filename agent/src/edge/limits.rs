//! Limits of the HTTP endpoints, each with its unit and source.

use std::time::Duration;

/// Maximum number of requests that wait for a snapshot; further ones are rejected. Not in Mesos.
pub(crate) const MAX_SNAPSHOT_REQUESTS: usize = 64;
/// Maximum number of executor calls that wait for the machine's response; further ones are rejected. Not in Mesos: the
/// maximum number of connections.
pub(crate) const MAX_PENDING_REQUESTS: usize = 16_384;
/// Maximum number of open streams; further ones are rejected. Not in Mesos: the maximum number of connections.
pub(crate) const MAX_STREAMS: usize = 16_384;
/// Maximum number of sockets of executors whose container is remembered. Not in Mesos: one for each connection.
pub(crate) const MAX_KNOWN_SOCKETS: usize = 16_384;
/// Maximum number of descriptors of a container that are searched for such a socket. Not in Mesos.
pub(crate) const MAX_SEARCHED_DESCRIPTORS: usize = 100_000;
/// Timeout for measuring the resource usage of containers, including the wait for earlier measurements. Not in Mesos:
/// `/proc` of a full host takes a fraction of this.
pub(crate) const MEASUREMENT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a record in a streaming request, in bytes. Not in Mesos: the size of other request bodies is limited
/// too.
pub(crate) const MAX_RECORD_BYTES: usize = 4 << 20;
/// Maximum size of a record of input in a cluster with teams, in bytes. Not in Mesos: each of a client's 512 requests can
/// hold an incomplete record.
pub(crate) const MAX_TEAM_RECORD_BYTES: usize = 256 << 10;
/// Maximum number of threads that decode large request bodies. Not in Mesos: leaves the other processors to the
/// executors.
pub(crate) const MAX_BODY_READERS: usize = 1;
/// Maximum number of concurrent exports, imports and measurements of volumes. Not in Mesos: each needs a thread.
pub(crate) const MAX_TRANSFERS: usize = 16;
/// Abort an export or import if the client reads or sends nothing for this long. Not in Mesos.
pub(crate) const TRANSFER_STALL: Duration = Duration::from_secs(300);
/// Number of a team's jobs that have series of their own in the metrics of an agent.
pub(crate) const MAX_MEASURED_JOBS: usize = 100;
/// Maximum length of a job's name in metrics, in characters. Any framework can set the label.
pub(crate) const MAX_JOB_LABEL_CHARS: usize = 200;
/// Time for which the counters of a job outlast its last container.
pub(crate) const JOB_METRICS_RETENTION: Duration = Duration::from_secs(300);
/// Part of one CPU above which an interactive session is working, in percent. Idle editors and notebooks use less.
pub(crate) const BUSY_CPU_PERCENT: u32 = 5;
/// Minimum number of samples within the time for which a job may be idle.
pub(crate) const SAMPLES_PER_IDLE_LIMIT: u32 = 4;
