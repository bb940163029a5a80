//! Computes the hashes of parts of files, and caches those of files with several hard links.
//!
//! The ended tasks of a sweep share the inodes of their unchanged files, and a client requests the hashes in each of their
//! sandboxes. The cache is consulted only after the file has been opened with the client's rights, and its keys do not
//! depend on the content. So it reveals nothing about a file that the client cannot read.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::sync::Mutex;

use libactor::sync::lock;
use linux::task_dir::Resolver;
use protocol::messages::HashedPart;
use protocol::upload::ChunkHash;

use super::FilesError;
use super::content::{Opened, open, read_at, read_failure};
use super::limits::{CACHED_HASHES, MIN_CACHED_BYTES};
use super::roots::ResolvedPath;

/// The hash of a part of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartHash {
    /// The hash of the part.
    pub hash: ChunkHash,
    /// Number of bytes that were read; zero if the hash was cached.
    pub bytes: u64,
}

/// Identifies a part of a file until that file changes.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PartVersion {
    device: u64,
    inode: u64,
    /// The time of the inode's last change. Unlike the modification time, a task cannot restore it.
    changed_seconds: i64,
    changed_nanos: i64,
    index: u32,
}

/// The recently computed hashes.
#[derive(Debug, Default)]
pub(super) struct HashCache(Mutex<BTreeMap<PartVersion, ChunkHash>>);

impl HashCache {
    /// Returns the hash of a [`HashedPart`].
    pub(super) fn hash_part(&self, found: &ResolvedPath, index: u32) -> Result<PartHash, FilesError> {
        let failed = |error| read_failure(found, &error);
        let Opened { file, size } = open(found, Resolver::Kernel, "hash")?;
        let metadata = file.metadata().map_err(failed)?;
        let version = PartVersion {
            device: metadata.dev(),
            inode: metadata.ino(),
            changed_seconds: metadata.ctime(),
            changed_nanos: metadata.ctime_nsec(),
            index,
        };
        if let Some(&hash) = lock(&self.0).get(&version) {
            return Ok(PartHash { hash, bytes: 0 });
        }
        let offset = u64::from(index) * HashedPart::BYTES as u64;
        let bytes = size.saturating_sub(offset).min(HashedPart::BYTES as u64);
        let hash = ChunkHash::of(&read_at(&file, offset, bytes as usize).map_err(failed)?);
        if metadata.nlink() > 1 && bytes >= MIN_CACHED_BYTES {
            let mut hashes = lock(&self.0);
            if hashes.len() >= CACHED_HASHES {
                hashes.clear();
            }
            hashes.insert(version, hash);
        }
        Ok(PartHash { hash, bytes })
    }
}
