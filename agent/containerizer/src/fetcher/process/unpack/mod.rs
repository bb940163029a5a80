//! Extracts archives. They are untrusted: all entries are created below the sandbox and within a budget.
//! Errors name the entry.
//!
//! Symbolic links are created after all other entries, so that no entry is ever written through one. They may
//! have any target, like those that the task creates itself.

mod tar;
mod zip;

use std::fs::File;
use std::io::{self, BufReader, Read, Write};

use bzip2::read::MultiBzDecoder;
use flate2::read::MultiGzDecoder;
use lzma_rust2::XzReader;

use super::budget::{Budget, Exceeded};
use super::sandbox::{Sandbox, SandboxPath};
use super::{BUFFER_BYTES, count_progress};
use crate::fetcher::uri::{Archive, Compression};

/// Maximum length of an entry's name in a message, in characters.
const MAX_NAME_CHARS: usize = 200;
/// Maximum total size of an archive's symbolic links, which are kept in memory. Not in Mesos.
const MAX_LINK_BYTES: usize = 16 << 20;

/// Reason why an archive cannot be extracted.
#[derive(Debug, thiserror::Error)]
pub(in crate::fetcher) enum ArchiveError {
    #[error("cannot read the archive: {0}")]
    Read(io::Error),
    #[error("archive entry '{entry}' is rejected: {reason}")]
    Rejected { entry: String, reason: String },
    #[error("cannot create archive entry '{entry}': {source}")]
    Create { entry: String, source: io::Error },
    #[error("cannot read archive entry '{entry}': {source}")]
    Entry { entry: String, source: io::Error },
    #[error("archive entry '{entry}' is too large: {reason}")]
    Exceeded { entry: String, reason: Exceeded },
}

/// Extracts an archive into the sandbox. `path` is that of the archive.
pub(super) fn unpack(
    archive: Archive,
    file: File,
    path: &SandboxPath,
    sandbox: &Sandbox,
    budget: &mut Budget<'_>,
) -> Result<(), ArchiveError> {
    let buffered = |file: File| BufReader::with_capacity(BUFFER_BYTES, file);
    let mut extractor = Extractor { sandbox, budget, symlinks: Vec::new(), symlink_bytes: 0 };
    match archive {
        Archive::Tar(Compression::None) => tar::unpack(buffered(file), &mut extractor),
        Archive::Tar(Compression::Gzip) => tar::unpack(MultiGzDecoder::new(buffered(file)), &mut extractor),
        Archive::Tar(Compression::Xz) => tar::unpack(XzReader::new(buffered(file), true), &mut extractor),
        Archive::Tar(Compression::Bzip2) => tar::unpack(MultiBzDecoder::new(buffered(file)), &mut extractor),
        Archive::Gzip => {
            let entry = ArchiveEntry::unnamed("its content");
            let target =
                path.without_suffix(".gz".len()).ok_or_else(|| entry.rejected("it has no file name"))?;
            let entry = ArchiveEntry { path: target, ..entry };
            extractor.file(&entry, 0o644, &mut MultiGzDecoder::new(buffered(file))).map(drop)
        }
        Archive::Zip => zip::unpack(buffered(file), &mut extractor),
    }?;
    extractor.finish()
}

#[derive(Clone, Debug)]
struct ArchiveEntry {
    /// Name for messages, with escaped control characters.
    name: String,
    path: SandboxPath,
}

impl ArchiveEntry {
    /// Parses the name of an entry.
    fn named(raw_name: &[u8]) -> Result<Self, ArchiveError> {
        let text: String = String::from_utf8_lossy(raw_name).chars().flat_map(char::escape_debug).collect();
        let name = match text.char_indices().nth(MAX_NAME_CHARS) {
            Some((end, _)) => format!("{}...", &text[..end]),
            None => text,
        };
        match SandboxPath::parse(raw_name) {
            Ok(path) => Ok(Self { name, path }),
            Err(reason) => Err(ArchiveError::Rejected { entry: name, reason: reason.into() }),
        }
    }

    fn unnamed(name: &str) -> Self {
        Self { name: name.into(), path: SandboxPath::parse(b"").expect("an empty path is valid") }
    }

    fn rejected(&self, reason: impl Into<String>) -> ArchiveError {
        ArchiveError::Rejected { entry: self.name.clone(), reason: reason.into() }
    }

    fn not_created(&self, source: io::Error) -> ArchiveError {
        ArchiveError::Create { entry: self.name.clone(), source }
    }

    fn unreadable(&self, source: io::Error) -> ArchiveError {
        ArchiveError::Entry { entry: self.name.clone(), source }
    }

    fn too_large(&self, reason: Exceeded) -> ArchiveError {
        ArchiveError::Exceeded { entry: self.name.clone(), reason }
    }
}

/// Creates the entries of an archive in the sandbox.
struct Extractor<'a, 'b> {
    sandbox: &'a Sandbox,
    budget: &'a mut Budget<'b>,
    /// Symbolic links and their targets, which are created last.
    symlinks: Vec<(ArchiveEntry, Vec<u8>)>,
    symlink_bytes: usize,
}

impl Extractor<'_, '_> {
    /// Charges the budget for a new entry.
    fn start_entry(&mut self, entry: &ArchiveEntry) -> Result<(), ArchiveError> {
        count_progress();
        self.budget.spend_entry().map_err(|reason| entry.too_large(reason))
    }

    fn file(
        &mut self,
        entry: &ArchiveEntry,
        mode: u32,
        content: &mut dyn Read,
    ) -> Result<File, ArchiveError> {
        if entry.path.is_empty() {
            return Err(entry.rejected("it has no name"));
        }
        let mut file = self.sandbox.create(&entry.path, mode).map_err(|error| entry.not_created(error))?;
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let count = match content.read(&mut buffer) {
                Ok(0) => return Ok(file),
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(entry.unreadable(error)),
            };
            count_progress();
            self.budget.spend(count as u64).map_err(|reason| entry.too_large(reason))?;
            file.write_all(&buffer[..count]).map_err(|error| entry.not_created(error))?;
        }
    }

    fn directory(&mut self, entry: &ArchiveEntry, mode: u32) -> Result<(), ArchiveError> {
        self.sandbox.create_directory(&entry.path, mode).map_err(|error| entry.not_created(error))
    }

    fn symlink(&mut self, entry: ArchiveEntry, target: &[u8]) -> Result<(), ArchiveError> {
        self.symlink_bytes += target.len() + entry.name.len() + 128;
        if self.symlink_bytes > MAX_LINK_BYTES {
            return Err(entry.rejected("the archive has too many symbolic links"));
        }
        self.symlinks.push((entry, target.to_vec()));
        Ok(())
    }

    fn hard_link(&mut self, entry: &ArchiveEntry, target: &[u8]) -> Result<(), ArchiveError> {
        let target = SandboxPath::parse(target)
            .map_err(|reason| entry.rejected(format!("invalid target of a hard link: {reason}")))?;
        self.sandbox.create_hard_link(&entry.path, &target).map_err(|error| entry.not_created(error))
    }

    /// Creates the symbolic links.
    fn finish(self) -> Result<(), ArchiveError> {
        for (entry, target) in self.symlinks {
            count_progress();
            self.sandbox.create_symlink(&entry.path, &target).map_err(|error| entry.not_created(error))?;
        }
        Ok(())
    }
}
