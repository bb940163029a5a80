//! The node's record of one of its actors.

use std::any::TypeId;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use super::activity::ActivityRecord;
use super::mailbox::{Mailbox, Permit, Rejected};
use super::{Origin, RemoteReply};
use crate::codec::named::NamedError;
#[cfg(feature = "http")]
use crate::http::Handler;
use crate::sync::lock;
use crate::{Pid, StopReason};

/// Index of the handler for ends of links, which are [`LinkEnded`] messages. Every actor has it.
pub(crate) const EXITED: usize = 0;

/// Index of the handler for [`Receipt`]. Every actor has it.
pub(crate) const RECEIPT: usize = 1;

/// Requests a confirmation that the actor has handled all earlier messages.
pub(crate) struct Receipt(pub(crate) tokio::sync::oneshot::Sender<()>);

/// The end of a link to an actor.
pub(crate) struct LinkEnded(pub(crate) Pid, pub(crate) LinkEnd);

/// Why a link has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkEnd {
    /// The actor, its process or its host has ended.
    Exited,
    /// Its node does not respond, but may still be running.
    Unresponsive,
}

/// Decodes a message from another node and puts it into the mailbox of an actor.
pub(crate) type Deliver =
    fn(&Mailbox, &InstalledMessage, &[u8], Origin, Option<RemoteReply>) -> Result<(), Undelivered>;

/// Decodes the call of a handle, and puts it into the mailbox of an actor. After an error, the reply is still present.
pub(crate) type DeliverCall =
    fn(&Mailbox, usize, &[u8], Origin, &mut Option<RemoteReply>) -> Result<(), UndeliveredCall>;

/// Reason why the call of a handle is not in the mailbox.
pub(crate) enum UndeliveredCall {
    Undecodable(NamedError),
    /// The mailbox is sealed, or too many calls are parked.
    Refused,
}

/// The restarts and the end of an actor, for its watchers.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct ActorHistory {
    pub(crate) incarnation: u64,
    pub(crate) restarts: u32,
    /// Empty if the actor has never failed.
    pub(crate) last_failure: String,
    pub(crate) end: Option<StopReason>,
}

/// Reason why a message from another node is not in the mailbox.
pub(crate) enum Undelivered {
    /// The bytes cannot be decoded, for this reason.
    Undecodable(String, Option<RemoteReply>),
    /// There was no room.
    Full(Box<dyn Delivery>),
    /// The actor has ended.
    Closed,
}

/// A decoded message that waits for room in a mailbox.
pub(crate) trait Delivery: Send {
    fn send(self: Box<Self>, room: Permit<'_>);

    /// Reports to the sender of a request that there was no room.
    fn reject(self: Box<Self>);
}

/// Message type that an actor accepts.
#[derive(Clone)]
pub(crate) struct InstalledMessage {
    /// Index of the handler.
    pub(crate) handler: usize,
    /// Whether the message is a request.
    pub(crate) request: bool,
    /// Name of the type on the wire.
    pub(crate) name: &'static str,
    /// Delivers the message from other nodes. `None` if the type never comes from the network.
    pub(crate) deliver: Option<Deliver>,
    /// Delivers the message from handles in other processes.
    pub(crate) deliver_call: Option<DeliverCall>,
}

/// HTTP route of an actor.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) path: String,
    pub(crate) help: String,
    #[cfg(feature = "http")]
    pub(crate) handler: Handler,
}

/// Messages and HTTP routes that an actor accepts. Actors of the same type can share them.
#[derive(Default)]
pub(crate) struct Accepted {
    /// Message types, sorted.
    pub(crate) messages: Vec<(TypeId, InstalledMessage)>,
    pub(crate) routes: Vec<Route>,
    /// Whether the actor has a [`Behavior`](crate::Behavior), so that handles can call, watch and stop it.
    pub(crate) serves_handles: bool,
    /// Whether it has `#[actor]`, as opposed to the traits and the habits of actix.
    pub(crate) has_attribute: bool,
}

impl Accepted {
    pub(crate) fn message(&self, message: TypeId) -> Option<&InstalledMessage> {
        let index = self.messages.binary_search_by_key(&message, |(known, _)| *known).ok()?;
        Some(&self.messages[index].1)
    }

    /// Returns a message type that is accepted from the network.
    pub(crate) fn named(&self, name: &str) -> Option<&InstalledMessage> {
        let mut installed = self.messages.iter().map(|(_, installed)| installed);
        installed.find(|installed| installed.deliver.is_some() && installed.name == name)
    }

    /// Returns the name of the messages that a handler gets. `None` if they have no name on the wire.
    pub(crate) fn name_of(&self, handler: usize) -> Option<&'static str> {
        let mut installed = self.messages.iter().map(|(_, installed)| installed);
        installed
            .find(|installed| installed.handler == handler && !installed.name.is_empty())
            .map(|found| found.name)
    }

    /// Returns the names of the message types that are accepted from the network.
    pub(crate) fn message_names(&self) -> Vec<&'static str> {
        let remote = self.messages.iter().filter(|(_, installed)| installed.deliver.is_some());
        let mut names: Vec<_> = remote.map(|(_, installed)| installed.name).collect();
        names.sort_unstable();
        names
    }

    /// Returns the route with the longest path that equals `path` or contains it.
    pub(crate) fn route(&self, path: &str) -> Option<&Route> {
        let matches = |route: &&Route| match path.strip_prefix(route.path.as_str()) {
            Some(rest) => rest.is_empty() || rest.starts_with('/') || route.path == "/",
            None => false,
        };
        self.routes.iter().filter(matches).max_by_key(|route| route.path.len())
    }
}

/// Consecutive messages of one type in a mailbox. It has neither senders nor contents, because `/__processes__` is public.
#[derive(serde::Serialize)]
pub(crate) struct QueuedEvents {
    /// Source of the values: libprocess.
    #[serde(rename = "type")]
    kind: &'static str,
    /// Absent if the messages never leave the process.
    name: Option<&'static str>,
    count: usize,
}

/// The node's record of one incarnation of an actor.
pub(crate) struct ActorEntry {
    pub(crate) pid: Pid,
    /// Distinguishes this incarnation from others with the same name.
    pub(crate) incarnation: u64,
    pub(crate) mailbox: Mailbox,
    pub(crate) accepted: Arc<Accepted>,
    /// Number of deliveries that were handled. During an orderly end, it includes those of the children.
    pub(crate) handled: AtomicU64,
    /// Whether a connection has waited in vain for room in the mailbox. The following deliveries don't wait.
    pub(crate) stalled: AtomicBool,
    pub(crate) activity: ActivityRecord,
    /// Whether another actor ends this one.
    pub(crate) is_child: AtomicBool,
    /// Whether the latest `started` that has returned has also ended its state.
    pub(crate) has_ended_in_start: AtomicBool,
    /// Whether the task of the actor is being polled.
    pub(super) occupies_thread: AtomicBool,
    has_name: AtomicBool,
    /// Index of the worker thread on which the actor runs.
    worker: AtomicU32,
    /// Reason of the latest failure. Each failure has its own allocation, by which feeds distinguish them.
    pub(super) last_failure: Mutex<Option<Arc<str>>>,
    /// Describes the first work that the actor or one of its children has lost at its end.
    lost_work: OnceLock<Box<str>>,
}

impl ActorEntry {
    pub(crate) fn new(
        (name, address): (&str, SocketAddr),
        incarnation: u64,
        capacity: usize,
        accepted: Arc<Accepted>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|actor| Self {
            pid: Pid::of_actor(name, address, actor.clone()),
            has_name: AtomicBool::new(true),
            worker: AtomicU32::new(0),
            incarnation,
            is_child: AtomicBool::new(false),
            has_ended_in_start: AtomicBool::new(false),
            occupies_thread: AtomicBool::new(false),
            activity: ActivityRecord::new(),
            mailbox: Mailbox::new(capacity),
            accepted,
            handled: AtomicU64::new(0),
            stalled: AtomicBool::new(false),
            last_failure: Mutex::new(None),
            lost_work: OnceLock::new(),
        })
    }

    pub(crate) fn worker(&self) -> usize {
        self.worker.load(Ordering::Relaxed) as usize
    }

    pub(crate) fn set_worker(&self, worker: usize) {
        self.worker.store(worker as u32, Ordering::Relaxed);
    }

    /// Whether lookups of the name find this actor.
    pub(crate) fn has_name(&self) -> bool {
        self.has_name.load(Ordering::Acquire)
    }

    /// Marks the actor as replaced or ended.
    pub(crate) fn lose_name(&self) {
        self.has_name.store(false, Ordering::Release);
    }

    /// Ends the actor as failed.
    pub(crate) fn fail(&self, reason: String) {
        self.mailbox.fail(reason);
    }

    /// Returns why the present state ends. Only the actor's own task may call this.
    pub(crate) fn ending(&self) -> StopReason {
        let has_failed_before = self.mailbox.history().has_failed;
        if let Some(reason) = self.mailbox.take_failure()
            && !has_failed_before
        {
            *lock(&self.last_failure) = Some(reason.into());
        }
        self.stop_reason()
    }

    fn stop_reason(&self) -> StopReason {
        let history = self.mailbox.history();
        if history.has_failed { StopReason::Failed(self.failure_text()) } else { history.cause.into() }
    }

    /// Records that the end of this actor has lost some work.
    pub(crate) fn note_lost_work(&self, description: String) {
        self.lost_work.get_or_init(|| description.into());
    }

    /// Returns the reason why the end of this actor was incomplete, if it was.
    pub(crate) fn end_failure(&self) -> Option<String> {
        match self.stop_reason() {
            StopReason::Failed(text) => Some(text),
            _ => self.lost_work.get().map(|text| text.to_string()),
        }
    }

    fn failure_text(&self) -> String {
        lock(&self.last_failure).as_deref().unwrap_or_default().to_owned()
    }

    /// Returns the purpose of the actor's end, even if the actor has also failed.
    pub(crate) fn stop_cause(&self) -> super::StopCause {
        self.mailbox.history().cause
    }

    pub(crate) fn history(&self) -> ActorHistory {
        let history = self.mailbox.history();
        ActorHistory {
            incarnation: self.incarnation,
            restarts: history.restarts,
            last_failure: self.failure_text(),
            end: history.is_closed.then(|| self.stop_reason()),
        }
    }

    /// Waits until the actor has ended, or has another number of restarts.
    pub(crate) async fn history_after(&self, restarts: u32) -> ActorHistory {
        let changed = self.mailbox.closed();
        if self.mailbox.restarts() == restarts {
            changed.await;
        }
        self.history()
    }

    /// Waits until the actor has ended for good, and its name is free.
    pub(crate) async fn ended(&self) {
        while !self.has_ended() {
            self.mailbox.closed().await;
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.mailbox.history().is_closed
    }

    /// Delivers the end of a link, which must not be lost: if the mailbox is full, the notice waits for room.
    pub(crate) fn notify_exited(self: &Arc<Self>, pid: Pid, end: LinkEnd, runtime: &tokio::runtime::Handle) {
        if let Err(Rejected::Full(ended)) = self.mailbox.push(EXITED, LinkEnded(pid, end)) {
            let entry = self.clone();
            runtime.spawn(async move {
                // An error means that the actor has ended, so nobody needs the notice.
                let _ = entry.mailbox.send(EXITED, ended).await;
            });
        }
    }

    /// Describes the front of the mailbox in at most `limit` entries.
    pub(crate) fn queued_events(&self, limit: usize) -> Vec<QueuedEvents> {
        self.mailbox.peek(limit, |batch| {
            let name = self.accepted.name_of(batch.handler);
            let kind = match batch.handler {
                EXITED => "EXITED",
                _ if name.is_some() => "MESSAGE",
                _ => "DISPATCH",
            };
            QueuedEvents { kind, name, count: batch.messages.len() }
        })
    }

    pub(crate) fn count_handled(&self, count: u64) {
        self.handled.fetch_add(count, Ordering::Relaxed);
    }
}
