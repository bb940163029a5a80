//! Bounds and timeouts of accounting.

use std::time::Duration;

/// Interval in which a master reads the outbox.
pub(crate) const ARCHIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Time that a report waits for the newest records.
pub(crate) const REFRESH_WAIT: Duration = Duration::from_secs(10);
/// Time for another master to report its progress.
pub(crate) const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for another master to send a page of records.
pub(crate) const COPY_TIMEOUT: Duration = Duration::from_secs(30);
/// Size of the outbox above which its oldest records are dropped, in bytes. The scheduler leaves this much of the store free.
pub(crate) const MAX_OUTBOX_BYTES: usize = 48 << 20;
/// Number of records in a page, or in one removal.
pub(crate) const PAGE_RECORDS: usize = 2000;
/// Size of the records of steps at which a page for another master is full, in bytes.
pub(crate) const PAGE_STEP_BYTES: u64 = 2 << 20;
/// Number of steps at which a page for a client is full.
pub(crate) const PAGE_STEPS: usize = 10_000;
/// Interval in which old records expire.
pub(crate) const EXPIRY_INTERVAL: Duration = Duration::from_secs(3600);
/// Maximum time span of the records that expire at once. A wrong clock would otherwise remove all of them.
pub(crate) const MAX_EXPIRY_STEP: Duration = Duration::from_secs(86_400);
/// Maximum number of rows in a report, and of the jobs that it examines for unused resources.
pub(crate) const MAX_GROUPS: usize = 100_000;
/// Number of oversized jobs in a report.
pub(crate) const MAX_OVERSIZED: usize = 20;
/// Number of reports that run at once. A principal that has none of them gets another one.
pub(crate) const MAX_READERS: usize = 4;
/// Time that a client waits for its turn to read.
pub(crate) const READER_WAIT: Duration = Duration::from_secs(30);
/// Number of rows up to which a list finds them by their titles or their ends instead of by a scan.
pub(crate) const MAX_CANDIDATE_ROWS: u64 = 100_000;
/// Size of the shared values of one type above which a scan empties its cache, in bytes of JSON.
pub(crate) const MAX_CACHED_BYTES: usize = 4 << 20;
