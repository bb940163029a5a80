//! Work on the directories of persistent volumes, and launches that wait for it.

use libactor::Time;
use protocol::messages::{OperationOutcome, OperationResult};
use protocol::resources::Value;
use protocol::validate::Invalid;
use protocol::{Resource, ResourceChange, Resources, Uuid};

use crate::core::Output;
use crate::core::checkpoint::{ResourcesRecord, VolumeChange, VolumeChangeKind};
use crate::core::parts::{Executor, ExecutorState, has_any_of, is_same_volume};
use crate::core::state::Agent;

impl VolumeChange {
    /// Returns the work on directories that a change of resources requires, if any.
    pub(super) fn of(change: &ResourceChange, result: OperationResult) -> Option<Self> {
        let (kind, volumes) = match change {
            ResourceChange::Create { volumes } => (VolumeChangeKind::Create, volumes.clone()),
            ResourceChange::Destroy { volumes } => (VolumeChangeKind::Erase, volumes.clone()),
            ResourceChange::Reserve { .. }
            | ResourceChange::Unreserve { .. }
            | ResourceChange::Grow { .. }
            | ResourceChange::Shrink { .. } => return None,
        };
        Some(Self { operation: result.uuid, kind, volumes, result: Some(result) })
    }
}

impl Agent {
    /// Restores reservations, volumes and pending work on directories. The resources of the flags must be set.
    pub(in crate::core) fn restore_resources(&mut self, record: ResourcesRecord) {
        let ResourcesRecord { changed, volume_changes } = record;
        let configured = std::mem::take(&mut self.config.info.resources);
        self.config.info.resources = self.offered.combine_resources(configured, changed);
        self.volume_changes.extend(volume_changes);
    }

    /// Returns the executors whose containers have one of these volumes. Their tasks may have terminated already.
    fn executors_with(&self, volumes: &Resources) -> impl Iterator<Item = &Executor> {
        self.workloads.executors().filter(|executor| has_any_of(&executor.volumes, volumes))
    }

    /// Returns the resources of a container, in which each volume has its size with all additions.
    pub(in crate::core) fn with_grown_volumes(&self, resources: Resources) -> Resources {
        if resources.iter().all(|one| one.volume().is_none()) {
            return resources;
        }
        let grow = |mut resource: Resource| {
            let size =
                resource.volume().map(|volume| self.latest_total().volume_size(&resource.role(), &volume.id));
            if let Value::Scalar(amount) = &mut resource.value
                && let Some(size) = size
            {
                *amount = size.max(*amount);
            }
            resource
        };
        resources.into_iter().map(grow).collect()
    }

    /// Raises the limits of the running containers whose volumes have grown.
    pub(super) fn update_volume_limits(&mut self, out: &mut Vec<Output>) {
        let users = self.executors_with(self.latest_total());
        let containers: Vec<_> = users.map(|executor| executor.container_id.clone()).collect();
        for container_id in containers {
            self.update_container_resources(&container_id, out);
        }
    }

    /// Checks that no container will continue to use these volumes. Those of terminating executors end soon.
    pub(super) fn check_unmounted(&self, volumes: &Resources) -> Result<(), Invalid> {
        let continues = |executor: &&Executor| !matches!(executor.state, ExecutorState::Terminating(_));
        match self.executors_with(volumes).find(continues) {
            Some(executor) => Err(Invalid(format!(
                "the container of the executor '{}' has the volume; shut the executor down first",
                executor.info.executor_id
            ))),
            None => Ok(()),
        }
    }

    /// Gives the terminating executors with these volumes only the agent's grace period, if their teams are limited. The
    /// erasure waits for them, and the volumes of all teams wait for the erasure.
    pub(in crate::core) fn shorten_grace_of_users(&mut self, now: Time, volumes: &Resources) {
        let grace = self.config.executor_shutdown_grace_period;
        let is_limited =
            |executor: &&Executor| self.is_limited(&self.team_of_container(&executor.container_id));
        let slow = self.executors_with(volumes).filter(is_limited);
        for container_id in Vec::from_iter(slow.map(|executor| executor.container_id.clone())) {
            self.timers.set_at_latest(crate::core::parts::Timer::DestroyContainer(container_id), now + grace);
        }
    }

    /// Work on directories has ended.
    pub(in crate::core) fn volumes_changed(
        &mut self,
        now: Time,
        operation: Uuid,
        outcome: Result<(), String>,
        out: &mut Vec<Output>,
    ) {
        let Some(change) = self.volume_changes.finish(operation) else { return };
        let mut result = change.result.clone();
        if let Err(message) = outcome {
            tracing::error!(%operation, volumes = %change.volumes, message, "failed to change persistent volumes");
            self.revert(&change);
            if let Some(result) = &mut result {
                result.outcome = OperationOutcome::Failed;
                result.message = message;
            } else {
                self.offered.mark_changed();
            }
        }
        self.persist_resources();
        match result {
            Some(result) => self.operation_completed(now, result, out),
            // The master counts it as finished.
            None => self.report_total_resources(out),
        }
        self.volume_changes.start_next(&self.workloads, out);
        self.volume_changes.release_launches(&self.workloads, out);
    }

    /// Restores the resources from before an operation that has failed.
    fn revert(&mut self, change: &VolumeChange) {
        let inverse = match change.kind {
            // The volume may have been resized since.
            VolumeChangeKind::Create => ResourceChange::Destroy {
                volumes: self
                    .config
                    .info
                    .resources
                    .filtered(|one| change.volumes.iter().any(|created| is_same_volume(one, created))),
            },
            VolumeChangeKind::Erase => ResourceChange::Create { volumes: change.volumes.clone() },
        };
        match self.offered.apply(&inverse, &mut self.config.info.resources) {
            Ok(()) => self.persist_agent(),
            Err(error) => {
                tracing::error!(%error, volumes = %change.volumes, "cannot restore the resources of a failed operation")
            }
        }
    }
}
