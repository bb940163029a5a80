//! The tar archives in which files come back from a sandbox.
//!
//! A client names the files, and the archive answers for each of them in that order: with a regular file, or with a
//! note about its absence. So the client needs no name from the archive, and notices an early end.

use serde::{Deserialize, Serialize};

/// Size of a header, and the multiple to which contents are padded, in bytes. Source: POSIX.
pub const BLOCK_BYTES: usize = 512;
/// Maximum size of a file without a [version](SandboxNote::Version), in bytes. Such a file is repeated instead of resumed.
pub const SMALL_FILE_BYTES: u64 = 256 << 10;
/// Maximum number of files that an agent adds to an archive in one step, so that a slow disk still answers in time.
pub const PART_FILES: usize = 256;
/// The start of the comments in global pax headers that are notes. JSON follows.
pub const NOTE_PREFIX: &str = "meseta ";

/// A fact about the next requested file. Other programs skip it silently.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SandboxNote {
    /// The file cannot be read, and has no entry.
    Skipped {
        /// The HTTP status that a download of the file would have.
        status: u16,
        /// The reason, for people.
        message: String,
    },
    /// Identifies the file whose entry follows. Another file at the same path has another version.
    Version(String),
}

/// The place within a file at which an archive continues.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilePosition {
    /// The [version](SandboxNote::Version) of the file.
    pub version: String,
    /// The size in the file's header, in bytes. No more is sent, even if the file grows.
    pub size: u64,
    /// Number of bytes of the content that the client has.
    pub offset: u64,
}

/// The point that an archive has reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveProgress {
    /// Number of the requested paths that are complete or skipped.
    pub finished: usize,
    /// The place within the next file. Absent if that has not started.
    pub position: Option<FilePosition>,
}

/// Returns the number of zeros that follow a content of this size.
pub fn padding(size: u64) -> usize {
    (size.wrapping_neg() % BLOCK_BYTES as u64) as usize
}
