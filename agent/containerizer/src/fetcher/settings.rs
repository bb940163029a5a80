//! Settings of the fetcher.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Programs, directories and limits of the fetcher.
#[derive(Clone, Debug)]
pub struct FetcherSettings {
    /// Command line of the fetcher process: `meseta fetch`, or any program that calls [`main`](super::process::main).
    pub program: Vec<OsString>,
    /// `--fetcher_cache_dir`. Absent for `fetch` in the work directory.
    pub cache_dir: Option<PathBuf>,
    /// `--fetcher_cache_size`, in bytes. Zero disables the cache.
    pub cache_bytes: u64,
    /// The same for the chunks of uploads. Absent: a tenth of the disk.
    pub chunk_bytes: Option<u64>,
    /// `--fetcher_stall_timeout`: a transfer fails if no data arrives for this long.
    pub stall_timeout: Duration,
    /// Maximum sum of the pauses after passing errors, for a download that makes no progress.
    pub retry_time: Duration,
    /// `--fetcher_max_unpacked_size`: maximum size of everything that is fetched for one container, in bytes.
    pub max_bytes: u64,
    /// `--frameworks_home`: directory to which relative paths refer.
    pub frameworks_home: Option<PathBuf>,
    /// `--hadoop_home`: the installation of Hadoop's client.
    pub hadoop_home: Option<PathBuf>,
    /// `--fetcher_programs`: the programs that download URIs, by their scheme in lower case.
    pub scheme_programs: BTreeMap<String, PathBuf>,
    /// The masters, for `upload://` URIs.
    pub uploads: super::UploadSource,
}

impl FetcherSettings {
    /// Returns the directory of the cache for an agent with this work directory.
    pub(crate) fn cache_dir_for(&self, work_dir: &Path) -> PathBuf {
        self.cache_dir.clone().unwrap_or_else(|| work_dir.join("fetch"))
    }

    /// Returns the defaults, with the given command line.
    pub fn new(program: Vec<OsString>) -> Self {
        Self {
            program,
            cache_dir: None,
            cache_bytes: 2 << 30,
            chunk_bytes: None,
            stall_timeout: Duration::from_secs(60),
            retry_time: crate::downloads::retry::RETRY_TIME,
            max_bytes: 10 << 30,
            frameworks_home: None,
            hadoop_home: None,
            scheme_programs: BTreeMap::new(),
            uploads: super::UploadSource::default(),
        }
    }
}

impl Default for FetcherSettings {
    /// Uses this program's own `fetch` command.
    fn default() -> Self {
        // If the path of this program is unknown, the first fetch reports the error.
        let own = std::env::current_exe().unwrap_or_default();
        Self::new(vec![own.into_os_string(), "fetch".into()])
    }
}
