//! The encoding of libactor's messages. This is the only file that uses bincode.
//!
//! The format of bincode is positional, so both sides need the same definition of a type. Lengths from outside are limited,
//! and trailing bytes are an error.
//!
//! Messages between programs that are built at different times use [`named`] instead. Typed handles do that by themselves,
//! and [`self_describing!`] does it for a message to a plain address.

#![warn(missing_docs)]

mod formats;
pub mod named;
#[doc(hidden)]
pub mod self_describing;

use std::cell::RefCell;

use bincode::config::{Configuration, Limit, LittleEndian, Varint};
use bincode::enc::write::{SizeWriter, Writer};
use bincode::error::{DecodeError, EncodeError};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use formats::{CustomCodec, FormatList};

/// Maximum size of a frame between two nodes, and thus of a decoded value, in bytes.
pub const MAX_FRAME_BYTES: usize = 16 << 20;

const CONFIG: Configuration<LittleEndian, Varint, Limit<MAX_FRAME_BYTES>> =
    bincode::config::standard().with_limit::<MAX_FRAME_BYTES>();

/// Reason why a value cannot be encoded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeFailure {
    /// The value is larger than allowed.
    #[error("the value is too large")]
    TooLarge,
    /// The type's serialization returned an error.
    #[error("{0}")]
    Rejected(String),
}

/// Reason why bytes cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum DecodeFailure {
    /// The bytes are not a value of the expected type.
    #[error("{0}")]
    Invalid(DecodeError),
    /// This many bytes follow the value.
    #[error("{0} trailing bytes")]
    Trailing(usize),
}

/// Capacity up to which the memory for encoded values is kept, in bytes.
const KEPT_BYTES: usize = 64 << 10;

struct Bounded<'a> {
    out: &'a mut Vec<u8>,
    /// Maximum length of `out`.
    end: usize,
}

impl Writer for Bounded<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        if self.out.len() + bytes.len() > self.end {
            return Err(EncodeError::UnexpectedEnd);
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }
}

/// Returns the bytes that a receiver counts for a value against [`MAX_FRAME_BYTES`]. It counts numbers with their full
/// width, so the encoding is usually smaller.
pub fn message_size<T: Serialize>(value: &T) -> usize {
    // Sending the value reports the error.
    measure(value).unwrap_or(0)
}

/// Does the same as [`message_size`], but reports a value that cannot be encoded.
///
/// # Errors
/// The `Serialize` implementation of the type fails.
pub fn measure<T: Serialize>(value: &T) -> Result<usize, EncodeError> {
    let mut writer = SizeWriter::default();
    bincode::serde::encode_into_writer(value, &mut writer, CONFIG.with_fixed_int_encoding())?;
    Ok(writer.bytes_written)
}

/// Appends a value of at most `limit` bytes.
///
/// # Errors
/// The value is too large, or its type cannot be encoded. `out` is unchanged then.
pub fn encode<T: Serialize>(value: &T, out: &mut Vec<u8>, limit: usize) -> Result<(), EncodeFailure> {
    let before = out.len();
    let writer = Bounded { out, end: before.saturating_add(limit) };
    bincode::serde::encode_into_writer(value, writer, CONFIG).map_err(|error| {
        out.truncate(before);
        match error {
            // Only the writer returns this error.
            EncodeError::UnexpectedEnd => EncodeFailure::TooLarge,
            error => EncodeFailure::Rejected(error.to_string()),
        }
    })
}

/// Calls `use_bytes` with an encoded value, in memory that the values of a thread share.
///
/// # Errors
/// As [`encode`].
pub fn with_encoded<T: Serialize, R>(
    value: &T,
    limit: usize,
    use_bytes: impl FnOnce(&[u8]) -> R,
) -> Result<R, EncodeFailure> {
    thread_local! {
        static SHARED: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    }
    SHARED.with(|shared| {
        // The memory is in use if a `Serialize` implementation sends a message itself.
        let mut shared = shared.try_borrow_mut();
        let mut own = Vec::new();
        let bytes = shared.as_deref_mut().unwrap_or(&mut own);
        bytes.clear();
        let result = encode(value, bytes, limit).map(|()| use_bytes(bytes));
        if bytes.capacity() > KEPT_BYTES {
            *bytes = Vec::new();
        }
        result
    })
}

/// Decodes a value that fills `bytes`.
///
/// # Errors
/// The bytes are not such a value.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeFailure> {
    let (value, used) = decode_front(bytes)?;
    if used == bytes.len() { Ok(value) } else { Err(DecodeFailure::Trailing(bytes.len() - used)) }
}

/// Decodes a value from the start of `bytes`. Also returns its length.
///
/// # Errors
/// The bytes do not start with such a value.
pub fn decode_front<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, usize), DecodeFailure> {
    bincode::serde::decode_from_slice(bytes, CONFIG).map_err(DecodeFailure::Invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded<T: Serialize>(value: &T) -> Vec<u8> {
        let mut out = Vec::new();
        encode(value, &mut out, 1024).unwrap();
        out
    }

    #[test]
    fn values_are_decoded_as_they_were_encoded() {
        let value = (7u64, "name".to_owned(), vec![Some(1i32), None]);
        assert_eq!(decode::<(u64, String, Vec<Option<i32>>)>(&encoded(&value)).unwrap(), value);
    }

    #[test]
    fn trailing_bytes_are_an_error() {
        let mut bytes = encoded(&1u8);
        bytes.extend_from_slice(b"x");
        assert!(matches!(decode::<u8>(&bytes), Err(DecodeFailure::Trailing(1))));
    }

    #[test]
    fn huge_lengths_are_errors_and_allocate_nothing() {
        let hostile = [253u8, 255, 255, 255, 255, 255, 255, 255, 127];
        assert!(decode::<Vec<u8>>(&hostile).is_err());
        assert!(decode::<String>(&hostile).is_err());
        assert!(decode::<Vec<(u64, String)>>(&hostile).is_err());
    }

    #[test]
    fn oversized_value_leaves_the_buffer_unchanged() {
        let mut out = b"before".to_vec();
        assert_eq!(encode(&vec![0u8; 100], &mut out, 50), Err(EncodeFailure::TooLarge));
        assert_eq!(&out[..], b"before");
    }
}
