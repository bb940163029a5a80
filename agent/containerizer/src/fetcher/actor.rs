//! The fetcher's actor, which owns the cache and starts a task for each request.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use libactor::turns::Turns;
use libactor::{Gauge, Node, SpawnError};

use super::cache::{Cache, DownloadCache};
use super::chunks::ChunkCache;
use super::fetch::{Fetch, FetchClient};
use super::message::{FetchError, FetchRequest, FetcherMessage};
use super::settings::FetcherSettings;
use super::trees::TreeCache;
use crate::host::actor::{Address, Responder, Service, respond};
use crate::sandbox_gc::caches::{DiskCache, DiskCaches};

/// Maximum number of concurrent fetcher processes of one [`FetchClient`]. More would share the same network card and
/// disk. Not in Mesos.
const MAX_PROCESSES_PER_CLIENT: usize = 8;
/// Number of concurrent fetcher processes that all clients share. Not in Mesos.
const SHARED_PROCESSES: usize = 4 * MAX_PROCESSES_PER_CLIENT;

/// Fetches URIs into sandboxes, through the fetcher's actor. Clones refer to the same actor.
#[derive(Clone, Debug)]
pub struct Fetcher(Address<FetcherMessage>);

impl Fetcher {
    /// Fetches all URIs into the sandbox, and makes the task's user its owner. Does nothing without URIs.
    ///
    /// # Errors
    /// That of the first URI that cannot be fetched. Files that have been fetched before stay in the sandbox.
    ///
    /// # Cancel safety
    /// The fetcher process is killed when the future is dropped.
    pub async fn fetch(&self, request: FetchRequest) -> Result<(), FetchError> {
        let Some(first) = request.uris.first().cloned() else { return Ok(()) };
        let fetched = self.0.ask(|responder| FetcherMessage::Fetch { request, responder }).await;
        fetched.map_err(|stopped| FetchError::new(&first, stopped))?
    }

    /// Reports the end of a container. With `may_merge`, its sandbox shares the unchanged files of its project.
    pub(crate) fn finish_run(&self, sandbox: PathBuf, may_merge: bool) {
        self.0.tell(FetcherMessage::RunEnded { sandbox, may_merge });
    }

    pub(crate) fn stop(&self) {
        self.0.stop();
    }
}

/// The state of the fetcher, which serves requests once it is spawned.
pub struct FetcherActor {
    address: Address<FetcherMessage>,
    settings: Arc<FetcherSettings>,
    cache: Cache,
    turns: Turns<FetchClient>,
    downloads: Arc<DownloadCache>,
    chunks: Arc<ChunkCache>,
    trees: Arc<TreeCache>,
    /// The caches that a download may empty.
    caches: Arc<DiskCaches>,
    used_bytes: Gauge,
    succeeded: Gauge,
    failed: Gauge,
}

impl FetcherActor {
    /// Creates a fetcher with an empty cache. Files of a previous agent process are deleted, because they may
    /// be incomplete.
    ///
    /// # Errors
    /// The directory of the cache cannot be created or emptied.
    pub fn new(settings: FetcherSettings, work_dir: &Path) -> io::Result<Self> {
        let address = Address::default();
        let cache_dir = settings.cache_dir_for(work_dir);
        let cache = Cache::open(address.clone(), cache_dir.clone(), settings.cache_bytes)?;
        let chunks = Arc::new(ChunkCache::open(cache_dir.clone(), settings.chunk_bytes)?);
        settings.uploads.use_cache(chunks.clone());
        let trees = Arc::new(TreeCache::open(cache_dir.clone(), work_dir, settings.cache_bytes)?);
        Ok(Self {
            downloads: Arc::new(DownloadCache { address: address.clone(), directory: cache_dir }),
            chunks,
            trees,
            caches: Arc::default(),
            cache,
            address,
            settings: Arc::new(settings),
            turns: Turns::new(MAX_PROCESSES_PER_CLIENT, SHARED_PROCESSES),
            used_bytes: Gauge::default(),
            succeeded: Gauge::default(),
            failed: Gauge::default(),
        })
    }

    /// Returns the handle through which requests reach this actor.
    pub fn fetcher(&self) -> Fetcher {
        Fetcher(self.address.clone())
    }

    pub(crate) fn cache(&self) -> Arc<dyn DiskCache> {
        self.downloads.clone()
    }

    pub(crate) fn chunk_cache(&self) -> Arc<dyn DiskCache> {
        self.chunks.clone()
    }

    pub(crate) fn tree_cache(&self) -> Arc<dyn DiskCache> {
        self.trees.clone()
    }

    /// Names the caches that are emptied if a download needs their space.
    pub(crate) fn reclaim_from(&mut self, caches: Arc<DiskCaches>) {
        self.caches = caches;
    }

    /// Spawns the actor within the node's `LocalSet`, and registers its metrics under Mesos's names.
    ///
    /// # Errors
    /// The name is in use, or the node is shutting down.
    pub fn spawn(mut self, node: &Node, name: &str) -> Result<(), SpawnError> {
        let gauge = |name: &str| node.metrics().gauge(&format!("containerizer/fetcher/{name}"));
        gauge("cache_size_total_bytes").set(self.settings.cache_bytes as f64);
        self.used_bytes = gauge("cache_size_used_bytes");
        self.succeeded = gauge("task_fetches_succeeded");
        self.failed = gauge("task_fetches_failed");
        self.address.clone().spawn(node, name, SpawnedFetcher(self))
    }

    fn start_fetch(&mut self, request: FetchRequest, mut responder: Responder<Result<(), FetchError>>) {
        let fetch = Fetch {
            turns: self.turns.clone(),
            request,
            settings: self.settings.clone(),
            address: self.address.clone(),
            caches: self.caches.clone(),
            trees: self.trees.clone(),
        };
        libactor::task::spawn(async move {
            tokio::select! {
                biased;
                () = responder.closed() => {}
                result = fetch.run() => fetch.address.tell(FetcherMessage::Fetched { result, responder }),
            }
        });
    }
}

/// Keeps the messages of the fetcher private.
struct SpawnedFetcher(FetcherActor);

impl Service for SpawnedFetcher {
    type Message = FetcherMessage;

    fn handle(&mut self, message: FetcherMessage) {
        self.0.handle(message);
    }
}

impl FetcherActor {
    fn handle(&mut self, message: FetcherMessage) {
        match message {
            FetcherMessage::Fetch { request, responder } => self.start_fetch(request, responder),
            FetcherMessage::Fetched { result, responder } => {
                let count = if result.is_ok() { &self.succeeded } else { &self.failed };
                count.set(count.value() + 1.0);
                respond(responder, result);
            }
            FetcherMessage::RunEnded { sandbox, may_merge } => {
                self.trees.finish_run(sandbox, may_merge, &self.turns);
            }
            FetcherMessage::Lookup { key, responder } => self.cache.lookup(key, responder),
            FetcherMessage::Downloaded { key, outcome, responder } => {
                respond(responder, self.cache.downloaded(&key, outcome));
            }
            FetcherMessage::Abandoned(key) => self.cache.abandoned(&key),
            FetcherMessage::Released(key) => self.cache.release(&key),
            FetcherMessage::Missing(key) => self.cache.forget(&key),
            FetcherMessage::ListUnused(responder) => respond(responder, self.cache.unused()),
            FetcherMessage::EvictUnused(responder) => respond(responder, self.cache.evict_unused()),
        }
        self.used_bytes.set(self.cache.used_bytes() as f64);
    }
}
