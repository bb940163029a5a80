//! Extracts tar archives, in all formats that the `tar` crate supports.

use std::cell::Cell;
use std::io::{self, Read};
use std::time::Duration;

use nix::sys::stat::futimens;
use nix::sys::time::TimeSpec;
use tar::{Archive, Entry, EntryType};

use super::{ArchiveEntry, ArchiveError, Extractor};
use agent_base::archive::Rationed;
use agent_base::sparse::check_holes;

pub(super) fn unpack(from: impl Read, extractor: &mut Extractor<'_, '_>) -> Result<(), ArchiveError> {
    // The ration only measures the headers of each entry.
    let ration = Cell::new(u64::MAX);
    let mut archive = Archive::new(Rationed(from, &ration));
    for next in archive.entries().map_err(ArchiveError::Read)? {
        let mut next = next.map_err(ArchiveError::Read)?;
        let header_bytes = u64::MAX - ration.replace(u64::MAX);
        let kind = next.header().entry_type();
        if matches!(kind, EntryType::XGlobalHeader) {
            continue;
        }
        let entry = ArchiveEntry::named(&next.path_bytes())?;
        extractor.start_entry(&entry)?;
        check_holes(next.header(), header_bytes).map_err(|error| entry.unreadable(error))?;
        let mode = next.header().mode().unwrap_or(0o644);
        match kind {
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                // Old archives mark a directory by a trailing slash.
                if next.path_bytes().ends_with(b"/") {
                    extractor.directory(&entry, 0o755)?;
                    continue;
                }
                let modified = modification_time(&mut next);
                let file = extractor.file(&entry, mode, &mut next)?;
                ration.set(u64::MAX);
                let length = file.metadata().map_err(|error| entry.not_created(error))?.len();
                if length < next.size() {
                    return Err(entry.unreadable(io::Error::new(
                        io::ErrorKind::UnexpectedEof,
                        "the archive is truncated",
                    )));
                }
                // Mounted files have no time in their archive. Caches must still see that an update has changed them.
                if next.path_bytes().starts_with(protocol::upload::MOUNT_PREFIX.as_bytes()) {
                    continue;
                }
                let time = TimeSpec::from_duration(modified);
                futimens(&file, &time, &time).map_err(|error| entry.not_created(error.into()))?;
            }
            EntryType::Directory => extractor.directory(&entry, mode)?,
            EntryType::Symlink => {
                let target = next.link_name_bytes().unwrap_or_default().into_owned();
                extractor.symlink(entry, &target)?;
            }
            EntryType::Link => {
                let target = next.link_name_bytes().unwrap_or_default().into_owned();
                extractor.hard_link(&entry, &target)?;
            }
            EntryType::Char | EntryType::Block => return Err(entry.rejected("it is a device")),
            EntryType::Fifo => return Err(entry.rejected("it is a FIFO")),
            other => {
                return Err(
                    entry.rejected(format!("it has the unsupported type {:?}", other.as_byte() as char))
                );
            }
        }
    }
    Ok(())
}

/// Returns the time of an entry since 1970. Only a PAX record has the fraction of a second, which `make` compares too.
fn modification_time(entry: &mut Entry<'_, impl Read>) -> Duration {
    let records = entry.pax_extensions().ok().flatten().into_iter().flatten();
    let record = records.map_while(Result::ok).find(|record| record.key_bytes() == b"mtime");
    let exact = record.and_then(|record| parse_pax_time(record.value().ok()?));
    let time = exact.unwrap_or_else(|| Duration::from_secs(entry.header().mtime().unwrap_or_default()));
    time.min(Duration::from_secs(u32::MAX.into()))
}

/// Parses a decimal number of seconds. A float would lose the nanoseconds.
fn parse_pax_time(text: &str) -> Option<Duration> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let nanos = format!("{fraction:0<9.9}").parse().ok()?;
    Some(Duration::new(seconds.parse().ok()?, nanos))
}
