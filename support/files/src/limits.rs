//! Limits of file serving, with units and reasons.

use std::time::Duration;

/// Maximum number of attached paths. An agent attaches three for each run of an executor whose sandbox it
/// keeps.
pub const ATTACHMENTS: usize = 50_000;
/// Maximum length of a virtual path, in bytes: PATH_MAX of Linux.
pub const PATH_BYTES: usize = 4096;
/// Maximum size of one read, in bytes: 16 memory pages, as in Mesos.
pub const READ_BYTES: usize = 64 << 10;
/// Maximum number of directory entries in one response. Without pages, larger directories are an error, so that no list is
/// silently incomplete.
pub const LISTED_ENTRIES: usize = 20_000;
/// Maximum total length of the paths and link targets in one list, in bytes: names may be short while the path of their
/// directory is long.
pub const LISTED_BYTES: usize = 16 << 20;
/// Maximum number of entries of a directory that is listed in pages. Each page reads all its names, and starts no further
/// directory after it has read that many.
pub const PAGED_ENTRIES: usize = 1_000_000;
/// Total length of the names and link targets at which a page ends, in bytes. JSON may need six times as much.
pub const PAGE_BYTES: usize = 1 << 20;
/// Maximum number of users, and of groups, whose names are looked up for one list; further ones are shown by
/// number. Each may take a request to a directory service.
pub const LISTED_OWNERS: usize = 256;
/// Maximum number of threads that read files: more would not make disks faster.
pub const THREADS: usize = 8;
/// Timeout for opening a file, including the wait for a thread. Limits the delay that a hanging file system
/// causes.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of concurrent downloads. Each holds an open file and up to three chunks.
pub const DOWNLOADS: usize = 256;
/// Size of a download's chunk, in bytes.
pub const CHUNK_BYTES: usize = 64 << 10;
/// Size at which a part of an archive ends, in bytes. A small file at its end may exceed that.
pub const ARCHIVE_PART_BYTES: usize = 256 << 10;
/// Size of the samples from the start and the end of a file that tell growth from new content, in bytes.
pub const VERSION_SAMPLE_BYTES: u64 = 4096;
/// Maximum number of cached hashes. They take about 4 MB, and cover between 2 and 128 GiB of files.
pub const CACHED_HASHES: usize = 32_768;
/// Minimum size of a part whose hash is cached, in bytes. For smaller ones, the request costs about as much as the hash.
pub const MIN_CACHED_BYTES: u64 = 64 << 10;
