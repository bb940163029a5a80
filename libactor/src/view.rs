//! Access to a machine for code that runs beside its actor: feeding inputs and reading snapshots.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::oneshot;

use crate::ShellHandle;
use crate::shell::InputPlace;
use crate::sync::lock;

/// Feeds inputs to a machine while its actor runs. Created before the actor, so that routes can use it.
pub struct Feeder<I>(Mutex<Option<ShellHandle<I>>>);

/// Error: the mailbox is full, or the actor does not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedError;

impl<I: Send + 'static> Feeder<I> {
    /// Enables the feeder when the actor starts.
    pub fn open(&self, shell: ShellHandle<I>) {
        *lock(&self.0) = Some(shell);
    }

    /// Disables the feeder when the actor has ended.
    pub fn close(&self) {
        *lock(&self.0) = None;
    }

    /// Whether the actor runs.
    pub fn is_open(&self) -> bool {
        lock(&self.0).is_some()
    }

    /// Returns the number of messages and inputs that wait in the mailbox.
    pub fn queued(&self) -> usize {
        self.shell().map_or(0, |shell| shell.queued())
    }

    /// Feeds an input without waiting.
    ///
    /// # Errors
    /// The mailbox is full, or the actor does not run.
    pub fn try_feed(&self, input: I) -> Result<(), FeedError> {
        self.try_feed_from(None, input)
    }

    /// Does the same for an input that occupies a place.
    ///
    /// # Errors
    /// The mailbox is full, or the actor does not run.
    pub fn try_feed_from(&self, place: InputPlace, input: I) -> Result<(), FeedError> {
        self.shell()?.try_feed_from(place, input).map_err(|_| FeedError)
    }

    /// Feeds an input, and waits if the mailbox is full.
    ///
    /// # Errors
    /// The actor does not run.
    ///
    /// # Cancel safety
    /// If the future is dropped, nothing was fed.
    pub async fn feed(&self, input: I) -> Result<(), FeedError> {
        self.feed_from(None, input).await
    }

    /// Does the same for an input that occupies a place.
    ///
    /// # Errors
    /// The actor does not run.
    pub async fn feed_from(&self, place: InputPlace, input: I) -> Result<(), FeedError> {
        let shell = self.shell()?;
        shell.feed_from(place, input).await.map_err(|_| FeedError)
    }

    fn shell(&self) -> Result<ShellHandle<I>, FeedError> {
        lock(&self.0).clone().ok_or(FeedError)
    }
}

impl<I> Default for Feeder<I> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<I> fmt::Debug for Feeder<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Feeder").field(&*lock(&self.0)).finish()
    }
}

/// Provides snapshots of a machine to HTTP handlers and blocking threads. A snapshot is created only on
/// request, at the end of a turn, and shared by all that wait for it, so cloning it should be cheap.
pub struct View<I, S> {
    feeder: Arc<Feeder<I>>,
    look: fn() -> I,
    most: usize,
    waiting: Mutex<Waiting<S>>,
}

struct Waiting<S> {
    /// Whether the actor has ended.
    closed: bool,
    senders: Vec<oneshot::Sender<S>>,
}

impl<I: Send + 'static, S: Clone> View<I, S> {
    /// Creates a view. `look` creates an input that changes nothing, so that a turn ends soon. At most `most`
    /// requests can wait at a time; further ones are rejected.
    pub fn new(feeder: Arc<Feeder<I>>, look: fn() -> I, most: usize) -> Self {
        let waiting = Mutex::new(Waiting { closed: false, senders: Vec::new() });
        Self { feeder, look, most, waiting }
    }

    /// Rejects all requests, because the actor has ended.
    pub fn close(&self) {
        let mut waiting = self.lock();
        waiting.closed = true;
        waiting.senders.clear();
    }

    /// Whether the actor runs.
    pub fn is_open(&self) -> bool {
        self.feeder.is_open()
    }

    /// Returns a current snapshot of the machine, or the first one if the actor is starting. `None` if the
    /// actor is ending or too many requests wait.
    pub async fn snapshot(&self) -> Option<S> {
        let receiver = self.wait()?;
        // Not needed before the actor runs, because its start ends with a snapshot.
        if self.is_open() {
            self.feeder.feed((self.look)()).await.ok()?;
        }
        receiver.await.ok()
    }

    /// Returns a snapshot as [`View::snapshot`] does, for threads that may block.
    pub fn snapshot_blocking(&self) -> Option<S> {
        let receiver = self.wait()?;
        // If the mailbox is full, a turn is in progress that ends with a snapshot.
        let _ = self.feeder.try_feed((self.look)());
        receiver.blocking_recv().ok()
    }

    /// Sends a snapshot to all that wait for one. Called in [`Edge::after`](crate::Edge::after).
    pub fn publish(&self, snapshot: impl FnOnce() -> S) {
        let senders = std::mem::take(&mut self.lock().senders);
        if senders.is_empty() {
            return;
        }
        let snapshot = snapshot();
        for one in senders {
            // An error means that the receiver no longer waits.
            let _ = one.send(snapshot.clone());
        }
    }

    fn wait(&self) -> Option<oneshot::Receiver<S>> {
        let (sender, receiver) = oneshot::channel();
        let mut waiting = self.lock();
        waiting.senders.retain(|one| !one.is_closed());
        if waiting.closed || waiting.senders.len() >= self.most {
            return None;
        }
        waiting.senders.push(sender);
        Some(receiver)
    }

    fn lock(&self) -> MutexGuard<'_, Waiting<S>> {
        lock(&self.waiting)
    }
}

impl<I, S> fmt::Debug for View<I, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("View").field("feeder", &self.feeder).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ended_actor_rejects_pending_requests() {
        let view: View<(), ()> = View::new(Arc::default(), || (), 64);
        let early = view.wait().expect("the queue has room");
        view.close();
        early.await.expect_err("no snapshot is created");
        assert!(view.wait().is_none());
    }

    #[tokio::test]
    async fn request_before_the_start_gets_the_first_snapshot() {
        let view: View<(), u32> = View::new(Arc::default(), || (), 2);
        let (seen, ()) = tokio::join!(view.snapshot(), async { view.publish(|| 7) });
        assert_eq!(seen, Some(7));
    }

    #[test]
    fn number_of_waiting_requests_is_limited() {
        let view: View<(), u32> = View::new(Arc::default(), || (), 2);
        let mut waiting: Vec<_> = (0..2).map(|_| view.wait().expect("the queue has room")).collect();
        assert!(view.wait().is_none());
        // A request that was dropped makes room.
        waiting.pop();
        let next = view.wait().expect("the queue has room again");
        view.publish(|| 7);
        assert_eq!((waiting.remove(0).blocking_recv(), next.blocking_recv()), (Ok(7), Ok(7)));
    }
}
