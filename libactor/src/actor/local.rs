//! Messages that never leave the process.

use std::any::TypeId;
use std::fmt;
use std::marker::PhantomData;

use super::{Me, Rejected};
use crate::{Pid, SendError};

/// The address of an actor for messages of type `M` that never leave the process.
///
/// Such messages need no name and no encoding, so they can contain channels and open files. Other nodes cannot send them. An
/// actor accepts them with [`Install::local`](crate::Install::local). Clones refer to the same incarnation of the actor.
pub struct LocalAddress<M> {
    actor: Me,
    handler: usize,
    of: PhantomData<fn(M)>,
}

/// Reason why [`LocalAddress::try_send`] has not sent a message.
#[derive(Debug)]
pub enum LocalSendError<M> {
    /// The mailbox is full. Contains the message.
    Full(M),
    /// The actor has ended.
    Stopped,
}

impl<M: Send + 'static> LocalAddress<M> {
    /// Returns the address of an actor, or `None` if the actor does not accept local messages of this type.
    pub fn of(actor: &Me) -> Option<Self> {
        let installed = actor.entry.accepted.message(TypeId::of::<M>())?;
        let is_local = installed.deliver.is_none();
        is_local.then(|| Self { actor: actor.clone(), handler: installed.handler, of: PhantomData })
    }

    /// Returns the address of the actor for all other messages.
    pub fn pid(&self) -> &Pid {
        self.actor.pid()
    }

    /// Sends a message, and waits while the mailbox is full.
    ///
    /// # Errors
    /// The actor has ended.
    ///
    /// # Cancel safety
    /// If the future is dropped, nothing was sent.
    pub async fn send(&self, message: M) -> Result<(), SendError> {
        let sent = self.actor.entry.mailbox.send(self.handler, message).await;
        sent.map_err(|_| SendError::Stopped(self.pid().clone()))
    }

    /// Sends a message without waiting.
    ///
    /// # Errors
    /// The mailbox is full, or the actor has ended.
    pub fn try_send(&self, message: M) -> Result<(), LocalSendError<M>> {
        self.actor.entry.mailbox.push(self.handler, message).map_err(|rejected| match rejected {
            Rejected::Full(message) => LocalSendError::Full(message),
            Rejected::Closed => LocalSendError::Stopped,
        })
    }

    /// Stops the actor after its current message, as [`Me::stop`] does.
    pub fn stop(&self) {
        self.actor.stop();
    }
}

impl<M> Clone for LocalAddress<M> {
    fn clone(&self) -> Self {
        Self { actor: self.actor.clone(), handler: self.handler, of: PhantomData }
    }
}

impl<M> fmt::Debug for LocalAddress<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LocalAddress({})", self.actor.pid())
    }
}
