//! The task that fetches the URIs of one container.
#![expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

use libactor::turns::Turns;
use protocol::sealed_upload::UploadSecret;
use protocol::{FrameworkId, TeamName, Uri};
use tokio::sync::oneshot;

use super::job::{Content, Job, JobError, Limits, Target};
use super::message::{
    CacheAnswer, CacheKey, CachedFile, Download, DownloadOutcome, FetchError, FetchRequest, FetcherMessage,
};
use super::settings::FetcherSettings;
use super::trees::TreeCache;
use super::upload::UploadReader;
use super::uri::{FetchItem, Handling, Source, UriError};
use crate::host::account::PinnedAccount;
use crate::host::actor::{ActorStopped, Address};
use crate::host::disk_label::DiskLabel;
use crate::host::threads::on_thread;
use crate::sandbox_gc::caches::DiskCaches;

/// The party to which fetcher processes are charged.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FetchClient {
    Team(TeamName),
    /// A framework of the team `default`.
    Framework(FrameworkId),
}

/// A request to fetch URIs, with the settings and addresses that its task needs.
pub(super) struct Fetch {
    pub(super) request: FetchRequest,
    pub(super) settings: Arc<FetcherSettings>,
    pub(super) turns: Turns<FetchClient>,
    pub(super) address: Address<FetcherMessage>,
    /// The caches to empty if the disk is full.
    pub(super) caches: Arc<DiskCaches>,
    pub(super) trees: Arc<TreeCache>,
}

impl Fetch {
    /// Fetches all URIs. Kills the fetcher process when it is dropped.
    pub(super) async fn run(&self) -> Result<(), FetchError> {
        let max_bytes = self.settings.max_bytes.min(self.request.disk_limit.unwrap_or(u64::MAX));
        let project = self.fetch_project(max_bytes).await?;
        let others = &self.request.uris[project.uris..];
        self.fetch_into(&self.request.sandbox, others, max_bytes.saturating_sub(project.bytes))
            .await
            .map(drop)
    }

    /// Fetches URIs one after another. Returns how many bytes it has written to the directory.
    pub(super) async fn fetch_into(
        &self,
        directory: &Path,
        uris: &[Uri],
        max_bytes: u64,
    ) -> Result<u64, FetchError> {
        let mut remaining = max_bytes;
        for uri in uris {
            let item = FetchItem::parse(uri, &self.settings, &self.request.variables);
            let item = item.map_err(|error| FetchError::new(uri, error))?;
            if let Source::File(path) = &item.source
                && !self.request.confinement.permits(path, self.settings.frameworks_home.as_deref())
            {
                return Err(FetchError::new(uri, UriError::HostFile));
            }
            let bytes = self.fetch_with_room(directory, &item, remaining).await;
            let bytes = bytes.map_err(|error| FetchError::of_download(uri, error.into()))?;
            remaining = remaining.saturating_sub(bytes);
        }
        Ok(max_bytes - remaining)
    }

    /// Fetches one URI. If the disk is full, empties the caches on it, because the needed space is unknown.
    async fn fetch_with_room(
        &self,
        directory: &Path,
        item: &FetchItem,
        max_bytes: u64,
    ) -> Result<u64, JobError> {
        let fetched = self.fetch_one(directory, item, max_bytes).await;
        if !matches!(fetched, Err(JobError::DiskFull(_))) {
            return fetched;
        }
        let caches = self.caches.clone();
        let sandbox = self.request.sandbox.clone();
        if let Err(error) = on_thread(move || caches.evict(&sandbox, Arc::new(|| false))).await {
            tracing::warn!(%error, "cannot make room by emptying the caches");
        }
        // Also if the caches were empty: a concurrent eviction may just have made the room.
        self.fetch_one(directory, item, max_bytes).await
    }

    /// Fetches one URI. Returns how many bytes it has written to the directory.
    async fn fetch_one(&self, directory: &Path, item: &FetchItem, max_bytes: u64) -> Result<u64, JobError> {
        let cached = if item.cache { self.cached(item).await? } else { None };
        let content = match &cached {
            Some(cached) => Content::Cached(File::open(&cached.path)?),
            None => Content::Fetched(&item.source),
        };
        // The archives that the command line has built contain the modes of their files.
        let is_own_archive =
            matches!(item.handling, Handling::Unpack(_)) && item.name.starts_with(".meseta-");
        let target = Target::Sandbox {
            directory: directory.to_owned(),
            name: item.name.clone(),
            handling: item.handling,
            is_private: self.upload_key(&item.source).is_some() && !is_own_archive,
        };
        // The checksum of a cached file was verified when it was downloaded.
        let sha256 = item.sha256.clone().filter(|_| cached.is_none());
        self.run_job(content, target, sha256, max_bytes).await
    }

    /// Returns the cached file of a URI, after downloading it if necessary. Returns `None` if the cache has no
    /// room for it.
    async fn cached(&self, item: &FetchItem) -> Result<Option<CachedFile>, JobError> {
        let key = CacheKey::new(self.request.team.clone(), self.request.user.as_deref(), item)?;
        let mut answer = self.look_up(&key);
        loop {
            match answer.await.map_err(|_| ActorStopped)? {
                CacheAnswer::Cached(cached) if cached.path.is_file() => return Ok(Some(cached)),
                CacheAnswer::Cached(_) => {
                    // An operator may have deleted the file. It is downloaded again.
                    self.address.tell(FetcherMessage::Missing(key.clone()));
                    answer = self.look_up(&key);
                }
                CacheAnswer::Download(download) => {
                    // This task waits for the outcome like any other, so that the new file is not evicted first.
                    answer = self.look_up(&key);
                    self.download(&key, item, download).await?;
                }
                CacheAnswer::NoRoom => return Ok(None),
                CacheAnswer::Failed(error) => return Err(JobError::Failed(error)),
            }
        }
    }

    fn look_up(&self, key: &CacheKey) -> oneshot::Receiver<CacheAnswer> {
        let (responder, answer) = oneshot::channel();
        self.address.tell(FetcherMessage::Lookup { key: key.clone(), responder });
        answer
    }

    /// Downloads a file into the cache, reports the outcome, and deletes the files that it has displaced.
    async fn download(&self, key: &CacheKey, item: &FetchItem, download: Download) -> Result<(), JobError> {
        let Download { number, file, max_bytes, abandon } = download;
        let outcome = match self.write_file(item, &file.path, max_bytes).await {
            Ok(bytes) => DownloadOutcome::Complete { number, file, bytes },
            Err(JobError::CacheFull) => DownloadOutcome::NoRoom,
            Err(error) => DownloadOutcome::Failed(error.into()),
        };
        abandon.cancel();
        let report = |responder| FetcherMessage::Downloaded { key: key.clone(), outcome, responder };
        let obsolete = self.address.ask(report).await?;
        if !obsolete.is_empty() {
            let delete = move || {
                drop(obsolete);
                io::Result::Ok(())
            };
            on_thread(delete).await?;
        }
        Ok(())
    }

    /// Downloads into a new file, and returns its size in bytes.
    async fn write_file(&self, item: &FetchItem, path: &Path, max_bytes: u64) -> Result<u64, JobError> {
        let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
        DiskLabel::of_team(&self.request.team).write(path)?;
        let content = Content::FetchedInto(&item.source, file.try_clone()?);
        self.run_job(content, Target::Output, item.sha256.clone(), max_bytes).await?;
        Ok(file.metadata()?.len())
    }

    fn upload_key(&self, source: &Source) -> Option<UploadSecret> {
        let Source::Upload(upload) = source else { return None };
        self.request.variables.upload_key(*upload)
    }

    pub(super) fn client(&self) -> FetchClient {
        if self.request.team.is_default() {
            FetchClient::Framework(self.request.framework_id.clone())
        } else {
            FetchClient::Team(self.request.team.clone())
        }
    }

    async fn run_job(
        &self,
        content: Content<'_>,
        target: Target,
        sha256: Option<String>,
        max_bytes: u64,
    ) -> Result<u64, JobError> {
        let FetcherSettings { stall_timeout, retry_time, .. } = *self.settings;
        let limits = Limits { max_bytes, stall_timeout, retry_time };
        let source = match &content {
            Content::Fetched(source) | Content::FetchedInto(source, _) => Some(*source),
            Content::Cached(_) => None,
        };
        let key = source.and_then(|source| self.upload_key(source));
        let pinned = self.request.user.as_deref().and_then(PinnedAccount::current);
        let job = Job {
            account: pinned.and_then(|pinned| pinned.account()).map(|account| account.numbers()),
            user: self.request.user.clone(),
            source: None,
            target,
            sha256,
            limits,
            confinement: self
                .request
                .confinement
                .for_source(source, self.settings.frameworks_home.as_deref()),
        };
        let _turn = self.turns.acquire(self.client()).await;
        let uploads = UploadReader { source: &self.settings.uploads, team: &self.request.team, key };
        job.run(&self.settings.program, content, uploads).await
    }
}
