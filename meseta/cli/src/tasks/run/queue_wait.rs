//! The time that a job of `srun` or `salloc` spends in the queue.

use std::time::Duration;

use api::jobs::{JobSummary, WaitReason};
use libactor::{Clock, Time};

use super::session::is_stalled;

/// Time after which a job that has not started counts as queued.
const NOTE_DELAY: Duration = Duration::from_millis(500);

/// Announces that a job waits, and limits that time. The default does neither.
#[derive(Default)]
pub(super) struct QueueWait<'a> {
    on_queued: Option<&'a dyn Fn(u64)>,
    patience: Option<Duration>,
    number: u64,
    waits_since: Option<Time>,
}

impl<'a> QueueWait<'a> {
    pub(super) fn new(on_queued: &'a dyn Fn(u64), patience: Option<Duration>) -> Self {
        Self { on_queued: Some(on_queued), patience, ..Self::default() }
    }

    pub(super) fn observe(&mut self, job: &JobSummary, now: Time) {
        self.number = job.number;
        let is_brief =
            matches!(job.waiting, Some(WaitReason::Offer | WaitReason::ImageDigest | WaitReason::Recovery));
        self.waits_since = (is_stalled(job) && !is_brief).then_some(self.waits_since.unwrap_or(now));
    }

    /// Completes when the job has waited for too long. Returns `None` if there is no limit at present. Cancel safe.
    pub(super) async fn expired(&mut self, clock: &Clock) -> Option<()> {
        let since = self.waits_since?;
        clock.sleep_until(since + NOTE_DELAY).await;
        if let Some(announce) = self.on_queued.take() {
            announce(self.number);
        }
        clock.sleep_until(since + self.patience?).await;
        self.patience.take().map(drop)
    }
}
