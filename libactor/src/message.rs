//! Messages and their names on the wire.
//!
//! A message is any serde value whose container has a name: `#[serde(rename = "cluster.Note")] struct Note {
//! .. }`. This is its name on the wire. It is determined by deserializing the type with a deserializer that
//! records the name and then returns an error.
//!
//! So a crate that only defines messages needs nothing from this one.

use std::fmt;

use crate::MAX_NAME_BYTES;
use serde::de::{DeserializeOwned, Deserializer, Visitor};
use serde::{Deserialize, Serialize, forward_to_deserialize_any};

/// A value that can be sent to an actor, in this process or another. Implemented for all suitable types.
///
/// An [`ActorRef`](crate::ActorRef) encodes it with the names of its fields. Messages to a plain [`Pid`](crate::Pid) use the
/// positional format of [`codec`](crate::codec), which supports neither `skip_serializing_if`, `untagged` nor `flatten`.
pub trait Message: Serialize + DeserializeOwned + Send + 'static {}

impl<T: Serialize + DeserializeOwned + Send + 'static> Message for T {}

/// A message that expects a response.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a request",
    note = "only requests have a response: add `#[message(reply = ..)]` to `{Self}`"
)]
pub trait Request: Message {
    /// Type of the response.
    type Reply: Serialize + DeserializeOwned + Send + 'static;
}

/// A request with the message `M` and the response `R`, for types of a crate that cannot implement [`Request`] because it does not
/// depend on libactor. Its name and encoding are those of `M`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RequestOf<M, R> {
    /// The content of the request.
    pub message: M,
    #[serde(skip)]
    response: std::marker::PhantomData<fn() -> R>,
}

impl<M, R> From<M> for RequestOf<M, R> {
    fn from(message: M) -> Self {
        Self { message, response: std::marker::PhantomData }
    }
}

impl<M: Message, R: Message> Request for RequestOf<M, R> {
    type Reply = R;
}

/// Returns the name of a message on the wire, or `None` for types whose container has no name (tuples, lists,
/// strings, numbers) or a name longer than [`MAX_NAME_BYTES`](crate::MAX_NAME_BYTES).
pub fn message_name<T: DeserializeOwned>() -> Option<&'static str> {
    let mut name = None;
    // The probe always returns an error; only the name is needed.
    let _ = T::deserialize(Probe { name: &mut name }).is_err();
    name.filter(|name| (1..=MAX_NAME_BYTES).contains(&name.len()))
}

/// Returns the name of a type without its module.
pub fn without_module(type_name: &str) -> &str {
    let path = type_name.split('<').next().unwrap_or(type_name);
    &type_name[path.rfind(':').map_or(0, |last| last + 1)..]
}

struct Probe<'a> {
    name: &'a mut Option<&'static str>,
}

/// Error of the probe. Empty, so that looking up a name does not allocate.
#[derive(Debug)]
struct Found;

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name was found")
    }
}

impl std::error::Error for Found {}

impl serde::de::Error for Found {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Found
    }
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Found;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Found> {
        Err(Found)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Found> {
        *self.name = Some(name);
        Err(Found)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Found> {
        *self.name = Some(name);
        Err(Found)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, name: &'static str, _: V) -> Result<V::Value, Found> {
        *self.name = Some(name);
        Err(Found)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: V,
    ) -> Result<V::Value, Found> {
        *self.name = Some(name);
        Err(Found)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: usize,
        _: V,
    ) -> Result<V::Value, Found> {
        *self.name = Some(name);
        Err(Found)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit seq tuple map
        identifier ignored_any
    }
}

/// Reason why a node did not handle the request of another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// The actor does not exist.
    #[error("there is no such actor")]
    NoSuchActor,
    /// The actor has not installed this message type.
    #[error("the actor does not accept this message")]
    UnknownMessage,
    /// The bytes cannot be decoded as this message type.
    #[error("cannot decode the message")]
    Undecodable,
    /// The mailbox of the actor is full.
    #[error("the actor's mailbox is full")]
    MailboxFull,
    /// The actor ended, or dropped the request without a response.
    #[error("the actor sent no response")]
    NoAnswer,
    /// The response is larger than a frame.
    #[error("the response is too large")]
    TooLarge,
    /// The `Serialize` implementation of the response returned an error.
    #[error("cannot encode the response")]
    Unencodable,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize, Deserialize)]
    #[serde(rename = "test.Struct")]
    struct Struct {
        _field: String,
    }

    #[derive(Serialize, Deserialize)]
    #[serde(rename = "test.Enum")]
    enum Enum {
        _One,
        _Two(u8),
    }

    #[derive(Serialize, Deserialize)]
    struct Unit;

    #[derive(Serialize, Deserialize)]
    struct Newtype(u64);

    #[derive(Serialize, Deserialize)]
    struct Pair(u64, u64);

    #[test]
    fn only_types_with_a_container_have_names() {
        assert_eq!(message_name::<Struct>(), Some("test.Struct"));
        assert_eq!(message_name::<Enum>(), Some("test.Enum"));
        assert_eq!(message_name::<Unit>(), Some("Unit"));
        assert_eq!(message_name::<Newtype>(), Some("Newtype"));
        assert_eq!(message_name::<Pair>(), Some("Pair"));
        assert_eq!(message_name::<(u64, u64)>(), None);
        assert_eq!(message_name::<String>(), None);
        assert_eq!(message_name::<Vec<Struct>>(), None);
    }
}
