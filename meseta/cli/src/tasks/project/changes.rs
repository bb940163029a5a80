//! Removes the unchanged files of the upload from the results of a task.
//!
//! A task can change a file and retain its size and its time, for example with `cp -p`. The inode does not reveal that
//! either, because the agent replaces the unchanged files by hard links. So the contents are compared.

use std::collections::{BTreeMap, VecDeque};

use api::sandboxes::{FileEntry, FilePart, HashRequest, PartHashes};
use client::ClientError;
use protocol::messages::HashedPart;
use protocol::upload::ChunkHash;

use super::stamps::UploadStamps;

/// The outcome of the comparison of a sandbox with its upload.
#[derive(Debug, Default)]
pub(super) struct SandboxChanges {
    /// The files that differ from the upload.
    pub(super) files: BTreeMap<String, FileEntry>,
    /// The files that have their uploaded size and time, and whose content the agent could not read.
    pub(super) unread: Vec<String>,
    /// The reason why the comparison of the contents has ended early.
    pub(super) failure: Option<ClientError>,
}

/// A file that has its uploaded size and time, and parts that have not been compared yet.
struct PendingFile<'a> {
    path: &'a str,
    hashes: &'a [ChunkHash],
    /// Number of the parts that have been compared.
    compared: usize,
}

impl PendingFile<'_> {
    fn remaining_parts(&self) -> impl Iterator<Item = FilePart> {
        (self.compared..self.hashes.len())
            .map(|index| FilePart { path: self.path.to_owned(), index: index as u32 })
    }
}

/// Finds the files that differ from the upload. If the agent computes no hash for a file, its size and its time decide.
///
/// # Errors
/// The masters or the agent cannot be reached.
pub(super) fn find_changes(
    files: &BTreeMap<String, FileEntry>,
    uploaded: &UploadStamps,
    mut request_hashes: impl FnMut(&HashRequest) -> Result<PartHashes, ClientError>,
) -> Result<SandboxChanges, ClientError> {
    let mut changed = BTreeMap::new();
    let mut unread = Vec::new();
    let mut pending = VecDeque::new();
    for (path, entry) in files {
        match uploaded.find_similar(path, entry) {
            Some(stamp) if stamp.hashes.is_empty() => {}
            Some(stamp) => pending.push_back(PendingFile { path, hashes: &stamp.hashes, compared: 0 }),
            None => {
                changed.insert(path.clone(), entry.clone());
            }
        }
    }
    while !pending.is_empty() {
        let parts = pending.iter().flat_map(PendingFile::remaining_parts).take(HashedPart::MAX_COUNT);
        let hashes = match request_hashes(&HashRequest { parts: parts.collect() }) {
            Ok(response) => response.hashes,
            Err(error) if error.is_unreachable() => return Err(error),
            Err(error) => return Ok(SandboxChanges { files: changed, unread, failure: Some(error) }),
        };
        for hash in &hashes {
            let Some(file) = pending.front_mut() else { break };
            if file.hashes[file.compared].to_string() != *hash {
                changed.insert(file.path.to_owned(), files[file.path].clone());
            }
            file.compared += 1;
            if file.compared == file.hashes.len() {
                pending.pop_front();
            }
        }
        if hashes.is_empty() {
            unread.extend(pending.pop_front().map(|file| file.path.to_owned()));
        } else if pending.front().is_some_and(|file| changed.contains_key(file.path)) {
            pending.pop_front();
        }
    }
    Ok(SandboxChanges { files: changed, unread, failure: None })
}
