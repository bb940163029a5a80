//! Failed launches. The error does not show whether the job or the agent is at fault, so the job tries other agents.

use std::collections::BTreeMap;

use api::job_file::{JobId, JobKind};
use libactor::Time;
use protocol::{AgentId, Reason, TaskState};

use crate::core::pods::DecidingEnd;
use crate::core::records::FaultSign;
use crate::core::{Instance, Jobs};
use crate::limits::{
    FAULT_MEMORY, LAUNCH_PATIENCE, MAX_EXCUSED_FAULTS, MAX_TROUBLED_AGENTS, REPEATED_FAILURES, TRIED_AGENTS,
    TRIED_AGENTS_ATTACHED,
};

/// The failed launches of one template of a job.
#[derive(Debug, Default)]
pub(super) struct LaunchTrouble {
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
pub(super) struct FailedLaunches {
    count: u32,
    /// The part of `count` that no later success on another agent has followed.
    pub(super) unproven: u32,
    last_at: Time,
    pub(super) message: String,
}

impl Instance {
    /// Reports whether the agent has tried to start an ended task, and has failed.
    fn has_launch_error(&self, verdict: &DecidingEnd) -> bool {
        use Reason::{
            CommandExecutorFailed, ContainerLaunchFailed, ExecutorRegistrationTimeout, ExecutorTerminated,
        };
        self.started_at.is_none()
            && verdict.state == TaskState::Failed
            && matches!(
                verdict.reason,
                Some(
                    ContainerLaunchFailed
                        | ExecutorRegistrationTimeout
                        | CommandExecutorFailed
                        | ExecutorTerminated
                )
            )
    }

    /// Reports whether no command of an ended task can have run.
    pub(in crate::core) fn has_never_run(&self) -> bool {
        let lacks_container =
            matches!(self.reason, Some(Reason::ContainerLaunchFailed | Reason::ExecutorRegistrationTimeout));
        self.was_never_delivered()
            || (lacks_container && self.started_at.is_none() && self.sidecars.is_empty())
    }
}

impl Jobs {
    /// Records the failure of a task, and returns whether it is the fault of the cluster.
    pub(in crate::core) fn excuse_failure(
        &mut self,
        name: &JobId,
        task: &Instance,
        verdict: &DecidingEnd,
    ) -> bool {
        let has_launch_error = task.has_launch_error(verdict);
        if has_launch_error {
            self.note_failed_launch(name, task, verdict);
        }
        // A service has no retries to use up, and its user must see why it does not start.
        if self.current(name).spec.kind() == JobKind::Service {
            return task.fault_sign == Some(FaultSign::Host);
        }
        let is_attached = self.current(name).lease.is_some();
        if self.retry_of(name, task.position).is_some_and(|retry| retry.excused >= MAX_EXCUSED_FAULTS) {
            return false;
        }
        match task.fault_sign {
            Some(FaultSign::Host) => true,
            _ if !has_launch_error => false,
            _ if is_attached => task.has_never_run() && self.may_start_elsewhere(name, TRIED_AGENTS_ATTACHED),
            Some(FaultSign::Download) => true,
            None => {
                self.now < self.faults.troubles[name].since + LAUNCH_PATIENCE
                    || self.may_start_elsewhere(name, TRIED_AGENTS)
            }
        }
    }

    fn note_failed_launch(&mut self, name: &JobId, task: &Instance, verdict: &DecidingEnd) {
        let trouble = self.faults.troubles.entry(name.clone()).or_default();
        if trouble.template != task.template {
            *trouble = LaunchTrouble { template: task.template, since: self.now, ..LaunchTrouble::default() };
        }
        trouble.working_agent.take_if(|id| *id == task.agent_id);
        if trouble.agents.len() < MAX_TROUBLED_AGENTS || trouble.agents.contains_key(&task.agent_id) {
            let failed = trouble.agents.entry(task.agent_id.clone()).or_default();
            failed.count = failed.count.saturating_add(1);
            failed.unproven = failed.unproven.saturating_add(1);
            failed.last_at = self.now;
            failed.message.clone_from(&verdict.message);
        }
    }

    fn may_start_elsewhere(&self, name: &JobId, max_tried: usize) -> bool {
        let trouble = &self.faults.troubles[name];
        let is_promising = trouble.working_agent.is_some() || trouble.agents.len() < max_tried;
        is_promising && self.fits_without(name, trouble.agents.keys().cloned().collect())
    }

    /// Records that a task runs. Its job can be launched, so the job's failed launches are evidence against their agents.
    pub(in crate::core) fn note_start(&mut self, name: &JobId, task: &Instance) {
        self.clear_suspicion(&task.agent_id);
        let troubles = &mut self.faults.troubles;
        let Some(trouble) = troubles.get_mut(name).filter(|one| one.template == task.template) else {
            return;
        };
        if trouble.agents.contains_key(&task.agent_id) {
            // The cause has passed. It may have been the same on all agents, such as the outage of a registry.
            troubles.remove(name);
            self.stale.insert(name.clone());
            return;
        }
        trouble.working_agent = Some(task.agent_id.clone());
        let mut evidence = BTreeMap::new();
        for (id, failed) in trouble.agents.iter_mut().filter(|(_, failed)| failed.unproven > 0) {
            evidence.insert(id.clone(), failed.clone());
            failed.unproven = 0;
        }
        let version = self.version(name, task.version).clone();
        for (id, failed) in evidence {
            self.suspect(&id, &version, failed);
        }
    }

    /// Keeps a batch job off the agents on which its launches keep failing, as long as it can run on others. A broken
    /// agent is often the only one with room.
    pub(in crate::core) fn bar_agents(&mut self, name: &JobId) {
        let Some(mut trouble) = self.faults.troubles.remove(name).filter(|_| self.is_active(name)) else {
            return;
        };
        let repeated = trouble.agents.iter().filter(|(_, failed)| failed.count >= REPEATED_FAILURES);
        trouble.barred = repeated.map(|(id, _)| id.clone()).collect();
        if self.current(name).spec.kind() == JobKind::Service
            || !self.fits_without(name, trouble.barred.clone())
        {
            trouble.barred.clear();
        }
        self.faults.troubles.insert(name.clone(), trouble);
    }

    /// Returns the agents that a job does not use. The job need not exist.
    pub(in crate::core) fn barred_agents(&self, name: &JobId) -> &[AgentId] {
        self.faults.troubles.get(name).map_or(&[], |trouble| &trouble.barred)
    }

    pub(in crate::core) fn troubled_agents(&self, name: &JobId) -> impl Iterator<Item = &AgentId> {
        self.faults.troubles.get(name).into_iter().flat_map(|trouble| trouble.agents.keys())
    }

    /// Lets all jobs try an agent again.
    pub(super) fn unbar_agent(&mut self, id: &AgentId) {
        for (name, trouble) in &mut self.faults.troubles {
            if trouble.agents.remove(id).is_some() {
                self.stale.insert(name.clone());
            }
        }
    }

    pub(super) fn expire_troubles(&mut self) {
        self.faults.troubles.retain(|_, trouble| {
            trouble.agents.retain(|_, failed| self.now < failed.last_at + FAULT_MEMORY);
            !trouble.agents.is_empty()
        });
    }
}
