//! Persistent volumes. Only their disk space is reserved, so that the other resources of a service can
//! change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::job_file::{JobId, JobKind};
use protocol::messages::Call;
use protocol::planning::DirectOffer;
use protocol::resources::{ClaimKind, Disk, PersistentVolume, Reservation, ReservationKind, VolumeTag};
use protocol::{Filters, Operation, Resource, ResourceChange, Resources};

use super::named::named_keys;
use super::orders::removal;
use super::{VolumeEditor, VolumeEffect, VolumeView};
use crate::dns_names::team_label;
use crate::fleet::{Obstacle, ip_of};
use crate::limits::{KILL_INTERVAL, MAX_LISTED_PEERS, RETRY_INTERVAL};
use crate::store::{JobVersion, Tables, TaskKey, VolumeClaim, VolumeKey};

/// The volumes for one launch.
#[derive(Clone, Debug)]
pub(crate) struct VolumePlan {
    pub(crate) claim_id: String,
    pub(crate) volumes: Resources,
    /// Operations that must precede the launch.
    pub(crate) operations: Vec<Operation>,
}

pub(crate) fn claim_of(resource: &Resource) -> Option<&str> {
    Some(&resource.volume_tag()?.claim_id)
}

/// Returns an ID that no job of another team gets, although the placements of one turn have the same salt.
pub(super) fn new_claim_id(job: &JobId, salt: u64) -> String {
    let job = job.parent().unwrap_or_else(|| job.clone());
    let team = job.team();
    let suffix = if team.is_default() { String::new() } else { format!("@{}", team_label(&team)) };
    format!("{}{suffix}-{salt:016x}", job.with_underscores())
}

/// Returns the ID of a claim's volume. `number` counts the persistent volumes in the job file.
pub(crate) fn volume_id(claim_id: &str, number: usize) -> String {
    format!("{claim_id}-{number}")
}

/// Reports whether any task may use a resource.
pub(crate) fn is_ordinary(resource: &Resource) -> bool {
    resource.disk.is_none() && !resource.revocable && claim_of(resource).is_none()
}

pub(crate) fn operation(change: ResourceChange) -> Operation {
    Operation::Change { change, allocated_to: None, operation_id: None }
}

/// Takes the volumes of an instance from free resources. Each step of their creation is repeated if it was
/// lost.
pub(crate) fn plan_volumes(
    version: &JobVersion,
    claim: Option<&VolumeClaim>,
    position: u32,
    salt: u64,
    free: &mut Resources,
) -> Result<VolumePlan, Obstacle> {
    let claim_id = claim.map_or_else(|| new_claim_id(&version.spec.name, salt), |claim| claim.id.clone());
    let tag = VolumeTag {
        key: VolumeKey::of_instance(&version.spec.name, position).to_string(),
        claim_id: claim_id.clone(),
        kind: ClaimKind::Instance,
        adds_to: None,
    };
    // A teammate may have submitted a later version.
    let principal = claim.map_or(&version.principal, |claim| &claim.reserver.principal);
    let reservation = Reservation {
        kind: ReservationKind::Dynamic,
        role: version.spec.role(),
        principal: principal.clone(),
        labels: Vec::new(),
        volume: Some(tag.into()),
    };
    let mut plan = VolumePlan { claim_id, volumes: Resources::new(), operations: Vec::new() };
    for (number, (spec, size)) in version.spec.task.persistent_volumes().enumerate() {
        let id = volume_id(&plan.claim_id, number);
        // The principal does not count, because another member may have submitted this version.
        let existing = free.filtered(|resource| {
            resource.volume().is_some_and(|other| other.id == id)
                && resource.reservations.last().is_some_and(|last| last.role == reservation.role)
        });
        if !existing.is_empty() {
            *free -= &existing;
            plan.volumes += existing;
            continue;
        }
        if let Some(claim) = claim.filter(|claim| claim.created) {
            return Err(Obstacle::Volume(claim.host.clone()));
        }
        let reserved = Resource { reservations: vec![reservation.clone()], ..Resource::scalar("disk", size) };
        let mut space = Resources::from(reserved.clone());
        if !free.contains(&space) {
            plan.operations.push(operation(ResourceChange::Reserve { resources: space }));
            space = Resource::scalar("disk", size).into();
        }
        if !free.contains(&space) {
            return Err(Obstacle::Resource("disk".to_owned()));
        }
        *free -= &space;
        let volumes = volume_on(reserved, id, principal.clone(), crate::launch::sandbox_path(spec, number));
        plan.volumes += &volumes;
        plan.operations.push(operation(ResourceChange::Create { volumes }));
    }
    Ok(plan)
}

/// Returns a volume on reserved space.
pub(super) fn volume_on(
    space: Resource,
    id: String,
    principal: Option<String>,
    container_path: String,
) -> Resources {
    let volume =
        PersistentVolume { id, shared: false, extra_copies: 0, principal, container_path, read_only: false };
    Resource { disk: Some(Arc::new(Disk { source: None, volume: Some(volume) })), ..space }.into()
}

impl Tables {
    /// Returns the volumes that wait for their destruction. They belong to no job.
    pub(crate) fn released_volumes(&self) -> impl Iterator<Item = (&VolumeKey, &VolumeClaim)> {
        self.volumes.range(VolumeKey::Released(String::new())..)
    }

    /// Records that the volumes of a running task may have data.
    pub(crate) fn note_used_volumes(&mut self, key: &TaskKey) {
        let task = &self.tasks[key];
        let named = named_keys(&self.version(&key.job, task.version).spec);
        for volume in named.into_iter().chain([VolumeKey::of_instance(&key.job, task.position)]) {
            if self.volumes.get(&volume).is_some_and(|claim| !claim.created) {
                self.volumes.edit(&volume).created = true;
            }
        }
    }
}

impl VolumeEditor<'_> {
    pub(crate) fn release_volume(&mut self, key: &VolumeKey) {
        self.release_disk(key);
        let Some(claim) = self.tables.volumes.remove(key) else { return };
        if key.name().is_some() {
            self.effects.push(VolumeEffect::ReconsiderAgents);
        }
        self.effects.push(VolumeEffect::RequestPass);
        self.discard_claim(claim);
    }

    /// Plans the destruction of volumes that belong to no job.
    pub(super) fn discard_claim(&mut self, claim: VolumeClaim) {
        self.effects.push(VolumeEffect::NeedRole(claim.reserver.role.clone()));
        let released = VolumeKey::Released(claim.id.clone());
        self.tables.volumes.insert(released, VolumeClaim { released_at: Some(self.now), ..claim });
    }

    /// Lets an instance choose another agent, after the creation of its volumes was refused.
    pub(crate) fn release_missing_volume(&mut self, key: &VolumeKey) {
        let claim = self.tables.volumes.get(key);
        if claim.is_some_and(|claim| !claim.created && self.view().has_reservation(claim) == Some(false)) {
            self.release_volume(key);
        }
    }

    /// Destroys the released volumes that no task uses, and forgets those that are gone. Nothing confirms the
    /// operations, so they are repeated until the agent lacks the volumes. The claims on absent agents expire
    /// after `retention`, if that is given.
    pub(crate) fn destroy_released_volumes(&mut self, retention: Option<Duration>) {
        let last = self.volumes.destroyed_at;
        if !self.subscription.is_connected() || (last <= self.now && self.now < last + RETRY_INTERVAL) {
            return;
        }
        self.volumes.destroyed_at = self.now;
        let mut gone = Vec::new();
        for (key, claim) in self.tables.released_volumes() {
            let since = claim.released_at.unwrap_or_default();
            let is_gone = match self.view().has_reservation(claim) {
                // The operation that creates the volumes may still be on its way, so their absence proves nothing at first.
                Some(exists) => !exists && self.now >= since + KILL_INTERVAL,
                None => retention.is_some_and(|retention| self.now >= since + retention),
            };
            if is_gone {
                gone.push(key.clone());
            }
            self.effects.extend(self.destruction(claim).map(VolumeEffect::Send));
        }
        for key in gone {
            self.tables.volumes.remove(&key);
        }
    }

    /// Returns the call that destroys the unused volumes of a claim.
    fn destruction(&self, claim: &VolumeClaim) -> Option<Call> {
        let role = claim.reserver.role.clone();
        let free = self.fleet.free_on(&claim.agent_id).filter(|_| self.subscription.has_role(&role))?;
        if self.view().may_be_borrowed(claim) {
            return None;
        }
        let parts =
            free.filtered(|resource| claim_of(resource) == Some(&claim.id) && resource.role() == role);
        let operations: Vec<_> = removal(parts).into_iter().map(operation).collect();
        let offer_ids = vec![DirectOffer::new(claim.agent_id.clone(), role).id()];
        (!operations.is_empty()).then(|| Call::Accept { offer_ids, operations, filters: Filters::default() })
    }
}

impl VolumeView<'_> {
    /// Reports whether the agent of a claim has any part of its volumes, unless that agent is away.
    pub(crate) fn has_reservation(&self, claim: &VolumeClaim) -> Option<bool> {
        let total = &self.fleet.agent(&claim.agent_id)?.info.resources;
        Some(total.iter().any(|resource| claim_of(resource) == Some(&claim.id)))
    }

    /// Returns the addresses of the agents that have the volumes of a service's first instances, by index.
    pub(crate) fn bound_peers(&self, name: &JobId) -> BTreeMap<u32, String> {
        let spec = &self.tables.current(name).spec;
        let mut addresses = BTreeMap::new();
        if spec.kind() != JobKind::Service || !spec.task.has_data() {
            return addresses;
        }
        for index in 0..spec.size().min(MAX_LISTED_PEERS) {
            let Some(claim) = self.tables.volumes.get(&VolumeKey::of_instance(name, index)) else { continue };
            let ip = if let Some(agent) = self.fleet.agent(&claim.agent_id) {
                Some(ip_of(&agent.address))
            } else {
                self.tables
                    .tasks(name)
                    .find(|task| task.agent_id == claim.agent_id)
                    .map(|task| task.ip.clone())
            };
            addresses.insert(index, ip.unwrap_or_else(|| claim.host.clone()));
        }
        addresses
    }
}
