//! The messages of the fetcher's actor.

use std::fmt;
use std::fs;
use std::io;
use std::path::PathBuf;

use protocol::upload::ChunkHash;
use protocol::{FrameworkId, TeamName, Uri};

use super::confinement::FetchConfinement;
use super::uri::{FetchItem, redact};
use super::variables::TaskVariables;
use crate::host::actor::{DropNotice, Responder};
use crate::plan::PreparationError;

/// Reason why a URI cannot be fetched. Reported to the framework.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot fetch '{uri}': {reason}")]
pub struct FetchError {
    /// The framework's URI, without its password.
    uri: String,
    reason: PreparationError,
}

impl FetchError {
    pub(crate) fn new(uri: &Uri, reason: impl fmt::Display) -> Self {
        Self::of_download(uri, PreparationError { message: reason.to_string(), is_temporary: false })
    }

    pub(super) fn of_download(uri: &Uri, reason: PreparationError) -> Self {
        Self { uri: redact(&uri.value), reason }
    }

    /// Reports whether a server was in trouble, so that a later attempt may succeed.
    pub fn is_temporary(&self) -> bool {
        self.reason.is_temporary
    }
}

/// Request to fetch the URIs of one container.
#[derive(Clone, Debug)]
pub struct FetchRequest {
    pub framework_id: FrameworkId,
    /// Each team has its own files in the cache, and its own limit of concurrent fetches.
    pub team: TeamName,
    /// Fetched one after another.
    pub uris: Vec<Uri>,
    /// Variables of the command, among which each URI finds its credentials.
    pub variables: TaskVariables,
    /// Absolute path of the sandbox, which exists.
    pub sandbox: PathBuf,
    /// User of the task. Absent if that is the agent's own user.
    pub user: Option<String>,
    /// Disk limit of the container in bytes, if it is enforced.
    pub disk_limit: Option<u64>,
    pub confinement: FetchConfinement,
    /// Whether the sandbox is empty, and the fetcher will be notified of the end of its container.
    pub shares_project: bool,
}

/// Requests to the fetcher, and the reports of its tasks.
pub(crate) enum FetcherMessage {
    /// Fetches the URIs of a container. The fetch is cancelled if its sender stops waiting.
    Fetch {
        request: FetchRequest,
        responder: Responder<Result<(), FetchError>>,
    },
    Fetched {
        result: Result<(), FetchError>,
        responder: Responder<Result<(), FetchError>>,
    },
    /// The container with this sandbox has ended.
    RunEnded {
        sandbox: PathBuf,
        /// False if a process may have survived. Through an open file, it could write to all sandboxes that share that file.
        may_merge: bool,
    },
    /// Requests a file of the cache. The response waits while another task downloads the file.
    Lookup {
        key: CacheKey,
        responder: Responder<CacheAnswer>,
    },
    /// A download has ended with a file or an error. The response names the files that are obsolete now.
    Downloaded {
        key: CacheKey,
        outcome: DownloadOutcome,
        responder: Responder<Vec<UnlistedFile>>,
    },
    /// A download was cancelled. The next task that needs the file takes over.
    Abandoned(CacheKey),
    /// A task no longer reads a file.
    Released(CacheKey),
    /// A file has disappeared from the directory of the cache.
    Missing(CacheKey),
    ListUnused(Responder<Vec<PathBuf>>),
    /// Takes all files out of the cache that no task uses.
    EvictUnused(Responder<Vec<UnlistedFile>>),
}

/// Identifies a file of the cache. Each team and user has files of its own, because it may be unable to read the source.
/// For the same reason, the source includes its credentials.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CacheKey {
    pub(super) team: TeamName,
    /// Hash of the user, the source and the expected checksum. A source can be large, and the cache retains its keys.
    digest: ChunkHash,
}

impl CacheKey {
    pub(super) fn new(team: TeamName, user: Option<&str>, item: &FetchItem) -> io::Result<Self> {
        let identity = serde_json::to_vec(&(user, &item.source, &item.sha256))?;
        Ok(Self { team, digest: ChunkHash::of(&identity) })
    }
}

/// The response to a [`FetcherMessage::Lookup`].
pub(crate) enum CacheAnswer {
    Cached(CachedFile),
    /// The receiver must download the file.
    Download(Download),
    NoRoom,
    /// The download of another task has failed with this error.
    Failed(PreparationError),
}

/// A file in the cache, which is not evicted while this value exists.
pub(crate) struct CachedFile {
    pub(super) path: PathBuf,
    pub(super) _release: DropNotice<FetcherMessage>,
}

/// The duty to download a file into the cache.
pub(crate) struct Download {
    pub(super) number: u64,
    pub(super) file: UnlistedFile,
    pub(super) max_bytes: u64,
    pub(super) abandon: DropNotice<FetcherMessage>,
}

/// How a [`Download`] has ended.
pub(crate) enum DownloadOutcome {
    Complete { number: u64, file: UnlistedFile, bytes: u64 },
    NoRoom,
    Failed(PreparationError),
}

/// A file in the directory of the cache that the index does not list. Dropping it deletes the file.
pub(crate) struct UnlistedFile {
    pub(super) path: PathBuf,
    is_kept: bool,
}

impl UnlistedFile {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, is_kept: false }
    }

    /// Leaves the file in place, because the index lists it now.
    pub(super) fn keep(mut self) {
        self.is_kept = true;
    }
}

impl Drop for UnlistedFile {
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    fn drop(&mut self) {
        if !self.is_kept
            && let Err(error) = fs::remove_file(&self.path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %self.path.display(), %error, "cannot delete a file of the fetcher cache");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::s3::S3Object;
    use super::super::uri::{Handling, Source};
    use super::*;

    fn key(user: &str, token: &str) -> CacheKey {
        let variables = [("AWS_SESSION_TOKEN", token)].into_iter().collect();
        let source = Source::S3(S3Object::parse("bucket/key", &variables).unwrap());
        let item =
            FetchItem { source, name: "key".into(), handling: Handling::Keep, cache: true, sha256: None };
        CacheKey::new(TeamName::default(), Some(user), &item).unwrap()
    }

    #[test]
    fn cache_key_depends_on_credentials_without_retaining_them() {
        assert_eq!(key("bob", "a"), key("bob", "a"));
        assert_ne!(key("bob", "a"), key("bob", "b"));
        assert_ne!(key("bob", "a"), key("alice", "a"));
        assert!(size_of::<CacheKey>() <= size_of::<TeamName>() + size_of::<ChunkHash>());
    }
}
