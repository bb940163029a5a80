//! Delivers the events of a session to the user's code, one at a time.

use std::sync::Arc;
use std::{io, thread};

use libactor::panics::{self, ContainedPanic};
use libactor::security::{Policy, Security};
use libactor::{ActorFeed, Behavior, BindError, Message, Node, NodeConfig, NotHandled, Pid, SpawnError};
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio::task::LocalSet;

use crate::callbacks::spawn_callback_thread;
use crate::{Callback, Callbacks, DriverEvent, DriverHandle};

/// Name of an actor that its driver has spawned.
const HOSTED_NAME: &str = "subscriber";

type RunCallback<D, C> = Box<dyn FnMut(&D, C) + Send>;
type SpawnSubscriber<D> = Box<dyn FnOnce(&Node, D) -> Result<Pid, SpawnError> + Send>;

/// The user's code that receives the events `C` of a driver `D`.
pub struct EventTarget<D, C>(TargetKind<D, C>);

enum TargetKind<D, C> {
    /// Runs outside of a runtime, because callbacks may block on channels or start a runtime of their own.
    Function(RunCallback<D, C>),
    Actor(ActorPlace<D>),
}

enum ActorPlace<D> {
    Hosted(SpawnSubscriber<D>),
    Named { node: Node, name: String },
}

#[derive(Debug, thiserror::Error)]
enum SubscriberError {
    #[error("cannot create the runtime for the driver's actor: {0}")]
    Runtime(io::Error),
    #[error("cannot create the node for the driver's actor: {0}")]
    Bind(#[from] BindError),
    #[error("cannot spawn the driver's actor: {0}")]
    Spawn(#[from] SpawnError),
    #[error("the function that creates the driver's actor panicked: {0}")]
    Panicked(#[from] ContainedPanic),
    #[error("there is no actor '{0}': spawn it before you start the driver")]
    Missing(String),
    #[error("the actor that receives the driver's events has stopped or failed")]
    Ended,
}

impl From<SubscriberError> for DriverEvent {
    fn from(error: SubscriberError) -> Self {
        Self::SubscriberEnded { reason: error.to_string() }
    }
}

/// Rejects the messages of other users, who could forge events otherwise.
struct PrivateNode;

impl Policy for PrivateNode {
    fn accepts(&self, _: &str, _: &str) -> bool {
        false
    }
}

impl<D: Clone + Send + 'static, C: Callback> EventTarget<D, C> {
    /// Returns a target that calls a function for each event.
    pub fn function(run: impl FnMut(&D, C) + Send + 'static) -> Self {
        Self(TargetKind::Function(Box::new(run)))
    }

    /// Returns a target that spawns an actor on a private node, which ends with the driver.
    pub fn hosted<A: Behavior>(make: impl FnOnce(D) -> A + Send + 'static) -> Self {
        let spawn = move |node: &Node, driver| node.spawn_local(HOSTED_NAME, make(driver));
        Self(TargetKind::Actor(ActorPlace::Hosted(Box::new(spawn))))
    }

    /// Returns a target for the actor that has this name when the driver starts.
    pub fn named(node: &Node, name: &str) -> Self {
        Self(TargetKind::Actor(ActorPlace::Named { node: node.clone(), name: name.to_owned() }))
    }

    /// Starts the thread that delivers the events. `deliver` converts an event to messages for an actor.
    ///
    /// # Errors
    /// If the operating system cannot start a thread.
    pub fn start<I: From<DriverEvent> + Send + 'static>(
        self,
        thread_name: &str,
        handle: DriverHandle<I>,
        driver: D,
        deliver: impl AsyncFn(&ActorFeed, &D, C) -> Result<(), NotHandled> + Send + 'static,
    ) -> io::Result<Callbacks<I, C>> {
        let place = match self.0 {
            TargetKind::Function(mut run) => {
                return spawn_callback_thread(thread_name, handle, move |event| run(&driver, event));
            }
            TargetKind::Actor(place) => place,
        };
        let (callbacks, mut events) = Callbacks::channel(handle.clone());
        thread::Builder::new().name(thread_name.to_owned()).spawn(move || {
            handle.set_callback_thread(thread::current().id());
            let serve = place.with_actor(driver.clone(), async |actor| {
                tokio::select! {
                    biased;
                    _ = handle.ended() => Ok(()),
                    () = actor.ended() => Err(SubscriberError::Ended),
                    result = forward(&mut events, &handle, async |event| deliver(&actor, &driver, event).await) => result,
                }
            });
            let runtime = Builder::new_current_thread().enable_all().build().map_err(SubscriberError::Runtime);
            if let Err(error) = runtime.and_then(|runtime| LocalSet::new().block_on(&runtime, serve)) {
                handle.report(error.into());
                // A closed channel would give the session a less precise reason first.
                while events.blocking_recv().is_some() {}
            }
        })?;
        Ok(callbacks)
    }
}

impl<D> ActorPlace<D> {
    async fn with_actor(
        self,
        driver: D,
        serve: impl AsyncFnOnce(ActorFeed) -> Result<(), SubscriberError>,
    ) -> Result<(), SubscriberError> {
        match self {
            Self::Named { node, name } => {
                serve(ActorFeed::of(&node, &name).ok_or(SubscriberError::Missing(name))?).await
            }
            Self::Hosted(spawn) => {
                let security = Security::closed(Arc::new(PrivateNode), None, None);
                let node = Node::bind(NodeConfig { security, ..NodeConfig::default() }).await?;
                let hosted = async {
                    panics::contain(|| spawn(&node, driver))??;
                    serve(ActorFeed::of(&node, HOSTED_NAME).ok_or(SubscriberError::Ended)?).await
                };
                let result = hosted.await;
                node.shutdown().await;
                result
            }
        }
    }
}

/// Delivers events until the session is over, and reports each one that was handled.
async fn forward<I: From<DriverEvent>, C>(
    events: &mut mpsc::Receiver<C>,
    handle: &DriverHandle<I>,
    deliver: impl AsyncFn(C) -> Result<(), NotHandled>,
) -> Result<(), SubscriberError> {
    while let Some(event) = events.recv().await {
        match deliver(event).await {
            Ok(()) => {}
            Err(NotHandled::Ended) => return Err(SubscriberError::Ended),
            Err(error) => tracing::warn!(reason = ?error.to_string(), "framework message dropped"),
        }
        handle.report_async(DriverEvent::CallbackReturned).await;
    }
    Ok(())
}

/// Delivers an event if the actor has a handler for it.
///
/// # Errors
/// The actor has ended.
pub async fn notify<M: Message>(actor: &ActorFeed, event: M) -> Result<(), NotHandled> {
    if actor.accepts::<M>() { actor.deliver(event).await } else { Ok(()) }
}
