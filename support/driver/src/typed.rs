//! Typed messages between a scheduler and its executors.
//!
//! They travel as the data of framework messages, so they need no connection or login of their own. The data consists of
//! [`MARKER`], the length of the message's name in one byte, that name, and the encoded value.

use std::any::type_name;

use libactor::codec::{self, EncodeFailure};
use libactor::{ActorFeed, Message, NotHandled, Pid, message_name};

/// Maximum size of an encoded message between a scheduler and an executor, in bytes. The master relays each one.
pub const MAX_MESSAGE_BYTES: usize = 1 << 20;

/// Distinguishes typed messages from other data. No text in UTF-8 starts with it.
const MARKER: &[u8] = b"\xffmeseta1";

/// Reason why a message cannot be sent between a scheduler and an executor.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TellError {
    /// The type has no name on the wire.
    #[error("cannot send '{0}': wrap it in a struct or an enum with #[message]")]
    Unnamed(&'static str),
    /// The receiver would mistake the message for an event of its driver.
    #[error("cannot send '{0}': the name is reserved for the driver; set another with #[message(name = ..)]")]
    Reserved(&'static str),
    /// The encoding is longer than [`MAX_MESSAGE_BYTES`].
    #[error("cannot send '{0}': it is larger than {MAX_MESSAGE_BYTES} bytes; pass large data in files")]
    TooLarge(&'static str),
    /// The `Serialize` implementation of the type returned an error.
    #[error("cannot encode '{name}': {reason}")]
    Unencodable {
        /// Name of the message.
        name: &'static str,
        /// Error message of serde.
        reason: String,
    },
}

/// Whether a name belongs to an event of a driver or to the runtime.
fn is_reserved(name: &str) -> bool {
    ["Offer", "InverseOffer", "TaskStatus", "OperationStatus", "TaskInfo"].contains(&name)
        || name.starts_with("meseta.")
        || name.starts_with("libactor.")
}

/// A typed message within the data of a framework message.
#[derive(Debug, PartialEq, Eq)]
pub struct TypedMessage<'a> {
    name: &'a str,
    body: &'a [u8],
}

impl<'a> TypedMessage<'a> {
    /// Returns the data of the framework message that carries a value.
    ///
    /// # Errors
    /// The type has no usable name, or the value is too large or cannot be encoded.
    pub fn encode<M: Message>(message: &M) -> Result<Vec<u8>, TellError> {
        let unnamed = || TellError::Unnamed(type_name::<M>());
        let name = message_name::<M>().ok_or_else(unnamed)?;
        if is_reserved(name) {
            return Err(TellError::Reserved(name));
        }
        let length = u8::try_from(name.len()).map_err(|_| unnamed())?;
        let mut data = [MARKER, &[length], name.as_bytes()].concat();
        match codec::encode(message, &mut data, MAX_MESSAGE_BYTES) {
            Ok(()) => Ok(data),
            Err(EncodeFailure::TooLarge) => Err(TellError::TooLarge(name)),
            Err(EncodeFailure::Rejected(reason)) => Err(TellError::Unencodable { name, reason }),
        }
    }

    /// Returns `None` for other data. That includes reserved names, with which a peer could forge events.
    pub fn parse(data: &'a [u8]) -> Option<Self> {
        let (length, rest) = data.strip_prefix(MARKER)?.split_first()?;
        let (name, body) = rest.split_at_checked(usize::from(*length))?;
        let name = str::from_utf8(name).ok().filter(|name| !is_reserved(name))?;
        Some(Self { name, body })
    }

    /// Passes the message to the handler for its type.
    ///
    /// # Errors
    /// As [`ActorFeed::deliver_encoded`].
    pub async fn deliver(&self, actor: &ActorFeed, from: Option<Pid>) -> Result<(), NotHandled> {
        actor.deliver_encoded(self.name, self.body, from).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[libactor::message]
    struct Text(String);

    #[libactor::message]
    struct Offer;

    #[test]
    fn typed_messages_keep_their_encoding() {
        let data = TypedMessage::encode(&Text("hi".into())).unwrap();
        assert_eq!(data, b"\xffmeseta1\x04Text\x02hi");
        assert_eq!(TypedMessage::parse(&data), Some(TypedMessage { name: "Text", body: b"\x02hi" }));
        assert!((0..13).all(|length| TypedMessage::parse(&data[..length]).is_none()));
    }

    #[test]
    fn unsuitable_messages_are_rejected_by_the_sender() {
        let large = Text("x".repeat(MAX_MESSAGE_BYTES));
        assert_eq!(TypedMessage::encode(&large), Err(TellError::TooLarge("Text")));
        assert_eq!(TypedMessage::encode(&5_u8), Err(TellError::Unnamed("u8")));
        assert_eq!(TypedMessage::encode(&Offer), Err(TellError::Reserved("Offer")));
    }
}
