//! The results of operations, which are reported until the master acknowledges them.

use std::collections::BTreeMap;
use std::time::Duration;

use libactor::{Time, Timers};
use protocol::Uuid;
use protocol::messages::OperationResult;

use super::timer::Timer;
use crate::core::checkpoint::{CheckpointBarrier, Record, RecordKey};
use crate::core::limits::{MAX_UPDATE_RETRY, MIN_UPDATE_RETRY};

#[derive(Clone, Debug)]
struct PendingResult {
    result: OperationResult,
    /// Time between the next two reports.
    retry_interval: Duration,
}

/// The results that the master has not acknowledged.
#[derive(Clone, Debug, Default)]
pub(crate) struct OperationResults(BTreeMap<Uuid, PendingResult>);

impl OperationResults {
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &OperationResult> {
        self.0.values().map(|pending| &pending.result)
    }

    pub(crate) fn contains(&self, uuid: Uuid) -> bool {
        self.0.contains_key(&uuid)
    }

    pub(crate) fn restore(&mut self, result: OperationResult) {
        self.0.insert(result.uuid, PendingResult { result, retry_interval: MIN_UPDATE_RETRY });
    }

    pub(crate) fn add(&mut self, result: OperationResult, checkpoint: &mut CheckpointBarrier) {
        checkpoint.put(Record::Operation(result.clone()));
        self.restore(result);
    }

    /// Returns a result to report, and schedules the next report.
    pub(crate) fn report(
        &mut self,
        now: Time,
        uuid: Uuid,
        timers: &mut Timers<Timer>,
    ) -> Option<OperationResult> {
        let pending = self.0.get_mut(&uuid)?;
        timers.set(Timer::OperationRetry(uuid), now + pending.retry_interval);
        pending.retry_interval = (pending.retry_interval * 2).min(MAX_UPDATE_RETRY);
        Some(pending.result.clone())
    }

    pub(crate) fn acknowledge(
        &mut self,
        uuid: Uuid,
        timers: &mut Timers<Timer>,
        checkpoint: &mut CheckpointBarrier,
    ) {
        if self.0.remove(&uuid).is_some() {
            timers.cancel(&Timer::OperationRetry(uuid));
            checkpoint.remove(RecordKey::Operation(uuid));
        }
    }

    /// Stops the reports while no master has registered the agent. They resume with the shortest interval.
    pub(crate) fn pause(&mut self, timers: &mut Timers<Timer>) {
        for (uuid, pending) in &mut self.0 {
            timers.cancel(&Timer::OperationRetry(*uuid));
            pending.retry_interval = MIN_UPDATE_RETRY;
        }
    }
}
