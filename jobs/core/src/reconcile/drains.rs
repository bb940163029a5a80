//! The instances for which a drain waits.
//!
//! | service | its instance on a draining agent |
//! |---|---|
//! | without volumes | is stopped when its replacement is ready; see `service` |
//! | with data for each instance | is stopped after those moves, when the instances on other agents are ready |
//! | with only network disks | is stopped after those moves, when `min_healthy` others are ready on any agent |
//! | any other | is killed by the agent, with the remaining tasks |

use std::collections::BTreeSet;

use api::job_file::JobKind;
use protocol::AgentId;

use super::JobView;
use super::plan::PlanStep;
use super::service::is_useless;
use crate::store::{Attempt, InstanceEnd, JobVersion, StopCause, VolumeKey};

/// Reports whether the replacement of a task can start on another agent while that task runs.
pub(crate) fn is_movable(version: &JobVersion) -> bool {
    let spec = &version.spec;
    spec.kind() == JobKind::Service
        && !version.counts_workers()
        && !spec.is_on_every_agent()
        && !spec.is_exclusive()
        && !spec.task.is_bound()
}

/// Reports whether the scheduler chooses the time at which a drain stops a task that is not movable. The size of the
/// service must not matter, because it can change while the task runs.
pub(crate) fn is_stopped_for_drain(version: &JobVersion) -> bool {
    let spec = &version.spec;
    spec.kind() == JobKind::Service
        && !version.counts_workers()
        && !spec.is_on_every_agent()
        && spec.task.is_stateful()
}

impl JobView<'_> {
    fn is_on_draining_agent(&self, task: &Attempt) -> bool {
        self.sites.fleet.agent(&task.agent_id).is_some_and(|agent| agent.draining)
    }

    /// Reports whether an instance waits on a draining agent for its replacement.
    pub fn must_move(&self, task: &Attempt) -> bool {
        self.is_on_draining_agent(task) && is_movable(self.version)
    }

    /// Reports whether a drain waits only for the time at which a service can spare this instance.
    pub fn awaits_peers(&self, task: &Attempt) -> bool {
        self.awaits_drain_stop(task) && !self.has_moves_from(&task.agent_id)
    }

    pub(super) fn awaits_drain_stop(&self, task: &Attempt) -> bool {
        is_stopped_for_drain(self.version) && self.is_on_draining_agent(task) && self.is_live(task)
    }

    /// Reports whether any service still has to move an instance off an agent.
    fn has_moves_from(&self, id: &AgentId) -> bool {
        let mut tasks = self.sites.fleet.tasks_on(id);
        tasks.any(|key| self.tables.active_version(&key.job).is_some_and(|version| is_movable(version)))
    }

    /// Stops the instances with data on one draining agent, if `min_ready` instances remain.
    pub(super) fn plan_drain_stops(&self, min_ready: usize) -> Vec<PlanStep> {
        if !is_stopped_for_drain(self.version) {
            return Vec::new();
        }
        let waiting = self.endangered_attempts().filter(|task| self.awaits_peers(task));
        let agents: BTreeSet<&AgentId> = waiting.map(|task| &task.agent_id).collect();
        for id in &agents {
            let has_disks_only = !self.spec.task.has_data();
            let can_spare = if has_disks_only {
                self.can_spare_one(min_ready)
            } else {
                self.can_spare_agent(id, min_ready)
            };
            let mut keys = self.tables.tasks.keys_of_where(self.name, |task| {
                task.agent_id == **id && self.is_live(task) && (can_spare || is_useless(task))
            });
            // An instance with a network disk starts again on another agent, so the others can wait for it.
            if has_disks_only {
                keys.truncate(1);
            }
            if !keys.is_empty() {
                return keys.into_iter().map(|key| PlanStep::Stop(key, StopCause::Move)).collect();
            }
        }
        Vec::from_iter((!agents.is_empty()).then_some(PlanStep::NoteMove))
    }

    /// Reports whether enough instances serve after one of them has stopped.
    fn can_spare_one(&self, min_ready: usize) -> bool {
        let serving = self.attempts().filter(|task| self.is_available(task));
        let others = (self.size() as usize).saturating_sub(1);
        serving.count() + self.count_ended(InstanceEnd::Finished) > min_ready.min(others)
    }

    /// Reports whether enough instances serve on other agents. Those that share this agent can only stop together,
    /// because none can start again during the drain.
    fn can_spare_agent(&self, id: &AgentId, min_ready: usize) -> bool {
        let has_volume_there = |position: &u32| {
            let claim = self.tables.volumes.get(&VolumeKey::of_instance(self.name, *position));
            claim.is_some_and(|claim| claim.agent_id == *id)
        };
        let mut local: BTreeSet<u32> = (0..self.size()).filter(has_volume_there).collect();
        let positions = self.attempts().filter(|task| task.agent_id == *id).map(|task| task.position);
        local.extend(positions.filter(|position| *position < self.size()));
        let others = (self.size() as usize).saturating_sub(local.len());
        let serving = self.attempts().filter(|task| task.agent_id != *id && self.is_available(task));
        serving.count() + self.count_ended(InstanceEnd::Finished) >= min_ready.min(others)
    }
}
