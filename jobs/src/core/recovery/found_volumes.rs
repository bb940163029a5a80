//! Volumes without a record. Their reservations name their job and instance.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use protocol::{AgentId, Resource};

use super::RecoveryView;
use super::evidence::Stray;
use super::findings::is_storable;
use crate::core::store::{RecordKey, Reserver, VolumeClaim, VolumeKey};
use crate::core::volumes::{claim_of, named_keys};

/// The volumes of an instance, or only their reservation.
pub(super) struct FoundVolume {
    /// Absent if the reservation has a tag with an invalid key.
    pub(super) key: Option<VolumeKey>,
    pub(super) claim: VolumeClaim,
}

impl FoundVolume {
    pub(crate) fn job(&self) -> Option<&JobId> {
        if let Some(VolumeKey::Instance { job, .. }) = &self.key { Some(job) } else { None }
    }
}

/// The volumes of one job that have no record.
#[derive(Default)]
pub(in crate::core) struct VolumeFindings {
    pub(crate) adoptable: BTreeMap<VolumeKey, VolumeClaim>,
    /// The reason why an instance would start without its data.
    pub(crate) problem: Option<String>,
}

impl RecoveryView<'_> {
    fn read_volume(&self, agent_id: &AgentId, resource: &Resource) -> Option<FoundVolume> {
        let tag = resource.volume_tag().filter(|tag| is_storable(&tag.claim_id))?;
        let reservation =
            resource.reservations.last().filter(|last| last.principal.as_deref().is_none_or(is_storable))?;
        let claim = VolumeClaim {
            id: tag.claim_id.clone(),
            agent_id: agent_id.clone(),
            host: self.fleet.agent(agent_id)?.info.hostname.clone(),
            reserver: Reserver { principal: reservation.principal.clone(), role: reservation.role.clone() },
            created: resource.volume().is_some(),
            released_at: None,
        };
        Some(FoundVolume { key: VolumeKey::parse(&tag.key), claim })
    }

    pub(super) fn found_volumes(&self) -> Vec<FoundVolume> {
        let recorded: BTreeSet<&str> = self.tables.volumes.values().map(|claim| claim.id.as_str()).collect();
        let mut found: BTreeMap<_, FoundVolume> = BTreeMap::new();
        for (agent_id, agent) in &self.memory.agents {
            let resources = agent.capacity.info.resources.iter();
            let unknown =
                resources.filter(|resource| claim_of(resource).is_some_and(|id| !recorded.contains(id)));
            for volume in unknown.filter_map(|resource| self.read_volume(agent_id, resource)) {
                let has_data = volume.claim.created;
                let place = (agent_id, volume.claim.id.clone(), volume.claim.reserver.role.clone());
                found.entry(place).or_insert(volume).claim.created |= has_data;
            }
        }
        found.into_values().collect()
    }

    /// Finds the volumes of a job that no running task points to. `is_reviewed`: an operator sees the result.
    pub(in crate::core) fn volume_findings(
        &self,
        name: &JobId,
        adoptable: &[Stray],
        is_reviewed: bool,
    ) -> VolumeFindings {
        let mut findings = VolumeFindings::default();
        let spec = &self.tables.current(name).spec;
        let named = named_keys(spec);
        if (!spec.task.has_data() && named.is_empty()) || name.is_run() || self.tables.jobs[name].purge {
            return findings;
        }
        let is_own = |volume: &FoundVolume| {
            (spec.task.has_data() && volume.job() == Some(name))
                || volume.key.as_ref().is_some_and(|key| named.contains(key))
        };
        let mut ambiguous = Vec::new();
        for FoundVolume { key, claim } in self.found_volumes().into_iter().filter(is_own) {
            let Some(key) = key else { continue };
            let role = &claim.reserver.role;
            // Any framework can choose the tag of a reservation, but only in the roles of its team.
            let is_genuine = *role == spec.role() || self.policy.directory.team_of_role(role) == name.team();
            let has_other = self
                .tables
                .volumes
                .get(&key)
                .is_some_and(|own| self.volumes.has_reservation(own) != Some(false))
                || adoptable
                    .iter()
                    .any(|stray| VolumeKey::of_instance(name, stray.task.origin.position) == key);
            if !is_genuine || has_other || !(is_reviewed || self.could_run_on(spec, &claim.agent_id)) {
                continue;
            }
            let id = claim.id.clone();
            if *role != spec.role() {
                findings.problem =
                    Some(format!("has its volume {id} in the role '{role}'; submit it with that role"));
            } else if let Some(other) = findings.adoptable.insert(key.clone(), claim) {
                findings.problem = Some(format!(
                    "has the volumes {id} and {} for one instance; remove one with 'meseta volume rm', and submit it again",
                    other.id
                ));
                ambiguous.push(key);
            }
        }
        findings.adoptable.retain(|key, _| !ambiguous.contains(key));
        findings
    }

    /// Returns the volumes that a stray uses, unless a job has them.
    pub(in crate::core) fn claim_of_stray(&self, key: &VolumeKey, stray: &Stray) -> Option<VolumeClaim> {
        let mut used =
            stray.task.resources.iter().filter_map(|resource| self.read_volume(&stray.agent_id, resource));
        let own = used.find(|volume| volume.key.as_ref().is_none_or(|named| named == key))?;
        let is_unclaimed = self.tables.volumes.values().all(|claim| claim.id != own.claim.id);
        is_unclaimed.then_some(VolumeClaim { created: true, ..own.claim })
    }
}
