//! Describes uploaded files, so that a later launch can tell the edits of a user from the changes of a container.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use linux::if_present;
use linux::task_dir::{FileKind, TaskDir};
use protocol::UnixTime;
use protocol::upload::ChunkHash;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::seed_copy::{CHUNK_BYTES, MAX_DEPTH, SeedCopier};
use super::seed_update::SeedFile;

/// Directories that tools change on both sides. They are neither compared nor updated.
const SKIPPED: [&str; 2] = [".git", "__pycache__"];
/// Extensions of binary files that are no part of a database.
const ASSETS: &str = "avif class ds_store gif ico jar jpeg jpg mo mp3 mp4 node otf pdf png so swp ttf war wasm webp woff woff2";
/// The bit of a mode that lets the owner execute a file.
const EXECUTABLE: u32 = 0o100;
/// Maximum length of all paths of a listing, in bytes.
const MAX_PATH_BYTES: usize = 16 << 20;
/// Maximum number of entries of a listing.
pub(super) const MAX_ENTRIES: usize = 200_000;
/// Maximum size of all files of a listing, in bytes.
const MAX_CONTENT_BYTES: u64 = 16 << 30;
/// Number of bytes at the start of a container's file that decide whether the file is binary.
const SAMPLE_BYTES: u64 = 8 << 10;

/// The content of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum SeedContent {
    Directory,
    Link(ChunkHash),
    Text(ChunkHash),
    Binary(ChunkHash),
}

/// The way in which a file has reached a volume. While a file stays the same, its origin can only rise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum SeedOrigin {
    /// Only uploads without `prune` have had the file.
    #[default]
    Data,
    /// An upload with `prune` has had the file, so a later one may delete it.
    Source,
    /// The volume had the file before any upload had it.
    Container,
}

/// An uploaded file, link or directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SeedEntry {
    pub(super) path: OsString,
    pub(super) content: SeedContent,
    pub(super) mode: u32,
    size: u64,
    #[serde(default)]
    pub(super) origin: SeedOrigin,
}

/// Entries by their paths. Each directory comes before its content.
#[derive(Clone, Debug, Default)]
pub(super) struct SeedListing {
    pub(super) entries: BTreeMap<OsString, SeedEntry>,
    path_bytes: usize,
    content_bytes: u64,
}

/// The files in which the agent remembers the uploads of one mount. A missing or damaged record is empty, which protects
/// all files of the volume.
pub(super) struct SeedRecord<'a> {
    pub(super) directory: &'a TaskDir,
    pub(super) name: &'a str,
}

fn is_asset(path: &Path) -> bool {
    let path = path.to_string_lossy().to_lowercase();
    ASSETS.split(' ').any(|extension| path.rsplit('.').next() == Some(extension))
}

/// Reports whether a file that a container has written may be valid only together with others.
pub(super) fn may_be_database_in(top: &TaskDir, path: &Path) -> bool {
    let mut sample = Vec::new();
    !is_asset(path)
        && (top.read_file(path).and_then(|file| file.take(SAMPLE_BYTES).read_to_end(&mut sample)).is_err()
            || sample.contains(&0))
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
        matches!(self.content, SeedContent::Binary(_)) && !is_asset(Path::new(&self.path))
    }

    /// Reports whether the entry may be one of the placeholders on which a job mounts its other volumes. Deleting it
    /// would detach that mount from running tasks.
    pub(super) fn may_be_mount_point(&self) -> bool {
        self.content == SeedContent::Directory || (self.size == 0 && self.is_executable())
    }

    pub(super) fn is_executable(&self) -> bool {
        self.mode & EXECUTABLE != 0
    }

    pub(super) fn with_origin(&self, origin: SeedOrigin) -> Self {
        Self { origin, ..self.clone() }
    }
}

impl SeedListing {
    /// Lists an uploaded directory, or a single file in it.
    pub(super) fn scan(
        top: &TaskDir,
        file: Option<SeedFile<'_>>,
        copier: SeedCopier<'_>,
    ) -> io::Result<Self> {
        let mut listing = Self::default();
        match file {
            Some(file) => listing.add(top, Path::new(file.in_upload), file.in_volume, copier)?,
            None => listing.add_directory(top, Path::new(""), copier)?,
        }
        Ok(listing)
    }

    fn add_directory(&mut self, top: &TaskDir, directory: &Path, copier: SeedCopier<'_>) -> io::Result<()> {
        for name in top.directory(directory)?.names()? {
            let name = name?;
            if !is_skipped(&name) {
                let path = directory.join(name);
                self.add(top, &path, path.as_os_str(), copier)?;
            }
        }
        Ok(())
    }

    /// Adds the file at `source` under the path that it gets in the volume.
    fn add(&mut self, top: &TaskDir, source: &Path, path: &OsStr, copier: SeedCopier<'_>) -> io::Result<()> {
        let status = copier.check(top.status_of(source)?)?;
        if !self.count(path, status.size) || source.iter().count() > MAX_DEPTH {
            return Err(io::Error::other("the files are too many or too large to compare"));
        }
        let content = read_content(top, source, status.size)?;
        if content == SeedContent::Directory {
            self.add_directory(top, source, copier)?;
        }
        let origin = SeedOrigin::default();
        let entry = SeedEntry { path: path.into(), content, mode: status.mode, size: status.size, origin };
        self.entries.insert(entry.path.clone(), entry);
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

    /// Returns this record with those changes of an interrupted update that have reached the volume.
    fn with_arrived(&self, pending: &Self, volume: &TaskDir) -> io::Result<Self> {
        let mut listing = Self::default();
        for new in pending.entries.values().filter(|new| new.is_in(volume)) {
            let has_new_content = self.entries.get(&new.path).is_none_or(|old| old.content != new.content);
            let status = if_present(volume.status_of(&new.path))?;
            if has_new_content || status.is_some_and(|status| (status.mode ^ new.mode) & EXECUTABLE == 0) {
                listing.remember(new.clone());
            }
        }
        for old in self.entries.values() {
            let is_untouched = pending.entries.get(&old.path).is_some_and(|new| new.content == old.content);
            if !listing.entries.contains_key(&old.path)
                && (is_untouched || volume.status_of(&old.path).is_ok())
            {
                listing.remember(old.clone());
            }
        }
        Ok(listing)
    }
}

impl FromIterator<SeedEntry> for SeedListing {
    fn from_iter<T: IntoIterator<Item = SeedEntry>>(entries: T) -> Self {
        let mut listing = Self::default();
        for entry in entries {
            listing.remember(entry);
        }
        listing
    }
}

impl SeedRecord<'_> {
    /// Returns the files that uploads have put into the volume. First records the changes of an interrupted update.
    pub(super) fn recover(&self, volume: &TaskDir) -> io::Result<SeedListing> {
        let listing = SeedListing::from_iter(self.load::<Vec<SeedEntry>>(self.name)?);
        let Some(pending) = self.load::<Option<Vec<SeedEntry>>>(&self.pending_name())? else {
            return Ok(listing);
        };
        let listing = listing.with_arrived(&SeedListing::from_iter(pending), volume)?;
        self.store_listing(&listing, volume)?;
        self.remove_pending()?;
        Ok(listing)
    }

    /// Stores the listing once the files that it describes are durable.
    pub(super) fn store_listing(&self, listing: &SeedListing, volume: &TaskDir) -> io::Result<()> {
        nix::unistd::syncfs(volume.reopen()?)?;
        self.store(self.name, &Vec::from_iter(listing.entries.values()))
    }

    /// Stores the listing that an update will have if all its edits arrive.
    pub(super) fn store_pending(&self, listing: &SeedListing) -> io::Result<()> {
        self.store(&self.pending_name(), &Vec::from_iter(listing.entries.values()))
    }

    pub(super) fn remove_pending(&self) -> io::Result<()> {
        if if_present(self.directory.remove_file(self.pending_name()))?.is_some() {
            self.directory.sync()?;
        }
        Ok(())
    }

    fn pending_name(&self) -> String {
        format!("{}.pending", self.name)
    }

    /// Returns the time of the latest upload that a launch has begun to apply.
    pub(super) fn uploaded_at(&self) -> io::Result<UnixTime> {
        self.load(&format!("{}.time", self.name))
    }

    pub(super) fn store_uploaded_at(&self, time: UnixTime) -> io::Result<()> {
        self.store(&format!("{}.time", self.name), &time)
    }

    fn load<T: DeserializeOwned + Default>(&self, name: &str) -> io::Result<T> {
        let file = if_present(self.directory.read_file(name))?;
        Ok(file.and_then(|file| serde_json::from_reader(BufReader::new(file)).ok()).unwrap_or_default())
    }

    /// Replaces a file durably.
    fn store(&self, name: &str, value: &impl Serialize) -> io::Result<()> {
        let partial = format!("{name}.new");
        if_present(self.directory.remove_file(&partial))?;
        let mut file = self.directory.create_file(&partial, 0o600)?;
        file.write_all(&serde_json::to_vec(value)?)?;
        file.sync_all()?;
        self.directory.rename(&partial, name)?;
        self.directory.sync()
    }
}
