//! The mailboxes of the containerizer's actors.
//!
//! Each actor has one enum of messages, which never leave the process: other nodes see the actor in
//! `/__processes__`, but cannot send it anything. A handler never waits. It starts a task or a thread for longer
//! work, which reports back with another message. So a full mailbox always empties, and the actors cannot
//! deadlock.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::sync::{Arc, Mutex};

use libactor::actix::Actor;
use libactor::sync::lock;
use libactor::{Context, LocalAddress, LocalSendError, Node, SpawnError};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::threads::on_thread;

/// Capacity of each mailbox, in messages. Not in Mesos.
const MAILBOX_CAPACITY: usize = 1024;

/// Receives the response to one request.
pub type Responder<T> = oneshot::Sender<T>;

/// Sends a response. A sender that no longer waits gets none.
pub fn respond<T>(responder: Responder<T>, response: T) {
    drop(responder.send(response));
}

/// The state of an actor, with the handler of its messages.
pub trait Service: Unpin + 'static {
    type Message: Send + 'static;

    /// Handles a message. Must not block.
    fn handle(&mut self, message: Self::Message);
}

/// An actor has ended before it has responded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the agent is terminating")]
pub struct ActorStopped;

impl From<ActorStopped> for io::Error {
    fn from(error: ActorStopped) -> Self {
        Self::other(error)
    }
}

/// The address of an actor, which exists before the actor is spawned. Clones refer to the same actor.
///
/// Messages arrive in the order in which they were sent, and none is lost while the actor runs. A message that
/// finds the mailbox full waits for room in a backlog, because its sender may be a machine that cannot wait. The
/// backlog is bounded by the senders: a request occupies its caller, and all other messages concern one of the
/// limited number of containers.
pub struct Address<M>(Arc<Mutex<Route<M>>>);

struct Route<M> {
    stage: ActorStage<M>,
    backlog: VecDeque<M>,
}

enum ActorStage<M> {
    Unspawned,
    Running {
        mailbox: LocalAddress<M>,
        runtime: Handle,
        /// Whether a task moves the backlog to the mailbox. New messages must not overtake it.
        is_draining: bool,
    },
    Stopped,
}

impl<M> Default for Address<M> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Route { stage: ActorStage::Unspawned, backlog: VecDeque::new() })))
    }
}

impl<M: Send + 'static> Address<M> {
    /// Spawns the actor with this address, on the thread of the node and within its `LocalSet`.
    ///
    /// # Errors
    /// The name is in use, or the node is shutting down.
    pub fn spawn<S>(&self, node: &Node, name: &str, service: S) -> Result<(), SpawnError>
    where
        S: Service<Message = M>,
    {
        let create = |me| {
            let mailbox = LocalAddress::of(&me).expect("the actor accepts its own messages");
            lock(&self.0).stage =
                ActorStage::Running { mailbox, runtime: Handle::current(), is_draining: true };
            libactor::task::spawn(self.clone().drain());
            Running { service, address: self.clone() }
        };
        let spawned = node.spawn_with(name, create, |install| {
            install.mailbox(MAILBOX_CAPACITY).local::<M>(|actor, message, _| actor.service.handle(message));
        });
        spawned.map(drop)
    }

    /// Sends a message without waiting, from any thread. An actor that has stopped gets nothing.
    pub fn tell(&self, message: M) {
        let mut route = lock(&self.0);
        let Route { stage, backlog } = &mut *route;
        match stage {
            ActorStage::Unspawned | ActorStage::Running { is_draining: true, .. } => {
                backlog.push_back(message)
            }
            ActorStage::Running { mailbox, runtime, is_draining } => {
                if let Err(LocalSendError::Full(message)) = mailbox.try_send(message) {
                    backlog.push_back(message);
                    *is_draining = true;
                    runtime.spawn(self.clone().drain());
                }
            }
            ActorStage::Stopped => {}
        }
    }

    /// Moves the backlog to the mailbox as that gets room.
    async fn drain(self) {
        loop {
            let (mailbox, message) = {
                let mut route = lock(&self.0);
                let Route { stage, backlog } = &mut *route;
                let ActorStage::Running { mailbox, is_draining, .. } = stage else { return };
                let Some(message) = backlog.pop_front() else {
                    *is_draining = false;
                    return;
                };
                (mailbox.clone(), message)
            };
            if mailbox.send(message).await.is_err() {
                return self.stop();
            }
        }
    }

    /// Sends a request, and waits for the response. Cancel safe, but the request may still be handled.
    pub async fn ask<T>(&self, request: impl FnOnce(Responder<T>) -> M) -> Result<T, ActorStopped> {
        let (responder, response) = oneshot::channel();
        self.tell(request(responder));
        response.await.map_err(|_| ActorStopped)
    }

    /// Works like [`Self::ask`], on a thread that may block.
    pub fn ask_blocking<T>(&self, request: impl FnOnce(Responder<T>) -> M) -> Result<T, ActorStopped> {
        let (responder, response) = oneshot::channel();
        self.tell(request(responder));
        response.blocking_recv().map_err(|_| ActorStopped)
    }

    /// Runs blocking work on another thread, and sends the actor a message with its result. The result is also
    /// an error if no thread can start.
    pub fn delegate<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
        report: impl FnOnce(io::Result<T>) -> M + Send + 'static,
    ) {
        let address = self.clone();
        libactor::task::spawn(async move { address.tell(report(on_thread(work).await)) });
    }

    /// Returns a guard that sends a message when it is dropped.
    pub fn tell_on_drop(&self, message: M) -> DropNotice<M> {
        DropNotice { address: self.clone(), message: Some(message) }
    }

    /// Stops the actor after its current message. Pending requests fail with [`ActorStopped`].
    pub fn stop(&self) {
        let stopped = Route { stage: ActorStage::Stopped, backlog: VecDeque::new() };
        let route = std::mem::replace(&mut *lock(&self.0), stopped);
        if let ActorStage::Running { mailbox, .. } = route.stage {
            mailbox.stop();
        }
    }

    pub fn is_stopped(&self) -> bool {
        matches!(lock(&self.0).stage, ActorStage::Stopped)
    }
}

impl<M> Clone for Address<M> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<M> fmt::Debug for Address<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Address").finish_non_exhaustive()
    }
}

/// Returns something to an actor when its user ends in any way. Must not be part of a message to the same actor,
/// because a message may be dropped while the address is locked.
pub struct DropNotice<M: Send + 'static> {
    address: Address<M>,
    message: Option<M>,
}

impl<M: Send + 'static> DropNotice<M> {
    /// Drops the guard without sending its message.
    pub fn cancel(mut self) {
        self.message = None;
    }
}

impl<M: Send + 'static> Drop for DropNotice<M> {
    fn drop(&mut self) {
        if let Some(message) = self.message.take() {
            self.address.tell(message);
        }
    }
}

/// A [`Service`] as an actor of a node.
struct Running<S: Service> {
    service: S,
    address: Address<S::Message>,
}

impl<S: Service> Actor for Running<S> {
    type Context = Context<Self>;

    fn stopped(&mut self, _: &mut Context<Self>) {
        self.address.stop();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    enum Note {
        Add(usize),
        Read(Responder<Vec<usize>>),
    }

    #[derive(Default)]
    struct Notebook(Vec<usize>);

    impl Service for Notebook {
        type Message = Note;

        fn handle(&mut self, message: Note) {
            match message {
                Note::Add(number) => self.0.push(number),
                Note::Read(responder) => respond(responder, self.0.clone()),
            }
        }
    }

    #[libactor::test]
    async fn messages_beyond_a_full_mailbox_arrive_in_order() {
        let node = Node::start().await.unwrap();
        let address = Address::default();
        address.tell(Note::Add(0));
        address.spawn(&node, "notebook", Notebook::default()).unwrap();
        assert_eq!(address.ask(Note::Read).await, Ok(vec![0]));
        for number in 1..3 * MAILBOX_CAPACITY {
            address.tell(Note::Add(number));
        }
        assert_eq!(address.ask(Note::Read).await, Ok(Vec::from_iter(0..3 * MAILBOX_CAPACITY)));
    }

    #[libactor::test]
    async fn waiting_requests_fail_when_the_node_stops() {
        let node = Node::start().await.unwrap();
        let address = Address::default();
        address.spawn(&node, "notebook", Notebook::default()).unwrap();
        for number in 0..3 * MAILBOX_CAPACITY {
            address.tell(Note::Add(number));
        }
        let (response, ()) = tokio::join!(address.ask(Note::Read), node.shutdown());
        assert_eq!(response, Err(ActorStopped));
        assert_eq!(address.ask(Note::Read).await, Err(ActorStopped));
    }
}
