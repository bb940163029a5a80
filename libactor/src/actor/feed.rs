//! Delivery of messages for a sender that must learn when each one has been handled.

use std::any::{TypeId, type_name};
use std::fmt;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::entry::{RECEIPT, Receipt};
use super::{ActorEntry, Incoming, InstalledMessage, Origin, Undelivered};
use crate::{Message, Node};

/// Passes messages from another transport to one incarnation of an actor of this process, and waits for their handlers.
///
/// The messages have no sender, and bypass the policy and the filter of the node. Responses to requests are dropped.
pub struct ActorFeed(Arc<ActorEntry>);

/// Reason why an [`ActorFeed`] cannot confirm that a message was handled.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotHandled {
    /// The actor does not accept messages with this name.
    #[error("the actor has no handler for '{0}'")]
    NoHandler(String),
    /// The bytes are not a value of the type that has their name.
    #[error("cannot decode '{name}': {reason}")]
    Undecodable {
        /// Name of the message on the wire.
        name: String,
        /// Error message of the codec.
        reason: String,
    },
    /// The actor has stopped or failed. Its handler may have run.
    #[error("the actor has ended")]
    Ended,
}

impl ActorFeed {
    /// Returns the feed of the actor that has this name now.
    pub fn of(node: &Node, name: &str) -> Option<Self> {
        node.entry(name).map(Self)
    }

    /// Whether the actor has a handler for this type.
    pub fn accepts<M: Message>(&self) -> bool {
        self.installed::<M>().is_some()
    }

    /// Sends a message, and waits until its handler has returned and the actor is ready for another message.
    ///
    /// # Errors
    /// The actor has no handler for the type, or has ended.
    ///
    /// # Cancel safety
    /// If the future is dropped, the message may still be handled.
    pub async fn deliver<M: Message>(&self, message: M) -> Result<(), NotHandled> {
        let installed =
            self.installed::<M>().ok_or_else(|| NotHandled::NoHandler(type_name::<M>().into()))?;
        let incoming = Incoming { message, origin: Origin::local(None) };
        self.0.mailbox.send(installed.handler, incoming).await.map_err(|_| NotHandled::Ended)?;
        self.receipt().await
    }

    /// Delivers a message as [`deliver`](Self::deliver) does, given its [name](crate::message_name) and its
    /// [encoding](crate::codec::encode).
    ///
    /// # Errors
    /// The actor has no handler for the name or has ended, or the bytes cannot be decoded.
    pub async fn deliver_encoded(&self, name: &str, body: &[u8]) -> Result<(), NotHandled> {
        let no_handler = || NotHandled::NoHandler(name.to_owned());
        let installed = self.0.accepted.named(name).ok_or_else(no_handler)?;
        let deliver = installed.deliver.ok_or_else(no_handler)?;
        match deliver(&self.0.mailbox, installed, body, Origin::local(None), None) {
            Ok(()) => {}
            Err(Undelivered::Full(delivery)) => {
                delivery.send(self.0.mailbox.reserve().await.map_err(|_| NotHandled::Ended)?);
            }
            Err(Undelivered::Undecodable(reason, _)) => {
                return Err(NotHandled::Undecodable { name: name.to_owned(), reason });
            }
            Err(Undelivered::Closed) => return Err(NotHandled::Ended),
        }
        self.receipt().await
    }

    /// Waits until the actor has ended.
    pub async fn ended(&self) {
        self.0.mailbox.closed().await;
    }

    fn installed<M: Message>(&self) -> Option<&InstalledMessage> {
        self.0.accepted.message(TypeId::of::<M>()).filter(|installed| installed.deliver.is_some())
    }

    async fn receipt(&self) -> Result<(), NotHandled> {
        let (sender, confirmed) = oneshot::channel();
        self.0.mailbox.send(RECEIPT, Receipt(sender)).await.map_err(|_| NotHandled::Ended)?;
        confirmed.await.map_err(|_| NotHandled::Ended)
    }
}

impl fmt::Debug for ActorFeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ActorFeed({})", self.0.pid)
    }
}
