//! Writes the files of a volume as a tar archive.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::mem::ManuallyDrop;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use linux::if_present;
use tar::{Builder, EntryType, Header};

use super::entries::{EntryKind, VolumeEntry};
use super::notes::{ArchiveNote, RECORD_PART_BYTES};
use super::owners::VolumeOwners;
use super::{TransferError, VolumeTransfer};

/// Maximum memory for the paths of files with several names, in bytes. Further such files are exported as copies.
const MAX_LINK_BYTES: usize = 32 << 20;
/// Memory for such a path besides its text, in bytes.
const LINK_OVERHEAD_BYTES: usize = 64;

/// The conditions of an export.
#[derive(Clone, Copy, Debug)]
pub struct ExportTerms {
    /// Whether tasks may use the volume meanwhile.
    pub is_live: bool,
    /// Whether the client may read the private files of all users, and not only those of the volume's users.
    pub reads_as_root: bool,
}

/// An archive that is being written.
pub(super) struct ArchiveWriter<'a> {
    owners: VolumeOwners,
    /// The builder's destructor would write the end marker, with which a failed export would look complete.
    archive: ManuallyDrop<Builder<&'a mut dyn Write>>,
    /// The first path of each file with several names, by its inode.
    links: BTreeMap<u64, OsString>,
    link_bytes: usize,
}

impl VolumeTransfer {
    /// Writes each file as it is when its turn comes. For a volume that tasks may change, use a
    /// [snapshot](Self::snapshot) instead.
    ///
    /// # Errors
    /// A file cannot be read or is a device, or the export was disturbed. The archive has no end marker then.
    pub fn export(&self, out: &mut dyn Write, terms: ExportTerms) -> Result<(), TransferError> {
        let mut writer = ArchiveWriter::start(self, out)?;
        self.walk(terms, &|_| false, |entry, file| {
            let content = (entry.kind == EntryKind::Regular).then(|| file.read()).transpose()?;
            writer.add(entry, content.as_ref())
        })?;
        Ok(writer.finish()?)
    }
}

impl<'a> ArchiveWriter<'a> {
    /// Writes the notes about a volume.
    pub(super) fn start(volume: &VolumeTransfer, out: &'a mut dyn Write) -> io::Result<Self> {
        let mut writer = Self {
            owners: volume.owners,
            archive: ManuallyDrop::new(Builder::new(out)),
            links: BTreeMap::new(),
            link_bytes: 0,
        };
        ArchiveNote::Origin(volume.owners.origin()?).append_to(&mut *writer.archive)?;
        if !volume.place.is_whole_disk()
            && let Some(records) =
                if_present(volume.place.open_root()?.directory(volume.place.upload_records()))?
        {
            for name in records.names()? {
                let name = name?;
                // A launch may have renamed its new record.
                if let Some(record) = if_present(records.read_file(&name))? {
                    writer.add_upload_record(&name.to_string_lossy(), &record)?;
                }
            }
        }
        Ok(writer)
    }

    fn add_upload_record(&mut self, name: &str, record: &File) -> io::Result<()> {
        loop {
            let mut part = Vec::new();
            if record.take(RECORD_PART_BYTES).read_to_end(&mut part)? == 0 {
                return Ok(());
            }
            let note = ArchiveNote::UploadRecord { name: name.to_owned(), part: STANDARD.encode(part) };
            note.append_to(&mut *self.archive)?;
        }
    }

    /// Writes one entry. Only a regular file has a `content`.
    pub(super) fn add(&mut self, entry: &VolumeEntry, content: Option<&File>) -> io::Result<()> {
        let path = if entry.path.is_empty() { Path::new("./") } else { Path::new(&entry.path) };
        let mut header = Header::new_gnu();
        header.set_entry_type(match entry.kind {
            EntryKind::Directory => EntryType::Directory,
            EntryKind::Regular => EntryType::Regular,
            EntryKind::Fifo => EntryType::Fifo,
            EntryKind::Symlink(_) => EntryType::Symlink,
        });
        header.set_size(0);
        header.set_mode(entry.mode);
        header.set_mtime(entry.modified_secs);
        self.owners.write(entry.owner, &mut header)?;
        if let Some(first) = self.earlier_name(entry) {
            header.set_entry_type(EntryType::Link);
            return self.archive.append_link(&mut header, path, first);
        }
        entry.attributes.append_to(&mut *self.archive)?;
        // The builder would normalize a target that fits into the header.
        if let EntryKind::Symlink(target) = &entry.kind
            && header.set_link_name_literal(target.as_encoded_bytes()).is_err()
        {
            return self.archive.append_link(&mut header, path, target);
        }
        let Some(content) = content else { return self.archive.append_data(&mut header, path, io::empty()) };
        header.set_size(entry.size_bytes);
        // During a live export, the file may grow or shrink after its size was written.
        self.archive.append_data(&mut header, path, content.chain(io::repeat(0)).take(entry.size_bytes))
    }

    /// Returns the path under which the archive has this file already. Otherwise records the present path.
    fn earlier_name(&mut self, entry: &VolumeEntry) -> Option<OsString> {
        if entry.kind != EntryKind::Regular || entry.links <= 1 {
            return None;
        }
        let first = self.links.get(&entry.inode).cloned();
        if first.is_none() && self.link_bytes < MAX_LINK_BYTES {
            self.link_bytes += entry.path.len() + LINK_OVERHEAD_BYTES;
            self.links.insert(entry.inode, entry.path.clone());
        }
        first
    }

    /// Writes the end marker.
    pub(super) fn finish(mut self) -> io::Result<()> {
        self.archive.finish()?;
        self.archive.get_mut().flush()
    }
}
