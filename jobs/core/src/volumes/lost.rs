//! Volumes on agents that have left. The master tells frameworks the fate of an agent only in the states of its tasks,
//! and a drained agent has none. So the scheduler reconciles a task that does not exist.
//!
//! A host that joins again after the removal of its agent has a new agent ID, but still has its volumes. Their claims then
//! pass to the new agent.
//!
//! A claim passes to the new agent if all of these hold:
//!
//! - The master reports the old agent as unknown or gone, and the end of each of its tasks is recorded. An
//!   unreachable agent may still run the instance.
//! - Exactly one agent with the claim's host name has volumes with the claim's ID and role. Moves, restores and
//!   replacements create new IDs, so their leftovers never match.
//! - The claim is neither released nor being replaced, and the cluster is not on hold after a recovery.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use protocol::messages::ReconcileTask;
use protocol::{AgentId, Resource, Source, TaskState, TaskStatus};

use super::named::named_keys;
use super::persistent::claim_of;
use super::{VolumeEditor, VolumeEffect, VolumeMemory, VolumeView};
use crate::answers::Refusal;
use crate::fleet::Host;
use crate::store::{VolumeClaim, VolumeKey};

/// The ID of that task. Those of real tasks contain a dot.
const PROBE_ID: &str = "agent-probe";

/// The master's report about an agent that is not registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Absence {
    /// The agent may return with its ID and its tasks.
    Unreachable,
    /// The agent was shut down, replaced or marked gone.
    Removed,
}

/// Reports whether an agent has the volumes of a claim. A move, a restore and the replacement of a lost volume all create
/// claims with new IDs, so the copies that they leave behind never match.
fn has_volumes(host: &Host, claim: &VolumeClaim) -> bool {
    let matches = |resource: &Resource| {
        claim_of(resource) == Some(claim.id.as_str())
            && resource.role() == claim.reserver.role
            && (resource.volume().is_some() || !claim.created)
    };
    host.info().resources.iter().any(matches)
}

impl VolumeView<'_> {
    /// Returns the claims on removed agents, each with the new agent that has its volumes.
    fn returned_volumes(&self, memory: &VolumeMemory) -> Vec<(VolumeKey, AgentId)> {
        let mut returned = Vec::new();
        if memory.absent_agents.is_empty() {
            return returned;
        }
        // A copy of the work directory on another host has the same IDs, but may have outdated files.
        let mut by_name: BTreeMap<&str, Vec<&Host>> = BTreeMap::new();
        for host in self.fleet.all().filter(|host| !host.is_plain) {
            by_name.entry(host.info().hostname.as_str()).or_default().push(host);
        }
        for (old, absence) in &memory.absent_agents {
            if *absence != Absence::Removed || self.fleet.agent(old).is_some() {
                continue;
            }
            let mut found = Vec::new();
            for key in self.tables.volumes.keys_on(old) {
                let claim = &self.tables.volumes[&key];
                let is_needed = match &key {
                    VolumeKey::Instance { job, .. } => !self.tables.is_frozen(job),
                    VolumeKey::Named(_) => true,
                    VolumeKey::Released(_) => false,
                };
                let agents = by_name.get(claim.host.as_str()).into_iter().flatten();
                let mut holders = agents.filter(|host| has_volumes(host, claim));
                if is_needed
                    && !claim.is_being_replaced
                    && let Some(holder) = holders.next()
                    && holders.next().is_none()
                {
                    found.push((key, holder.id.clone()));
                }
            }
            if !found.is_empty() && !self.may_have_tasks(old) {
                returned.extend(found);
            }
        }
        returned
    }

    /// Reports whether the end of any task on an agent is unconfirmed.
    fn may_have_tasks(&self, id: &AgentId) -> bool {
        !self.tables.abandoned.keys_on(id).is_empty()
            || self.tables.tasks.values().any(|task| task.agent_id == *id)
    }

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
        let is_absent =
            |id: &AgentId| memory.absent_agents.contains_key(id) && self.fleet.agent(id).is_none();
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
    /// Handles the answer to a probe, and ignores other updates. Returns whether the update reports a removed agent.
    pub(crate) fn read_probe(&mut self, status: &TaskStatus) -> bool {
        let is_probe = status.task_id.as_str() == PROBE_ID && status.source == Source::Master;
        let Some(id) = status.agent_id.as_ref().filter(|_| is_probe) else { return false };
        let is_removed = matches!(status.state, TaskState::Unknown | TaskState::GoneByOperator);
        if is_removed {
            self.note_removal(id);
        } else if status.state == TaskState::Unreachable {
            self.volumes.absent_agents.insert(id.clone(), Absence::Unreachable);
        }
        is_removed
    }

    /// Records that an agent has left for good. Its claims remain, because only their teams may give up data.
    pub(crate) fn note_removal(&mut self, id: &AgentId) {
        self.volumes.absent_agents.insert(id.clone(), Absence::Removed);
    }

    /// Passes the claims on removed agents to the new agents that have their volumes.
    pub(crate) fn reclaim_returned_volumes(&mut self) {
        for (key, agent_id) in self.view().returned_volumes(self.volumes) {
            let jobs = match &key {
                VolumeKey::Instance { job, .. } => vec![job.clone()],
                VolumeKey::Named(name) => self.view().volume_users(name),
                VolumeKey::Released(_) => Vec::new(),
            };
            let claim = VolumeClaim { agent_id, ..self.tables.volumes[&key].clone() };
            let event = format!("has found the volume {} again on the new agent of {}", claim.id, claim.host);
            self.tables.volumes.insert(key, claim);
            for job in jobs {
                if self.tables.jobs.contains_key(&job) && !self.tables.is_frozen(&job) {
                    self.effects.push(VolumeEffect::Report(job.clone(), event.clone()));
                    self.effects.push(VolumeEffect::Review(job));
                }
            }
            self.effects.push(VolumeEffect::ReconsiderAgents);
        }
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
        let absent = self.view().absent_volume_agents();
        self.volumes.absent_agents.retain(|id, _| absent.contains(id));
    }
}
