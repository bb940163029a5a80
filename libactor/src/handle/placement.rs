//! The interface for a runtime that places actors in processes and moves them, as the pools of Meseta do.

use std::any::Any;
use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::queue::CallKind;
use super::{ActorRef, Callee};
use crate::actor::StopCause;
pub use crate::actor::stepped::{EncodedCallError, EncodedReply, MessageVisitor};
pub use crate::clock::uptime;
pub use crate::message::without_module;
pub use crate::node::{ActorLease, InPlace};
use crate::{Behavior, Node, Pid, StopReason};

/// The whereabouts of an actor, as far as one process knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActorLocation {
    /// The actor receives messages at this address. Each process that starts the actor gives it another one.
    At(Pid),
    /// Messages must wait.
    Away,
    /// The actor has ended for good, for this reason.
    Ended(String),
}

/// Follows one actor from process to process. Its text describes the actor in errors.
///
/// The methods are called under the lock of the node's queues, so they must not use handles.
pub trait ActorRoute: Any + fmt::Display + Send + Sync {
    /// Returns a name for the actor that is the same in all processes.
    fn identity(&self) -> &Pid;

    /// Whether this is an address that the actor has, or has had.
    fn leads_to(&self, address: &Pid) -> bool;

    /// Returns the data from which [`ActorDirectory::route`] makes the route in another process.
    fn encode(&self) -> Bytes;

    /// Returns where the actor is now.
    fn locate(&self) -> ActorLocation;

    /// Returns a number for the process in which the actor was last seen.
    fn generation(&self) -> u64;

    /// Waits until the actor is no longer [away](ActorLocation::Away).
    fn returned(self: Arc<Self>) -> BoxFuture<'static, ()>;

    /// Waits until the process in which the actor had this address has ended, or was given up.
    fn left(&self, address: &Pid) -> BoxFuture<'static, ()>;

    /// Whether a call may be sent now, together with the earlier ones. After a change, call [`Node::review_calls`].
    fn admits(&self, address: &Pid, serial: u64, caller: Option<&Pid>) -> bool;

    /// Returns why messages wait, if the actor itself is not the reason.
    fn delay(&self) -> Option<String>;

    /// Records that the actor takes no more messages at this address. Afterwards, [`Self::locate`] has another result.
    fn mark_absent(&self, address: &Pid);

    /// Stops the actor for good, and waits for its end.
    fn stop(self: Arc<Self>) -> BoxFuture<'static, ()>;
}

/// Makes the routes of one node.
pub trait ActorDirectory: Any + Send + Sync {
    /// Returns the route of a received handle, or `None` if the data is invalid.
    fn route(self: Arc<Self>, encoded: &[u8]) -> Option<Arc<dyn ActorRoute>>;

    /// Returns the route of an actor of this node, if that actor can move.
    fn route_of_own(self: Arc<Self>, address: &Pid) -> Option<Arc<dyn ActorRoute>>;

    /// Describes the actor with this identity or address for the user.
    fn describe(&self, actor: &Pid) -> Option<String>;

    /// Shows a line to the user, without blocking.
    fn warn(&self, text: fmt::Arguments<'_>);
}

/// Returns the handle that follows a route.
pub fn routed<A: Behavior>(node: &Node, route: Arc<dyn ActorRoute>) -> ActorRef<A> {
    let pid = route.identity().clone();
    ActorRef::new(Callee {
        node: node.clone(),
        pid,
        route: Some(route),
        window: A::mailbox_capacity(),
        spawned: None,
    })
}

/// Returns the route that a handle follows.
pub fn route_of<A: ?Sized>(handle: &ActorRef<A>) -> Option<&Arc<dyn ActorRoute>> {
    handle.target.route.as_ref()
}

thread_local! {
    static DECODING: RefCell<Option<Node>> = const { RefCell::new(None) };
}

/// Restores the earlier value of [`DECODING`], also after a panic.
struct DecodingScope(Option<Node>);

impl Drop for DecodingScope {
    fn drop(&mut self) {
        DECODING.set(self.0.take());
    }
}

/// Decodes a value whose handles will make their calls through this node.
pub fn decode_for<T>(node: &Node, decode: impl FnOnce() -> T) -> T {
    let _scope = DecodingScope(DECODING.replace(Some(node.clone())));
    decode()
}

/// Returns the node of the surrounding [`decode_for`].
pub fn decoding_node() -> Option<Node> {
    DECODING.with_borrow(Clone::clone)
}

/// A handle inside a message.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PortableHandle {
    pid: Pid,
    window: usize,
    route: Option<Bytes>,
}

impl PortableHandle {
    pub(super) fn attach(self, node: Node) -> Option<Callee> {
        let route = match self.route {
            Some(encoded) => {
                Some(node.directory()?.route(&encoded).filter(|route| *route.identity() == self.pid)?)
            }
            None => None,
        };
        Some(Callee { node, pid: self.pid, route, window: self.window, spawned: None })
    }
}

impl Callee {
    pub(super) fn to_portable(&self) -> PortableHandle {
        PortableHandle {
            pid: self.pid.clone(),
            window: self.window,
            route: self.route.as_ref().map(|route| route.encode()),
        }
    }

    pub(super) fn locate(&self) -> ActorLocation {
        self.route.as_ref().map_or_else(|| ActorLocation::At(self.pid.clone()), |route| route.locate())
    }

    /// Awaits some work, unless the actor leaves this address first.
    pub(super) async fn while_at<T>(&self, address: &Pid, work: impl Future<Output = T>) -> Option<T> {
        let Some(route) = &self.route else { return Some(work.await) };
        tokio::select! {
            biased;
            result = work => Some(result),
            () = async { route.left(address).await } => None,
        }
    }
}

/// A message of `tell` or `send` that an ending process passes to another one, because its actor cannot receive it yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UnsentCall {
    pub(super) receiver: PortableHandle,
    pub(super) message: Cow<'static, str>,
    pub(super) body: Bytes,
}

/// The progress of the calls of one caller to one actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CallStage {
    /// The actor is away, or its route does not admit the calls.
    Held,
    /// The calls wait for their turn.
    Unsent,
    /// The calls are on their way, or may still be in the mailbox.
    Unhandled,
    /// The caller waits for a reply.
    Unanswered,
}

/// A way to let the callers of one actor continue, although that actor does not take their calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallRelief {
    /// `send` queues more messages before it waits.
    BufferSends,
    /// In addition, the caller's unsent requests fail.
    RefuseRequests,
}

/// Unfinished calls of this process.
pub struct OpenCalls {
    /// The route of the receiver, if that can move.
    pub route: Option<Arc<dyn ActorRoute>>,
    /// The address of the calling actor.
    pub caller: Option<Pid>,
    /// How far these calls have come.
    pub stage: CallStage,
}

#[doc(hidden)]
impl Node {
    /// Lets the handles of this node follow actors that move. Only the first call has an effect.
    pub fn set_directory(&self, directory: Weak<dyn ActorDirectory>) {
        self.calls().directory.get_or_init(|| directory);
    }

    /// Returns the directory of this node, as long as that exists.
    pub fn directory(&self) -> Option<Arc<dyn ActorDirectory>> {
        self.calls().directory.get()?.upgrade()
    }

    /// Lets an actor of this node empty its mailbox and stop. A reason that is not orderly counts as `Stopped`.
    pub fn stop_when_empty(&self, name: &str, reason: &StopReason) {
        if let Some(entry) = self.entry(name) {
            entry.mailbox.stop_when_empty(cause_of(reason));
        }
    }

    /// Does the same, and lets the actor's futures and children use the time until its messages will be dropped.
    pub fn stop_when_empty_within(&self, name: &str, reason: &StopReason, limit: Duration) {
        if let Some(entry) = self.entry(name) {
            entry.mailbox.set_end_deadline(Instant::now().checked_add(limit));
            entry.mailbox.stop_when_empty(cause_of(reason));
        }
    }

    /// Stops an actor of this node after its current message, and drops the others.
    pub fn stop_for(&self, name: &str, reason: &StopReason) {
        if let Some(entry) = self.entry(name) {
            entry.mailbox.stop_for(cause_of(reason));
        }
    }

    /// Cancels the handler that an actor still awaits after [`Node::stop_for`]. The actor fails, and `stopped` is told so.
    pub fn cancel_overdue(&self, name: &str) {
        if let Some(entry) = self.entry(name) {
            entry.mailbox.cancel_overdue(entry.stop_cause());
        }
    }

    /// Queues a message of [`Node::take_unsent_calls`] in this process.
    pub fn adopt_call(&self, UnsentCall { receiver, message, body }: UnsentCall) {
        match receiver.attach(self.clone()) {
            Some(target) => {
                target.enqueue(super::queue::EncodedCall { message, body }, CallKind::OneWay(None)).keep()
            }
            None => self.warn_user(format_args!("dropped the message '{message}' to an unknown actor")),
        }
    }

    pub(crate) fn describe(&self, actor: &Pid) -> String {
        self.directory().and_then(|directory| directory.describe(actor)).unwrap_or_else(|| actor.to_string())
    }

    /// Reports a problem for which no caller gets an error.
    pub(crate) fn warn_user(&self, text: fmt::Arguments<'_>) {
        match self.directory() {
            Some(directory) => directory.warn(text),
            None => crate::log::warn_visibly(text),
        }
    }
}

fn cause_of(reason: &StopReason) -> StopCause {
    match reason {
        StopReason::Moving => StopCause::Moving,
        StopReason::Shutdown => StopCause::Shutdown,
        StopReason::Stopped | StopReason::Failed(_) | StopReason::Lost => StopCause::Stopped,
    }
}
