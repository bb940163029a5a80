//! Extracts zip archives whose entries are stored or deflated.

use std::io::{Read, Seek};

use nix::sys::stat::SFlag;
use zip::ZipArchive;
use zip::result::ZipError;

use super::{ArchiveEntry, ArchiveError, Extractor};

/// Maximum length of a link target, in bytes. Source: Linux `PATH_MAX`.
const MAX_TARGET_BYTES: u64 = 4096;

pub(super) fn unpack(from: impl Read + Seek, extractor: &mut Extractor<'_, '_>) -> Result<(), ArchiveError> {
    let mut archive = ZipArchive::new(from).map_err(|error| ArchiveError::Read(error.into()))?;
    for index in 0..archive.len() {
        // Only for the message about an entry that cannot be opened.
        let named = archive.name_for_index(index).and_then(Result::ok).unwrap_or_default().into_owned();
        let mut next = match archive.by_index(index) {
            Ok(next) => next,
            Err(ZipError::UnsupportedArchive(reason)) => {
                let entry = ArchiveEntry::named(named.as_bytes())?.name;
                return Err(ArchiveError::Rejected { entry, reason: reason.into() });
            }
            Err(error) => return Err(ArchiveError::Read(error.into())),
        };
        let name = next.name_raw().to_vec();
        let entry = ArchiveEntry::named(&name)?;
        extractor.start_entry(&entry)?;
        let mode = next.unix_mode();
        let kind = mode.map_or(SFlag::empty(), |mode| SFlag::from_bits_truncate(mode & SFlag::S_IFMT.bits()));
        if name.ends_with(b"/") || kind == SFlag::S_IFDIR {
            extractor.directory(&entry, mode.unwrap_or(0o755))?;
        } else if kind == SFlag::S_IFLNK {
            let mut target = Vec::new();
            (&mut next)
                .take(MAX_TARGET_BYTES)
                .read_to_end(&mut target)
                .map_err(|error| entry.unreadable(error))?;
            extractor.symlink(entry, &target)?;
        } else if kind == SFlag::S_IFREG || kind.is_empty() {
            extractor.file(&entry, mode.unwrap_or(0o644), &mut next)?;
        } else {
            return Err(entry.rejected("it is a device or a FIFO"));
        }
    }
    Ok(())
}
