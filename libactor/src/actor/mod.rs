//! Actors: actix actors to which a node gives a name and a bounded mailbox.
//!
//! [`Node::spawn`](crate::Node::spawn) takes a closure that creates the actor from its [`Me`], and one that
//! installs what the actor accepts: messages ([`Receive`]), requests ([`Answer`]), exits of linked actors
//! ([`OnExited`]) and HTTP routes.

mod actions;
pub(crate) mod activity;
mod background;
mod context;
mod entry;
mod feed;
mod incoming;
mod install;
pub(crate) mod kind;
mod local;
mod mailbox;
mod me;
#[cfg(feature = "http")]
mod page;
mod reply;
mod running;
pub(crate) mod stepped;

use actix::Actor;

use crate::{Message, Pid, Request};
pub use context::Context;
pub(crate) use entry::{
    Accepted, ActorEntry, ActorHistory, Delivery, EXITED, InstalledMessage, LinkEnd, RECEIPT, Undelivered,
    UndeliveredCall,
};
pub(crate) use incoming::{Incoming, IncomingRequest, Origin};

pub use feed::{ActorFeed, NotHandled};
pub use install::Install;
pub(crate) use install::{Handlers, Installed, installed};
pub use local::{LocalAddress, LocalSendError};
pub(crate) use mailbox::{Batch, ParkedMessage, Rejected, StopCause};
pub use me::{Me, TimerHandle};
pub use reply::Reply;
pub(crate) use reply::{RemoteReply, ReplyPath};
pub(crate) use running::RunningActor;

/// An actor that consists only of the closures that are installed for it, such as HTTP routes.
#[derive(Debug)]
pub struct Stateless;

impl Actor for Stateless {
    type Context = Context<Self>;
}

/// An actor whose type determines what it accepts, for [`Node::spawn`](crate::Node::spawn).
pub trait Behavior: Actor<Context = Context<Self>> {
    /// Registers what actors of this type accept. Called once, before the first one is spawned.
    fn install(install: &mut Install<Self>);

    /// Returns the capacity that actors of this type have installed for their mailboxes, in deliveries.
    fn mailbox_capacity() -> usize {
        installed::<Self>().capacity
    }

    /// Whether actors of this type have a method `stopped`.
    #[doc(hidden)]
    fn has_stop_handler() -> bool {
        installed::<Self>().handlers.stopped.is_some()
    }

    /// Whether actors of this type have a handler for encoded messages with this name.
    #[doc(hidden)]
    fn accepts_encoded(message: &str) -> bool {
        installed::<Self>().accepted.named(message).is_some_and(|installed| installed.deliver_call.is_some())
    }

    /// Passes the message type of each method in the `#[actor]` block to a visitor.
    #[doc(hidden)]
    fn visit_messages(visitor: &mut impl stepped::MessageVisitor) {
        let _ = visitor;
    }
}

/// Marks an actor that has a method for messages of type `M`, so that typed handles can reject others at compile time.
/// [`actor`](macro@crate::actor) implements it.
#[diagnostic::on_unimplemented(
    message = "the actor `{Self}` does not handle `{M}`",
    note = "add a method with a parameter of type `{M}` to its `#[actor]` block"
)]
pub trait Handles<M> {}

/// A request that the actors of [`Node::spawn`](crate::Node::spawn) and of its supervising variants accept.
/// Its response shows that the sender's earlier messages have left the mailbox.
#[crate::message(name = "libactor.Flush", reply = ())]
#[derive(Debug)]
pub struct Flush;

/// An actor that accepts messages of type `M`.
pub trait Receive<M: Message>: Actor<Context = Context<Self>> {
    /// Handles a message. `from` is `None` if no actor sent it. A `from` that came from another process is
    /// not verified.
    fn receive(&mut self, message: M, from: Option<Pid>, ctx: &mut Context<Self>);
}

/// An actor that accepts requests of type `M`.
pub trait Answer<M: Request>: Actor<Context = Context<Self>> {
    /// Handles a request. The reply can be sent later. Dropping it reports to the sender that there is no
    /// response.
    fn answer(&mut self, message: M, from: Option<Pid>, reply: Reply<M::Reply>, ctx: &mut Context<Self>);
}

/// An actor that is notified when actors that it has linked to exit.
pub trait OnExited: Actor<Context = Context<Self>> {
    /// Reports that the actor, its process or its host has ended. Called once for each link.
    fn exited(&mut self, pid: Pid, ctx: &mut Context<Self>);

    /// Reports instead of [`OnExited::exited`] that the actor's node does not respond. The actor may still be
    /// running, and messages to it may be lost.
    fn unresponsive(&mut self, pid: Pid, ctx: &mut Context<Self>) {
        self.exited(pid, ctx);
    }
}

/// Reason why an actor ends, for its method `stopped` and for its watchers.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum StopReason {
    /// The actor has stopped itself, or its handle or its parent has stopped it.
    Stopped,
    /// Its node, its pool or its program ends.
    Shutdown,
    /// Its task in a pool ends as planned, and the actor starts again in another task.
    Moving,
    /// The actor has panicked or failed with this message. Its state may contain half of a change.
    Failed(String),
    /// Its process has died or cannot be reached. Only watchers get this reason.
    Lost,
}

impl StopReason {
    /// Whether the end was planned, so that the state of the actor is consistent and can be saved.
    pub fn is_orderly(&self) -> bool {
        matches!(self, Self::Stopped | Self::Shutdown | Self::Moving)
    }
}

impl std::fmt::Display for StopReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Stopped => "stopped",
            Self::Shutdown => "shut down",
            Self::Moving => "moved to another task",
            Self::Failed(reason) => reason,
            Self::Lost => "lost with its process or its connection",
        })
    }
}
