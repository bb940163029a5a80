//! The mailbox of an actor: a bounded queue that the actor empties in batches.
//!
//! Consecutive messages of one type share a [`Batch`], and senders wake the actor only if it waits. So a burst costs few
//! allocations and one wake-up.

use std::any::Any;
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use tokio_util::sync::CancellationToken;

use crate::sync::lock;

/// Capacity that the queue of a mailbox keeps, in batches. More is released after a burst.
const KEPT_CAPACITY: usize = 16;

/// Messages of one type. An actor handles them one by one, with the handler of this index.
pub(crate) struct Batch {
    pub(crate) handler: usize,
    pub(crate) messages: Box<dyn Messages>,
}

/// The messages of a [`Batch`]: a [`Queue`] of any type.
pub(crate) trait Messages: Any + Send {
    fn len(&self) -> usize;
}

/// Messages of type `T`. The first one needs no memory of its own.
pub(crate) struct Queue<T> {
    first: Option<T>,
    more: VecDeque<T>,
}

impl<T> Queue<T> {
    pub(crate) fn pop(&mut self) -> Option<T> {
        self.first.take().or_else(|| self.more.pop_front())
    }
}

impl<T: Send + 'static> Messages for Queue<T> {
    fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.more.len()
    }
}

pub(crate) struct Mailbox {
    capacity: usize,
    /// Whether the actor must stop after its current message.
    stopping: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    queue: VecDeque<Batch>,
    /// Number of messages in the queue, and of those that the actor is handling.
    used: usize,
    /// Whether the actor has ended.
    closed: bool,
    /// Whether the actor was asked to stop, as opposed to having failed.
    is_stopped: bool,
    /// Wakes the actor. Present while it waits for messages.
    actor: Option<Waker>,
    /// Created on demand, because most actors never need it.
    rare: Option<Box<Rare>>,
}

/// Data that most mailboxes do not need.
#[derive(Default)]
struct Rare {
    senders: Senders,
    /// Cancelled when the actor has ended.
    ended: CancellationToken,
    /// Why the actor fails.
    failure: Option<String>,
}

/// Senders that wait for room or have reserved it.
#[derive(Default)]
struct Senders {
    next_ticket: u64,
    /// Tickets of waiting senders, in the order of their arrival.
    waiting: VecDeque<(u64, Waker)>,
    /// Tickets whose senders have got room and have not noticed it yet.
    admitted: Vec<u64>,
    /// Number of reserved places, including those of the admitted tickets.
    reserved: usize,
}

/// Reason why a message was not added to a mailbox.
pub(crate) enum Rejected<T> {
    Full(T),
    /// The actor has ended.
    Closed,
}

/// The actor has ended.
#[derive(Debug)]
pub(crate) struct Closed;

impl Mailbox {
    pub(crate) fn new(capacity: usize) -> Self {
        Self { capacity, stopping: AtomicBool::new(false), state: Mutex::default() }
    }

    /// Adds a message for the handler with this index, if there is room.
    pub(crate) fn push<T: Send + 'static>(&self, handler: usize, message: T) -> Result<(), Rejected<T>> {
        let state = lock(&self.state);
        if state.closed {
            return Err(Rejected::Closed);
        }
        if state.taken() >= self.capacity {
            return Err(Rejected::Full(message));
        }
        self.add(state, handler, message);
        Ok(())
    }

    /// Waits for room and adds a message. If the future is dropped, nothing was added.
    pub(crate) async fn send<T: Send + 'static>(&self, handler: usize, message: T) -> Result<(), Closed> {
        match self.push(handler, message) {
            Ok(()) => Ok(()),
            Err(Rejected::Closed) => Err(Closed),
            Err(Rejected::Full(message)) => {
                self.reserve().await?.send(handler, message);
                Ok(())
            }
        }
    }

    /// Waits for room and reserves it. Senders get room in the order of their first poll.
    pub(crate) fn reserve(&self) -> Reserve<'_> {
        Reserve { mailbox: self, ticket: None }
    }

    /// Moves all messages to `batches`. Their room stays in use until [`Mailbox::finish`]. If there are none, wakes the task
    /// when there are.
    pub(crate) fn take(&self, batches: &mut VecDeque<Batch>, task: &Context<'_>) {
        let mut state = lock(&self.state);
        if state.queue.is_empty() {
            state.actor = Some(task.waker().clone());
            return;
        }
        batches.extend(state.queue.drain(..));
        if state.queue.capacity() > KEPT_CAPACITY {
            state.queue = VecDeque::new();
        }
    }

    /// Releases the room of handled messages, and returns the others to the front of the queue.
    pub(crate) fn finish(&self, handled: usize, rest: &mut VecDeque<Batch>) {
        let mut state = lock(&self.state);
        state.used -= handled;
        while let Some(batch) = rest.pop_back() {
            state.queue.push_front(batch);
        }
        self.admit(state);
    }

    /// Lets the actor stop after its current message.
    pub(crate) fn stop(&self) {
        lock(&self.state).is_stopped = true;
        self.interrupt();
    }

    fn interrupt(&self) {
        self.stopping.store(true, Ordering::Release);
        let actor = lock(&self.state).actor.take();
        actor.into_iter().for_each(Waker::wake);
    }

    /// Ends the actor as failed. The first reason counts.
    pub(crate) fn fail(&self, reason: String) {
        lock(&self.state).rare.get_or_insert_default().failure.get_or_insert(reason);
        self.interrupt();
    }

    /// Ends the waits for a failed actor, so that a new state can take over. Returns `false` if the actor was also stopped.
    pub(crate) fn recover(&self) -> bool {
        let mut state = lock(&self.state);
        let continues = !state.is_stopped;
        self.stopping.store(!continues, Ordering::Release);
        let ended = state.rare.as_mut().map(|rare| std::mem::take(&mut rare.ended));
        drop(state);
        if let Some(ended) = ended {
            ended.cancel();
        }
        continues
    }

    /// Returns why the actor has failed, once.
    pub(crate) fn take_failure(&self) -> Option<String> {
        lock(&self.state).rare.as_mut()?.failure.take()
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Rejects further messages, and returns those that nobody will handle.
    pub(crate) fn close(&self) -> VecDeque<Batch> {
        let mut state = lock(&self.state);
        state.closed = true;
        let rest = std::mem::take(&mut state.queue);
        let rare = state.rare.take();
        drop(state);
        if let Some(Rare { senders, ended, .. }) = rare.map(|rare| *rare) {
            senders.waiting.into_iter().for_each(|(_, waker)| waker.wake());
            ended.cancel();
        }
        rest
    }

    /// Waits until the actor has ended.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + use<> {
        let mut state = lock(&self.state);
        let ended = (!state.closed).then(|| state.rare.get_or_insert_default().ended.clone());
        async move {
            if let Some(ended) = ended {
                ended.cancelled().await;
            }
        }
    }

    pub(crate) fn capacity(&self) -> usize {
        self.capacity
    }

    /// Returns the number of messages in the mailbox, including those of the current turn.
    pub(crate) fn len(&self) -> usize {
        lock(&self.state).used
    }

    /// Describes the first batches that wait, without those of the current turn. `describe` runs under the lock.
    pub(crate) fn peek<T>(&self, limit: usize, describe: impl Fn(&Batch) -> T) -> Vec<T> {
        lock(&self.state).queue.iter().take(limit).map(describe).collect()
    }

    /// Adds a message, and wakes the actor if it waits.
    fn add<T: Send + 'static>(&self, mut state: MutexGuard<'_, State>, handler: usize, message: T) {
        state.used += 1;
        let last = state.queue.back_mut().map(|batch| &mut *batch.messages as &mut dyn Any);
        match last.and_then(|messages| messages.downcast_mut::<Queue<T>>()) {
            Some(queue) => queue.more.push_back(message),
            None => {
                let messages = Box::new(Queue { first: Some(message), more: VecDeque::new() });
                state.queue.push_back(Batch { handler, messages });
            }
        }
        let actor = state.actor.take();
        drop(state);
        actor.into_iter().for_each(Waker::wake);
    }

    /// Gives free room to waiting senders.
    fn admit(&self, mut state: MutexGuard<'_, State>) {
        let free = self.capacity.saturating_sub(state.taken());
        let Some(Rare { senders, .. }) = state.rare.as_deref_mut() else { return };
        let count = free.min(senders.waiting.len());
        let admitted: Vec<_> = senders.waiting.drain(..count).collect();
        senders.reserved += count;
        senders.admitted.extend(admitted.iter().map(|(ticket, _)| *ticket));
        drop(state);
        admitted.into_iter().for_each(|(_, waker)| waker.wake());
    }

    /// Releases a reserved place that is not used.
    fn release(&self) {
        let mut state = lock(&self.state);
        // After the end of the actor, there are no senders.
        if let Some(Rare { senders, .. }) = state.rare.as_deref_mut() {
            senders.reserved -= 1;
            self.admit(state);
        }
    }
}

impl State {
    /// Returns the number of places that are taken or reserved.
    fn taken(&self) -> usize {
        self.used + self.rare.as_ref().map_or(0, |rare| rare.senders.reserved)
    }
}

/// Future that reserves room in a mailbox. See [`Mailbox::reserve`].
pub(crate) struct Reserve<'a> {
    mailbox: &'a Mailbox,
    ticket: Option<u64>,
}

impl<'a> Future for Reserve<'a> {
    type Output = Result<Permit<'a>, Closed>;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Self::Output> {
        let mailbox = self.mailbox;
        let mut state = lock(&mailbox.state);
        if state.closed {
            self.ticket = None;
            return Poll::Ready(Err(Closed));
        }
        let has_room = state.taken() < mailbox.capacity;
        let senders = &mut state.rare.get_or_insert_default().senders;
        match self.ticket {
            None if has_room => senders.reserved += 1,
            None => {
                let ticket = senders.next_ticket;
                senders.next_ticket += 1;
                senders.waiting.push_back((ticket, task.waker().clone()));
                self.ticket = Some(ticket);
                return Poll::Pending;
            }
            Some(ticket) => {
                if let Ok(index) = senders.waiting.binary_search_by_key(&ticket, |(waiting, _)| *waiting) {
                    senders.waiting[index].1.clone_from(task.waker());
                    return Poll::Pending;
                }
                senders.admitted.retain(|admitted| *admitted != ticket);
                self.ticket = None;
            }
        }
        Poll::Ready(Ok(Permit(mailbox)))
    }
}

impl Drop for Reserve<'_> {
    fn drop(&mut self) {
        let Some(ticket) = self.ticket else { return };
        let mut state = lock(&self.mailbox.state);
        let Some(Rare { senders, .. }) = state.rare.as_deref_mut() else { return };
        senders.waiting.retain(|(waiting, _)| *waiting != ticket);
        let before = senders.admitted.len();
        senders.admitted.retain(|admitted| *admitted != ticket);
        let was_admitted = senders.admitted.len() < before;
        drop(state);
        if was_admitted {
            self.mailbox.release();
        }
    }
}

/// A reserved place in a mailbox.
pub(crate) struct Permit<'a>(&'a Mailbox);

impl Permit<'_> {
    /// Adds a message. It is dropped if the actor has ended.
    pub(crate) fn send<T: Send + 'static>(self, handler: usize, message: T) {
        let mailbox = self.0;
        std::mem::forget(self);
        let mut state = lock(&mailbox.state);
        if let Some(Rare { senders, .. }) = state.rare.as_deref_mut() {
            senders.reserved -= 1;
            mailbox.add(state, handler, message);
        }
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.release();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::task::noop_waker;
    use futures_util::{FutureExt, poll};

    use super::*;

    /// Takes all messages and handles up to `limit` of them.
    fn take(mailbox: &Mailbox, limit: usize) -> Vec<u64> {
        let mut batches = VecDeque::new();
        mailbox.take(&mut batches, &Context::from_waker(&noop_waker()));
        let mut numbers = Vec::new();
        while numbers.len() < limit
            && let Some(batch) = batches.front_mut()
        {
            let messages: &mut dyn Any = &mut *batch.messages;
            match messages.downcast_mut::<Queue<u64>>().unwrap().pop() {
                Some(number) => numbers.push(number),
                None => drop(batches.pop_front()),
            }
        }
        mailbox.finish(numbers.len(), &mut batches);
        numbers
    }

    #[tokio::test]
    async fn waiting_senders_get_room_in_order() {
        let mailbox = Mailbox::new(2);
        assert!(mailbox.push(0, 0_u64).is_ok() && mailbox.push(0, 1_u64).is_ok());
        assert!(matches!(mailbox.push(0, 9_u64), Err(Rejected::Full(_))));
        let mut senders: Vec<_> = (2_u64..5).map(|number| Box::pin(mailbox.send(0, number))).collect();
        for sender in &mut senders {
            assert!(poll!(sender).is_pending());
        }
        assert_eq!(take(&mailbox, 1), [0]);
        // The free place belongs to the first sender, even before it has noticed that.
        assert!(matches!(mailbox.push(0, 9_u64), Err(Rejected::Full(_))));
        assert!(poll!(&mut senders[1]).is_pending());
        assert!(poll!(&mut senders[0]).is_ready());
        assert_eq!(take(&mailbox, 9), [1, 2]);
        // A sender that gives up leaves its place to the next one.
        drop(senders.remove(1));
        assert!(poll!(&mut senders[1]).is_ready());
        assert_eq!(take(&mailbox, 9), [4]);
        assert!(mailbox.push(0, 5_u64).is_ok() && mailbox.push(0, 6_u64).is_ok());
    }

    #[tokio::test]
    async fn end_of_the_actor_ends_all_waiting() {
        let mailbox = Arc::new(Mailbox::new(1));
        assert!(mailbox.push(0, 0_u64).is_ok());
        let waiting = tokio::spawn({
            let mailbox = mailbox.clone();
            async move { tokio::join!(mailbox.send(0, 1_u64), mailbox.closed()).0.is_err() }
        });
        tokio::task::yield_now().await;
        assert_eq!(mailbox.close().len(), 1);
        assert!(waiting.await.unwrap());
        assert!(matches!(mailbox.push(0, 2_u64), Err(Rejected::Closed)));
        assert!(mailbox.closed().now_or_never().is_some());
    }
}
