//! The list of a project's files and links, by which the results of a task are distinguished from its upload.
//!
//! ```text
//! 1799000000 12 data/input    the time, the size and the path of an entry
//! = HASH HASH                 for a file: the hash of each part
//! > ../input                  for a link: its target
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Read};
use std::mem;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

use api::sandboxes::FileEntry;
use protocol::messages::HashedPart;
use protocol::upload::ChunkHash;

use crate::tasks::cp::{MAX_DEPTH, MAX_PATH_BYTES};

/// Maximum number of links in one path. Source: Linux.
const MAX_LINKS: usize = 40;

/// The state of a regular file at its upload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct FileStamp {
    /// The time of its last change, in seconds since 1970.
    pub(super) modified: i64,
    pub(super) bytes: u64,
    /// Empty for an empty or a private file. Without hashes, the size and the time decide whether the file has changed.
    pub(super) hashes: Vec<ChunkHash>,
}

/// The files and the links of an upload, by their paths.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct UploadStamps {
    pub(super) files: BTreeMap<String, FileStamp>,
    /// The target of each link.
    pub(super) links: BTreeMap<String, String>,
}

impl UploadStamps {
    /// Skips the lines that it cannot read. The task may have changed them, and their files then count as new.
    pub(super) fn parse(text: &str) -> Self {
        let mut stamps = Self::default();
        let mut last_path = String::new();
        for line in text.split('\n').map(|line| line.replace('\0', "\n")) {
            let Some((first, rest)) = line.split_once(' ') else { continue };
            if first == "=" {
                stamps.add_hashes(mem::take(&mut last_path), rest);
            } else if first == ">" {
                stamps.add_link(mem::take(&mut last_path), rest);
            } else if let Some((bytes, name)) = rest.split_once(' ')
                && let (Ok(modified), Ok(bytes)) = (first.parse(), bytes.parse())
            {
                name.clone_into(&mut last_path);
                stamps.files.insert(name.to_owned(), FileStamp { modified, bytes, hashes: Vec::new() });
            }
        }
        stamps
    }

    /// Returns the earliest time at which one of the uploaded files was changed in a directory after the upload.
    pub(super) fn first_edit(&self, directory: &Path, submitted_at: f64) -> Option<SystemTime> {
        let edit = |(path, stamp): (&String, &FileStamp)| {
            let local = directory.join(path).symlink_metadata().ok()?;
            // A stamp has whole seconds, and is one second earlier than its file.
            let is_edited = local.mtime() > stamp.modified.saturating_add(1)
                || local.mtime() as f64 + local.mtime_nsec() as f64 / 1e9 > submitted_at;
            local.modified().ok().filter(|_| is_edited)
        };
        self.files.iter().filter_map(edit).min()
    }

    fn add_hashes(&mut self, path: String, hashes: &str) {
        let Some(mut file) = self.files.remove(&path) else { return };
        file.hashes = hashes.split(' ').map_while(|hash| hash.parse().ok()).collect();
        if file.hashes.len() as u64 == file.bytes.div_ceil(HashedPart::BYTES as u64) {
            self.files.insert(path, file);
        }
    }

    fn add_link(&mut self, path: String, target: &str) {
        self.files.remove(&path);
        if target.len() <= MAX_PATH_BYTES && target.split('/').count() <= MAX_DEPTH {
            self.links.insert(path, target.to_owned());
        }
    }

    /// Follows the uploaded links in a path. Returns `None` if they leave the project, never end, or make it too long.
    pub(super) fn resolve(&self, path: &str) -> Option<String> {
        let mut remaining: Vec<&str> = path.rsplit('/').collect();
        let mut real = Vec::new();
        let mut followed = 0;
        while let Some(name) = remaining.pop() {
            if name == ".." {
                real.pop()?;
            } else if !matches!(name, "" | ".") {
                real.push(name);
                let joined = real.join("/");
                if joined.len() > MAX_PATH_BYTES {
                    return None;
                }
                let Some(target) = self.links.get(&joined) else { continue };
                followed += 1;
                if target.starts_with('/') || followed > MAX_LINKS {
                    return None;
                }
                real.pop();
                remaining.extend(target.rsplit('/'));
            }
        }
        Some(real.join("/"))
    }

    /// Reports whether an entry is an uploaded link that still has its target.
    pub(super) fn is_unchanged_link(&self, path: &str, entry: &FileEntry) -> bool {
        entry.link.is_some() && entry.link.as_ref() == self.links.get(path)
    }

    /// Returns the uploaded file at a path, if the entry has its size and its time.
    pub(super) fn find_similar(&self, path: &str, entry: &FileEntry) -> Option<&FileStamp> {
        let file = self.files.get(&self.resolve(path)?)?;
        (file.bytes == entry.size && file.modified == entry.mtime).then_some(file)
    }
}

impl fmt::Display for UploadStamps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let one_line = |path: &str| path.replace('\n', "\0");
        for (path, FileStamp { modified, bytes, hashes }) in &self.files {
            write!(f, "{modified} {bytes} {}\n=", one_line(path))?;
            for hash in hashes {
                write!(f, " {hash}")?;
            }
            writeln!(f)?;
        }
        for (path, target) in &self.links {
            writeln!(f, "0 0 {}\n> {}", one_line(path), one_line(target))?;
        }
        Ok(())
    }
}

/// Computes the hash of each [`HashedPart`] of the content that passes through it.
pub(super) struct HashingReader<R> {
    content: R,
    part: Vec<u8>,
    hashes: Vec<ChunkHash>,
}

impl<R: Read> HashingReader<R> {
    pub(super) fn new(content: R) -> Self {
        Self { content, part: Vec::new(), hashes: Vec::new() }
    }

    fn end_part(&mut self) {
        self.hashes.push(ChunkHash::of(&self.part));
        self.part.clear();
    }

    pub(super) fn into_hashes(mut self) -> Vec<ChunkHash> {
        if !self.part.is_empty() {
            self.end_part();
        }
        self.hashes
    }
}

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let room = buffer.len().min(HashedPart::BYTES - self.part.len());
        let count = self.content.read(&mut buffer[..room])?;
        self.part.extend_from_slice(&buffer[..count]);
        if self.part.len() == HashedPart::BYTES {
            self.end_part();
        }
        Ok(count)
    }
}
