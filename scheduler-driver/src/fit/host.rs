//! The operations on one offer, and the resources that they leave.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::resources::{Disk, PersistentVolume, Reservation, ReservationKind, Value};
use protocol::{
    ExecutorId, Label, Offer, OfferId, Operation, Ranges, Resource, ResourceChange, Resources, Scalar,
    TaskInfo,
};

use super::request::{TaskRequest, VolumeCreation};

const PORTS: &str = "ports";
const DISK: &str = "disk";

/// The plan for one offer.
#[derive(Clone, Debug)]
pub(super) struct OfferPlan {
    /// Its resources are those that remain.
    pub(super) offer: Offer,
    /// The principal of new reservations and volumes.
    principal: Option<String>,
    /// The executors that run on the host, or that this plan starts.
    executors: BTreeSet<ExecutorId>,
    changes: Vec<ResourceChange>,
    pub(super) tasks: Vec<TaskInfo>,
}

/// A volume, and the changes that produce it.
struct VolumeChoice {
    /// The part of the offer that it needs.
    source: Resource,
    volume: Resource,
    changes: Vec<ResourceChange>,
}

impl OfferPlan {
    pub(super) fn new(offer: Offer, principal: Option<String>) -> Self {
        let executors = offer.executor_ids.iter().cloned().collect();
        Self { offer, principal, executors, changes: Vec::new(), tasks: Vec::new() }
    }

    pub(super) fn volumes(&self) -> impl Iterator<Item = (&PersistentVolume, &Resource)> {
        self.offer.resources.iter().filter_map(|one| Some((one.volume()?, one)))
    }

    /// Adds a task if it fits, and returns whether it does. Its volume is created only with `may_create`.
    pub(super) fn place(&mut self, request: &TaskRequest, may_create: bool) -> bool {
        self.try_place(request, may_create).is_some()
    }

    fn try_place(&mut self, request: &TaskRequest, may_create: bool) -> Option<()> {
        let mut free = self.offer.resources.clone();
        let volume = match &request.volume {
            Some(wanted) => {
                Some(self.choose_volume(&wanted.id, wanted.creation.as_ref().filter(|_| may_create))?)
            }
            None => None,
        };
        if let Some(choice) = &volume {
            free -= &choice.source.clone().into();
        }
        let mut executor = request.task.executor.clone();
        if let Some(executor) = &mut executor {
            if volume.is_some() {
                executor.executor_id = format!("{}.{}", executor.executor_id, request.id()).into();
                executor.resources = free.find(&executor.resources, &self.offer.role)?;
            }
            // Each task must describe a running executor in the same way, so a shared one's resources are taken as written.
            if !self.executors.contains(&executor.executor_id) {
                free.contains(&executor.resources).then_some(())?;
                free -= &executor.resources;
            }
        }
        let ports = free_ports(&free, request)?;
        let mut wanted = request.task.resources.clone();
        if !ports.is_empty() {
            let ranges = Ranges::from_iter(ports.iter().map(|port| (*port, *port)));
            wanted += Resources::from(Resource::new(PORTS, Value::Ranges(ranges)));
        }
        let mut resources = free.find(&wanted, &self.offer.role)?;
        free -= &resources;
        self.offer.resources = free;
        if let Some(choice) = volume {
            resources += Resources::from(choice.volume);
            self.changes.extend(choice.changes);
        }
        self.executors.extend(executor.iter().map(|executor| executor.executor_id.clone()));
        let mut task =
            TaskInfo { agent_id: self.offer.agent_id.clone(), resources, executor, ..request.task.clone() };
        if let Some(command) = &mut task.command {
            let variables =
                ports.iter().enumerate().map(|(index, port)| (format!("PORT{index}"), port.to_string()));
            command.environment.0.extend(variables);
        }
        self.tasks.push(task);
        Some(())
    }

    fn choose_volume(&self, id: &str, creation: Option<&VolumeCreation>) -> Option<VolumeChoice> {
        if let Some((_, existing)) = self.volumes().find(|(volume, _)| volume.id == id) {
            return Some(VolumeChoice {
                source: existing.clone(),
                volume: existing.clone(),
                changes: Vec::new(),
            });
        }
        let VolumeCreation { path, size_mb } = creation?;
        let size = Value::Scalar(Scalar::from_units(*size_mb));
        let disks = self.offer.resources.named(DISK).iter();
        let suitable =
            disks.filter(|disk| disk.disk.is_none() && !disk.revocable && disk.value.contains(&size));
        // A reservation may remain from a creation that has failed.
        let disk = suitable.max_by_key(|disk| !disk.reservations.is_empty())?;
        let source = Resource { value: size, ..disk.clone() };
        let mut reserved = source.clone();
        let mut changes = Vec::new();
        if reserved.reservations.is_empty() {
            reserved.reservations.push(Reservation {
                kind: ReservationKind::Dynamic,
                principal: self.principal.clone(),
                labels: vec![own_label()],
                ..Reservation::fixed(self.offer.role.clone())
            });
            changes.push(ResourceChange::Reserve { resources: reserved.clone().into() });
        }
        let description = PersistentVolume {
            id: id.to_owned(),
            container_path: path.clone(),
            principal: self.principal.clone(),
            shared: false,
            extra_copies: 0,
            read_only: false,
        };
        let volume =
            Resource { disk: Some(Arc::new(Disk { source: None, volume: Some(description) })), ..reserved };
        changes.push(ResourceChange::Create { volumes: volume.clone().into() });
        Some(VolumeChoice { source, volume, changes })
    }

    /// Destroys the unused volumes that a function selects by their IDs, and releases the reservations that plans have made.
    pub(super) fn destroy_volumes(&mut self, is_obsolete: &mut impl FnMut(&str) -> bool) {
        let obsolete = self.volumes().filter(|(volume, _)| is_obsolete(&volume.id));
        for volume in Vec::from_iter(obsolete.map(|(_, resource)| resource.clone())) {
            let volumes = Resources::from(volume.clone());
            self.offer.resources -= &volumes;
            self.changes.push(ResourceChange::Destroy { volumes });
            if volume.reservations.last().is_some_and(|innermost| innermost.labels.contains(&own_label())) {
                let source = volume.disk.as_ref().and_then(|disk| disk.source.clone());
                let disk = source.map(|source| Arc::new(Disk { source: Some(source), volume: None }));
                self.changes
                    .push(ResourceChange::Unreserve { resources: Resource { disk, ..volume }.into() });
            }
        }
    }

    /// Returns the offer and its operations. The master applies each one to the result of the previous one.
    pub(super) fn into_operations(self) -> (OfferId, Vec<Operation>) {
        let change = |change| Operation::Change { change, allocated_to: None, operation_id: None };
        let launch = (!self.tasks.is_empty()).then_some(Operation::Launch { tasks: self.tasks });
        (self.offer.id, self.changes.into_iter().map(change).chain(launch).collect())
    }
}

/// Marks the reservations that exist only for a volume, unlike those of an operator.
fn own_label() -> Label {
    Label { key: "reserved_for_volume".to_owned(), value: None }
}

/// Returns the lowest free ports besides those that the task names itself, if there are as many as it requests.
fn free_ports(free: &Resources, request: &TaskRequest) -> Option<Vec<u64>> {
    if request.ports == 0 {
        return Some(Vec::new());
    }
    let mut ranges = free.ranges(PORTS);
    ranges.subtract(&request.task.resources.ranges(PORTS));
    let ports = Vec::from_iter(ranges.iter().flat_map(|(first, last)| first..=last).take(request.ports));
    (ports.len() == request.ports).then_some(ports)
}
