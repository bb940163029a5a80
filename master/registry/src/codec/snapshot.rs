//! Encodes and decodes a state in parts, so that its encoding is never in memory as a whole.
//!
//! Protobuf merges messages that follow one another. The first message has everything except the store, and each further one
//! has a part of a keyspace.

use std::collections::BTreeMap;
use std::io::{self, Cursor, Read};
use std::sync::Arc;

use ::access::SharedMap;
use protocol::AgentId;
use protocol::wire::registry as stored;
use protocol::wire::{decode_stored, encode_stored};

use super::{Unreadable, VERSION, corrupt, newer, state, store};
use crate::{Admitted, Keyspace, State};

/// Number of the field `admitted` of the message `State`.
const ADMITTED_FIELD: u64 = 6;
/// Number of the field `keyspaces` of the message `State`.
const KEYSPACES_FIELD: u64 = 19;
/// Maximum size of a number in protobuf, in bytes.
const MAX_VARINT_BYTES: usize = 10;

/// Returns the encoding of a state in parts, each of which is encoded on demand.
pub fn state_parts(state: &State) -> impl Iterator<Item = Vec<u8>> {
    let first = state::to_stored(state);
    let version = first.version;
    let keyspaces = state.store.iter().flat_map(|(owner, keys)| store::keyspace_parts(owner, keys));
    let further = keyspaces.map(move |part| stored::State {
        version,
        keyspaces: vec![part],
        ..stored::State::default()
    });
    std::iter::once(first).chain(further).map(|part| encode_stored(&part))
}

/// Reads the encoding of a state.
pub struct StateReader<'a> {
    parts: Box<dyn Iterator<Item = Vec<u8>> + 'a>,
    current: Cursor<Vec<u8>>,
}

impl<'a> StateReader<'a> {
    /// Starts at the first byte.
    pub fn new(state: &'a State) -> Self {
        Self { parts: Box::new(state_parts(state)), current: Cursor::default() }
    }

    /// Returns the number of bytes in the encoding of a state. This takes as long as reading them.
    pub fn size_of(state: &State) -> u64 {
        state_parts(state).map(|part| part.len() as u64).sum()
    }
}

impl Read for StateReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.current.position() == self.current.get_ref().len() as u64 {
            self.current = Cursor::new(self.parts.next().unwrap_or_default());
        }
        self.current.read(buffer)
    }
}

/// Decodes a state from pieces of any size. Agents and keys are decoded as they arrive, and the rest at the end.
#[derive(Debug, Default)]
pub struct StateDecoder {
    /// The start of a field whose end has not arrived.
    incomplete: Vec<u8>,
    /// The fields that are decoded at the end.
    deferred: Vec<u8>,
    admitted: SharedMap<AgentId, Admitted>,
    store: BTreeMap<String, Arc<Keyspace>>,
    discards_store: bool,
}

impl StateDecoder {
    /// Creates a decoder that verifies the store, but returns a state without it.
    pub fn without_store() -> Self {
        Self { discards_store: true, ..Self::default() }
    }

    /// Decodes the next piece.
    ///
    /// # Errors
    /// As [`decode_state`](super::decode_state). The decoder must not be used afterwards.
    pub fn push(&mut self, piece: &[u8]) -> Result<(), Unreadable> {
        let mut bytes = std::mem::take(&mut self.incomplete);
        bytes.extend_from_slice(piece);
        let mut used = 0;
        while let Some(field) = EncodedField::first_of(&bytes[used..])? {
            used += field.whole.len();
            if let Err(error) = self.add_field(&field) {
                // The version precedes the other fields, and may explain the error.
                self.check_version()?;
                return Err(error);
            }
        }
        bytes.drain(..used);
        self.incomplete = bytes;
        Ok(())
    }

    /// Returns the state after the last piece.
    ///
    /// # Errors
    /// As [`decode_state`](super::decode_state).
    pub fn finish(self) -> Result<State, Unreadable> {
        self.check_version()?;
        if !self.incomplete.is_empty() {
            return Err(corrupt("the state ends within a field"));
        }
        let rest = state::from_stored(decode_stored(&self.deferred).map_err(corrupt)?).map_err(corrupt)?;
        Ok(State { admitted: self.admitted, store: self.store, ..rest })
    }

    fn add_field(&mut self, field: &EncodedField<'_>) -> Result<(), Unreadable> {
        match field.number {
            ADMITTED_FIELD => {
                let stored = decode_stored(field.content).map_err(corrupt)?;
                let (id, agent) = state::admitted(stored).map_err(corrupt)?;
                self.admitted.insert(id, agent);
            }
            KEYSPACES_FIELD => {
                let part: stored::Keyspace = decode_stored(field.content).map_err(corrupt)?;
                if !self.discards_store {
                    store::add_part(Arc::make_mut(self.store.entry(part.owner.clone()).or_default()), part);
                }
            }
            _ => self.deferred.extend_from_slice(field.whole),
        }
        Ok(())
    }

    fn check_version(&self) -> Result<(), Unreadable> {
        let head: stored::StateHead = decode_stored(&self.deferred).map_err(corrupt)?;
        if head.version > VERSION {
            let what = format!("the registry's state has version {}", head.version);
            return Err(newer(what, &head.leader.and_then(|leader| leader.version)));
        }
        Ok(())
    }
}

/// A field of a message in protobuf.
struct EncodedField<'a> {
    number: u64,
    /// The nested message, if the field has one.
    content: &'a [u8],
    /// The field with its tag.
    whole: &'a [u8],
}

impl<'a> EncodedField<'a> {
    /// Returns the field at the start of `bytes`, or `None` if it is incomplete.
    fn first_of(bytes: &'a [u8]) -> Result<Option<Self>, Unreadable> {
        let mut rest = bytes;
        let Some(tag) = take_varint(&mut rest)? else { return Ok(None) };
        // The lowest bits are the wire type.
        let length = match tag & 7 {
            0 => take_varint(&mut rest)?.map(|_| 0),
            1 => Some(8),
            2 => take_varint(&mut rest)?,
            5 => Some(4),
            other => return Err(corrupt(format_args!("a field of the state has the wire type {other}"))),
        };
        let content = length.and_then(|length| rest.get(..usize::try_from(length).ok()?));
        let Some(content) = content else { return Ok(None) };
        let whole = &bytes[..bytes.len() - rest.len() + content.len()];
        Ok(Some(Self { number: tag >> 3, content, whole }))
    }
}

/// Removes a number from the start of `bytes`. Returns `None` if it is incomplete.
fn take_varint(bytes: &mut &[u8]) -> Result<Option<u64>, Unreadable> {
    let mut number = 0;
    for position in 0..MAX_VARINT_BYTES {
        let Some(byte) = bytes.get(position) else { return Ok(None) };
        number |= u64::from(byte & 0x7f) << (7 * position);
        if byte & 0x80 == 0 {
            *bytes = &bytes[position + 1..];
            return Ok(Some(number));
        }
    }
    Err(corrupt("a number in the state is too long"))
}

#[cfg(test)]
mod tests {
    use protocol::store::Transaction;

    use super::*;
    use crate::codec::{decode_state, encode_state};
    use crate::{Operation, StoreWrite};

    const KEYS: usize = 4000;

    fn large_state() -> State {
        let mut state = State::default();
        let mut write = |owner: &str, transaction| {
            state.apply(&Operation::WriteStore(StoreWrite {
                owner: owner.into(),
                quota: u64::MAX,
                transaction,
            }));
        };
        for number in 0..KEYS {
            write("", Transaction::default().put(format!("jobs/{number}"), vec![7; 1000]));
        }
        write("empty", Transaction::default());
        state
    }

    #[test]
    fn large_store_is_encoded_in_small_parts() {
        let state = large_state();
        assert!(state_parts(&state).all(|part| part.len() < 300_000));
        let mut bytes = Vec::new();
        StateReader::new(&state).read_to_end(&mut bytes).unwrap();
        assert_eq!(bytes.len() as u64, StateReader::size_of(&state));
        assert!(decode_state(&bytes) == Ok(state));
        assert!(decode_state(&bytes[..bytes.len() - 1]).is_err());
    }

    #[test]
    fn each_piece_is_decoded_when_it_arrives() {
        let state = large_state();
        let bytes = encode_state(&state);
        for piece_bytes in [1, 100_000] {
            let mut decoder = StateDecoder::default();
            for piece in bytes.chunks(piece_bytes) {
                decoder.push(piece).unwrap();
                assert!(decoder.incomplete.len() + decoder.deferred.len() < 300_000);
            }
            assert_eq!(decoder.store[""].key_count(), KEYS);
            assert!(decoder.finish().unwrap() == state);
        }
    }
}
