//! Lends the records and the agents to the volumes.

use std::collections::BTreeMap;

use api::job_file::JobId;
use api::volumes::VolumeSummary;
use protocol::{AgentId, TeamName};

use crate::core::Jobs;
use crate::core::store::{DiskClaim, VolumeClaim, VolumeKey};
use crate::core::volumes::{DISK_AGENT, VolumeView};

impl Jobs {
    pub(in crate::core) fn volume_view(&self) -> VolumeView<'_> {
        VolumeView::new(&self.tables, &self.fleet, &self.disks)
    }

    pub(crate) fn named_claim(&self, name: &JobId) -> Option<&VolumeClaim> {
        self.volume_view().named_claim(name)
    }

    /// Returns the volumes of one agent, which need not be registered.
    pub fn volumes_on(&self, id: &AgentId) -> Vec<VolumeSummary> {
        self.volume_view().volumes_on(&self.policy, id)
    }

    /// Returns the disks of a team, including those that wait for their deletion.
    pub(crate) fn disks_of_team(&self, team: &TeamName) -> Vec<&DiskClaim> {
        self.volume_view().disks_of_team(team)
    }

    /// Returns the volumes of each agent that follows `after`. Only the agents that the caller reads are described.
    pub fn volumes_by_agent(&self, after: Option<&AgentId>) -> impl Iterator<Item = Vec<VolumeSummary>> {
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
            .map(|(id, keys)| self.volume_view().describe_volumes(&self.policy, &id, keys))
    }
}
