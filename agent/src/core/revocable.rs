//! Revocable resources, and the preemption of executors that use them.
//!
//! The estimate is no part of the agent's description, and is not recorded. The agent adds it to each total that it reports
//! after its registration. A lower estimate ends no task: only the QoS controller does.

use protocol::{Capability, ContainerId, Reason, Resources, TaskState};

use super::Output;
use super::parts::ExecutorState;
use super::state::Agent;

/// Returns the resources that are not revocable.
pub(super) fn guaranteed(resources: &Resources) -> Resources {
    resources.filtered(|one| !one.revocable)
}

impl Agent {
    /// Returns the revocable resources of the latest estimate, including the used ones.
    pub fn revocable(&self) -> Resources {
        self.offered.revocable().cloned().unwrap_or_default()
    }

    pub(super) fn revocable_estimated(&mut self, total: Resources, out: &mut Vec<Output>) {
        if total != self.revocable() {
            tracing::info!(%total, "revocable resources changed");
            self.offered.estimate_revocable(total);
            self.report_total_resources(out);
        }
    }

    /// Destroys a container without a grace period, if it has revocable resources.
    pub(super) fn preempt(&mut self, container_id: ContainerId, message: String, out: &mut Vec<Output>) {
        if self.recovery.is_some() {
            return;
        }
        let Some(executor) = self.workloads.executor_mut(&container_id) else { return };
        let mut resources = executor.task_resources.total().iter().chain(&executor.info.resources);
        if matches!(executor.state, ExecutorState::Terminating(_)) || !resources.any(|one| one.revocable) {
            return;
        }
        tracing::warn!(%container_id, executor_id = %executor.info.executor_id, reason = message, "executor preempted");
        self.counters.executors_preempted += 1;
        self.destroy_executor(container_id, Reason::ContainerPreempted, message, out);
    }

    /// Returns the state of the tasks whose container has ended for a reason. Source: Mesos.
    pub(super) fn state_after(&self, container_id: &ContainerId, reason: Reason) -> TaskState {
        let framework =
            self.workloads.containers().get(container_id).and_then(|(id, _)| self.frameworks().get(id));
        match framework.filter(|_| reason == Reason::ContainerPreempted) {
            Some(framework) if framework.info.can(Capability::PartitionAware) => TaskState::Gone,
            Some(_) => TaskState::Lost,
            None => TaskState::Failed,
        }
    }
}
