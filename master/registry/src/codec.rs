//! Encoding of operations and states, on the disks of masters and between masters. The schema is Meseta's own
//! (`protocol/proto/registry.proto`). It stores exactly what Mesos's messages would round, and accepts every
//! value that was ever applied: if a later version validates more strictly, masters must still be able to
//! read their logs.
//!
//! Each operation and each state has a version, which names its [`DataFormat`]. Readers skip unknown fields. Data of a
//! newer format is [`Unreadable`].
//!
//! A state of an old format must be encoded so that the old release can read it, because an upgrade writes a backup for
//! that release. So a new field is omitted while it has its default.

mod access;
mod agents;
mod frameworks;
mod operations;
mod resources;
mod secrets;
mod snapshot;
mod state;
mod store;
#[cfg(test)]
mod tests;

use protocol::wire::registry as stored;
use protocol::wire::{decode_stored, encode_stored};

use super::{DataFormat, Operation, State};

pub use snapshot::{StateDecoder, StateReader, state_parts};

/// Layout of log entries.
const FORMAT: u32 = 1;

/// The highest version that belongs to [`DataFormat::OLDEST`]. Each later format has the next version.
const LAST_VERSION_OF_OLDEST_FORMAT: u32 = 24;

/// The version of the operations that this program writes, and the newest one that it reads.
const VERSION: u32 = version_of(DataFormat::CURRENT);

/// Returns the lowest version of a format, which all its releases read.
const fn version_of(format: DataFormat) -> u32 {
    match format.0 - DataFormat::OLDEST.0 {
        0 => 1,
        later => LAST_VERSION_OF_OLDEST_FORMAT + later,
    }
}

fn format_of(version: u32) -> DataFormat {
    DataFormat(DataFormat::OLDEST.0 + version.saturating_sub(LAST_VERSION_OF_OLDEST_FORMAT))
}

/// Version of this program.
const PROGRAM: &str = env!("CARGO_PKG_VERSION");

/// Data that this program cannot read and must not skip.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    #[error("{what}, which this program ({PROGRAM}) does not understand: {advice}", advice = advice(.writer))]
    Newer {
        /// Start of the sentence, such as 'the registry's state has version 2'.
        what: String,
        /// Version of the program that wrote the data, if the data names it.
        writer: Option<String>,
    },
    #[error("the registry's data is corrupt: {0}")]
    Corrupt(String),
}

fn advice(writer: &Option<String>) -> String {
    match writer {
        Some(writer) if writer != PROGRAM => format!("run version {writer} or later"),
        _ => "run the newest version that any master of this cluster has run".to_owned(),
    }
}

fn newer(what: String, writer: &Option<String>) -> Unreadable {
    Unreadable::Newer { what, writer: writer.clone() }
}

fn corrupt(reason: impl ToString) -> Unreadable {
    Unreadable::Corrupt(reason.to_string())
}

/// A decoded value, or why it violates a rule that the schema cannot express.
type Decoded<T> = Result<T, String>;

/// Encodes operations as one log entry. The same program encodes equal operations as equal bytes.
pub fn encode_operations(operations: &[Operation]) -> Vec<u8> {
    let mut bytes = encode_stored(&stored::Entry {
        format: FORMAT,
        writer: Some(PROGRAM.to_owned()),
        operations: operations.iter().map(operations::to_stored).collect(),
    });
    // The log retains thousands of entries in memory.
    bytes.shrink_to_fit();
    bytes
}

/// Decodes the operations of a log entry.
///
/// # Errors
/// This program does not understand one of the operations, or the data is corrupt.
pub fn decode_operations(bytes: &[u8]) -> Result<Vec<Operation>, Unreadable> {
    let head: stored::EntryHead = decode_stored(bytes).map_err(corrupt)?;
    if head.format > FORMAT {
        let what = format!("an entry of the registry has format {}", head.format);
        return Err(newer(what, &head.writer));
    }
    let versions = head.operations.iter().map(|operation| operation.version);
    if let Some(newest) = versions.max().filter(|version| *version > VERSION) {
        let what = format!("an operation of the registry has version {newest}");
        return Err(newer(what, &head.writer));
    }
    let entry: stored::Entry = decode_stored(bytes).map_err(corrupt)?;
    let decode = |operation: stored::Operation| match operation.operation {
        None => Err(newer("there is an unknown operation of the registry".to_owned(), &head.writer)),
        Some(kind) => operations::from_stored(kind, format_of(operation.version)).map_err(corrupt),
    };
    entry.operations.into_iter().map(decode).collect()
}

/// Encodes a state as a snapshot. Equal states have equal bytes. [`state_parts`] needs less memory.
pub fn encode_state(state: &State) -> Vec<u8> {
    state_parts(state).collect::<Vec<_>>().concat()
}

/// Decodes a snapshot.
///
/// # Errors
/// A newer program wrote the snapshot and this one would lose some of it, or the data is corrupt.
pub fn decode_state(bytes: &[u8]) -> Result<State, Unreadable> {
    let mut decoder = StateDecoder::default();
    decoder.push(bytes)?;
    decoder.finish()
}
