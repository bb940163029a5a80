//! The files of the cache. The first caller that needs a missing file fetches it; others wait for the result,
//! including an error. If the first caller is cancelled, the next one takes over.

mod index;

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use libactor::Metrics;
use libactor::sync::lock;

use super::job::JobError;
use super::uri::Source;
use index::Index;

/// User, source and SHA-256 checksum.
pub(super) type Key = (Option<String>, Source, Option<String>);

/// Prefix of all files of the cache. Other files in its directory are not touched.
const PREFIX: &str = "meseta-fetched-";

#[derive(Debug)]
pub(super) struct Cache {
    directory: PathBuf,
    inner: Arc<Inner>,
    /// Number in the name of the next file.
    next_number: AtomicU64,
}

#[derive(Debug)]
struct Inner {
    capacity: u64,
    index: Mutex<Index<Key>>,
    /// Fetches in progress.
    fetches: Mutex<BTreeMap<Key, Arc<Fetch>>>,
    succeeded: AtomicU64,
    failed: AtomicU64,
}

#[derive(Debug, Default)]
struct Fetch {
    /// Locked by the caller that fetches. `Some` when the fetch has finished.
    result: tokio::sync::Mutex<Option<Result<(), String>>>,
}

/// A file in the cache, which is not evicted while this value exists.
#[derive(Debug)]
pub(super) struct CachedFile {
    path: PathBuf,
    key: Key,
    inner: Arc<Inner>,
}

impl CachedFile {
    /// Opens the file for reading.
    pub(super) fn open(&self) -> io::Result<File> {
        File::open(&self.path)
    }
}

impl Drop for CachedFile {
    fn drop(&mut self) {
        lock(&self.inner.index).release(&self.key);
    }
}

impl Cache {
    /// Opens the cache and deletes the files of previous agent processes.
    pub(super) fn open(directory: &Path, capacity: u64) -> io::Result<Self> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes()) {
                fs::remove_file(entry.path())?;
            }
        }
        let inner = Inner {
            capacity,
            index: Mutex::new(Index::new(capacity)),
            fetches: Mutex::default(),
            succeeded: AtomicU64::new(0),
            failed: AtomicU64::new(0),
        };
        Ok(Self { directory: directory.to_owned(), inner: Arc::new(inner), next_number: AtomicU64::new(0) })
    }

    /// Counts whether all URIs of a container could be fetched.
    pub(super) fn count(&self, succeeded: bool) {
        let counter = if succeeded { &self.inner.succeeded } else { &self.inner.failed };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn register_metrics(&self, metrics: &Metrics) {
        type Read = fn(&Inner) -> u64;
        let values: [(&str, Read); 4] = [
            ("cache_size_total_bytes", |inner| inner.capacity),
            ("cache_size_used_bytes", |inner| lock(&inner.index).used()),
            ("task_fetches_succeeded", |inner| inner.succeeded.load(Ordering::Relaxed)),
            ("task_fetches_failed", |inner| inner.failed.load(Ordering::Relaxed)),
        ];
        for (name, read) in values {
            let inner = self.inner.clone();
            metrics.pulled(&format!("containerizer/fetcher/{name}"), move || read(&inner) as f64);
        }
    }

    /// Returns the file of a key. If it is missing, calls `fetch` with a new file and its maximum size in
    /// bytes. Returns `None` if the cache has no room for the file.
    pub(super) async fn get(
        &self,
        key: Key,
        fetch: impl AsyncFnOnce(File, u64) -> Result<u64, JobError>,
    ) -> Result<Option<CachedFile>, JobError> {
        if let Some(cached) = self.lookup(&key) {
            return Ok(Some(cached));
        }
        let in_progress = lock(&self.inner.fetches).entry(key.clone()).or_default().clone();
        let caller = Caller { inner: &self.inner, key: &key, fetch: in_progress };
        let mut result = caller.fetch.result.lock().await;
        if result.is_none() {
            // The file may have been added since the first lookup.
            if self.lookup(&key).is_none() {
                let fetched = self.add(&key, fetch).await;
                *result = Some(match &fetched {
                    Ok(()) | Err(JobError::CacheFull) => Ok(()),
                    Err(error) => Err(error.to_string()),
                });
            }
            caller.finish();
        }
        match &*result {
            Some(Err(message)) => Err(JobError::Failed(message.clone())),
            _ => Ok(self.lookup(&key)),
        }
    }

    fn lookup(&self, key: &Key) -> Option<CachedFile> {
        let number = lock(&self.inner.index).acquire(key)?;
        let cached = CachedFile { path: self.path(number), key: key.clone(), inner: self.inner.clone() };
        if cached.path.is_file() {
            return Some(cached);
        }
        // An operator may have deleted the file. It is fetched again.
        lock(&self.inner.index).remove(key);
        None
    }

    /// Fetches a file and adds it to the index.
    async fn add(
        &self,
        key: &Key,
        fetch: impl AsyncFnOnce(File, u64) -> Result<u64, JobError>,
    ) -> Result<(), JobError> {
        let max_bytes = lock(&self.inner.index).available();
        if max_bytes == 0 {
            return Err(JobError::CacheFull);
        }
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let new_file = NewFile(Some(self.path(number)));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(self.path(number))?;
        let clone = file.try_clone()?;
        fetch(file, max_bytes).await?;
        let bytes = clone.metadata()?.len();
        let evicted =
            lock(&self.inner.index).insert(key.clone(), number, bytes).ok_or(JobError::CacheFull)?;
        new_file.keep();
        self.delete(&evicted);
        Ok(())
    }

    /// Deletes all files that no fetch uses. Returns whether there were any.
    pub(super) fn evict_unused(&self) -> bool {
        let evicted = lock(&self.inner.index).evict_unused();
        self.delete(&evicted);
        !evicted.is_empty()
    }

    fn delete(&self, numbers: &[u64]) {
        for number in numbers {
            let path = self.path(*number);
            if let Err(error) = fs::remove_file(&path) {
                tracing::warn!(path = %path.display(), %error, "cannot delete a file of the fetcher cache");
            }
        }
    }

    fn path(&self, number: u64) -> PathBuf {
        self.directory.join(format!("{PREFIX}{number}"))
    }
}

/// A caller that performs a fetch or waits for it.
struct Caller<'a> {
    inner: &'a Inner,
    key: &'a Key,
    fetch: Arc<Fetch>,
}

impl Caller<'_> {
    /// Removes the fetch from the table, so that later callers start a new one.
    fn finish(&self) {
        let mut fetches = lock(&self.inner.fetches);
        if fetches.get(self.key).is_some_and(|other| Arc::ptr_eq(other, &self.fetch)) {
            fetches.remove(self.key);
        }
    }
}

impl Drop for Caller<'_> {
    fn drop(&mut self) {
        // Besides this reference there is only that of the table: no other caller waits.
        if Arc::strong_count(&self.fetch) <= 2 {
            self.finish();
        }
    }
}

/// Deletes a new file when it is dropped, unless the file was added to the cache.
struct NewFile(Option<PathBuf>);

impl NewFile {
    fn keep(mut self) {
        self.0 = None;
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        if let Some(path) = &self.0
            && let Err(error) = fs::remove_file(path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %path.display(), %error, "cannot delete a file of the fetcher cache");
        }
    }
}
