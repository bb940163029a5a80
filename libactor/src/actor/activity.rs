//! The actor that runs on this thread, and what each actor is doing.

use std::any::TypeId;
use std::cell::{Cell, RefCell};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{ActorEntry, Batch, Flush, Me};
use crate::Pid;
use crate::clock::uptime;
use crate::limits::MAX_DELIVERIES_PER_TURN;
use crate::sync::lock;

/// Stand for the indexes of handlers in an [`ActivityRecord`].
pub(super) const STARTED: usize = 0xfffd;
pub(super) const STOPPED: usize = 0xfffe;
/// The value of a record between turns, while the actor is about to start or its futures work on messages.
const BUSY: u64 = 1 << HANDLER_BITS;
const HANDLER_BITS: u32 = 16;

thread_local! {
    static CURRENT: RefCell<Option<Me>> = const { RefCell::new(None) };
    static IS_IN_ASYNC_HANDLER: Cell<bool> = const { Cell::new(false) };
}

/// Makes an actor the current one of this thread until it is dropped.
pub(super) struct CurrentActor<'a>(&'a mut Option<Me>);

impl<'a> CurrentActor<'a> {
    pub(super) fn enter(actor: &'a mut Option<Me>) -> Self {
        if let Some(entered) = actor {
            entered.entry.occupies_thread.store(true, Ordering::Relaxed);
        }
        CURRENT.with_borrow_mut(|current| std::mem::swap(current, actor));
        Self(actor)
    }
}

impl Drop for CurrentActor<'_> {
    fn drop(&mut self) {
        CURRENT.with_borrow_mut(|current| std::mem::swap(current, self.0));
        if let Some(left) = self.0 {
            left.entry.occupies_thread.store(false, Ordering::Relaxed);
        }
    }
}

/// Reads the record of the actor whose code is running, if there is one.
pub(crate) fn with_current_actor<T>(read: impl FnOnce(&Arc<ActorEntry>) -> Option<T>) -> Option<T> {
    // The variable is gone while a thread ends.
    CURRENT.try_with(|current| current.borrow().as_ref().and_then(|me| read(&me.entry))).ok().flatten()
}

/// Whether the current actor takes no message while the calling code awaits.
pub(crate) fn is_in_async_handler() -> bool {
    IS_IN_ASYNC_HANDLER.get()
}

pub(super) fn set_in_async_handler(is_inside: bool) {
    IS_IN_ASYNC_HANDLER.set(is_inside);
}

/// A call for which a handler waits.
#[derive(Clone)]
pub(crate) struct AwaitedCall {
    pub(crate) receiver: Pid,
    /// Name of the message's type.
    pub(crate) message: &'static str,
}

/// The work of an actor, which other threads can read.
pub(crate) struct ActivityRecord {
    /// Zero while the actor is idle. The low bits hold the index of the handler plus one, and the others its start in milliseconds
    /// of uptime, if the node has a lease. Other nodes do not pay for reading the clock.
    running: AtomicU64,
}

impl ActivityRecord {
    pub(super) fn new() -> Self {
        Self { running: AtomicU64::new(BUSY) }
    }

    pub(super) fn start(&self, handler: usize, uptime_millis: u64) {
        self.running.store(uptime_millis << HANDLER_BITS | (handler as u64 + 1), Ordering::Relaxed);
    }

    pub(super) fn handler(&self) -> Option<usize> {
        usize::from(self.running.load(Ordering::Relaxed) as u16).checked_sub(1)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.running.load(Ordering::Relaxed) == 0
    }

    /// Reports whether no handler runs, but futures still work on messages.
    pub(crate) fn awaits_futures(&self) -> bool {
        self.running.load(Ordering::Relaxed) == BUSY
    }

    /// Records that no handler runs, and whether other work remains.
    pub(super) fn set_serving(&self, is_serving: bool) {
        self.running.store(if is_serving { BUSY } else { 0 }, Ordering::Relaxed);
    }
}

/// A snapshot of the work of an actor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActorActivity {
    /// Number of messages in the mailbox, including the current one.
    pub messages: usize,
    /// Number of restarts after failures.
    pub restarts: u32,
    /// Name of the message that is being handled, or `started` or `stopped`.
    pub handler: Option<String>,
    /// Time since that handler began. Only nodes with a lease record it.
    pub running_for: Option<Duration>,
    /// The call for which that handler waits, such as `'Get' to store@10.0.0.1:5050`.
    pub awaited: Option<String>,
    /// The latest failure, if it has happened in `started`, and no later start has succeeded.
    pub start_failure: Option<String>,
}

impl ActorEntry {
    /// Counts the requests of the runtime near the front of the mailbox, which a user would not expect there.
    fn queued_flushes(&self) -> usize {
        let flush = self.accepted.message(TypeId::of::<Flush>()).map(|installed| installed.handler);
        let count = |batch: &Batch| if Some(batch.handler) == flush { batch.messages.len() } else { 0 };
        self.mailbox.peek(MAX_DELIVERIES_PER_TURN, count).into_iter().sum()
    }

    pub(crate) fn snapshot(&self, describe: impl FnOnce(&Pid) -> String) -> ActorActivity {
        let running = self.activity.running.load(Ordering::Relaxed);
        let handler = usize::from(running as u16).checked_sub(1).map(|index| match index {
            STARTED => "started",
            STOPPED => "stopped",
            index => self.accepted.name_of(index).unwrap_or("a local message"),
        });
        let started_at = Duration::from_millis(running >> HANDLER_BITS);
        let awaited = self.mailbox.awaited_call();
        let cannot_start = self.has_ended_in_start.load(Ordering::Relaxed);
        let start_failure = lock(&self.last_failure).as_deref().filter(|_| cannot_start).map(str::to_owned);
        ActorActivity {
            start_failure,
            messages: self.mailbox.len().saturating_sub(self.queued_flushes()),
            restarts: self.mailbox.restarts(),
            handler: handler.map(str::to_owned),
            running_for: (handler.is_some() && !started_at.is_zero())
                .then(|| uptime().saturating_sub(started_at)),
            awaited: awaited.map(|AwaitedCall { message, receiver }| {
                format!("'{}' to {}", crate::message::without_module(message), describe(&receiver))
            }),
        }
    }
}

impl fmt::Display for ActorActivity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(failure) = &self.start_failure {
            return write!(f, "it cannot start: {failure}");
        }
        match (&self.handler, &self.awaited) {
            (Some(handler), Some(call)) => write!(f, "its handler of '{handler}' waits for the call {call}"),
            (Some(handler), None) => write!(f, "its handler of '{handler}' is running"),
            (None, _) if self.messages == 1 => write!(f, "no handler is running, and 1 message waits"),
            (None, _) => write!(f, "no handler is running, and {} messages wait", self.messages),
        }
    }
}
