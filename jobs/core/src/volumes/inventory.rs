//! The list of all volumes: those that agents report, joined with the claims of jobs.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{JobId, JobSpec};
use api::volumes::{VolumeAddress, VolumeState, VolumeSummary, to_bytes};
use protocol::{AgentId, Role};

use super::VolumeView;
use super::disks::DISK_AGENT;
use super::persistent::{claim_of, volume_id};
use crate::store::{VolumeClaim, VolumeKey};

pub(super) fn address(agent_id: &AgentId, role: Role, volume_id: String) -> VolumeAddress {
    VolumeAddress { agent_id: agent_id.clone(), role, volume_id }
}

impl VolumeView<'_> {
    /// Reports whether a new version raises the size of a volume above the size that an instance has.
    pub(crate) fn exceeds_volumes(&self, old: &JobSpec, new: &JobSpec) -> bool {
        let mut sizes = old.task.persistent_volumes().zip(new.task.persistent_volumes()).enumerate();
        sizes.any(|(number, ((_, before), (_, wanted)))| {
            let is_smaller = |claim: &VolumeClaim| {
                let id = volume_id(&claim.id, number);
                self.fleet
                    .agent(&claim.agent_id)
                    .is_none_or(|agent| agent.info.resources.volume_size(&claim.reserver.role, &id) < wanted)
            };
            wanted > before && self.tables.volumes.of(&new.name).any(|(_, claim)| is_smaller(claim))
        })
    }

    /// Returns the volumes of one agent, which need not be registered.
    pub fn volumes_on(&self, id: &AgentId) -> Vec<VolumeSummary> {
        self.describe_volumes(id, self.tables.volumes.keys_on(id).iter().collect())
    }

    fn describe_volumes(&self, agent_id: &AgentId, claims: Vec<&VolumeKey>) -> Vec<VolumeSummary> {
        if agent_id.as_str() == DISK_AGENT {
            return self.describe_disks();
        }
        let mut volumes = self.reported_volumes(agent_id);
        for key in claims {
            if let VolumeKey::Instance { job, position } = key {
                self.add_claimed_volumes(job, *position, &self.tables.volumes[key], &mut volumes);
            } else if let VolumeKey::Named(name) = key {
                self.add_named_volume(name, &self.tables.volumes[key], &mut volumes);
            }
        }
        for key in self.fleet.tasks_on(agent_id) {
            let task = &self.tables.tasks[key];
            let spec = &self.tables.version(&key.job, task.version).spec;
            let own =
                task.special_resources.iter().flatten().filter_map(|one| Some(one.volume()?.id.clone()));
            let borrowed = self.borrow_on(spec, agent_id).unwrap_or_default().into_iter().map(|one| one.id);
            let named = self.borrow_named_volumes(spec).into_iter().map(|one| one.id);
            for id in own.chain(borrowed).chain(named) {
                if let Some(volume) = volumes.get_mut(&address(agent_id, spec.role(), id)) {
                    volume.used_by.push(key.job.clone());
                }
            }
        }
        let is_connected = self.fleet.is_connected(agent_id);
        for volume in volumes.values_mut() {
            volume.used_by = BTreeSet::from_iter(volume.used_by.drain(..)).into_iter().collect();
            if !is_connected {
                volume.state = VolumeState::Unreachable;
            } else if volume.state == VolumeState::Idle && !volume.used_by.is_empty() {
                volume.state = VolumeState::InUse;
            }
        }
        volumes.into_values().collect()
    }

    /// Describes the volumes among the resources of an agent, as if no job claimed them.
    fn reported_volumes(&self, agent_id: &AgentId) -> BTreeMap<VolumeAddress, VolumeSummary> {
        let mut volumes = BTreeMap::new();
        let Some((agent, free)) = self.fleet.agent(agent_id).zip(self.fleet.free_on(agent_id)) else {
            return volumes;
        };
        for resource in agent.info.resources.iter() {
            let Some(volume) = resource.volume() else { continue };
            let role = resource.role();
            let released = claim_of(resource)
                .and_then(|id| self.tables.volumes.get(&VolumeKey::Released(id.to_owned())));
            let state =
                if released.is_some_and(|claim| claim.agent_id == *agent_id && claim.reserver.role == role) {
                    VolumeState::Removing
                } else if free.find_volume(&role, &volume.id).is_some() {
                    VolumeState::Unclaimed
                } else {
                    VolumeState::InUse
                };
            let summary = VolumeSummary {
                size_bytes: to_bytes(agent.info.resources.volume_size(&role, &volume.id)),
                path: volume.container_path.clone(),
                creator: volume.principal.clone(),
                unlimited: resource.is_unlimited_volume(),
                ..self.new_summary(address(agent_id, role, volume.id.clone()), &agent.info.hostname, state)
            };
            volumes.insert(summary.address.clone(), summary);
        }
        volumes
    }

    fn add_claimed_volumes(
        &self,
        job: &JobId,
        position: u32,
        claim: &VolumeClaim,
        volumes: &mut BTreeMap<VolumeAddress, VolumeSummary>,
    ) {
        let Some(version) = self.tables.find_current(job) else { return };
        for (number, (spec, size)) in version.spec.task.persistent_volumes().enumerate() {
            let address = address(&claim.agent_id, claim.reserver.role.clone(), volume_id(&claim.id, number));
            if !claim.created
                && self.fleet.agent(&claim.agent_id).is_some()
                && !volumes.contains_key(&address)
            {
                continue;
            }
            let volume = volumes.entry(address.clone()).or_insert_with(|| VolumeSummary {
                size_bytes: to_bytes(size),
                creator: claim.reserver.principal.clone(),
                ..self.new_summary(address, &claim.host, VolumeState::Missing)
            });
            volume.job = Some(job.clone());
            volume.instance = Some(position);
            volume.backed_up_at = claim.backups.get(&number).and_then(|record| record.succeeded_at);
            volume.path.clone_from(&spec.path);
            if volume.state == VolumeState::Unclaimed {
                volume.state = VolumeState::Idle;
            }
        }
    }

    fn add_named_volume(
        &self,
        name: &JobId,
        claim: &VolumeClaim,
        volumes: &mut BTreeMap<VolumeAddress, VolumeSummary>,
    ) {
        let address = address(&claim.agent_id, claim.reserver.role.clone(), volume_id(&claim.id, 0));
        let volume = volumes.entry(address.clone()).or_insert_with(|| VolumeSummary {
            creator: claim.reserver.principal.clone(),
            ..self.new_summary(address, &claim.host, VolumeState::Missing)
        });
        volume.name = Some(name.clone());
        volume.backed_up_at = claim.backups.get(&0).and_then(|record| record.succeeded_at);
        // Each job chooses its own path.
        volume.path.clear();
        if volume.state == VolumeState::Unclaimed {
            volume.state = VolumeState::Idle;
        }
    }

    pub(super) fn new_summary(
        &self,
        address: VolumeAddress,
        host: &str,
        state: VolumeState,
    ) -> VolumeSummary {
        VolumeSummary {
            team: self.policy.directory.team_of_role(&address.role),
            agent_address: self.fleet.agent(&address.agent_id).map(|agent| agent.address.clone()),
            address,
            host: host.to_owned(),
            state,
            size_bytes: 0,
            job: None,
            instance: None,
            path: String::new(),
            creator: None,
            used_by: Vec::new(),
            profile: None,
            name: None,
            unlimited: false,
            backed_up_at: None,
        }
    }

    /// Returns the volumes of each agent that follows `after`. Only the agents that the caller reads are described.
    pub fn volumes_by_agent(self, after: Option<&AgentId>) -> impl Iterator<Item = Vec<VolumeSummary>> {
        let mut claims: BTreeMap<AgentId, Vec<&VolumeKey>> =
            self.fleet.agents_with_reservations().map(|id| (id.clone(), Vec::new())).collect();
        if !self.tables.disks.is_empty() {
            claims.insert(DISK_AGENT.into(), Vec::new());
        }
        for (key, claim) in self.tables.volumes.iter() {
            claims.entry(claim.agent_id.clone()).or_default().push(key);
        }
        claims
            .into_iter()
            .filter(move |(id, _)| Some(id) > after)
            .map(move |(id, keys)| self.describe_volumes(&id, keys))
    }
}
