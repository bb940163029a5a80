//! Changes of the total resources at run time, for example because a GPU becomes unhealthy or recovers.

use protocol::gpus::GpuStock;
use protocol::messages::AgentCall;
use protocol::resources::created::changed;
use protocol::{FrameworkInfo, Reason, Resources, TaskSpec};

use super::Output;
use super::revocable::guaranteed;
use super::state::Agent;
use super::termination::{TaskRejection, dropped_state_for};

impl Agent {
    /// Returns the total resources that the master should know.
    pub(super) fn latest_total(&self) -> &Resources {
        self.offered.pending_total().unwrap_or(&self.config.info.resources)
    }

    /// Reports new total resources to the master at once, so that it does not offer too much. They take effect on the
    /// agent as soon as the used resources fit into them. `configured` has no dynamic reservations and no volumes.
    pub(super) fn total_resources_changed(
        &mut self,
        configured: Resources,
        gpus: Vec<GpuStock>,
        out: &mut Vec<Output>,
    ) {
        let existing = changed(self.latest_total());
        let total = self.offered.combine_resources(configured, existing);
        if total == *self.latest_total() && gpus == self.config.gpus {
            return;
        }
        if total != *self.latest_total() {
            tracing::warn!(from = %self.config.info.resources, to = %total, "total resources changed");
            self.offered.propose_total(total);
        }
        self.config.gpus = gpus;
        self.offered.mark_changed();
        self.report_total_resources(out);
    }

    /// Reports the total to the master if it has changed, since the registration may have had an older one.
    pub(super) fn report_total_resources(&mut self, out: &mut Vec<Output>) {
        if self.registration.is_registered()
            && (self.offered.has_changed() || self.offered.revocable().is_some())
        {
            let total = self.latest_total().clone() + self.revocable();
            let gpus = self.config.gpus.clone();
            self.registration.send(AgentCall::UpdateResources { total, gpus }, out);
        }
    }

    /// Applies a changed total if the used resources fit into it. Called at the end of each turn.
    pub(super) fn apply_pending_total(&mut self) {
        if self.offered.pending_total().is_none() || self.recovery.is_some() {
            return;
        }
        let used = guaranteed(&self.used_resources());
        if let Some(total) = self.offered.take_total_for(&used) {
            self.config.info.resources = total;
            self.persist_agent();
        }
    }

    /// Checks whether tasks fit into the total resources if these have changed: the master may have launched the tasks
    /// before it learned about the change. Reservations and volumes are always checked, because the operation that should
    /// have created them may have been dropped.
    pub(super) fn check_fits(
        &self,
        framework: &FrameworkInfo,
        work: &TaskSpec,
        new_executor: bool,
    ) -> Result<(), TaskRejection> {
        let total = self.latest_total();
        let executor = work.containers()[0].executor.as_ref().filter(|_| new_executor);
        let tasks = work.containers().iter().map(|task| &task.resources);
        let requested: Resources = tasks.chain(executor.map(|executor| &executor.resources)).sum();
        let created = changed(&requested);
        let state = dropped_state_for(framework);
        if !total.contains(&created) {
            let message = format!("the tasks need {created}, which the agent does not have");
            return Err(TaskRejection { state, reason: Reason::ResourcesUnknown, message });
        }
        if !self.offered.has_changed() {
            return Ok(());
        }
        let used = guaranteed(&self.used_resources());
        if total.contains(&(used.clone() + guaranteed(&requested))) {
            return Ok(());
        }
        let message = format!(
            "the agent's resources have changed: the tasks need {requested}, but {used} of {total} are in use"
        );
        Err(TaskRejection { state, reason: Reason::InvalidOffers, message })
    }
}
