//! Rebuilds the claims of disks that were created, replaced or moved after a restored state.

use api::job_file::{DiskSpec, JobId};
use protocol::recovery::{DiskOrigin, TaskOrigin};
use protocol::{AgentId, TaskId, stable_hash};

use crate::answers::Refusal;
use crate::store::{DiskClaim, VolumeKey};
use crate::volumes::{VolumeEditor, VolumeEffect};

/// The disk that a task has had, according to its agent.
pub(crate) struct ReportedDisk {
    pub(crate) position: u32,
    pub(crate) agent_id: AgentId,
    pub(crate) origin: DiskOrigin,
}

impl ReportedDisk {
    pub(crate) fn of(agent_id: &AgentId, task: &TaskOrigin) -> Option<Self> {
        Some(Self { position: task.position, agent_id: agent_id.clone(), origin: task.grants.disk? })
    }
}

/// The reason why an instance cannot get its disk back, as the rest of a sentence about its job.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DiskAdoptionError {
    #[error(
        "has had the disk {0} with another profile; remove the job, and submit it with that profile, or under another name for an empty disk"
    )]
    OtherProfile(String),
    #[error("cannot adopt its disk {0}: {1}; submit the job again when that is solved")]
    Refused(String, Refusal),
}

impl VolumeEditor<'_> {
    /// Records that an instance has a disk, unless it has released that disk. `holder` is the task that still uses it.
    /// The repeated creation returns the existing disk.
    pub(crate) fn adopt_disk(
        &mut self,
        name: &JobId,
        reported: &ReportedDisk,
        holder: Option<TaskId>,
    ) -> Result<(), DiskAdoptionError> {
        let ReportedDisk { position, origin, .. } = *reported;
        let version = self.tables.current(name).clone();
        let Some(disk) = version.spec.task.disk() else { return Ok(()) };
        let owner = name.parent().unwrap_or_else(|| name.clone());
        if !self.tables.jobs.contains_key(&owner) {
            return Ok(());
        }
        let site = self.view().profile_of(&version.spec).zip(self.fleet.agent(&reported.agent_id));
        let zone = site.map(|(profile, agent)| profile.zone_of(&agent.info)).unwrap_or_default();
        let node = site.and_then(|(profile, agent)| profile.node_of(&agent.info));
        let claim = DiskClaim::unconfirmed(&version, position, origin, &zone);
        let is_outdated = holder.is_none() && self.tables.disk_releases.contains_key(&stable_hash(&claim.id));
        if is_outdated || self.tables.disks.contains_key(&VolumeKey::Released(claim.id.clone())) {
            return Ok(());
        }
        let key = VolumeKey::of_instance(name, position);
        let recorded = self.tables.disks.get(&key);
        if recorded.is_none_or(|recorded| recorded.id != claim.id) {
            if origin.profile != stable_hash(disk.profile) {
                return Err(DiskAdoptionError::OtherProfile(claim.id));
            }
            // The reports of an agent must not take a team beyond its quota.
            let count = recorded.is_none_or(|recorded| recorded.size_bytes < origin.size_bytes).into();
            let disk = DiskSpec { size_bytes: origin.size_bytes, ..disk };
            if let Err(refusal) = self.view().check_new_disks(&claim.team, disk, count) {
                return Err(DiskAdoptionError::Refused(claim.id, refusal));
            }
            let replaced = recorded.map(|old| format!(" in place of {}", old.id)).unwrap_or_default();
            let event = format!("adopted the disk {} with its former size{replaced}", claim.id);
            if origin.generation > 0 {
                self.tables.jobs.edit(&owner).disk_generations.insert(position, origin.generation);
            }
            self.effects.push(VolumeEffect::Report(owner, event));
            self.tables.disks.insert(key.clone(), claim);
        }
        let claim = self.tables.disks.edit(&key);
        claim.node = node.or(claim.node.take());
        claim.task_id = holder;
        Ok(())
    }
}
