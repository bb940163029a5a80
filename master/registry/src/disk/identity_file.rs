//! The replica's identity, in a file beside the journal: `repair` needs it when the journal cannot be read.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use journal::sync_directory;

use super::cursor::Cursor;
use super::record::{Part, Record, decode};
use crate::replication::Identity;

/// Replaces the file's content.
pub(super) fn write(replica: &Path, identity: &Identity) -> io::Result<()> {
    let mut record = Record::default();
    record.identity(identity);
    let mut bytes = crc32fast::hash(record.bytes()).to_le_bytes().to_vec();
    bytes.extend_from_slice(record.bytes());
    let temporary = replica.join("identity.tmp");
    let mut file = File::create(&temporary)?;
    file.write_all(&bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, replica.join("identity"))?;
    sync_directory(replica)
}

/// Returns the identity of the replica in this directory, if its file is readable, even if everything else is damaged.
pub fn identity(replica: &Path) -> Option<Identity> {
    let bytes = fs::read(replica.join("identity")).ok()?;
    let mut from = Cursor(&bytes);
    let sum = from.u32().ok()?;
    if sum != crc32fast::hash(from.0) {
        return None;
    }
    decode(from.0).ok()?.into_iter().find_map(|part| match part {
        Part::Identity(identity) => Some(identity),
        _ => None,
    })
}
