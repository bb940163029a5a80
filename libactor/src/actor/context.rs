//! The execution context of an actor.

use std::cell::{OnceCell, RefCell};
use std::collections::VecDeque;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context as Task, Poll, ready};

use actix::dev::Mailbox;
use actix::{Actor, ActorContext, ActorFuture, ActorState, Addr, AsyncContext, SpawnHandle};
use futures_util::FutureExt;

use crate::{Me, Pid, SendError};

/// A message that waits for room.
type Sending = Pin<Box<dyn Future<Output = Result<(), SendError>>>>;
type Spawned<A> = Pin<Box<dyn ActorFuture<A, Output = ()>>>;

/// The execution context of an actor of a [`Node`](crate::Node). It supports everything that actix's own context does, and
/// needs a fraction of its memory while the actor is idle.
pub struct Context<A: Actor<Context = Self>> {
    me: Me,
    state: ActorState,
    sender: Option<Pid>,
    /// Number of deliveries that a failed state has left at the front of the mailbox.
    pub(super) inherited: u32,
    /// Created when the actor spawns its first future.
    futures: Option<Box<Futures<A>>>,
    plain: OnceCell<Box<PlainMailbox<A>>>,
}

struct Futures<A: Actor> {
    last: SpawnHandle,
    spawned: Vec<(SpawnHandle, Spawned<A>)>,
    /// Futures for which the actor waits: it handles no messages until they have ended, the newest first.
    waits: Vec<Spawned<A>>,
    /// Futures that were cancelled while the spawned ones were polled.
    cancelled: Vec<SpawnHandle>,
    /// Messages that wait for room, in their order.
    sends: VecDeque<Sending>,
}

/// Mailbox for messages that are sent through the actor's actix address.
struct PlainMailbox<A: Actor<Context = Context<A>>> {
    address: Addr<A>,
    mailbox: RefCell<Option<Mailbox<A>>>,
}

impl<A: Actor<Context = Self>> Context<A> {
    pub(super) fn new(me: Me) -> Self {
        Self {
            me,
            state: ActorState::Started,
            sender: None,
            inherited: 0,
            futures: None,
            plain: OnceCell::new(),
        }
    }

    /// Returns the handle with which the actor sends messages.
    pub fn me(&self) -> &Me {
        &self.me
    }

    /// Returns the sender of the current message, if an actor has sent it and the message was installed with a function.
    /// If the sender is on another node, its address is not verified.
    pub fn sender(&self) -> Option<&Pid> {
        self.sender.as_ref()
    }

    pub(super) fn set_sender(&mut self, sender: Option<Pid>) {
        self.sender = sender;
    }

    /// Whether a failed state has sent the current message to itself, for example with a timer.
    pub(super) fn is_leftover(&self, from: Option<&Pid>) -> bool {
        self.inherited > 0 && from == Some(self.me.pid())
    }

    pub(super) fn set_running(&mut self) {
        self.state = ActorState::Running;
    }

    /// Polls the futures for which the actor waits. Returns whether there are none left.
    pub(super) fn poll_waits(&mut self, actor: &mut A, task: &mut Task<'_>) -> bool {
        while let Some(futures) = &mut self.futures
            && let Some(mut wait) = futures.waits.pop()
        {
            let index = futures.waits.len();
            if wait.as_mut().poll(actor, self, task).is_pending() {
                // Before those that it has added, which end first.
                self.futures().waits.insert(index, wait);
                return false;
            }
        }
        true
    }

    /// Polls the spawned futures and the mailbox of the actix address.
    pub(super) fn poll_futures(&mut self, actor: &mut A, task: &mut Task<'_>) {
        if let Some(mut mailbox) = self.plain.get().and_then(|plain| plain.mailbox.take()) {
            mailbox.poll(actor, self, task);
            if let Some(plain) = self.plain.get() {
                plain.mailbox.replace(Some(mailbox));
            }
        }
        let mut polled = 0;
        while let Some(futures) = &mut self.futures
            && polled < futures.spawned.len()
            && !matches!(self.state, ActorState::Stopped)
        {
            // Futures that are spawned in the meantime are added at the end.
            let (handle, mut future) = futures.spawned.swap_remove(polled);
            let is_pending = future.as_mut().poll(actor, self, task).is_pending();
            let futures = self.futures();
            let is_cancelled = futures.cancelled.contains(&handle);
            futures.cancelled.clear();
            if is_pending && !is_cancelled {
                futures.spawned.push((handle, future));
                let last = futures.spawned.len() - 1;
                futures.spawned.swap(polled, last);
                polled += 1;
            }
        }
    }

    /// Completes a message to another actor before the next message to this one is handled.
    pub(super) fn wait_for_send(&mut self, mut sending: Sending) -> Result<(), SendError> {
        let sends = self.futures.as_ref().map_or(0, |futures| futures.sends.len());
        // Earlier messages go first.
        if sends == 0
            && let Some(result) = sending.as_mut().now_or_never()
        {
            return result;
        }
        self.futures().sends.push_back(sending);
        if sends == 0 {
            self.wait(WaitForSends);
        }
        Ok(())
    }

    fn futures(&mut self) -> &mut Futures<A> {
        self.futures.get_or_insert_with(|| {
            Box::new(Futures {
                last: SpawnHandle::default(),
                spawned: Vec::new(),
                waits: Vec::new(),
                cancelled: Vec::new(),
                sends: VecDeque::new(),
            })
        })
    }
}

/// Ends when the actor has sent all messages that wait for room.
struct WaitForSends;

impl<A: Actor<Context = Context<A>>> ActorFuture<A> for WaitForSends {
    type Output = ();

    fn poll(self: Pin<&mut Self>, _: &mut A, ctx: &mut Context<A>, task: &mut Task<'_>) -> Poll<()> {
        while let Some(sending) = ctx.futures().sends.front_mut() {
            let result = ready!(sending.as_mut().poll(task));
            ctx.futures().sends.pop_front();
            if let Err(error) = result {
                tracing::warn!("'{}' lost a message: {error}", ctx.me.pid());
            }
        }
        Poll::Ready(())
    }
}

impl<A: Actor<Context = Self>> ActorContext for Context<A> {
    fn stop(&mut self) {
        if self.state.alive() {
            self.state = ActorState::Stopping;
        }
    }

    fn terminate(&mut self) {
        self.state = ActorState::Stopped;
    }

    fn state(&self) -> ActorState {
        self.state
    }
}

impl<A: Actor<Context = Self>> AsyncContext<A> for Context<A> {
    fn address(&self) -> Addr<A> {
        let plain = self.plain.get_or_init(|| {
            let mailbox = Mailbox::default();
            Box::new(PlainMailbox { address: mailbox.address(), mailbox: RefCell::new(Some(mailbox)) })
        });
        plain.address.clone()
    }

    fn spawn<F: ActorFuture<A, Output = ()> + 'static>(&mut self, future: F) -> SpawnHandle {
        let futures = self.futures();
        futures.last = futures.last.next();
        futures.spawned.push((futures.last, Box::pin(future)));
        futures.last
    }

    fn wait<F: ActorFuture<A, Output = ()> + 'static>(&mut self, future: F) {
        self.futures().waits.push(Box::pin(future));
    }

    fn waiting(&self) -> bool {
        self.futures.as_ref().is_some_and(|futures| !futures.waits.is_empty()) || !self.state.alive()
    }

    fn cancel_future(&mut self, handle: SpawnHandle) -> bool {
        let futures = self.futures();
        let before = futures.spawned.len();
        futures.spawned.retain(|(spawned, _)| *spawned != handle);
        if futures.spawned.len() == before {
            futures.cancelled.push(handle);
        }
        true
    }
}

impl<A: Actor<Context = Self>> fmt::Debug for Context<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Context({}, {:?})", self.me.pid(), self.state)
    }
}
