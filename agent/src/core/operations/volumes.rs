//! Work on the directories of persistent volumes, and launches that wait for it.

use libactor::Time;
use protocol::messages::{OperationOutcome, OperationResult};
use protocol::resources::Value;
use protocol::validate::Invalid;
use protocol::{Resource, ResourceChange, Resources, Uuid};

use super::is_same_volume;
use crate::core::checkpoint::{ResourcesRecord, VolumeChange, VolumeChangeKind};
use crate::core::state::{Agent, Executor, ExecutorState};
use crate::core::{ContainerSpec, Output};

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
        self.config.info.resources = self.combine_resources(configured, changed);
        self.operations.volume_changes = volume_changes.into();
    }

    /// Starts the next work on directories, unless one is in progress or a container still has the volume.
    pub(in crate::core) fn start_volume_change(&mut self, out: &mut Vec<Output>) {
        let Some(next) = self.operations.volume_changes.front() else { return };
        let erases = next.kind == VolumeChangeKind::Erase;
        // A held launch has no container yet, and waits for this change.
        let held = &self.operations.held_launches;
        let is_launched =
            |executor: &Executor| held.iter().all(|spec| spec.container_id != executor.container_id);
        if self.operations.changing_volumes || (erases && self.executors_with(&next.volumes).any(is_launched))
        {
            return;
        }
        out.push(Output::ChangeVolumes(next.clone()));
        self.operations.changing_volumes = true;
    }

    /// Returns the executors whose containers have one of these volumes. Their tasks may have terminated already.
    fn executors_with(&self, volumes: &Resources) -> impl Iterator<Item = &Executor> {
        let executors = self.frameworks.values().flat_map(|framework| framework.executors.values());
        executors.filter(|executor| has_any_of(&executor.volumes, volumes))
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

    /// Work on directories has ended.
    pub(in crate::core) fn volumes_changed(
        &mut self,
        now: Time,
        operation: Uuid,
        outcome: Result<(), String>,
        out: &mut Vec<Output>,
    ) {
        if self.operations.volume_changes.front().is_none_or(|first| first.operation != operation) {
            return;
        }
        self.operations.changing_volumes = false;
        let Some(change) = self.operations.volume_changes.pop_front() else { return };
        let mut result = change.result.clone();
        if let Err(message) = outcome {
            tracing::error!(%operation, volumes = %change.volumes, message, "failed to change persistent volumes");
            self.revert(&change);
            self.total_changed |= result.is_none();
            if let Some(result) = &mut result {
                result.outcome = OperationOutcome::Failed;
                result.message = message;
            }
        }
        self.persist_resources();
        match result {
            Some(result) => self.operation_completed(now, result, out),
            // The master counts it as finished.
            None => self.report_total_resources(out),
        }
        self.start_volume_change(out);
        self.release_launches(out);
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
        let total = inverse.apply(&self.config.info.resources);
        let pending = self.pending_total.as_ref().map(|pending| inverse.apply(pending)).transpose();
        match total.and_then(|total| Ok((total, pending?))) {
            Ok((total, pending)) => self.set_total(total, pending),
            Err(error) => {
                tracing::error!(%error, volumes = %change.volumes, "cannot restore the resources of a failed operation")
            }
        }
    }

    /// Whether work on the directory of one of these volumes is pending.
    pub(super) fn waits_for_volumes(&self, resources: &Resources) -> bool {
        self.operations.volume_changes.iter().any(|change| has_any_of(resources, &change.volumes))
    }

    /// Launches a container, as soon as its volumes exist.
    pub(in crate::core) fn launch_container(&mut self, spec: ContainerSpec, out: &mut Vec<Output>) {
        if self.waits_for_volumes(&spec.resources) {
            self.operations.held_launches.push(spec)
        } else {
            out.push(Output::LaunchContainer(Box::new(spec)))
        }
    }

    fn release_launches(&mut self, out: &mut Vec<Output>) {
        let held = std::mem::take(&mut self.operations.held_launches).into_iter();
        let (waiting, ready): (Vec<_>, Vec<_>) =
            held.partition(|spec| self.waits_for_volumes(&spec.resources));
        self.operations.held_launches = waiting;
        for spec in ready {
            let container_id = spec.container_id.clone();
            out.push(Output::LaunchContainer(Box::new(spec)));
            let state = self.executor_mut(&container_id).map(|executor| executor.state.clone());
            if matches!(state, Some(ExecutorState::Terminating(_))) {
                // Its tasks were killed while it waited. The containerizer reports the end of containers that it knows.
                out.push(Output::DestroyContainer { container_id });
            }
        }
    }
}

fn has_any_of(resources: &Resources, volumes: &Resources) -> bool {
    resources.iter().any(|one| volumes.iter().any(|volume| is_same_volume(one, volume)))
}
