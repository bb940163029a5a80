//! Volumes on agents that have left. The master tells frameworks the fate of an agent only in the states of its tasks,
//! and a drained agent has none. So the scheduler reconciles a task that does not exist.

use std::collections::BTreeSet;

use api::job_file::JobId;
use protocol::messages::ReconcileTask;
use protocol::{AgentId, Source, TaskState, TaskStatus};

use super::named::named_keys;
use super::{VolumeEditor, VolumeEffect, VolumeMemory, VolumeView};
use crate::answers::Refusal;
use crate::store::VolumeKey;

/// The ID of that task. Those of real tasks contain a dot.
const PROBE_ID: &str = "agent-probe";

impl VolumeView<'_> {
    fn absent_volume_agents(&self) -> BTreeSet<AgentId> {
        let agents = self.tables.volumes.values().map(|claim| &claim.agent_id);
        agents.filter(|id| self.fleet.agent(id).is_none()).cloned().collect()
    }

    /// Returns the questions about the agents with volumes that are not registered, or else about one that has just been `lost`.
    pub(crate) fn agent_probes(&self, lost: Option<&AgentId>) -> Vec<ReconcileTask> {
        let agents = match lost {
            Some(id) if self.tables.volumes.keys_on(id).is_empty() => BTreeSet::new(),
            Some(id) => BTreeSet::from([id.clone()]),
            None => self.absent_volume_agents(),
        };
        agents.into_iter().map(|id| ReconcileTask { task_id: PROBE_ID.into(), agent_id: Some(id) }).collect()
    }

    /// Returns the volumes of a job on absent agents, if there are any, and no task may still use them.
    pub(crate) fn lost_volumes(
        &self,
        memory: &VolumeMemory,
        name: &JobId,
    ) -> Result<Vec<VolumeKey>, Refusal> {
        let is_absent = |id: &AgentId| memory.absent_agents.contains(id) && self.fleet.agent(id).is_none();
        let mut runs = self.tables.active_runs(name);
        for volume in self.tables.current(name).spec.named_volumes() {
            for job in self.volume_users(&volume) {
                runs.extend(self.tables.active_runs(&job));
                runs.push(job);
            }
        }
        if let Some(task) = runs
            .iter()
            .chain([name])
            .flat_map(|job| self.tables.tasks(job))
            .find(|task| is_absent(&task.agent_id))
        {
            return Err(Refusal::Conflict(format!(
                "{} may still run on {}; turn that host off, and run 'meseta host gone {}'",
                task.id, task.host, task.agent_id
            )));
        }
        let mut lost = named_keys(&self.tables.current(name).spec);
        lost.retain(|key| self.tables.volumes.get(key).is_some_and(|claim| is_absent(&claim.agent_id)));
        lost.extend(self.tables.volumes.keys_of_where(name, |claim| is_absent(&claim.agent_id)));
        if lost.is_empty() {
            return Err(Refusal::Conflict(format!(
                "'{name}' has no volume on a removed or unreachable host"
            )));
        }
        Ok(lost)
    }
}

impl VolumeEditor<'_> {
    /// Handles the answer to a probe, and ignores other updates.
    pub(crate) fn read_probe(&mut self, status: &TaskStatus) {
        let is_probe = status.task_id.as_str() == PROBE_ID && status.source == Source::Master;
        let Some(id) = status.agent_id.as_ref().filter(|_| is_probe) else { return };
        if matches!(status.state, TaskState::Unreachable | TaskState::Unknown | TaskState::GoneByOperator) {
            self.note_absence(id);
        }
    }

    /// Records that an agent has left. Its claims remain even if it is gone, because only their teams may give up data.
    pub(crate) fn note_absence(&mut self, id: &AgentId) {
        self.volumes.absent_agents.insert(id.clone());
    }

    pub(crate) fn report_lost_volume(&mut self, key: &VolumeKey) {
        if let VolumeKey::Named(name) = key {
            for job in self.view().volume_users(name) {
                let event = format!("has lost the volume '{name}' with its host");
                self.effects.push(VolumeEffect::Report(job.clone(), event));
                self.effects.push(VolumeEffect::Review(job));
            }
            self.effects.push(VolumeEffect::ReconsiderAgents);
        }
        if let VolumeKey::Instance { job, position } = key
            && let Some(claim) = self.tables.volumes.get(key)
            && self.tables.jobs.contains_key(job)
        {
            let event = format!("has lost the volumes of instance {position} with the host {}", claim.host);
            self.effects.push(VolumeEffect::Report(job.clone(), event));
            self.effects.push(VolumeEffect::Review(job.clone()));
        }
    }

    pub(crate) fn sweep_absent_agents(&mut self) {
        self.volumes.absent_agents = &self.volumes.absent_agents & &self.view().absent_volume_agents();
    }
}
