//! Failed launches. The error does not show whether the job or the agent is at fault, so the job tries other agents.

use std::collections::BTreeMap;

use api::job_file::JobId;
use libactor::Time;
use protocol::AgentId;

use super::LaunchFaults;
use super::pods::DecidingEnd;
use crate::limits::{
    FAULT_MEMORY, LAUNCH_PATIENCE, MAX_TROUBLED_AGENTS, REPEATED_FAILURES, TRIED_AGENTS,
    TRIED_AGENTS_ATTACHED,
};
use crate::store::{Attempt, JobVersion};

/// The failed launches of one template of a job.
#[derive(Debug, Default)]
pub(crate) struct LaunchTrouble {
    template: u64,
    since: Time,
    agents: BTreeMap<AgentId, FailedLaunches>,
    /// The agent of the last successful launch, unless a launch has failed there since.
    working_agent: Option<AgentId>,
    /// Agents that the job does not use, even if it must wait for another one.
    barred: Vec<AgentId>,
}

/// The failed launches of a job on one agent, since its last successful one there.
#[derive(Clone, Debug, Default)]
pub(crate) struct FailedLaunches {
    count: u32,
    /// The part of `count` that no later success on another agent has followed.
    pub(crate) unproven: u32,
    last_at: Time,
    pub(crate) message: String,
}

impl LaunchFaults {
    pub(crate) fn note_failed_launch(
        &mut self,
        now: Time,
        name: &JobId,
        task: &Attempt,
        verdict: &DecidingEnd,
    ) {
        let trouble = self.troubles.entry(name.clone()).or_default();
        if trouble.template != task.template {
            *trouble = LaunchTrouble { template: task.template, since: now, ..LaunchTrouble::default() };
        }
        trouble.working_agent.take_if(|id| *id == task.agent_id);
        if trouble.agents.len() < MAX_TROUBLED_AGENTS || trouble.agents.contains_key(&task.agent_id) {
            let failed = trouble.agents.entry(task.agent_id.clone()).or_default();
            failed.count = failed.count.saturating_add(1);
            failed.unproven = failed.unproven.saturating_add(1);
            failed.last_at = now;
            failed.message.clone_from(&verdict.message);
        }
    }

    /// Returns the agents that a job does not use. The job need not exist.
    pub(crate) fn barred_agents(&self, name: &JobId) -> &[AgentId] {
        self.troubles.get(name).map_or(&[], |trouble| &trouble.barred)
    }

    pub(crate) fn troubled_agents(&self, name: &JobId) -> impl Iterator<Item = &AgentId> {
        self.troubles.get(name).into_iter().flat_map(|trouble| trouble.agents.keys())
    }

    pub(crate) fn expire_troubles(&mut self, now: Time) {
        self.troubles.retain(|_, trouble| {
            trouble.agents.retain(|_, failed| now < failed.last_at + FAULT_MEMORY);
            !trouble.agents.is_empty()
        });
    }

    /// Reports whether a job with a failed launch may still start. `fits_without` tests the agents that it has not tried.
    pub(crate) fn may_launch_again(
        &self,
        current: &JobVersion,
        now: Time,
        fits_without: impl FnOnce(Vec<AgentId>) -> bool,
    ) -> bool {
        let Some(trouble) = self.troubles.get(&current.spec.name) else { return true };
        let is_patient = current.lease.is_none() && now < trouble.since + LAUNCH_PATIENCE;
        if is_patient {
            return true;
        }
        let max_tried = if current.lease.is_some() { TRIED_AGENTS_ATTACHED } else { TRIED_AGENTS };
        let is_promising = trouble.working_agent.is_some() || trouble.agents.len() < max_tried;
        is_promising && fits_without(trouble.agents.keys().cloned().collect())
    }

    /// Discards the failed launches of a job if a task now runs where one has failed, and reports that. The cause may have
    /// been the same on all agents, such as the outage of a registry.
    pub(crate) fn end_passed_trouble(&mut self, name: &JobId, task: &Attempt) -> bool {
        let trouble = self.troubles.get(name).filter(|one| one.template == task.template);
        trouble.is_some_and(|one| one.agents.contains_key(&task.agent_id))
            && self.troubles.remove(name).is_some()
    }

    /// Records that a task runs. Its job can be launched, so the job's failed launches are evidence against their agents.
    pub(crate) fn take_evidence(
        &mut self,
        name: &JobId,
        task: &Attempt,
    ) -> BTreeMap<AgentId, FailedLaunches> {
        let mut evidence = BTreeMap::new();
        if let Some(trouble) = self.troubles.get_mut(name).filter(|one| one.template == task.template) {
            trouble.working_agent = Some(task.agent_id.clone());
            for (id, failed) in trouble.agents.iter_mut().filter(|(_, failed)| failed.unproven > 0) {
                evidence.insert(id.clone(), failed.clone());
                failed.unproven = 0;
            }
        }
        evidence
    }

    /// Returns the agents on which the launches of a job keep failing.
    pub(crate) fn failing_agents(&self, name: &JobId) -> Vec<AgentId> {
        let tried = self.troubles.get(name).into_iter().flat_map(|trouble| &trouble.agents);
        tried.filter(|(_, failed)| failed.count >= REPEATED_FAILURES).map(|(id, _)| id.clone()).collect()
    }

    pub(crate) fn bar(&mut self, name: &JobId, agents: Vec<AgentId>) {
        if let Some(trouble) = self.troubles.get_mut(name) {
            trouble.barred = agents;
        }
    }

    /// Lets all jobs try an agent again. Returns the jobs that have avoided it.
    pub(crate) fn unbar_agent(&mut self, id: &AgentId) -> Vec<JobId> {
        self.troubles
            .iter_mut()
            .filter_map(|(name, trouble)| trouble.agents.remove(id).map(|_| name.clone()))
            .collect()
    }

    pub(crate) fn troubled_jobs(&self) -> impl Iterator<Item = &JobId> {
        self.troubles.keys()
    }

    pub(crate) fn remove_job(&mut self, name: &JobId) {
        self.troubles.remove(name);
    }
}
