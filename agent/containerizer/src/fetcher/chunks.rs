//! The chunks of uploads that an agent has received, so that it needs only the changed ones of the next version.
//!
//! Each team has a directory of its own, so no team can detect the chunks of another. The files are the whole state:
//! a read verifies its chunk, and the time of a file is that of its last use. All functions block.
//!
//! The chunks may fill a tenth of the disk, or `--fetcher_cache_size` if the operator has set that, and are at most
//! 100,000 files. They are the first data that the agent removes when its disk gets full.
#![expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use libactor::sync::lock;
use linux::if_present;
use nix::sys::stat::futimens;
use nix::sys::time::TimeSpec;
use protocol::TeamName;
use protocol::upload::{ChunkHash, MAX_CHUNK_BYTES};

use crate::host::disk_label::DiskLabel;
use crate::host::files;
use crate::host::os::DiskSpace;
use crate::sandbox_gc::caches::{DiskCache, RoomTest};

/// Start of the name of each team's directory.
const PREFIX: &str = "meseta-chunks-";
/// By default, the chunks may fill one part in this many of their disk. Images are large.
const DISK_DIVISOR: u64 = 10;
/// Size with which a smaller chunk counts, in bytes.
const MIN_CHARGE_BYTES: u64 = 64 << 10;
/// Largest number of chunks. Each trim and each eviction lists them all.
const MAX_CHUNKS: u64 = 100_000;
/// The cache is trimmed whenever it has grown by one part in this many of its capacity. An eviction removes at least that part of the chunks.
const TRIM_DIVISOR: u64 = 16;
/// Time without a use after which a trim removes a chunk.
const MAX_IDLE_TIME: Duration = Duration::from_secs(7 * 86_400);

/// The chunks of all teams on one agent.
#[derive(Debug)]
pub(super) struct ChunkCache {
    directory: PathBuf,
    /// Zero disables the cache.
    capacity_bytes: u64,
    /// The size that can be added before the next trim.
    untrimmed_bytes: Mutex<u64>,
}

/// A file of the cache. The least recently used one sorts first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CachedChunk {
    used_at: SystemTime,
    path: PathBuf,
    charged_bytes: u64,
}

impl ChunkCache {
    /// Uses the directory of the fetcher's cache, which must exist. Without `capacity_bytes`, the size of the disk decides.
    pub(super) fn open(directory: PathBuf, capacity_bytes: Option<u64>) -> io::Result<Self> {
        let share = DiskSpace::at(&directory)?.bytes.total / DISK_DIVISOR;
        let capacity_bytes = capacity_bytes.unwrap_or(share);
        let cache = Self { directory, capacity_bytes, untrimmed_bytes: Mutex::new(0) };
        // Otherwise the first write trims it.
        if capacity_bytes == 0 {
            cache.trim()?;
        }
        Ok(cache)
    }

    fn charge(&self, bytes: u64) -> u64 {
        bytes.max(MIN_CHARGE_BYTES).max(self.capacity_bytes / MAX_CHUNKS)
    }

    fn directory_of(&self, team: &TeamName) -> PathBuf {
        // The name of a team can be too long for that of a file.
        self.directory.join(format!("{PREFIX}{}", ChunkHash::of(team.as_str().as_bytes())))
    }

    /// Returns a chunk, unless it is absent or damaged.
    pub(super) fn read(&self, team: &TeamName, hash: ChunkHash) -> io::Result<Option<Vec<u8>>> {
        let path = self.directory_of(team).join(hash.to_string());
        let Some(file) = if_present(File::open(&path))? else { return Ok(None) };
        let mut content = Vec::new();
        (&file).take(MAX_CHUNK_BYTES as u64 + 1).read_to_end(&mut content)?;
        if ChunkHash::of(&content) != hash {
            tracing::warn!(path = %path.display(), "cached chunk is damaged; fetching it again");
            return Ok(None);
        }
        futimens(&file, &TimeSpec::UTIME_NOW, &TimeSpec::UTIME_NOW)?;
        Ok(Some(content))
    }

    /// Adds a chunk. It needs neither a sync nor a temporary file, because each read verifies it.
    pub(super) fn write(&self, team: &TeamName, hash: ChunkHash, content: &[u8]) -> io::Result<()> {
        if self.capacity_bytes == 0 {
            return Ok(());
        }
        let directory = self.directory_of(team);
        if !directory.exists() {
            files::create_private(&directory)?;
            DiskLabel::of_team(team).write(&directory)?;
        }
        fs::write(directory.join(hash.to_string()), content)?;
        let mut untrimmed = lock(&self.untrimmed_bytes);
        *untrimmed = untrimmed.saturating_sub(self.charge(content.len() as u64));
        if *untrimmed > 0 {
            return Ok(());
        }
        *untrimmed = self.capacity_bytes / TRIM_DIVISOR;
        drop(untrimmed);
        self.trim()
    }

    /// Returns all chunks in the order of their removal: at each step, the least recently used one of the team with the most.
    fn in_order_of_removal(&self) -> io::Result<Vec<CachedChunk>> {
        let is_own =
            |path: &PathBuf| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX));
        let mut by_team_size = BTreeMap::new();
        for (team, directory) in files::directories(&self.directory).filter(is_own).enumerate() {
            let mut chunks = Vec::new();
            for entry in fs::read_dir(directory)? {
                let entry = entry?;
                let Some(about) = if_present(entry.metadata())? else { continue };
                let charged_bytes = self.charge(about.len());
                chunks.push(CachedChunk { used_at: about.modified()?, path: entry.path(), charged_bytes });
            }
            chunks.sort_unstable();
            let mut team_bytes = 0;
            for chunk in chunks.into_iter().rev() {
                team_bytes += chunk.charged_bytes;
                by_team_size.insert((team_bytes, team), chunk);
            }
        }
        Ok(by_team_size.into_values().rev().collect())
    }

    /// Removes the chunks that are too old, and those beyond the capacity.
    fn trim(&self) -> io::Result<()> {
        let mut chunks = self.in_order_of_removal()?;
        let Some(latest) = chunks.iter().map(|chunk| chunk.used_at).max() else { return Ok(()) };
        let is_old = |chunk: &mut CachedChunk| {
            latest.duration_since(chunk.used_at).is_ok_and(|idle| idle > MAX_IDLE_TIME)
        };
        for chunk in chunks.extract_if(.., is_old) {
            files::remove(&chunk.path)?;
        }
        let mut total_bytes: u64 = chunks.iter().map(|chunk| chunk.charged_bytes).sum();
        for chunk in chunks {
            if total_bytes <= self.capacity_bytes {
                break;
            }
            files::remove(&chunk.path)?;
            total_bytes -= chunk.charged_bytes;
        }
        Ok(())
    }
}

impl DiskCache for ChunkCache {
    fn directory(&self) -> &Path {
        &self.directory
    }

    fn unused(&self) -> io::Result<Vec<PathBuf>> {
        Ok(self.in_order_of_removal()?.into_iter().map(|chunk| chunk.path).collect())
    }

    fn evict(&self, is_enough: RoomTest) -> io::Result<bool> {
        let chunks = self.unused()?;
        let portion_size = chunks.len() / TRIM_DIVISOR as usize + 1;
        let mut has_removed = false;
        for portion in chunks.chunks(portion_size).take_while(|_| !is_enough()) {
            for path in portion {
                files::remove(path)?;
            }
            has_removed = true;
        }
        Ok(has_removed)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tempfile::TempDir;

    use super::*;

    /// Returns a cache with room for four small chunks.
    fn small_cache(directory: &TempDir) -> ChunkCache {
        ChunkCache::open(directory.path().to_owned(), Some(4 * MIN_CHARGE_BYTES)).unwrap()
    }

    fn add(cache: &ChunkCache, team: &str, content: u8) {
        cache.write(&TeamName::personal(team), ChunkHash::of(&[content]), &[content]).unwrap();
    }

    fn has(cache: &ChunkCache, team: &str, content: u8) -> bool {
        cache.read(&TeamName::personal(team), ChunkHash::of(&[content])).unwrap() == Some(vec![content])
    }

    #[test]
    fn chunk_survives_a_restart_and_is_absent_for_other_teams() {
        let directory = TempDir::new().unwrap();
        add(&small_cache(&directory), "ann", 1);
        let cache = small_cache(&directory);
        assert!(has(&cache, "ann", 1) && !has(&cache, "bob", 1));
    }

    #[test]
    fn damaged_chunk_counts_as_absent_until_it_is_written_again() {
        let directory = TempDir::new().unwrap();
        let cache = small_cache(&directory);
        add(&cache, "ann", 1);
        fs::write(&cache.unused().unwrap()[0], [2]).unwrap();
        assert_eq!(cache.read(&TeamName::personal("ann"), ChunkHash::of(&[1])).unwrap(), None);
        add(&cache, "ann", 1);
        assert!(has(&cache, "ann", 1));
    }

    #[test]
    fn team_with_the_most_chunks_makes_room() {
        let directory = TempDir::new().unwrap();
        let cache = small_cache(&directory);
        add(&cache, "ann", 0);
        for content in 0..20 {
            add(&cache, "bob", content);
        }
        assert!(has(&cache, "ann", 0));
        assert_eq!(cache.unused().unwrap().len(), 4);
        assert!(cache.evict(Arc::new(|| false)).unwrap());
        assert!(!has(&cache, "ann", 0));
    }
}
