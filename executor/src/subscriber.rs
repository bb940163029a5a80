//! Converts the events of the session to messages for the user's actor.

use driver::{EventTarget, TypedMessage, notify};
use libactor::{ActorFeed, Behavior, Node, NotHandled};
use protocol::{Source, TaskInfo, TaskState, TaskStatus};

use crate::core::Callback;
use crate::events::{
    Disconnected, DriverFailed, KillTask, Registered, Reregistered, SchedulerData, Shutdown,
};
use crate::executor::run_callback;
use crate::{Executor, ExecutorDriver};

/// The receiver of a driver's events: an actor, or a value that implements [`Executor`].
///
/// An actor receives the [`events`](crate::events) for which it has handlers, one at a time. If the actor stops or fails, the
/// driver aborts.
pub struct ExecutorSubscriber(pub(crate) EventTarget<ExecutorDriver, Callback>);

impl ExecutorSubscriber {
    /// Lets the driver spawn an actor, on a thread and a private node that end with the driver.
    pub fn actor<A: Behavior>(make: impl FnOnce(ExecutorDriver) -> A + Send + 'static) -> Self {
        Self(EventTarget::hosted(make))
    }

    /// Subscribes an actor of your own node. Spawn the actor before you start the driver; the actor outlives the driver.
    ///
    /// Every peer that the node trusts can send events to the actor too.
    pub fn named(node: &Node, name: &str) -> Self {
        Self(EventTarget::named(node, name))
    }
}

impl<E: Executor> From<E> for ExecutorSubscriber {
    fn from(mut executor: E) -> Self {
        Self(EventTarget::function(move |driver, event| run_callback(driver, &mut executor, event)))
    }
}

/// Returns when the actor has handled an event.
pub(crate) async fn deliver(
    actor: &ActorFeed,
    driver: &ExecutorDriver,
    event: Callback,
) -> Result<(), NotHandled> {
    match event {
        Callback::Registered { executor, framework, agent_id, agent } => {
            notify(actor, Registered { executor, framework, agent_id, agent }).await
        }
        Callback::Reregistered { agent_id, agent } => notify(actor, Reregistered { agent_id, agent }).await,
        Callback::Disconnected => notify(actor, Disconnected).await,
        Callback::Launch(task) => launch(actor, driver, task).await,
        Callback::LaunchGroup(tasks) => {
            for task in tasks {
                launch(actor, driver, task).await?;
            }
            Ok(())
        }
        Callback::Kill { task_id, kill_policy } => notify(actor, KillTask { task_id, kill_policy }).await,
        Callback::Message(data) => match TypedMessage::parse(&data) {
            Some(message) => message.deliver(actor, None).await,
            None => actor.deliver(SchedulerData(data)).await,
        },
        Callback::Shutdown => notify(actor, Shutdown).await,
        Callback::Error(message) => notify(actor, DriverFailed(message)).await,
    }
}

async fn launch(actor: &ActorFeed, driver: &ExecutorDriver, task: TaskInfo) -> Result<(), NotHandled> {
    if actor.accepts::<TaskInfo>() {
        return actor.deliver(task).await;
    }
    // The task would be staging forever.
    let mut status = TaskStatus::new(task.task_id, TaskState::Failed, Source::Executor);
    status.message = Some("the executor's actor has no handler for TaskInfo".into());
    driver.send_status_update(status);
    Ok(())
}
