//! Operations on the agent's resources: dynamic reservations and persistent volumes.
//!
//! ```text
//!   ApplyOperation ──► the total is changed ──────────────────────────► OperationStatus, repeated until acknowledged
//!                                  │                                            ▲
//!                                  └─► ChangeVolumes ──VolumesChanged───────────┘
//! ```
//!
//! The total and the pending work on directories are one record, so that an interrupted operation continues after a
//! restart. Directories are changed one operation at a time, each after the previous change is durable. Containers that
//! need a pending volume are launched after it. So a repeated step never finds the files of a task.

mod volumes;

use libactor::{Time, message_size};
use protocol::messages::{AgentCall, AgentOperation, OperationOutcome, OperationResult};
use protocol::resources::created::changed;
use protocol::validate::Invalid;
use protocol::{ResourceChange, Uuid};

use crate::core::Output;
use crate::core::checkpoint::{Record, RecordKey, ResourcesRecord, VolumeChange};
use crate::core::limits::{MAX_OPERATIONS, MAX_VOLUME_CHANGE_BYTES};
use crate::core::parts::{OperationResults, Timer};
use crate::core::state::Agent;

impl Agent {
    /// The master changes the agent's resources. A repeated request has no effect.
    pub(super) fn apply_operation(&mut self, now: Time, operation: AgentOperation, out: &mut Vec<Output>) {
        let AgentOperation { uuid, framework_id, operation_id, change } = operation;
        if self.operation_results.contains(uuid) {
            return self.report_operation(now, uuid, out);
        }
        if self.volume_changes.iter().any(|pending| pending.operation == uuid) {
            return;
        }
        let outcome = OperationOutcome::Finished;
        let message = String::new();
        let mut result = OperationResult { uuid, framework_id, operation_id, outcome, message };
        let name = change.kind().name();
        if let Err(message) = self.change_resources(&change) {
            tracing::warn!(%uuid, operation = name, %message, "operation dropped");
            result.outcome = OperationOutcome::Dropped;
            result.message = message.0;
            return self.operation_completed(now, result, out);
        }
        tracing::info!(%uuid, operation = name, total = %self.config.info.resources, "resources changed");
        let pending = VolumeChange::of(&change, result.clone());
        let completed = pending.is_none();
        self.volume_changes.extend(pending);
        self.persist_resources();
        if matches!(change, ResourceChange::Reserve { .. }) {
            self.update_volume_limits(out);
        }
        if completed {
            return self.operation_completed(now, result, out);
        }
        self.volume_changes.start_next(&self.workloads, out);
        if let ResourceChange::Destroy { volumes } = &change {
            self.shorten_grace_of_users(now, volumes);
        }
    }

    /// Changes the total resources of the agent, unless the change concerns resources that are in use.
    fn change_resources(&mut self, change: &ResourceChange) -> Result<(), Invalid> {
        if self.shutdown.is_some() {
            return Err(Invalid("the agent is shutting down".to_owned()));
        }
        if self.operation_results.iter().len() + self.volume_changes.iter().len() >= MAX_OPERATIONS {
            return Err(Invalid(format!(
                "the agent has reached its limit of {MAX_OPERATIONS} pending operations"
            )));
        }
        if matches!(change, ResourceChange::Create { .. } | ResourceChange::Destroy { .. })
            && self.volume_changes.iter().map(message_size).sum::<usize>() >= MAX_VOLUME_CHANGE_BYTES
        {
            return Err(Invalid(
                "too many changes of volumes are pending on the agent; retry later".to_owned(),
            ));
        }
        if let ResourceChange::Create { volumes } = change {
            self.offered.check_missing_volumes(volumes)?;
        }
        // An impossible change must not be reported as one of used resources.
        change.apply(&self.config.info.resources)?;
        change.apply(self.latest_total())?;
        self.check_unused(change)?;
        self.offered.apply(change, &mut self.config.info.resources)?;
        self.persist_agent();
        Ok(())
    }

    fn check_unused(&self, change: &ResourceChange) -> Result<(), Invalid> {
        let free = self.config.info.resources.clone() - self.used_resources();
        change.apply(&free).map_err(|error| format!("the resources are in use: {error}"))?;
        if let ResourceChange::Destroy { volumes } = change {
            self.check_unmounted(volumes)?;
        }
        Ok(())
    }

    /// Records the result of an operation, and reports it until the master acknowledges it.
    fn operation_completed(&mut self, now: Time, result: OperationResult, out: &mut Vec<Output>) {
        let uuid = result.uuid;
        self.operation_results.add(result, &mut self.checkpoint);
        self.report_operation(now, uuid, out);
    }

    /// Reports the result of an operation, and schedules the next report.
    pub(super) fn report_operation(&mut self, now: Time, uuid: Uuid, out: &mut Vec<Output>) {
        // An unregistered agent reports it in `resume_operations`.
        if self.registration.is_registered()
            && let Some(result) = self.operation_results.report(now, uuid, &mut self.timers)
        {
            let total = self.latest_total().clone() + self.revocable();
            self.registration.send(AgentCall::OperationStatus { result, total }, out);
        }
    }

    pub(super) fn acknowledge_operation(&mut self, uuid: Uuid) {
        self.operation_results.acknowledge(uuid, &mut self.timers, &mut self.checkpoint);
        if self.volume_changes.acknowledge(uuid) {
            self.persist_resources();
        }
    }

    /// Returns the results that the master has not acknowledged. They include operations whose volumes are being changed: the
    /// total has their effect already, and the master applies operations again that a returning agent does not name.
    pub(super) fn unacknowledged_operations(&self) -> Vec<OperationResult> {
        let completed = self.operation_results.iter();
        let pending = self.volume_changes.iter().filter_map(|change| change.result.as_ref());
        completed.chain(pending).cloned().collect()
    }

    /// Reports all unacknowledged results at once, after the agent has registered.
    pub(super) fn resume_operations(&mut self, now: Time, out: &mut Vec<Output>) {
        for uuid in self.operation_results.iter().map(|result| result.uuid).collect::<Vec<_>>() {
            self.report_operation(now, uuid, out);
        }
    }

    /// Keys of the records that should exist for the current state.
    pub(super) fn operation_keys(&self) -> impl Iterator<Item = RecordKey> {
        let resources = (!self.resources_record().is_empty()).then_some(RecordKey::Resources);
        let results = self.operation_results.iter().map(|result| RecordKey::Operation(result.uuid));
        resources.into_iter().chain(results)
    }

    /// The agent unregisters: nobody waits for the results of pending operations any more. Reservations and volumes remain
    /// for the next agent in this work directory.
    pub(super) fn forget_operations(&mut self) {
        self.volume_changes.discard_results();
        self.operation_results = OperationResults::default();
        if !self.resources_record().is_empty() {
            self.persist_resources();
        }
    }

    fn resources_record(&self) -> ResourcesRecord {
        ResourcesRecord {
            changed: changed(self.latest_total()) + self.offered.missing().clone(),
            volume_changes: self.volume_changes.iter().cloned().collect(),
        }
    }

    fn persist_resources(&mut self) {
        let record = self.resources_record();
        if record.is_empty() {
            self.checkpoint.remove(RecordKey::Resources)
        } else {
            self.checkpoint.put(Record::Resources(record))
        }
    }

    pub(super) fn check_operations(&self) {
        let running = self.registration.is_registered();
        for result in self.operation_results.iter() {
            let retries = self.timers.is_set(&Timer::OperationRetry(result.uuid));
            assert_eq!(running, retries, "an unacknowledged result is reported again");
        }
        self.volume_changes.check();
    }
}

#[cfg(test)]
mod tests {
    use protocol::{Resource, Resources, Scalar};

    use super::*;
    use crate::core::checkpoint::VolumeChangeKind;
    use crate::core::history::tests::Harness;

    #[test]
    fn pending_volume_changes_fit_into_one_record() {
        let mut agent = Harness::new().agent;
        let large = Resource::scalar("x".repeat(MAX_VOLUME_CHANGE_BYTES).as_str(), Scalar::from_millis(1));
        let volumes = Resources::from_iter([large]);
        let kind = VolumeChangeKind::Erase;
        agent.volume_changes.extend([VolumeChange { operation: Uuid([0; 16]), kind, volumes, result: None }]);
        let refusal = agent.change_resources(&ResourceChange::Create { volumes: Resources::default() });
        assert!(refusal.unwrap_err().0.contains("are pending"));
    }
}
