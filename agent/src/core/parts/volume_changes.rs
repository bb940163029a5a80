//! The queue of work on the directories of persistent volumes, and the launches that wait for it.

use std::collections::VecDeque;

use protocol::{ContainerId, Resource, Resources, Uuid};

use super::workloads::{ExecutorState, Workloads};
use crate::core::checkpoint::{VolumeChange, VolumeChangeKind};
use crate::core::{ContainerSpec, Output};

/// Changes run one at a time, in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct VolumeChanges {
    pending: VecDeque<VolumeChange>,
    /// Whether the first change is in progress.
    is_busy: bool,
    held_launches: Vec<ContainerSpec>,
}

impl VolumeChanges {
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &VolumeChange> {
        self.pending.iter()
    }

    pub(crate) fn extend(&mut self, changes: impl IntoIterator<Item = VolumeChange>) {
        self.pending.extend(changes);
    }

    /// Starts the next change, unless one is in progress or a container still has the volume.
    pub(crate) fn start_next(&mut self, workloads: &Workloads, out: &mut Vec<Output>) {
        let Some(next) = self.pending.front().filter(|_| !self.is_busy) else { return };
        let mut users = workloads.executors().filter(|executor| has_any_of(&executor.volumes, &next.volumes));
        // A held launch has no container yet, and waits for this change.
        let is_held = |id: &ContainerId| self.held_launches.iter().any(|spec| spec.container_id == *id);
        if next.kind != VolumeChangeKind::Erase || users.all(|executor| is_held(&executor.container_id)) {
            out.push(Output::ChangeVolumes(next.clone()));
            self.is_busy = true;
        }
    }

    /// Removes the first change, if it belongs to this operation.
    pub(crate) fn finish(&mut self, operation: Uuid) -> Option<VolumeChange> {
        if self.pending.front()?.operation != operation {
            return None;
        }
        self.is_busy = false;
        self.pending.pop_front()
    }

    /// Removes the result of a pending change. Returns whether there was one.
    pub(crate) fn acknowledge(&mut self, operation: Uuid) -> bool {
        let change = self.pending.iter_mut().find(|change| change.operation == operation);
        change.is_some_and(|change| change.result.take().is_some())
    }

    pub(crate) fn discard_results(&mut self) {
        for change in &mut self.pending {
            change.result = None;
        }
    }

    /// Whether work on the directory of one of these volumes is pending.
    fn waits_for_volumes(&self, resources: &Resources) -> bool {
        self.pending.iter().any(|change| has_any_of(resources, &change.volumes))
    }

    /// Launches a container, as soon as its volumes exist.
    pub(crate) fn launch_container(&mut self, spec: ContainerSpec, out: &mut Vec<Output>) {
        if self.waits_for_volumes(&spec.resources) {
            self.held_launches.push(spec)
        } else {
            out.push(Output::LaunchContainer(Box::new(spec)))
        }
    }

    /// Launches the held containers whose volumes exist now.
    pub(crate) fn release_launches(&mut self, workloads: &Workloads, out: &mut Vec<Output>) {
        let held = std::mem::take(&mut self.held_launches).into_iter();
        let (waiting, ready): (Vec<_>, Vec<_>) =
            held.partition(|spec| self.waits_for_volumes(&spec.resources));
        self.held_launches = waiting;
        for spec in ready {
            let container_id = spec.container_id.clone();
            out.push(Output::LaunchContainer(Box::new(spec)));
            let state = workloads.executor_in(&container_id).map(|executor| executor.state.clone());
            if matches!(state, Some(ExecutorState::Terminating(_))) {
                // Its tasks were killed while it waited. The containerizer reports the end of containers that it knows.
                out.push(Output::DestroyContainer { container_id });
            }
        }
    }

    pub(crate) fn check(&self) {
        for held in &self.held_launches {
            assert!(self.waits_for_volumes(&held.resources), "a launch waits only for pending volumes");
        }
    }
}

pub(crate) fn has_any_of(resources: &Resources, volumes: &Resources) -> bool {
    resources.iter().any(|one| volumes.iter().any(|volume| is_same_volume(one, volume)))
}

/// Whether two resources are the same persistent volume, whatever its size. The IDs of a role are unique.
pub(crate) fn is_same_volume(a: &Resource, b: &Resource) -> bool {
    let ids = a.volume().zip(b.volume());
    ids.is_some_and(|(a, b)| a.id == b.id) && a.role_name() == b.role_name()
}
