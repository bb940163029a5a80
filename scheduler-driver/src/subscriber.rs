//! Converts the events of the session to messages for the user's actor.
//!
//! The session keeps its own node, with the framework's certificate, and feeds the actor within the process. An
//! address for calls on the user's node would let each peer of that node use the framework's login.

use driver::{EventTarget, TypedMessage, notify};
use libactor::{ActorFeed, Behavior, Node, NotHandled, ShellHandle};
use protocol::store::StoreEntry;
use protocol::{Filters, Offer};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::core::Callback;
use crate::election::Lease;
use crate::events::{
    AgentLost, Disconnected, DriverFailed, ExecutorData, ExecutorLost, InverseOfferRescinded, OfferBatch,
    OfferRescinded, Registered, Reregistered,
};
use crate::{AbortReason, CallbackHandler, ExecutorAddress, Saved, SchedulerDriver};

pub(crate) type SchedulerTarget = EventTarget<SchedulerDriver, Callback>;
/// Creates the target from the stored state of its framework.
type Resume = Box<
    dyn FnOnce(Option<StoreEntry>, Lease, SchedulerDriver) -> Result<SchedulerTarget, AbortReason> + Send,
>;

/// The receiver of a driver's events: an actor, or a value that implements [`Scheduler`](crate::Scheduler).
///
/// An actor receives the [`events`](crate::events) for which it has handlers, one at a time. If the actor stops or fails, the
/// driver aborts.
pub struct Subscriber(pub(crate) SubscriberKind);

pub(crate) enum SubscriberKind {
    Immediate(SchedulerTarget),
    /// It starts once it has won the election among the copies of the scheduler.
    Elected(Resume),
}

impl Subscriber {
    /// Lets the driver spawn an actor, on a thread and a private node that end with the driver.
    pub fn actor<A: Behavior>(make: impl FnOnce(SchedulerDriver) -> A + Send + 'static) -> Self {
        Self::immediate(EventTarget::hosted(make))
    }

    /// Works like [`actor`](Self::actor), for a scheduler with saved state: see [`SchedulerDriver::with_state`].
    pub fn with_state<A, T>(make: impl FnOnce(SchedulerDriver, Saved<T>) -> A + Send + 'static) -> Self
    where
        A: Behavior,
        T: Default + Serialize + DeserializeOwned + Send + 'static,
    {
        Self(SubscriberKind::Elected(Box::new(move |entry, lease, driver| {
            let state = Saved::new(entry, lease, driver)?;
            Ok(EventTarget::hosted(move |driver| make(driver, state)))
        })))
    }

    fn immediate(target: SchedulerTarget) -> Self {
        Self(SubscriberKind::Immediate(target))
    }

    /// Subscribes an actor of your own node. Spawn the actor before you start the driver; the actor outlives the driver.
    ///
    /// Every peer that the node trusts can send events to the actor too.
    pub fn named(node: &Node, name: &str) -> Self {
        Self::immediate(EventTarget::named(node, name))
    }

    /// Feeds a state machine with the inputs that `input` makes of the events. This needs no thread. If the machine has
    /// stopped, the driver stops too, and leaves the tasks running.
    pub fn machine<I: Send + 'static>(
        shell: ShellHandle<I>,
        input: impl Fn(Callback) -> I + Send + 'static,
    ) -> Self {
        Self::immediate(EventTarget::async_function(move |driver: &SchedulerDriver, event| {
            let input = input(event);
            let shell = shell.clone();
            let driver = driver.clone();
            async move {
                if shell.feed(input).await.is_err() {
                    driver.stop(true);
                }
            }
        }))
    }
}

impl<H: CallbackHandler> From<H> for Subscriber {
    fn from(mut handler: H) -> Self {
        Self::immediate(EventTarget::function(move |driver, event| handler.handle_callback(driver, event)))
    }
}

/// Returns when the actor has handled an event.
pub(crate) async fn deliver(
    actor: &ActorFeed,
    driver: &SchedulerDriver,
    event: Callback,
) -> Result<(), NotHandled> {
    match event {
        Callback::Registered { framework_id, master } => {
            notify(actor, Registered { framework_id, master }).await
        }
        Callback::Reregistered { master } => notify(actor, Reregistered { master }).await,
        Callback::Disconnected => notify(actor, Disconnected).await,
        Callback::Offers(offers) => deliver_offers(actor, driver, offers).await,
        Callback::Rescinded(id) => notify(actor, OfferRescinded(id)).await,
        Callback::InverseOffers(offers) => {
            for offer in offers {
                notify(actor, offer).await?;
            }
            Ok(())
        }
        Callback::InverseOfferRescinded(id) => notify(actor, InverseOfferRescinded(id)).await,
        Callback::Update(status) => notify(actor, status).await,
        Callback::OperationUpdate(status) => notify(actor, status).await,
        Callback::Message { executor_id, agent_id, data } => {
            let executor = ExecutorAddress { agent_id, executor_id };
            let Some(message) = TypedMessage::parse(&data) else {
                return actor.deliver(ExecutorData { executor, data }).await;
            };
            message.deliver(actor, Some(executor.to_sender())).await
        }
        Callback::AgentLost(id) => notify(actor, AgentLost(id)).await,
        Callback::ExecutorLost { executor_id, agent_id, status } => {
            notify(actor, ExecutorLost { executor: ExecutorAddress { agent_id, executor_id }, status }).await
        }
        Callback::Error(message) => notify(actor, DriverFailed(message)).await,
    }
}

async fn deliver_offers(
    actor: &ActorFeed,
    driver: &SchedulerDriver,
    offers: Vec<Offer>,
) -> Result<(), NotHandled> {
    if actor.accepts::<OfferBatch>() {
        actor.deliver(OfferBatch(offers)).await?;
    } else if actor.accepts::<Offer>() {
        for offer in offers {
            actor.deliver(offer).await?;
        }
    } else {
        // Unanswered offers would withhold their resources from all other frameworks.
        driver.decline_offers(offers.into_iter().map(|offer| offer.id), Filters::default());
    }
    Ok(())
}
