//! The replica's identity, in a file beside the journal: `repair` needs it when the journal cannot be read.

use std::fs;
use std::io;
use std::path::Path;

use super::cursor::FieldReader;
use super::record::{Part, Record, decode};
use crate::replication::Identity;

/// Replaces the file's content.
pub(super) fn write(replica: &Path, identity: &Identity) -> io::Result<()> {
    let mut record = Record::default();
    record.identity(identity);
    let mut bytes = crc32fast::hash(record.bytes()).to_le_bytes().to_vec();
    bytes.extend_from_slice(record.bytes());
    linux::durable::replace(&replica.join("identity"), &bytes)
}

/// Returns the identity of the replica in this directory, if its file is readable, even if everything else is damaged.
pub fn identity(replica: &Path) -> Option<Identity> {
    let bytes = fs::read(replica.join("identity")).ok()?;
    let mut from = FieldReader(&bytes);
    let sum = from.u32().ok()?;
    if sum != crc32fast::hash(from.0) {
        return None;
    }
    decode(from.0).ok()?.into_iter().find_map(|part| match part {
        Part::Identity(identity) => Some(identity),
        _ => None,
    })
}
