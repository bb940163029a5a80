//! Actors whose runtime passes them encoded messages, and reads their state in between. Actor services run these.

use std::any::{Any, TypeId};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::{Me, Origin, RemoteReply, ReplyPath, UndeliveredCall};
use crate::handle::placement::decode_for;
use crate::node::RemoteResponse;
use crate::{Message, Rejection, StopReason, panics};

type StateVisitor = dyn FnOnce(&mut dyn Any) + Send;

/// A function that gets the state of an actor between two handlers.
pub(crate) struct StateVisit(pub(crate) Box<StateVisitor>);

/// Receives the types of an actor's messages. Only a program that implements it gets code for each type.
pub trait MessageVisitor {
    /// Called once for each type.
    fn visit<M: Message>(&mut self);
}

/// Reason why an encoded message has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodedCallError {
    /// The actor has no handler for this name.
    #[error("it has no handler for that message")]
    UnknownMessage,
    /// The bytes are no value of the handler's type.
    #[error("{0}")]
    Undecodable(String),
    /// The actor accepts no further messages.
    #[error("it has stopped")]
    Stopped,
    /// The handler has retained or dropped its reply.
    #[error("its handler has returned without a reply")]
    NoReply,
    /// The reply cannot be encoded.
    #[error("its reply cannot be sent, because {0}")]
    Unencodable(String),
}

/// Receives the reply to an encoded message.
pub struct EncodedReply(Option<Arc<OnceLock<RemoteResponse>>>);

impl EncodedReply {
    /// Returns the reply in the [named](crate::codec::named) encoding, or no bytes if the message is no request.
    ///
    /// # Errors
    /// The handler has not sent a reply so far, or that reply cannot be encoded.
    pub fn read(&self) -> Result<Bytes, EncodedCallError> {
        let Some(slot) = &self.0 else { return Ok(Bytes::new()) };
        match slot.get() {
            Some(RemoteResponse::Body(body)) => Ok(body.clone()),
            Some(RemoteResponse::Rejected(Rejection::Unencodable, details)) => {
                Err(EncodedCallError::Unencodable(String::from_utf8_lossy(details).into_owned()))
            }
            Some(RemoteResponse::Rejected(..)) | None => Err(EncodedCallError::NoReply),
        }
    }
}

impl Me {
    /// Adds a message in the [named](crate::codec::named) encoding to the mailbox.
    ///
    /// # Errors
    /// The actor does not know the message, cannot decode it, or has stopped.
    pub fn deliver_encoded(&self, message: &str, body: &[u8]) -> Result<EncodedReply, EncodedCallError> {
        let installed = self.entry.accepted.named(message).ok_or(EncodedCallError::UnknownMessage)?;
        let deliver = installed.deliver_call.ok_or(EncodedCallError::UnknownMessage)?;
        let slot = installed.request.then(Arc::default);
        let reply_to = |slot| RemoteReply { charged: None, out: ReplyPath::Slot(slot), id: 0, done: false };
        let mut reply = slot.clone().map(reply_to);
        let origin = Origin::local(None);
        let push = || deliver(&self.entry.mailbox, installed.handler, body, origin, &mut reply);
        match panics::contain(|| decode_for(&self.node, push)) {
            Ok(Ok(())) => Ok(EncodedReply(slot)),
            Ok(Err(UndeliveredCall::Refused)) => Err(EncodedCallError::Stopped),
            Ok(Err(UndeliveredCall::Undecodable(error))) => {
                Err(EncodedCallError::Undecodable(error.to_string()))
            }
            Err(panic) => {
                Err(EncodedCallError::Undecodable(format!("its deserialization has panicked: {panic}")))
            }
        }
    }

    /// Calls a function with the actor's state, after the messages that are in the mailbox now. If the actor ends before
    /// that, the function is dropped.
    ///
    /// # Panics
    /// The actor has no [`Behavior`](crate::Behavior).
    pub fn visit_state(&self, visit: impl FnOnce(&mut dyn Any) + Send + 'static) {
        let installed = self.entry.accepted.message(TypeId::of::<StateVisit>());
        let handler = installed.expect("every behavior must accept visits").handler;
        drop(self.entry.mailbox.push_call(handler, StateVisit(Box::new(visit))));
    }

    /// Reports whether the actor's thread is running its code at this moment. A handler that awaits does not count.
    pub fn occupies_thread(&self) -> bool {
        self.entry.occupies_thread.load(Ordering::Relaxed)
    }

    /// Reports whether the calling code is a part of an `async` handler of this actor, which takes no message while that
    /// code awaits. The futures of `ctx.run` are not, although they also run while a handler awaits.
    pub fn is_in_async_handler(&self) -> bool {
        self.occupies_thread() && super::activity::is_in_async_handler()
    }

    /// Reports whether the actor accepts no further messages.
    pub fn is_ending(&self) -> bool {
        self.entry.mailbox.is_sealed() || self.entry.mailbox.is_stopping()
    }

    /// Returns the reason why an actor is ending.
    pub fn ending(&self) -> StopReason {
        self.entry.ending()
    }
}
