//! Network disks in the list of volumes, and their removal.

use api::volumes::{VolumeState, VolumeSummary};
use protocol::stable_hash;

use crate::limits::MAX_DISK_RELEASES;
use crate::store::{DiskClaim, Tables, VolumeKey};
use crate::volumes::inventory::address;
use crate::volumes::{VolumeEditor, VolumeEffect, VolumeView};

/// Replaces the agent in the address of a disk, which must not change when the disk moves.
pub(crate) const DISK_AGENT: &str = "csi";

impl VolumeEditor<'_> {
    /// Deletes the disk of an instance as soon as no task uses it.
    pub(crate) fn release_disk(&mut self, key: &VolumeKey) {
        let Some(disk) = self.tables.disks.remove(key) else { return };
        if let VolumeKey::Instance { job, position } = key
            && self.tables.jobs.contains_key(job)
        {
            // A restored backup may repeat this deletion, so the next disk needs another name.
            let generation = self.tables.jobs.edit(job).disk_generations.entry(*position).or_default();
            *generation = generation.wrapping_add(1);
        }
        if let Some(launch) = self.volumes.disks.launches.get_mut(key) {
            launch.publish_context = None;
        }
        let releases = &mut self.tables.disk_releases;
        releases.insert(stable_hash(&disk.id), self.now);
        if releases.len() > MAX_DISK_RELEASES
            && let Some(oldest) = releases.iter().min_by_key(|(_, at)| **at).map(|(hash, _)| *hash)
        {
            releases.remove(&oldest);
        }
        let released = VolumeKey::Released(disk.id.clone());
        self.volumes.disks.due.extend([key.clone(), released.clone()]);
        self.tables.disks.insert(released, disk);
        self.effects.push(VolumeEffect::ReconsiderAgents);
    }
}

impl Tables {
    /// Completes the releases whose write was interrupted between the new record and the removal of the old one.
    pub(crate) fn finish_disk_releases(&mut self) {
        let disks = &mut self.disks;
        for key in disks.keys_where(|disk| disks.contains_key(&VolumeKey::Released(disk.id.clone()))) {
            if matches!(key, VolumeKey::Instance { .. }) {
                disks.remove(&key);
            }
        }
    }
}

impl VolumeView<'_> {
    pub(crate) fn describe_disks(&self) -> Vec<VolumeSummary> {
        self.tables.disks.iter().map(|(key, disk)| self.describe_disk(key, disk)).collect()
    }

    fn describe_disk(&self, key: &VolumeKey, disk: &DiskClaim) -> VolumeSummary {
        let holder = self.holder_of(disk);
        let address = address(&DISK_AGENT.into(), disk.reserver.role.clone(), disk.id.clone());
        let host = disk.node.as_ref().map_or("-", |node| &node.host);
        let mut summary = VolumeSummary {
            team: disk.team.clone(),
            agent_address: None,
            size_bytes: disk.size_bytes,
            creator: disk.reserver.principal.clone(),
            used_by: Vec::from_iter(holder.map(|task| task.job.clone())),
            profile: Some(disk.profile.clone()),
            ..self.new_summary(address, host, VolumeState::Removing)
        };
        if let VolumeKey::Instance { job, position } = key {
            let spec = self.tables.find_current(job).and_then(|version| version.spec.task.disk());
            summary.job = self.tables.jobs.contains_key(job).then(|| job.clone());
            summary.instance = Some(*position);
            summary.path = spec.map(|spec| spec.path.to_owned()).unwrap_or_default();
            summary.state = match holder {
                Some(task) if self.tables.tasks[task].unreachable_since.is_some() => VolumeState::Unreachable,
                Some(_) => VolumeState::InUse,
                None => VolumeState::Idle,
            };
        }
        summary
    }
}
