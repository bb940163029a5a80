//! Fits tasks into offers: each task takes the first offer that has room for it.

mod host;
mod request;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use protocol::{Offer, OfferId, Operation, Role, TaskId, TaskInfo};

use host::OfferPlan;
pub use request::TaskRequest;

/// The result of [`SchedulerDriver::fit`](crate::SchedulerDriver::fit). Nothing happens until it is passed to
/// [`SchedulerDriver::launch`](crate::SchedulerDriver::launch), so a scheduler can save its tasks first.
#[derive(Clone, Debug)]
#[must_use = "the offers stay unanswered until the plan is launched"]
pub struct LaunchPlan {
    offers: Vec<OfferPlan>,
    unplaced: Vec<TaskRequest>,
}

impl LaunchPlan {
    pub(crate) fn new(
        offers: impl IntoIterator<Item = Offer>,
        requests: impl IntoIterator<Item = TaskRequest>,
        principal: Option<&str>,
    ) -> Self {
        let plan = |offer| OfferPlan::new(offer, principal.map(str::to_owned));
        let mut offers = Vec::from_iter(offers.into_iter().map(plan));
        let all_volumes = offers.iter().flat_map(OfferPlan::volumes);
        let mut volumes = BTreeSet::from_iter(all_volumes.map(|(volume, _)| volume.id.clone()));
        let mut unplaced = Vec::new();
        for request in requests {
            let is_new = request.volume.as_ref().is_some_and(|volume| !volumes.contains(&volume.id));
            let mut place =
                |plan: &mut OfferPlan| plan.place(&request, is_new && plan.offer.role != Role::default());
            if offers.iter_mut().any(&mut place) {
                volumes.extend(request.volume.map(|volume| volume.id));
            } else {
                unplaced.push(request);
            }
        }
        Self { offers, unplaced }
    }

    /// Returns the tasks that have found a host.
    pub fn tasks(&self) -> impl Iterator<Item = &TaskInfo> {
        self.offers.iter().flat_map(|offer| &offer.tasks)
    }

    /// Reports whether the task with this ID has found a host.
    pub fn has(&self, id: &TaskId) -> bool {
        self.tasks().any(|task| task.task_id == *id)
    }

    /// Returns the requests for which no offer has room, in their order.
    pub fn unplaced(&self) -> &[TaskRequest] {
        &self.unplaced
    }

    /// Destroys the offered volumes that a function selects by their IDs, with their files, and releases their disk space. The
    /// function is not asked about the volumes that the tasks of this plan use. Other frameworks of the role may have volumes too.
    pub fn destroy_volumes(&mut self, mut is_obsolete: impl FnMut(&str) -> bool) {
        for offer in &mut self.offers {
            offer.destroy_volumes(&mut is_obsolete);
        }
    }

    /// Returns a task that waits for the creation of a volume.
    pub(crate) fn task_without_volume(&self) -> Option<&TaskId> {
        let creates =
            |request: &&TaskRequest| request.volume.as_ref().is_some_and(|volume| volume.creation.is_some());
        self.unplaced.iter().find(creates).map(TaskRequest::id)
    }

    pub(crate) fn into_operations(self) -> impl Iterator<Item = (OfferId, Vec<Operation>)> {
        self.offers.into_iter().map(OfferPlan::into_operations)
    }
}
