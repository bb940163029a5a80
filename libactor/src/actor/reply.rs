//! Responses to requests.

use bytes::Bytes;
use serde::Serialize;
use tokio::sync::{mpsc, oneshot};

use crate::codec::named::{self, NamedError};
use crate::codec::{self, EncodeFailure};
use crate::limits::MAX_BODY_BYTES;
use crate::net::Outgoing;
use crate::node::RemoteResponse;
use crate::{Node, Rejection};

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
    /// A handle that expects this encoding.
    Call(Box<RemoteReply>, fn(&T, usize) -> Result<Vec<u8>, NamedError>),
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

    /// Returns the destination of the call of a handle, so that it can be rejected.
    pub(crate) fn into_call(self) -> Option<RemoteReply> {
        if let Destination::Call(reply, _) = self.0 { Some(*reply) } else { None }
    }

    /// Rejects the request of another node. A sender in this process learns that there is no response.
    pub(crate) fn reject(self, why: Rejection) {
        if let Destination::Remote(reply) = self.0 {
            reply.reject(why);
        }
    }
}

impl<T: Serialize + Send + 'static> Reply<T> {
    pub(crate) fn to_call(reply: Option<RemoteReply>) -> Self {
        Self(reply.map_or(Destination::Nobody, |reply| Destination::Call(Box::new(reply), named::encode)))
    }

    /// Sends the response. Does nothing if the sender no longer waits.
    pub fn send(self, answer: T) {
        match self.0 {
            Destination::Nobody => {}
            // An error means that the sender no longer waits.
            Destination::Local(sender) => drop(sender.send(answer)),
            Destination::Call(call, encode) => match encode(&answer, MAX_BODY_BYTES) {
                Ok(body) => call.answer(body.into()),
                Err(error) => call.reject_with(Rejection::Unencodable, &error),
            },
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
            Destination::Remote(remote) => remote.out.is_open(),
            Destination::Call(call, _) => call.out.is_open(),
        }
    }
}

/// The way back to the sender of an encoded request.
pub(crate) enum ReplyPath {
    /// A connection, with the counter of the responses that it has no room for.
    Connection(mpsc::Sender<Outgoing>, crate::Counter),
    /// The connection of a handle, whose responses wait for room.
    Handle(mpsc::Sender<Outgoing>, Node),
    OwnNode(Node),
    /// A runtime in this process that reads the response after the handler.
    Slot(std::sync::Arc<std::sync::OnceLock<RemoteResponse>>),
}

impl ReplyPath {
    fn is_open(&self) -> bool {
        !matches!(self, Self::Connection(out, _) | Self::Handle(out, _) if out.is_closed())
    }
}

/// Destination of the response to an encoded request.
pub(crate) struct RemoteReply {
    /// Counts the request against the share of its sender.
    pub(crate) charged: Option<tokio::sync::OwnedSemaphorePermit>,
    pub(crate) out: ReplyPath,
    pub(crate) id: u64,
    pub(crate) done: bool,
}

impl RemoteReply {
    fn answer(mut self, body: Bytes) {
        self.done = true;
        self.give(RemoteResponse::Body(body));
    }

    pub(crate) fn reject(mut self, why: Rejection) {
        self.done = true;
        self.give(RemoteResponse::Rejected(why, Bytes::new()));
    }

    /// Rejects the call of a handle, with an explanation for its error.
    pub(crate) fn reject_with(mut self, why: Rejection, details: &dyn std::fmt::Display) {
        self.done = true;
        let details: String = details.to_string().chars().take(crate::limits::MAX_REJECTION_CHARS).collect();
        self.give(RemoteResponse::Rejected(why, details.into()));
    }

    /// Drops the request without a response, as if the network had lost it.
    pub(crate) fn forget(mut self) {
        self.done = true;
    }

    fn give(&mut self, response: RemoteResponse) {
        let id = self.id;
        let frame = |response| match response {
            RemoteResponse::Body(body) => Outgoing::Reply { id, body },
            RemoteResponse::Rejected(why, details) => Outgoing::Rejected { id, why, details },
        };
        match &self.out {
            ReplyPath::OwnNode(node) => node.response_received(node.address(), id, response),
            // A request has only one response, so the slot is empty.
            ReplyPath::Slot(slot) => drop(slot.set(response)),
            ReplyPath::Connection(out, lost) => {
                if out.try_send(frame(response)).is_err() {
                    lost.increment();
                }
            }
            ReplyPath::Handle(out, node) => {
                if let Err(mpsc::error::TrySendError::Full(frame)) = out.try_send(frame(response)) {
                    node.respond_later(out.clone(), frame, self.charged.take());
                }
            }
        }
    }
}

impl Drop for RemoteReply {
    fn drop(&mut self) {
        if !self.done {
            self.give(RemoteResponse::Rejected(Rejection::NoAnswer, Bytes::new()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::Semaphore;

    use super::*;
    use crate::NodeConfig;

    #[test]
    fn response_that_waits_for_its_connection_stays_charged() {
        crate::run(async {
            let node = Node::bind(NodeConfig::default()).await.unwrap();
            let share = Arc::new(Semaphore::new(2));
            let (out, mut frames) = mpsc::channel(1);
            for id in 0..2 {
                let charged = share.clone().try_acquire_owned().ok();
                let out = ReplyPath::Handle(out.clone(), node.clone());
                RemoteReply { charged, out, id, done: false }.reject(Rejection::NoSuchActor);
            }
            assert_eq!(share.available_permits(), 1);
            frames.recv().await.unwrap();
            drop(share.acquire_many(2).await.unwrap());
        });
    }
}
