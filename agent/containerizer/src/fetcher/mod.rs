//! Fetches the URIs of a command into the sandbox before the container starts.
//!
//! | module | contents |
//! |---|---|
//! | [`uri`] | parses a URI: its source, file name, archive format and checksum |
//! | [`job`] | a job for the fetcher process, and that process as the agent sees it |
//! | [`cache`] | files that several containers use; concurrent downloads of the same URI are combined |
//! | [`process`] | the fetcher process, `meseta fetch` |
//!
//! Each URI is fetched by a short-lived process that runs as the task's user, so that it can read what that
//! user can read, and creates files that belong to that user. Archives are untrusted: their parsers run in
//! that process too, with limits for memory and file sizes. The agent only waits for the process, and kills
//! it if the launch is cancelled.

mod cache;
mod job;
pub mod process;
mod uri;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::Duration;

use libactor::Metrics;
use protocol::{FrameworkId, Uri};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use crate::host::disk_space::OtherCache;
use cache::{Cache, CachedFile};
use job::{Content, Job, JobError, Limits, Target};
use uri::{FetchItem, Source};

/// Maximum number of concurrent fetcher processes per framework. More would share the same network card and
/// disk. Not in Mesos.
const MAX_PROCESSES_PER_FRAMEWORK: usize = 8;
/// Maximum number of concurrent fetcher processes of all frameworks. High enough that a framework with slow
/// servers does not delay the others. Not in Mesos.
const MAX_PROCESSES: usize = 8 * MAX_PROCESSES_PER_FRAMEWORK;

/// Settings of the [`Fetcher`].
#[derive(Clone, Debug)]
pub struct FetcherSettings {
    /// Command line of the fetcher process: `meseta fetch`, or any program that calls [`process::main`].
    pub program: Vec<OsString>,
    /// `--fetcher_cache_dir`. Absent for `fetch` in the work directory.
    pub cache_dir: Option<PathBuf>,
    /// `--fetcher_cache_size`, in bytes. Zero disables the cache.
    pub cache_bytes: u64,
    /// `--fetcher_stall_timeout`: a transfer fails if no data arrives for this long.
    pub stall_timeout: Duration,
    /// Maximum sum of the pauses after passing errors, for a download that makes no progress.
    pub retry_time: Duration,
    /// `--fetcher_max_unpacked_size`: maximum size of everything that is fetched for one container, in bytes.
    pub max_bytes: u64,
    /// `--frameworks_home`: directory to which relative paths refer.
    pub frameworks_home: Option<PathBuf>,
}

impl FetcherSettings {
    /// Returns the defaults, with the given command line.
    pub fn new(program: Vec<OsString>) -> Self {
        Self {
            program,
            cache_dir: None,
            cache_bytes: 2 << 30,
            stall_timeout: Duration::from_secs(60),
            retry_time: crate::host::retry::RETRY_TIME,
            max_bytes: 10 << 30,
            frameworks_home: None,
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

/// Request to fetch the URIs of one container.
#[derive(Clone, Copy, Debug)]
pub struct FetchRequest<'a> {
    /// The number of concurrent fetches is limited for each framework.
    pub framework_id: &'a FrameworkId,
    /// Fetched one after another.
    pub uris: &'a [Uri],
    /// Absolute path of the sandbox, which exists.
    pub sandbox: &'a Path,
    /// User of the task. Absent if that is the agent's own user.
    pub user: Option<&'a str>,
    /// Disk limit of the container in bytes, if it is enforced.
    pub disk_limit: Option<u64>,
}

/// Reason why a URI cannot be fetched. Reported to the framework.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot fetch '{uri}': {reason}")]
pub struct FetchError {
    /// The framework's URI, without its password.
    uri: String,
    reason: String,
}

/// Fetches URIs into sandboxes. Clones share the cache.
#[derive(Clone, Debug)]
pub struct Fetcher(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    settings: FetcherSettings,
    cache: Cache,
    slots: Slots,
    /// Frees space that other parts of the agent use as a cache.
    other_cache: OnceLock<OtherCache>,
}

/// Limits the number of concurrent fetcher processes.
#[derive(Debug)]
struct Slots {
    all: Semaphore,
    /// Semaphores of the frameworks that are fetching or waiting to.
    by_framework: Mutex<BTreeMap<FrameworkId, Weak<Semaphore>>>,
}

/// Permission to run one fetcher process, until it is dropped.
struct Slot<'a> {
    _framework: OwnedSemaphorePermit,
    _all: SemaphorePermit<'a>,
}

impl Slots {
    fn new() -> Self {
        Self { all: Semaphore::new(MAX_PROCESSES), by_framework: Mutex::default() }
    }

    async fn acquire(&self, framework_id: &FrameworkId) -> Slot<'_> {
        let framework = self.of_framework(framework_id);
        let framework = framework.acquire_owned().await.expect("the semaphore is never closed");
        let all = self.all.acquire().await.expect("the semaphore is never closed");
        Slot { _framework: framework, _all: all }
    }

    fn of_framework(&self, framework_id: &FrameworkId) -> Arc<Semaphore> {
        let mut by_framework = self.by_framework.lock().unwrap_or_else(PoisonError::into_inner);
        by_framework.retain(|_, semaphore| semaphore.strong_count() > 0);
        let existing = by_framework.get(framework_id).and_then(Weak::upgrade);
        existing.unwrap_or_else(|| {
            let semaphore = Arc::new(Semaphore::new(MAX_PROCESSES_PER_FRAMEWORK));
            by_framework.insert(framework_id.clone(), Arc::downgrade(&semaphore));
            semaphore
        })
    }
}

impl Fetcher {
    /// Creates a fetcher with an empty cache. Files of a previous agent process are deleted, because they may
    /// be incomplete.
    ///
    /// # Errors
    /// The directory of the cache cannot be created or emptied.
    pub fn new(settings: FetcherSettings, work_dir: &Path) -> io::Result<Self> {
        let cache_dir = settings.cache_dir.clone().unwrap_or_else(|| work_dir.join("fetch"));
        let cache = Cache::open(&cache_dir, settings.cache_bytes)?;
        Ok(Self(Arc::new(Inner { settings, cache, slots: Slots::new(), other_cache: OnceLock::new() })))
    }

    /// Registers the fetcher's metrics, under Mesos's names.
    pub fn register_metrics(&self, metrics: &Metrics) {
        self.0.cache.register_metrics(metrics);
    }

    /// Names a cache that is emptied if a download needs its space. The first call counts.
    pub(crate) fn reclaim_from(&self, cache: OtherCache) {
        self.0.other_cache.get_or_init(|| cache);
    }

    /// Returns the fetcher's cache for another part of the agent that needs space.
    pub(crate) fn as_other_cache(&self) -> OtherCache {
        let inner = Arc::downgrade(&self.0);
        OtherCache::new(move || inner.upgrade().is_some_and(|inner| inner.cache.evict_unused()))
    }

    /// Fetches all URIs into the sandbox, and makes the task's user its owner. Does nothing without URIs.
    ///
    /// # Errors
    /// That of the first URI that cannot be fetched. Files that have been fetched before stay in the sandbox.
    ///
    /// # Cancel safety
    /// Kills the fetcher process when it is dropped.
    pub async fn fetch(&self, request: FetchRequest<'_>) -> Result<(), FetchError> {
        if request.uris.is_empty() {
            return Ok(());
        }
        let fetched = self.fetch_all(&request).await;
        self.0.cache.count(fetched.is_ok());
        fetched
    }

    async fn fetch_all(&self, request: &FetchRequest<'_>) -> Result<(), FetchError> {
        let settings = &self.0.settings;
        let mut remaining = settings.max_bytes.min(request.disk_limit.unwrap_or(u64::MAX));
        for uri in request.uris {
            let failed = |reason: String| FetchError { uri: uri::redact(&uri.value), reason };
            let item = FetchItem::parse(uri, settings.frameworks_home.as_deref())
                .map_err(|error| failed(error.to_string()))?;
            let bytes = self.fetch_with_room(request, &item, remaining).await;
            remaining = remaining.saturating_sub(bytes.map_err(|error| failed(error.to_string()))?);
        }
        Ok(())
    }

    /// Fetches one URI. If the disk is full, tries again without the unused files of the cache, and then without those of
    /// the other cache.
    async fn fetch_with_room(
        &self,
        request: &FetchRequest<'_>,
        item: &FetchItem,
        max_bytes: u64,
    ) -> Result<u64, JobError> {
        let mut fetched = self.fetch_one(request, item, max_bytes).await;
        for cache in [self.as_other_cache()].into_iter().chain(self.0.other_cache.get().cloned()) {
            if !matches!(fetched, Err(JobError::DiskFull(_))) {
                break;
            }
            let has_freed = tokio::task::spawn_blocking(move || cache.evict_unused()).await;
            if has_freed.map_err(io::Error::other)? {
                fetched = self.fetch_one(request, item, max_bytes).await;
            }
        }
        fetched
    }

    /// Fetches one URI. Returns how many bytes it has written to the sandbox.
    async fn fetch_one(
        &self,
        request: &FetchRequest<'_>,
        item: &FetchItem,
        max_bytes: u64,
    ) -> Result<u64, JobError> {
        let cached = if item.cache { self.cached(request, item).await? } else { None };
        let content = match &cached {
            Some(cached) => Content::Cached(cached.open()?),
            None => Content::Fetched(&item.source),
        };
        let target = Target::Sandbox {
            directory: request.sandbox.to_owned(),
            name: item.name.clone(),
            handling: item.handling,
        };
        // The checksum of a cached file was verified when it was downloaded.
        let sha256 = cached.is_none().then(|| item.sha256.clone()).flatten();
        let job = self.job(request, target, sha256, max_bytes);
        let _slot = self.0.slots.acquire(request.framework_id).await;
        job.run(&self.0.settings.program, content).await
    }

    /// Returns the cached file of a URI, after fetching it if necessary. Returns `None` if the cache has no
    /// room for it.
    async fn cached(
        &self,
        request: &FetchRequest<'_>,
        item: &FetchItem,
    ) -> Result<Option<CachedFile>, JobError> {
        let key = (request.user.map(str::to_owned), item.source.clone(), item.sha256.clone());
        let fetch = async |file: std::fs::File, max_bytes: u64| {
            let job = self.job(request, Target::Output, item.sha256.clone(), max_bytes);
            let _slot = self.0.slots.acquire(request.framework_id).await;
            job.run(&self.0.settings.program, Content::FetchedInto(&item.source, file)).await
        };
        self.0.cache.get(key, fetch).await
    }

    fn job(&self, request: &FetchRequest<'_>, target: Target, sha256: Option<String>, max_bytes: u64) -> Job {
        let stall_timeout = self.0.settings.stall_timeout;
        let limits = Limits { max_bytes, stall_timeout, retry_time: self.0.settings.retry_time };
        Job { user: request.user.map(str::to_owned), source: None, target, sha256, limits }
    }
}

impl Source {
    /// Returns the environment variables that select the proxy and the trusted certificates for this source.
    /// Like curl, uses the proxy of the URL's scheme, or else the one for all schemes.
    fn network_environment(&self) -> Vec<(&'static str, OsString)> {
        let Self::Http(url) = self else { return Vec::new() };
        let secure = url.starts_with("https:");
        let names: &[&str] = match secure {
            true => &["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"],
            false => &["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"],
        };
        let first =
            |names: &[&str]| names.iter().find_map(std::env::var_os).filter(|value| !value.is_empty());
        let proxy = first(names).map(|value| ("ALL_PROXY", value));
        let no_proxy = first(&["no_proxy", "NO_PROXY"]).map(|value| ("NO_PROXY", value));
        let certificates =
            first(&[process::CERTIFICATES_VARIABLE]).map(|value| (process::CERTIFICATES_VARIABLE, value));
        [proxy, no_proxy, certificates].into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn framework_with_slow_servers_does_not_delay_others() {
        let slots = Slots::new();
        let [slow, other] = ["slow", "other"].map(FrameworkId::from);
        let mut held = Vec::new();
        for _ in 0..MAX_PROCESSES_PER_FRAMEWORK {
            held.push(slots.acquire(&slow).await);
        }
        let mut next = Box::pin(slots.acquire(&slow));
        tokio::select! {
            biased;
            _ = &mut next => panic!("all slots of the framework are taken"),
            slot = slots.acquire(&other) => drop(slot),
        }
        held.pop();
        held.push(next.await);
        drop(held);
        drop(slots.acquire(&other).await);
        assert_eq!(slots.by_framework.lock().unwrap().len(), 1, "idle frameworks are removed");
    }
}
