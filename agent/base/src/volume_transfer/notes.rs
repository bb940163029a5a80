//! The facts about a volume that are no files. An archive has them as comments in global pax headers, which other
//! programs skip silently.

use std::io::{self, Read, Write};

use protocol::archive::NOTE_PREFIX;
use serde::{Deserialize, Serialize};
use tar::{Builder, Entry, EntryType};

use super::owners::ArchiveOrigin;

/// Number of bytes of an upload's record in one note.
pub(super) const RECORD_PART_BYTES: u64 = 512 << 10;
/// Maximum size of a header with a note, in bytes.
const MAX_NOTE_BYTES: u64 = 2 * RECORD_PART_BYTES;

/// A fact about the volume of an archive. Backups store this type as JSON.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ArchiveNote {
    /// The first entry of an export. An import reproduces such an archive exactly, or fails.
    Origin(ArchiveOrigin),
    /// The next part of a record of uploaded files.
    UploadRecord {
        /// The name of the record's file.
        name: String,
        /// The part, in Base64.
        part: String,
    },
}

impl ArchiveNote {
    pub(super) fn append_to(&self, archive: &mut Builder<impl Write>) -> io::Result<()> {
        files::append_note(archive, self)
    }

    /// Returns the note in an entry, if that entry is one.
    pub(super) fn of_entry(entry: &mut Entry<'_, impl Read>) -> io::Result<Option<Self>> {
        if entry.header().entry_type() != EntryType::XGlobalHeader || entry.size() > MAX_NOTE_BYTES {
            return Ok(None);
        }
        let mut records = entry.pax_extensions()?.into_iter().flatten().flatten();
        let comment = records.find(|record| record.key_bytes() == b"comment");
        let note = comment.and_then(|comment| comment.value_bytes().strip_prefix(NOTE_PREFIX.as_bytes()));
        Ok(note.map(serde_json::from_slice).transpose()?)
    }
}
