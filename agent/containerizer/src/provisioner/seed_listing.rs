//! Describes uploaded files, so that a later launch can tell the edits of a user from the changes of a container.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use linux::task_dir::{FileKind, TaskDir};
use protocol::upload::ChunkHash;
use serde::{Deserialize, Serialize};

use super::seed_copy::{CHUNK_BYTES, MAX_DEPTH, SeedCopier};

/// Directories that tools change on both sides. They are neither compared nor updated.
const SKIPPED: [&str; 2] = [".git", "__pycache__"];
/// Extensions of binary files that are no part of a database.
const ASSETS: &str = "avif class ds_store gif ico jar jpeg jpg mo mp3 mp4 node otf pdf png so swp ttf war wasm webp woff woff2";
/// Maximum length of all paths of a listing, in bytes.
const MAX_PATH_BYTES: usize = 16 << 20;
/// Maximum number of entries of a listing.
const MAX_ENTRIES: usize = 200_000;
/// Maximum size of all files of a listing, in bytes.
const MAX_CONTENT_BYTES: u64 = 16 << 30;

/// The content of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum SeedContent {
    Directory,
    Link(ChunkHash),
    Text(ChunkHash),
    Binary(ChunkHash),
}

/// An uploaded file, link or directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SeedEntry {
    pub(super) path: OsString,
    pub(super) content: SeedContent,
    pub(super) mode: u32,
    size: u64,
}

/// Entries by their paths. Each directory comes before its content.
#[derive(Clone, Debug, Default)]
pub(super) struct SeedListing {
    pub(super) entries: BTreeMap<OsString, SeedEntry>,
    path_bytes: usize,
    content_bytes: u64,
}

pub(super) fn is_skipped(name: &OsStr) -> bool {
    SKIPPED.iter().any(|skipped| name == *skipped)
}

/// Reads at most one byte more than `size`, because a task can make a file of any length.
fn read_content(top: &TaskDir, path: &Path, size: u64) -> io::Result<SeedContent> {
    match top.status_of(path)?.kind {
        FileKind::Directory => return Ok(SeedContent::Directory),
        FileKind::Symlink => {
            return Ok(SeedContent::Link(ChunkHash::of(top.read_link(path)?.as_os_str().as_bytes())));
        }
        _ => {}
    }
    let mut file = top.read_file(path)?.take(size.saturating_add(1));
    let mut chunk = Vec::new();
    let mut hashes = String::new();
    let mut is_binary = false;
    while (&mut file).take(CHUNK_BYTES).read_to_end(&mut chunk)? > 0 {
        is_binary |= chunk.contains(&0);
        hashes += &ChunkHash::of(&chunk).to_string();
        chunk.clear();
    }
    let hash = ChunkHash::of(hashes.as_bytes());
    Ok(if is_binary { SeedContent::Binary(hash) } else { SeedContent::Text(hash) })
}

impl SeedEntry {
    /// Reports whether a directory certainly has this content at this path.
    pub(super) fn is_in(&self, top: &TaskDir) -> bool {
        read_content(top, Path::new(&self.path), self.size).is_ok_and(|content| content == self.content)
    }

    /// Reports whether the file may be valid only together with others.
    pub(super) fn may_be_database(&self) -> bool {
        let path = self.path.to_string_lossy().to_lowercase();
        matches!(self.content, SeedContent::Binary(_))
            && !ASSETS.split(' ').any(|extension| path.rsplit('.').next() == Some(extension))
    }
}

impl SeedListing {
    /// Lists an upload.
    pub(super) fn scan(top: &TaskDir, copier: SeedCopier<'_>) -> io::Result<Self> {
        let mut listing = Self::default();
        listing.add_directory(top, Path::new(""), copier)?;
        Ok(listing)
    }

    fn add_directory(&mut self, top: &TaskDir, directory: &Path, copier: SeedCopier<'_>) -> io::Result<()> {
        for name in top.directory(directory)?.names()? {
            let name = name?;
            if is_skipped(&name) {
                continue;
            }
            let path = directory.join(name);
            let status = copier.check(top.status_of(&path)?)?;
            if !self.count(path.as_os_str(), status.size) || path.iter().count() > MAX_DEPTH {
                return Err(io::Error::other("the files are too many or too large to compare"));
            }
            let content = read_content(top, &path, status.size)?;
            if content == SeedContent::Directory {
                self.add_directory(top, &path, copier)?;
            }
            let entry = SeedEntry { path: path.into(), content, mode: status.mode, size: status.size };
            self.entries.insert(entry.path.clone(), entry);
        }
        Ok(())
    }

    /// Counts a further entry, and returns whether the listing has room for it.
    fn count(&mut self, path: &OsStr, size: u64) -> bool {
        self.path_bytes += path.len();
        self.content_bytes = self.content_bytes.saturating_add(size);
        self.entries.len() < MAX_ENTRIES
            && self.path_bytes <= MAX_PATH_BYTES
            && self.content_bytes <= MAX_CONTENT_BYTES
    }

    /// Adds an entry if there is room. A file without an entry counts as one that a container has written.
    pub(super) fn remember(&mut self, entry: SeedEntry) {
        if self.count(&entry.path, entry.size) {
            self.entries.insert(entry.path.clone(), entry);
        }
    }

    /// Reads a record. A missing or damaged one is empty, which protects all files of the volume.
    pub(super) fn load(records: &TaskDir, name: &str) -> io::Result<Self> {
        let entries: Vec<SeedEntry> = match records.read_file(name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            opened => serde_json::from_reader(BufReader::new(opened?)).unwrap_or_default(),
        };
        let mut listing = Self::default();
        for entry in entries {
            listing.remember(entry);
        }
        Ok(listing)
    }

    /// Replaces a record durably.
    pub(super) fn store(&self, records: &TaskDir, name: &str) -> io::Result<()> {
        let partial = format!("{name}.new");
        if records.status_of(&partial).is_ok() {
            records.remove_file(&partial)?;
        }
        let mut file = records.create_file(&partial, 0o600)?;
        file.write_all(&serde_json::to_vec(&Vec::from_iter(self.entries.values()))?)?;
        file.sync_all()?;
        records.rename(&partial, name)?;
        records.sync()
    }
}
