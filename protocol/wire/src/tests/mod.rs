//! Tests of the codec.

mod errors;
mod hostile;
mod negotiation;
mod parsing;
mod recorded;
mod round_trip;

#[path = "../../../src/testing.rs"]
mod testing;

use super::{DecodeError, Format, Message, WireMessage, decode, encode};
use testing::fixed_cases;

/// The codec of a message type. Tests iterate over the codecs of all types.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Codec {
    pub(crate) name: &'static str,
    pub(crate) table: &'static Message,
    pub(crate) transcode: Transcode,
}

/// Decodes a body in the first format, and encodes it in the second.
pub(crate) type Transcode = fn(Format, &[u8], Format) -> Result<Vec<u8>, DecodeError>;

impl Codec {
    pub(crate) const fn of<M: WireMessage>() -> Codec {
        Codec { name: M::NAME, table: M::TABLE, transcode: transcode::<M> }
    }

    /// Returns the codec of the message with this full name.
    pub(crate) fn named(name: &str) -> Codec {
        *super::tables::CODECS.iter().find(|codec| codec.name == name).expect("unknown message name")
    }
}

fn transcode<M: WireMessage>(from: Format, body: &[u8], to: Format) -> Result<Vec<u8>, DecodeError> {
    decode::<M>(from, body).map(|message| encode(to, &message))
}
