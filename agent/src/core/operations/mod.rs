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

pub(in crate::core) use protocol::resources::created::changed;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use libactor::Time;
use protocol::messages::{AgentCall, AgentOperation, OperationOutcome, OperationResult};
use protocol::resources::Resource;
use protocol::resources::created::combine;
use protocol::validate::Invalid;
use protocol::{ResourceChange, Resources, Uuid};

use crate::core::checkpoint::{Record, RecordKey, ResourcesRecord, VolumeChange};
use crate::core::limits::{MAX_OPERATIONS, MAX_UPDATE_RETRY, MIN_UPDATE_RETRY};
use crate::core::registration::RegistrationPhase;
use crate::core::state::{Agent, Timer};
use crate::core::{ContainerSpec, Output};

/// State of the operations that have an effect on this agent.
#[derive(Clone, Debug, Default)]
pub(in crate::core) struct Operations {
    /// Results that the master has not acknowledged, each with the time between the next two reports.
    results: BTreeMap<Uuid, (OperationResult, Duration)>,
    /// Pending work on the directories of volumes, in order.
    volume_changes: VecDeque<VolumeChange>,
    /// Whether the first of them is in progress.
    changing_volumes: bool,
    /// Reservations and volumes for which the agent has no resources at present. They return with their disk.
    missing: Resources,
    /// Launches that wait for a volume.
    held_launches: Vec<ContainerSpec>,
}

impl Agent {
    /// The master changes the agent's resources. A repeated request has no effect.
    pub(in crate::core) fn apply_operation(
        &mut self,
        now: Time,
        operation: AgentOperation,
        out: &mut Vec<Output>,
    ) {
        let AgentOperation { uuid, framework_id, operation_id, change } = operation;
        if self.operations.results.contains_key(&uuid) {
            return self.report_operation(now, uuid, out);
        }
        if self.operations.volume_changes.iter().any(|pending| pending.operation == uuid) {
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
        self.operations.volume_changes.extend(pending);
        self.persist_resources();
        if matches!(change, ResourceChange::Reserve { .. }) {
            self.update_volume_limits(out);
        }
        if completed {
            return self.operation_completed(now, result, out);
        }
        self.start_volume_change(out);
    }

    /// Changes the total resources of the agent, unless the change concerns resources that are in use.
    fn change_resources(&mut self, change: &ResourceChange) -> Result<(), Invalid> {
        if self.shutdown.is_some() {
            return Err(Invalid("the agent is shutting down".to_owned()));
        }
        if self.operations.results.len() + self.operations.volume_changes.len() >= MAX_OPERATIONS {
            return Err(Invalid(format!(
                "the agent has reached its limit of {MAX_OPERATIONS} pending operations"
            )));
        }
        if let ResourceChange::Create { volumes } = change {
            self.check_missing_volumes(volumes)?;
        }
        let total = change.apply(&self.config.info.resources)?;
        let pending = self.pending_total.as_ref().map(|pending| change.apply(pending)).transpose()?;
        let free = self.config.info.resources.clone() - self.used_resources();
        change.apply(&free).map_err(|error| format!("the resources are in use: {error}"))?;
        if let ResourceChange::Destroy { volumes } = change {
            self.check_unmounted(volumes)?;
        }
        self.set_total(total, pending);
        Ok(())
    }

    fn set_total(&mut self, total: Resources, pending: Option<Resources>) {
        self.config.info.resources = total;
        self.pending_total = pending;
        self.persist_agent();
    }

    /// Records the result of an operation, and reports it until the master acknowledges it.
    fn operation_completed(&mut self, now: Time, result: OperationResult, out: &mut Vec<Output>) {
        let uuid = result.uuid;
        self.checkpoint.put(Record::Operation(result.clone()));
        self.operations.results.insert(uuid, (result, MIN_UPDATE_RETRY));
        self.report_operation(now, uuid, out);
    }

    /// Reports the result of an operation, and schedules the next report.
    pub(in crate::core) fn report_operation(&mut self, now: Time, uuid: Uuid, out: &mut Vec<Output>) {
        let (RegistrationPhase::Running, Some(to)) = (self.phase(), self.master().cloned()) else {
            return; // Reported by `resume_operations` after the registration.
        };
        let total = self.latest_total().clone() + self.revocable();
        let Some((result, retry_interval)) = self.operations.results.get_mut(&uuid) else { return };
        out.push(Output::ToMaster { to, call: AgentCall::OperationStatus { result: result.clone(), total } });
        self.timers.set(Timer::OperationRetry(uuid), now + *retry_interval);
        *retry_interval = (*retry_interval * 2).min(MAX_UPDATE_RETRY);
    }

    pub(in crate::core) fn acknowledge_operation(&mut self, uuid: Uuid) {
        if self.operations.results.remove(&uuid).is_some() {
            self.timers.cancel(&Timer::OperationRetry(uuid));
            self.checkpoint.remove(RecordKey::Operation(uuid));
        }
        let mut pending = self.operations.volume_changes.iter_mut();
        if pending
            .find(|change| change.operation == uuid)
            .is_some_and(|change| change.result.take().is_some())
        {
            self.persist_resources();
        }
    }

    /// Returns the results that the master has not acknowledged. They include operations whose volumes are being changed: the
    /// total has their effect already, and the master applies operations again that a returning agent does not name.
    pub(in crate::core) fn unacknowledged_operations(&self) -> Vec<OperationResult> {
        let completed = self.operations.results.values().map(|(result, _)| result);
        let pending = self.operations.volume_changes.iter().filter_map(|change| change.result.as_ref());
        completed.chain(pending).cloned().collect()
    }

    /// Stops to report results while no master has registered the agent.
    pub(in crate::core) fn pause_operations(&mut self) {
        for uuid in self.operations.results.keys() {
            self.timers.cancel(&Timer::OperationRetry(*uuid));
        }
    }

    /// Reports all unacknowledged results at once, after the agent has registered.
    pub(in crate::core) fn resume_operations(&mut self, now: Time, out: &mut Vec<Output>) {
        for uuid in self.operations.results.keys().copied().collect::<Vec<_>>() {
            if let Some((_, retry_interval)) = self.operations.results.get_mut(&uuid) {
                *retry_interval = MIN_UPDATE_RETRY;
            }
            self.report_operation(now, uuid, out);
        }
    }

    /// Restores the result of an operation from its record.
    pub(in crate::core) fn restore_operation(&mut self, result: OperationResult) {
        self.operations.results.insert(result.uuid, (result, MIN_UPDATE_RETRY));
    }

    /// Keys of the records that should exist for the current state.
    pub(in crate::core) fn operation_keys(&self) -> impl Iterator<Item = RecordKey> {
        let resources = (!self.resources_record().is_empty()).then_some(RecordKey::Resources);
        let results = self.operations.results.keys().map(|uuid| RecordKey::Operation(*uuid));
        resources.into_iter().chain(results)
    }

    /// The agent unregisters: nobody waits for the results of pending operations any more. Reservations and volumes remain
    /// for the next agent in this work directory.
    pub(in crate::core) fn forget_operations(&mut self) {
        for change in &mut self.operations.volume_changes {
            change.result = None;
        }
        self.operations.results.clear();
        if !self.resources_record().is_empty() {
            self.persist_resources();
        }
    }

    fn resources_record(&self) -> ResourcesRecord {
        ResourcesRecord {
            changed: changed(self.latest_total()) + self.operations.missing.clone(),
            volume_changes: self.operations.volume_changes.iter().cloned().collect(),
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

    pub(in crate::core) fn check_operations(&self) {
        let running = self.registration.phase == RegistrationPhase::Running;
        for uuid in self.operations.results.keys() {
            let retries = self.timers.is_set(&Timer::OperationRetry(*uuid));
            assert_eq!(running, retries, "an unacknowledged result is reported again");
        }
        for held in &self.operations.held_launches {
            assert!(self.waits_for_volumes(&held.resources), "a launch waits only for pending volumes");
        }
    }

    /// Returns the total resources of the agent for new configured ones. Reservations and volumes without room remain
    /// recorded, and return with their resources.
    pub(in crate::core) fn combine_resources(
        &mut self,
        configured: Resources,
        existing: Resources,
    ) -> Resources {
        let (total, missing) = combine(configured, existing + std::mem::take(&mut self.operations.missing));
        for volume in missing.iter().filter(|one| one.volume().is_some()) {
            tracing::error!(
                volume = %volume,
                "persistent volume is missing: its disk is not in --resources, or has another size. Its data is kept; restore the disk \
                 and start the agent again"
            );
        }
        let reserved = missing.filtered(|one| one.volume().is_none());
        if !reserved.is_empty() {
            tracing::warn!(reserved = %reserved, "reservations are suspended: --resources has no room for them");
        }
        self.operations.missing = missing;
        total
    }

    /// Checks that new volumes have other IDs than those on missing disks.
    fn check_missing_volumes(&self, volumes: &Resources) -> Result<(), Invalid> {
        let missing =
            |volume: &&Resource| self.operations.missing.iter().any(|one| is_same_volume(one, volume));
        match volumes.iter().find(missing) {
            Some(volume) => Err(Invalid(format!(
                "the persistent volume {volume} exists on a disk that is missing at present; use another ID"
            ))),
            None => Ok(()),
        }
    }
}

/// Whether two resources are the same persistent volume, whatever its size. The IDs of a role are unique.
fn is_same_volume(a: &Resource, b: &Resource) -> bool {
    let ids = a.volume().zip(b.volume());
    ids.is_some_and(|(a, b)| a.id == b.id) && a.role_name() == b.role_name()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_apply_to_configured_resources_with_room_for_them() {
        for (configured, existing, total, missing) in [
            ("cpus:4;mem:64", "cpus(db, DYNAMIC):1", "cpus:3;cpus(db, DYNAMIC):1;mem:64", ""),
            ("cpus:1;mem:64", "cpus(db, DYNAMIC):2", "cpus:1;mem:64", "cpus(db, DYNAMIC):2"),
            (
                "disk:4",
                "disk(db, DYNAMIC):1;disk(db, DYNAMIC)[a:p]:4",
                "disk(db, DYNAMIC)[a:p]:4",
                "disk(db, DYNAMIC):1",
            ),
            ("disk(db):9", "disk(db)[a:p]:4", "disk(db):5;disk(db)[a:p]:4", ""),
            (
                "disk:9",
                "disk(db, DYNAMIC):1;disk(db, DYNAMIC)[a:p]:4",
                "disk:4;disk(db, DYNAMIC):1;disk(db, DYNAMIC)[a:p]:4",
                "",
            ),
            ("disk:9", "disk(db, DYNAMIC)[MOUNT:/m,a:p]:4", "disk:9", "disk(db, DYNAMIC)[MOUNT:/m,a:p]:4"),
            (
                "disk[MOUNT:/m]:4",
                "disk(db, DYNAMIC)[MOUNT:/m,a:p]:4",
                "disk(db, DYNAMIC)[MOUNT:/m,a:p]:4",
                "",
            ),
        ] {
            let parse = |text: &str| text.parse::<Resources>().unwrap();
            assert_eq!(
                combine(parse(configured), parse(existing)),
                (parse(total), parse(missing)),
                "{existing}"
            );
        }
    }
}
