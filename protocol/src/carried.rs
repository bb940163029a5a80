//! Wire messages that are passed on without being decoded.

use std::fmt;

use bytes::Bytes;
use mesos_wire::WireMessage;
use serde::{Deserialize, Serialize};

/// A wire message in its protobuf encoding. Two values are equal if their encodings are.
///
/// Types of the vocabulary have at most one field of this type, `details`. It holds the fields of Mesos's message that
/// the type does not model, so that they can be stored, printed and passed on.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Carried<T> {
    encoded: Bytes,
    #[serde(skip)]
    of: std::marker::PhantomData<fn() -> T>,
}

impl<T: WireMessage + PartialEq> Carried<T> {
    /// Encodes a message. Returns `None` if no field is set.
    pub fn new(message: &T) -> Option<Self> {
        let has_fields = *message != T::default();
        has_fields.then(|| Self { encoded: message.encode_plain().into(), of: std::marker::PhantomData })
    }

    /// Decodes the message. Returns an empty one if the encoding is invalid, which only another version could cause.
    pub fn read(&self) -> T {
        T::decode_plain(&self.encoded).unwrap_or_default()
    }
}

impl<T> Carried<T> {
    /// Returns the length of the encoding in bytes.
    pub(crate) fn len(&self) -> usize {
        self.encoded.len()
    }
}

impl<T: PartialEq> Eq for Carried<T> {}

impl<T: WireMessage + PartialEq + fmt::Debug> fmt::Debug for Carried<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.read(), f)
    }
}
