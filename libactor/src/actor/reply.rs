//! Responses to requests.

use bytes::Bytes;
use serde::Serialize;
use tokio::sync::{mpsc, oneshot};

use crate::Rejection;
use crate::codec::{self, EncodeFailure};
use crate::limits::MAX_BODY_BYTES;
use crate::net::Outgoing;

/// Sends the response to one request. Dropping it unused reports to the sender that there is no response.
#[must_use = "dropping a reply rejects the request"]
pub struct Reply<T>(Destination<T>);

enum Destination<T> {
    /// No response is expected.
    Nobody,
    /// A sender in the same process.
    Local(oneshot::Sender<T>),
    /// A sender on another node.
    Remote(RemoteReply),
}

impl<T> Reply<T> {
    /// Returns a reply that nobody expects.
    pub(crate) fn to_nobody() -> Self {
        Self(Destination::Nobody)
    }

    pub(crate) fn local(sender: oneshot::Sender<T>) -> Self {
        Self(Destination::Local(sender))
    }

    pub(crate) fn remote(reply: Option<RemoteReply>) -> Self {
        Self(reply.map_or(Destination::Nobody, Destination::Remote))
    }

    /// Rejects the request of another node. A sender in this process learns that there is no response.
    pub(crate) fn reject(self, why: Rejection) {
        if let Destination::Remote(reply) = self.0 {
            reply.reject(why);
        }
    }
}

impl<T: Serialize + Send + 'static> Reply<T> {
    /// Sends the response. Does nothing if the sender no longer waits.
    pub fn send(self, answer: T) {
        match self.0 {
            Destination::Nobody => {}
            // An error means that the sender no longer waits.
            Destination::Local(sender) => drop(sender.send(answer)),
            Destination::Remote(remote) => {
                let mut body = Vec::new();
                match codec::encode(&answer, &mut body, MAX_BODY_BYTES) {
                    Ok(()) => remote.answer(body.into()),
                    Err(EncodeFailure::TooLarge) => remote.reject(Rejection::TooLarge),
                    Err(EncodeFailure::Rejected(_)) => remote.reject(Rejection::Unencodable),
                }
            }
        }
    }

    /// Whether the sender still waits for the response.
    pub fn is_awaited(&self) -> bool {
        match &self.0 {
            Destination::Nobody => false,
            Destination::Local(sender) => !sender.is_closed(),
            Destination::Remote(remote) => !remote.out.is_closed(),
        }
    }
}

/// Destination of a response to another node.
pub(crate) struct RemoteReply {
    /// Counts the request against the share of its sender.
    pub(crate) _charged: Option<tokio::sync::OwnedSemaphorePermit>,
    pub(crate) out: mpsc::Sender<Outgoing>,
    pub(crate) id: u64,
    pub(crate) done: bool,
    pub(crate) lost: crate::Counter,
}

impl RemoteReply {
    fn answer(mut self, body: Bytes) {
        self.done = true;
        self.give(Outgoing::Reply { id: self.id, body });
    }

    pub(crate) fn reject(mut self, why: Rejection) {
        self.done = true;
        self.give(Outgoing::Rejected { id: self.id, why });
    }

    /// Drops the request without a response, as if the network had lost it.
    pub(crate) fn forget(mut self) {
        self.done = true;
    }

    fn give(&self, outgoing: Outgoing) {
        if self.out.try_send(outgoing).is_err() {
            self.lost.increment();
        }
    }
}

impl Drop for RemoteReply {
    fn drop(&mut self) {
        if !self.done {
            self.give(Outgoing::Rejected { id: self.id, why: Rejection::NoAnswer });
        }
    }
}
