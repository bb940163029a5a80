//! The callbacks that a framework implements.

use bytes::Bytes;
use protocol::messages::MasterInfo;
use protocol::{AgentId, ExecutorId, FrameworkId, InverseOffer, Offer, OfferId, OperationStatus, TaskStatus};

use crate::SchedulerDriver;
use crate::core::Callback;

/// The scheduler of a framework, as callbacks. This is the [`Subscriber`](crate::Subscriber) for programs without actors.
///
/// The driver runs callbacks one at a time, on a thread of their own. A slow callback delays only the callbacks after
/// it; [`crate::core`] describes which of them are shed when too many wait. A panic in a callback aborts the driver, if
/// the program is built to unwind panics.
#[expect(unused_variables, reason = "the names document the arguments")]
pub trait Scheduler: Send + 'static {
    /// The framework has subscribed for the first time since the driver was started. `framework_id` is new, or the one
    /// in the [`FrameworkInfo`](protocol::FrameworkInfo) of a framework that failed over.
    fn registered(&mut self, driver: &SchedulerDriver, framework_id: &FrameworkId, master: &MasterInfo) {}

    /// The framework has subscribed again after [`disconnected`](Self::disconnected), perhaps with another master.
    fn reregistered(&mut self, driver: &SchedulerDriver, master: &MasterInfo) {}

    /// The driver has lost its master. All offers are invalid; tasks keep running.
    fn disconnected(&mut self, driver: &SchedulerDriver) {}

    /// The master offers resources. Accept or decline each offer: no other framework can use its resources until then.
    fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>);

    /// The master has rescinded an offer. Tasks launched with it will be lost.
    fn offer_rescinded(&mut self, driver: &SchedulerDriver, offer_id: &OfferId) {}

    /// The master asks the framework to release resources, before a maintenance or a preemption. An answer is optional.
    fn inverse_offers(&mut self, driver: &SchedulerDriver, offers: Vec<InverseOffer>) {}

    /// The master no longer needs the resources of an inverse offer.
    fn inverse_offer_rescinded(&mut self, driver: &SchedulerDriver, offer_id: &OfferId) {}

    /// The state of a task has changed. The same update may be delivered more than once.
    ///
    /// With implicit acknowledgements, the driver acknowledges the update when this method returns. The agent sends the
    /// task's next update only after that.
    fn status_update(&mut self, driver: &SchedulerDriver, status: &TaskStatus);

    /// The state of an operation with an ID has changed. The same status may be delivered more than once.
    ///
    /// With implicit acknowledgements, the driver acknowledges the status when this method returns.
    fn operation_update(&mut self, driver: &SchedulerDriver, status: &OperationStatus) {}

    /// An executor has sent a message.
    fn framework_message(
        &mut self,
        driver: &SchedulerDriver,
        executor_id: &ExecutorId,
        agent_id: &AgentId,
        data: Bytes,
    ) {
    }

    /// The master has removed an agent. Updates report the state of its tasks.
    #[doc(alias = "slave_lost")]
    fn agent_lost(&mut self, driver: &SchedulerDriver, agent_id: &AgentId) {}

    /// A custom executor of the framework has terminated. `status` is its exit status, 128 + the signal that killed it,
    /// or -1 if neither is known.
    fn executor_lost(
        &mut self,
        driver: &SchedulerDriver,
        executor_id: &ExecutorId,
        agent_id: &AgentId,
        status: i32,
    ) {
    }

    /// An error has aborted the driver. No other callback follows.
    fn error(&mut self, driver: &SchedulerDriver, message: &str) {}
}

/// Receives the callbacks of a driver as values. Frameworks implement [`Scheduler`] instead, unless they only pass
/// their callbacks on.
pub trait CallbackHandler: Send + 'static {
    /// Handles a callback, under the rules that [`Scheduler`] describes.
    fn handle_callback(&mut self, driver: &SchedulerDriver, callback: Callback);
}

impl<S: Scheduler> CallbackHandler for S {
    fn handle_callback(&mut self, driver: &SchedulerDriver, callback: Callback) {
        match callback {
            Callback::Registered { framework_id, master } => {
                self.registered(driver, &framework_id, &master);
            }
            Callback::Reregistered { master } => self.reregistered(driver, &master),
            Callback::Disconnected => self.disconnected(driver),
            Callback::InverseOffers(offers) => self.inverse_offers(driver, offers),
            Callback::InverseOfferRescinded(offer_id) => self.inverse_offer_rescinded(driver, &offer_id),
            Callback::Offers(offers) => self.resource_offers(driver, offers),
            Callback::Rescinded(offer_id) => self.offer_rescinded(driver, &offer_id),
            Callback::Update(status) => self.status_update(driver, &status),
            Callback::Message { executor_id, agent_id, data } => {
                self.framework_message(driver, &executor_id, &agent_id, data);
            }
            Callback::OperationUpdate(status) => self.operation_update(driver, &status),
            Callback::AgentLost(agent_id) => self.agent_lost(driver, &agent_id),
            Callback::ExecutorLost { executor_id, agent_id, status } => {
                self.executor_lost(driver, &executor_id, &agent_id, status);
            }
            Callback::Error(message) => self.error(driver, &message),
        }
    }
}
