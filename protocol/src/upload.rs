//! Files that users upload to the masters for their jobs. Not in Mesos.
//!
//! An upload is a sequence of *chunks*. One further chunk, the *index*, consists of their hashes, and its hash names
//! the upload.
//!
//! # An upload is a tar archive in chunks
//! The command line (`meseta/cli/src/tasks/project/`, with `protocol/client/src/chunks.rs`) writes a project as a tar
//! archive with sorted entries, and splits the archive with FastCDC into chunks of about 256 KB. The content
//! determines the boundaries, so an edit changes one or two chunks. Another chunk, the index, lists their hashes, and
//! the job stores only the hash of that index.
//!
//! Storing each file by its own hash would cost the masters a sync and an inode for every small file, and would send
//! a large file again after any change. With chunks, the masters parse nothing but the index, and agents unpack the
//! project with the fetcher's existing protection against hostile archives.
//!
//! A tar header has only whole seconds, but `make` compares nanoseconds. A PAX record before each file of a project
//! therefore has the exact time, which adds 1 KB per file to the archive.
//!
//! # Mounts and images are uploads too
//! Each volume with `local` is an archive of its own without modification times, so its hash changes only with its
//! content. An image is the archive of its builder. The image store reads its chunks directly, and includes the team
//! in the key of the cached image.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use serde::{Deserialize, Serialize};

use crate::invalid::Invalid;
use crate::{Role, TeamName};

/// The actor of a master that serves chunks.
pub const ACTOR: &str = "uploads";
/// The start of the URI by which a task fetches an upload of its team.
pub const URI_PREFIX: &str = "upload://";
/// The start of the names in a sandbox that are the sources of a job's mounts.
pub const MOUNT_PREFIX: &str = ".meseta-mount-";
/// The file in a sandbox with a line for each uploaded edit that the task's volumes lack. Absent if they lack none.
pub const UNAPPLIED_EDITS_FILE: &str = ".meseta-mount-unapplied";
/// Maximum size of a chunk, in bytes. Chunks share their connections with the heartbeats of Raft and of agents.
pub const MAX_CHUNK_BYTES: usize = 1 << 20;
/// Maximum number of chunks in an upload, because the index is one chunk.
pub const MAX_CHUNKS: usize = MAX_CHUNK_BYTES / SHA256_OUTPUT_LEN;

/// The SHA-256 hash of a chunk. It is written as 64 hexadecimal digits in lower case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ChunkHash(pub(crate) [u8; SHA256_OUTPUT_LEN]);

impl ChunkHash {
    /// Returns the hash of some content.
    pub fn of(content: &[u8]) -> Self {
        Self(digest(&SHA256, content).as_ref().try_into().expect("SHA-256 must have its length"))
    }

    /// Returns the upload that a URI names, if it names one.
    pub fn in_uri(uri: &str) -> Option<Self> {
        uri.strip_prefix(URI_PREFIX)?.parse().ok()
    }

    /// Returns the URI of the upload whose index has this hash.
    pub fn to_uri(self) -> String {
        format!("{URI_PREFIX}{self}")
    }
}

impl fmt::Display for ChunkHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl FromStr for ChunkHash {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        if text.len() != 2 * SHA256_OUTPUT_LEN || !text.bytes().all(is_digit) {
            return Err("expected the hash of an upload, which has 64 hexadecimal digits".into());
        }
        let byte =
            |at: usize| u8::from_str_radix(&text[2 * at..2 * at + 2], 16).expect("the digits must be valid");
        Ok(Self(std::array::from_fn(byte)))
    }
}

impl TryFrom<String> for ChunkHash {
    type Error = Invalid;

    fn try_from(text: String) -> Result<Self, Invalid> {
        text.parse()
    }
}

impl From<ChunkHash> for String {
    fn from(hash: ChunkHash) -> Self {
        hash.to_string()
    }
}

/// Returns the index of an upload with these chunks.
pub fn write_index(chunks: &[ChunkHash]) -> Vec<u8> {
    chunks.iter().flat_map(|hash| hash.0).collect()
}

/// Returns the chunks that an index lists.
///
/// # Errors
/// The content is no index.
pub fn read_index(index: &[u8]) -> Result<Vec<ChunkHash>, UploadError> {
    let (hashes, rest) = index.as_chunks::<SHA256_OUTPUT_LEN>();
    if rest.is_empty() { Ok(hashes.iter().copied().map(ChunkHash).collect()) } else { Err(UploadError::Lost) }
}

/// The request of an agent for a chunk. The response is a [`ChunkReply`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "meseta.agent.FetchChunk")]
pub struct FetchChunk {
    /// The team of the task, which the task cannot choose.
    pub team: TeamName,
    /// The wanted chunk.
    pub hash: ChunkHash,
}

/// A step of the upload by which a scheduler delivers its executor. The response is a [`ProgramReply`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "meseta.scheduler.Upload")]
pub struct ProgramRequest {
    /// The team of the framework's tasks.
    pub team: TeamName,
    /// A role in which the sender may run a framework for that team.
    pub role: Role,
    /// The requested step.
    pub step: ProgramStep,
}

/// The operations of a [`ProgramRequest`]. Both can be repeated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ProgramStep {
    /// Postpones the removal of these chunks, of which an upload has at most [`MAX_CHUNKS`] besides its index.
    Renew(Vec<ChunkHash>),
    /// Stores a chunk on a majority of the masters.
    Store(Bytes),
}

/// The state of an upload after a [`ProgramStep`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProgramProgress {
    /// The chunks of the step that the masters lack.
    Missing(Vec<ChunkHash>),
    /// The cluster runs inside a test, which provides the executor itself.
    Unneeded,
}

/// The response to a [`ProgramRequest`].
pub type ProgramReply = Result<ProgramProgress, UploadError>;

/// The content of a chunk, or the reason for its absence.
pub type ChunkReply = Result<Bytes, UploadError>;

/// The reason why the masters cannot store or deliver an upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum UploadError {
    /// The team has no such upload.
    #[error(
        "the masters do not have the uploaded files, for example because the cluster was restored from a backup; \
         submit the job again from your project's directory"
    )]
    Lost,
    /// A later attempt may succeed.
    #[error(
        "too few masters respond to requests for uploaded files; 'meseta cluster master list' shows whether they run and \
         have been upgraded"
    )]
    Unavailable,
    /// A limit is reached, or a disk has failed.
    #[error("{0}")]
    Rejected(String),
    /// The upload is [sealed](crate::sealed_upload), and the task lacks its key.
    #[error(
        "the upload has private files, and the job's account lacks their key; submit the job again from the directory \
         with those files"
    )]
    Private,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_has_exactly_one_notation() {
        let hash = ChunkHash::of(b"abc");
        assert!(hash.to_uri().starts_with("upload://ba7816bf8f01cfea"));
        assert_eq!(ChunkHash::in_uri(&hash.to_uri()), Some(hash));
        for text in [hash.to_string().to_uppercase(), "+1".repeat(32), "é".repeat(32), "../x".to_owned()] {
            assert!(text.parse::<ChunkHash>().is_err(), "{text}");
        }
    }
}
