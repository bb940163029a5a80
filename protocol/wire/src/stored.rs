//! Messages that Meseta itself has written, to a disk or for another of its processes.

use super::{WireMessage, check};

/// The error for stored bytes that are not a valid message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoredMessageError {
    /// The bytes are not protobuf, or belong to another message.
    #[error("{name}: {reason}")]
    Undecodable {
        /// The full name of the message.
        name: &'static str,
        /// The error of the decoder.
        reason: String,
    },
    /// Required fields are missing.
    #[error("{name}: missing required fields: {}", .fields.join(", "))]
    MissingFields {
        /// The full name of the message.
        name: &'static str,
        /// The paths of the missing fields.
        fields: Vec<String>,
    },
}

/// Encodes a message. Equal messages have equal encodings.
pub fn encode_stored<M: WireMessage>(message: &M) -> Vec<u8> {
    message.encode_plain()
}

/// Decodes a message, without the limits of [`decode`](super::decode), because no other program writes these bytes.
/// Ignores unknown fields.
///
/// # Errors
/// If the bytes are not the message, or required fields are missing.
pub fn decode_stored<M: WireMessage>(bytes: &[u8]) -> Result<M, StoredMessageError> {
    let undecodable = |reason: String| StoredMessageError::Undecodable { name: M::NAME, reason };
    let message = M::decode_plain(bytes).map_err(|error| undecodable(error.to_string()))?;
    let fields = check::missing(M::TABLE, bytes).map_err(|_| undecodable("nested too deep".to_owned()))?;
    if fields.is_empty() {
        Ok(message)
    } else {
        Err(StoredMessageError::MissingFields { name: M::NAME, fields })
    }
}
