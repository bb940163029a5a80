//! Pending requests to a machine.
//!
//! Code that runs beside an actor, such as an HTTP handler, feeds the machine an input that carries a
//! [`RequestId`]. The machine responds when it has decided, with an output that carries the same ID.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use crate::sync::lock;
use crate::{Feeder, Gauge};

/// Identifies a request to a machine until the machine has responded to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// Reason why a request got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The machine's actor has not started yet.
    #[error("the actor is starting")]
    Starting,
    /// The machine's actor is stopping, or has stopped.
    #[error("the actor is stopping")]
    Stopping,
    /// The table of pending requests is full.
    #[error("too many requests are pending")]
    TooManyPending,
    /// The actor's mailbox is full.
    #[error("the actor's mailbox is full")]
    MailboxFull,
}

/// The pending requests to a machine with input type `I` and response type `R`.
pub struct PendingRequests<I, R> {
    feeder: Arc<Feeder<I>>,
    max_pending: usize,
    gauge: Option<Gauge>,
    state: Mutex<State<R>>,
}

struct State<R> {
    next_id: u64,
    closed: bool,
    pending: BTreeMap<RequestId, oneshot::Sender<R>>,
}

impl<I, R> PendingRequests<I, R> {
    /// Creates an empty table. At most `max_pending` requests can be pending at a time; further ones are rejected.
    pub fn new(feeder: Arc<Feeder<I>>, max_pending: usize) -> Self {
        let state = State { next_id: 0, closed: false, pending: BTreeMap::new() };
        Self { feeder, max_pending, gauge: None, state: Mutex::new(state) }
    }

    /// Reports the number of pending requests in `gauge`.
    pub fn with_gauge(self, gauge: Gauge) -> Self {
        Self { gauge: Some(gauge), ..self }
    }

    /// Delivers the machine's response. It is dropped if the requester no longer waits for it.
    pub fn respond(&self, id: RequestId, response: R) {
        if let Some(sender) = self.remove(id) {
            let _ = sender.send(response);
        }
    }

    /// Ends all pending requests and rejects new ones: the actor has stopped and will not respond.
    pub fn close(&self) {
        let mut state = lock(&self.state);
        state.closed = true;
        state.pending.clear();
        self.show(&state);
    }

    fn remove(&self, id: RequestId) -> Option<oneshot::Sender<R>> {
        let mut state = lock(&self.state);
        let sender = state.pending.remove(&id);
        self.show(&state);
        sender
    }

    fn show(&self, state: &State<R>) {
        if let Some(gauge) = &self.gauge {
            gauge.set(state.pending.len() as f64);
        }
    }
}

impl<I: Send + 'static, R> PendingRequests<I, R> {
    /// Sends a request and waits for the response. While the actor's mailbox is full, it waits for room, which holds back a
    /// client that sends more than the machine can handle.
    ///
    /// # Errors
    /// See [`RequestError`]; never [`RequestError::MailboxFull`].
    ///
    /// # Cancel safety
    /// Dropping the future removes the pending request; the machine may have received it.
    pub async fn request(&self, input: impl FnOnce(RequestId) -> I) -> Result<R, RequestError> {
        let (pending, receiver) = self.register()?;
        self.feeder.feed(input(pending.id)).await.map_err(|_| RequestError::Stopping)?;
        receiver.await.map_err(|_| RequestError::Stopping)
    }

    /// Sends a request and waits for the response, but fails at once if the actor's mailbox is full.
    ///
    /// # Errors
    /// See [`RequestError`].
    ///
    /// # Cancel safety
    /// As [`PendingRequests::request`].
    pub async fn try_request(&self, input: impl FnOnce(RequestId) -> I) -> Result<R, RequestError> {
        self.try_request_from(None, input).await
    }

    /// Does the same for a request that occupies a place until the machine has received it.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn try_request_from(
        &self,
        place: crate::shell::InputPlace,
        input: impl FnOnce(RequestId) -> I,
    ) -> Result<R, RequestError> {
        let (pending, receiver) = self.register()?;
        self.feeder.try_feed_from(place, input(pending.id)).map_err(|_| RequestError::MailboxFull)?;
        receiver.await.map_err(|_| RequestError::Stopping)
    }

    fn register(&self) -> Result<(Pending<'_, I, R>, oneshot::Receiver<R>), RequestError> {
        let mut state = lock(&self.state);
        // Checked first: the mailbox of a stopped actor may still accept inputs that nothing will read.
        if state.closed {
            return Err(RequestError::Stopping);
        }
        if !self.feeder.is_open() {
            return Err(RequestError::Starting);
        }
        if state.pending.len() >= self.max_pending {
            return Err(RequestError::TooManyPending);
        }
        let id = RequestId(state.next_id);
        state.next_id += 1;
        let (sender, receiver) = oneshot::channel();
        state.pending.insert(id, sender);
        self.show(&state);
        Ok((Pending { requests: self, id }, receiver))
    }
}

impl<I, R> fmt::Debug for PendingRequests<I, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PendingRequests({})", lock(&self.state).pending.len())
    }
}

/// Removes a request from the table when its requester stops waiting, for example because the client disconnected.
struct Pending<'a, I, R> {
    requests: &'a PendingRequests<I, R>,
    id: RequestId,
}

impl<I, R> Drop for Pending<'_, I, R> {
    fn drop(&mut self) {
        self.requests.remove(self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requests(max_pending: usize) -> PendingRequests<RequestId, u32> {
        PendingRequests::new(Arc::default(), max_pending).with_gauge(Gauge::default())
    }

    #[tokio::test]
    async fn requests_fail_before_the_actor_starts_and_after_it_stops() {
        let requests = requests(4);
        assert_eq!(requests.request(|id| id).await, Err(RequestError::Starting));
        assert_eq!(requests.try_request(|id| id).await, Err(RequestError::Starting));
        requests.close();
        assert_eq!(requests.request(|id| id).await, Err(RequestError::Stopping));
        assert_eq!(requests.try_request(|id| id).await, Err(RequestError::Stopping));
        assert!(lock(&requests.state).pending.is_empty());
    }
}
