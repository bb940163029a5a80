//! The operator's request to drain the agent.

use protocol::KillPolicy;

use crate::core::checkpoint::{CheckpointBarrier, DrainRecord, Record, RecordKey};

/// The request, and whether it has been carried out.
#[derive(Clone, Debug, Default)]
pub(crate) struct OperatorDrain {
    requested: Option<DrainRecord>,
    /// The request for which all tasks have been killed already.
    enforced: Option<DrainRecord>,
}

impl OperatorDrain {
    pub(crate) fn restore(&mut self, record: DrainRecord) {
        self.requested = Some(record);
    }

    pub(crate) fn is_active(&self) -> bool {
        self.requested.is_some()
    }

    pub(crate) fn request(&mut self, record: DrainRecord, checkpoint: &mut CheckpointBarrier) {
        if self.requested.replace(record) != Some(record) {
            tracing::info!("draining: killing all tasks and accepting no new ones");
            checkpoint.put(Record::Drain(record));
        }
    }

    /// Returns `true` once for each request. The caller then kills the tasks.
    pub(crate) fn enforce(&mut self) -> bool {
        self.requested.is_some_and(|record| self.enforced.replace(record) != Some(record))
    }

    /// Lets the agent run tasks again. If the master repeats its request, no task is killed twice.
    pub(crate) fn suspend(&mut self, checkpoint: &mut CheckpointBarrier) {
        if self.requested.take().is_some() {
            tracing::info!("no longer draining");
            checkpoint.remove(RecordKey::Drain);
        }
    }

    /// Lets the agent run tasks again. The next request kills all tasks, even if it equals the last one.
    pub(crate) fn end(&mut self, checkpoint: &mut CheckpointBarrier) {
        self.suspend(checkpoint);
        self.enforced = None;
    }

    /// Returns the kill policy for a task. While the agent is draining, no grace period exceeds the operator's limit.
    pub(crate) fn kill_policy(
        &self,
        task_policy: Option<KillPolicy>,
        requested: Option<KillPolicy>,
    ) -> Option<KillPolicy> {
        let Some(DrainRecord { max_grace_period: Some(limit) }) = self.requested else {
            return requested;
        };
        let grace_period = requested.into_iter().chain(task_policy).find_map(|policy| policy.grace_period);
        Some(KillPolicy::new(Some(grace_period.map_or(limit, |grace| grace.min(limit)))))
    }
}
