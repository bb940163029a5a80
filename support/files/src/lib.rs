//! File access over HTTP, restricted to attached files and directories.
//!
//! A component attaches a real path to a virtual one: its log to `/master/log`, a sandbox to the sandbox's
//! own path. A requested path is resolved from the longest virtual path that contains it:
//!
//! ```text
//! attached: /sandbox -> /var/lib/run/7     requested: /sandbox/a/b     served: /var/lib/run/7/a/b
//! ```
//!
//! | requested path | response |
//! |---|---|
//! | nothing is attached, or the file does not exist | not found |
//! | `..`, a symbolic link that leads outside, a magic link, a FIFO, a socket, a device | rejected |
//! | a symbolic link that stays beneath the root, also by its absolute path | its target |
//!
//! A user who can write beneath a root decides what others read there, but cannot expose any other file: see
//! [`linux::task_dir`]. The one exception is a file that this user has linked or moved there without
//! being able to read it. [`ReadRights`] reject such a file.
//!
//! A name that is not valid UTF-8 is shown with its invalid bytes as `%XX`, and can be requested like that.
//!
//! Files are read on blocking threads, [`limits::THREADS`] at a time, which take their [parties](Files::charged_to) in
//! turn; no actor waits for a disk.
//!
//! Source: `files/files.hpp` and the `/files` endpoints of Mesos.

mod archive;
mod content;
mod error;
mod hashes;
mod http;
pub mod limits;
mod list;
mod pages;
mod roots;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, RwLock};

use linux::task_dir::{Resolver, TaskDir, TaskFile};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

pub use archive::{ArchivePart, ArchiveParts, SandboxArchive, append_note, archive_response};
pub use content::{Download, ReadFile};
pub use error::{AttachError, FilesError};
pub use hashes::PartHash;
pub use http::{Endpoint, ReadQuery, install};
pub use list::FileInfo;
pub use pages::{DirectoryPage, PageQuery};

use hashes::HashCache;
use libactor::http::{PartReporter, RequestPart, StatusCode};
use libactor::sync::{read, write};
use libactor::turns::Turns;
use limits::{DOWNLOADS, THREADS, TIMEOUT};
use roots::{ResolvedPath, Roots};

/// Adds the paths that a successful response omits for lack of a permission to the audit log.
pub fn report_denied(reporter: &PartReporter, paths: Vec<String>) {
    reporter.report(RequestPart { call: "READ_FILE", names: paths, status: Some(StatusCode::FORBIDDEN) });
}

/// The attached files of a node. Clones refer to the same set.
#[derive(Clone, Debug)]
pub struct Files {
    shared: Arc<Shared>,
    redirect: Option<Redirect>,
    rights: Option<Arc<dyn ReadRights>>,
    threads: Turns<Option<Arc<str>>>,
    hashes: Arc<HashCache>,
    downloads: Arc<Semaphore>,
    /// The party in whose turn files are read.
    party: Option<Arc<str>>,
}

/// The rights of one client, which are fewer than those of this process.
pub trait ReadRights: std::fmt::Debug + Send + Sync {
    /// Locates a file below the attached directory `root`, whose real path is `root_path`. `path` is relative,
    /// and had no symbolic links a moment ago. May block.
    ///
    /// # Errors
    /// `EACCES` if the client may not read the file.
    fn locate(&self, root_path: &Path, root: &TaskFile, path: &Path) -> io::Result<TaskFile>;
}

/// Takes an attached real path and a requested path below it. Returns the path below it that is served instead, or the reason
/// why none is. May block.
pub type Redirect = fn(&Path, &str) -> Result<String, FilesError>;

#[derive(Debug)]
struct Shared {
    roots: RwLock<Roots>,
    /// Names of the files that lists omit.
    hidden_names: &'static [&'static str],
}

impl Default for Files {
    fn default() -> Self {
        Self::new()
    }
}

impl Files {
    /// Creates an empty set.
    pub fn new() -> Self {
        Self::hiding(&[])
    }

    /// Creates an empty set whose lists omit files with these names. They can still be requested.
    pub fn hiding(hidden_names: &'static [&'static str]) -> Self {
        let shared = Shared { hidden_names, roots: RwLock::default() };
        Self {
            shared: Arc::new(shared),
            redirect: None,
            rights: None,
            threads: Turns::new(THREADS, THREADS),
            hashes: Arc::default(),
            downloads: Arc::new(Semaphore::new(DOWNLOADS)),
            party: None,
        }
    }

    /// Creates an empty set with the settings, the limits and the cached hashes of this one.
    #[must_use]
    pub fn without_attachments(&self) -> Self {
        Self { shared: Self::hiding(self.shared.hidden_names).shared, ..self.clone() }
    }

    /// Returns the same set for a party, such as a team. Slow files of one party do not delay the other parties.
    #[must_use]
    pub fn charged_to(self, party: &str) -> Self {
        Self { party: Some(party.into()), ..self }
    }

    /// Passes the path of each request to a function first. Its result cannot lead outside of the attached directory.
    #[must_use]
    pub fn with_redirects(self, redirect: Redirect) -> Self {
        Self { redirect: Some(redirect), ..self }
    }

    /// Returns the same set for a client with these rights.
    #[must_use]
    pub fn with_rights(self, rights: impl ReadRights + 'static) -> Self {
        Self { rights: Some(Arc::new(rights)), ..self }
    }

    /// Returns the real path of the attachment that contains a virtual path.
    ///
    /// # Errors
    /// The path is invalid, or nothing is attached there.
    pub fn root_of(&self, path: &str) -> Result<Arc<Path>, FilesError> {
        Ok(self.find(path)?.root)
    }

    /// Attaches a file or directory and replaces what was attached at the virtual path. Symbolic links in the
    /// real path are resolved now, not at each request: if a link such as `latest` changes, attach it again.
    /// Accesses the file system, so call it from a blocking thread if that may take long.
    ///
    /// # Errors
    /// The real path does not exist, the virtual path is invalid, or there are too many attachments.
    pub fn attach(&self, virtual_path: &str, real: impl Into<PathBuf>) -> Result<(), AttachError> {
        let real = real.into();
        let path = real.canonicalize().map_err(|error| {
            let path = real.to_string_lossy().into_owned();
            AttachError::NoSuchPath { path, error }
        })?;
        write(&self.shared.roots).attach(virtual_path, path)
    }

    /// Attaches a real path that contains no symbolic links, without accessing the file system.
    ///
    /// # Errors
    /// The virtual path is invalid, or there are too many attachments.
    pub fn attach_known(&self, virtual_path: &str, real: PathBuf) -> Result<(), AttachError> {
        write(&self.shared.roots).attach(virtual_path, real)
    }

    /// Detaches a virtual path. Downloads in progress continue. Returns whether it was attached.
    pub fn detach(&self, virtual_path: &str) -> bool {
        write(&self.shared.roots).detach(virtual_path)
    }

    /// Returns the entries of a directory, sorted by path, or an empty list for a file.
    ///
    /// # Errors
    /// The path does not exist, is not accessible, or has too many entries.
    pub async fn browse(&self, path: &str) -> Result<Vec<FileInfo>, FilesError> {
        let hidden_names = self.shared.hidden_names;
        self.access(self.find(path)?, move |found| list::visible(found, hidden_names)).await
    }

    /// Calls a function with a directory on a blocking thread.
    ///
    /// # Errors
    /// The path does not exist, is not accessible, or is not a directory, or the function fails.
    pub async fn in_directory<T: Send + 'static>(
        &self,
        path: &str,
        work: impl FnOnce(&TaskDir) -> io::Result<T> + Send + 'static,
    ) -> Result<T, FilesError> {
        self.access(self.find(path)?, move |found| {
            let directory = content::locate_directory(found)?;
            work(&directory).map_err(|error| content::read_failure(found, &error))
        })
        .await
    }

    /// Returns a part of a file: `length` bytes, but at most [`READ_BYTES`](limits::READ_BYTES) and not
    /// beyond its end. Without an offset, returns only the size.
    ///
    /// # Errors
    /// The path does not exist, is not accessible, or is not a regular file.
    pub async fn read(
        &self,
        path: &str,
        offset: Option<u64>,
        length: Option<u64>,
    ) -> Result<ReadFile, FilesError> {
        let found = self.find(path)?;
        self.access(found, move |found| content::read(found, Resolver::Kernel, offset, length)).await
    }

    /// Returns the hash of the [part](protocol::messages::HashedPart) of a file with this index.
    ///
    /// # Errors
    /// The path does not exist, is not accessible, or is not a regular file.
    pub async fn hash_part(&self, path: &str, index: u32) -> Result<PartHash, FilesError> {
        let hashes = self.hashes.clone();
        self.access(self.find(path)?, move |found| hashes.hash_part(found, index)).await
    }

    /// Opens a file for sending.
    ///
    /// # Errors
    /// The path does not exist, is not accessible, or is not a regular file, or there are too many downloads.
    pub async fn download(&self, path: &str) -> Result<Download, FilesError> {
        let found = self.find(path)?;
        let place = self.reserve_download()?;
        let files = self.clone();
        self.access(found, move |found| {
            let opened = content::open(found, Resolver::Kernel, "download")?;
            Ok(Download::new(files, place, found, opened))
        })
        .await
    }

    /// Returns the real paths by virtual path.
    pub fn debug(&self) -> BTreeMap<String, String> {
        read(&self.shared.roots).all()
    }

    fn find(&self, path: &str) -> Result<ResolvedPath, FilesError> {
        let found = read(&self.shared.roots).find(path)?;
        Ok(ResolvedPath { rights: self.rights.clone(), ..found })
    }

    /// Finds and redirects a path below a virtual directory. May block.
    fn find_below(&self, directory: &str, path: &str) -> Result<ResolvedPath, FilesError> {
        let mut found = self.find(&format!("{directory}/{path}"))?;
        if let Some(redirect) = self.redirect {
            found.rest = redirect(&found.root, &found.rest)?;
        }
        Ok(found)
    }

    fn reserve_download(&self) -> Result<OwnedSemaphorePermit, FilesError> {
        self.downloads.clone().try_acquire_owned().map_err(|_| {
            FilesError::Busy(format!(
                "The maximum of {DOWNLOADS} concurrent downloads is reached: try again later."
            ))
        })
    }

    /// Redirects a path, and works with it on a blocking thread.
    async fn access<T: Send + 'static>(
        &self,
        mut found: ResolvedPath,
        work: impl FnOnce(&ResolvedPath) -> Result<T, FilesError> + Send + 'static,
    ) -> Result<T, FilesError> {
        let redirect = self.redirect;
        self.run_blocking(move || {
            if let Some(redirect) = redirect {
                found.rest = redirect(&found.root, &found.rest)?;
            }
            work(&found)
        })
        .await
    }

    /// Runs a task that may take long on a blocking thread. The thread counts against the limit until the
    /// task is done, even if its caller has given up.
    async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, FilesError> + Send + 'static,
    ) -> Result<T, FilesError> {
        let done = async {
            let turn = self.threads.acquire(self.party.clone()).await;
            let thread = tokio::task::spawn_blocking(move || {
                let _turn = turn;
                work()
            });
            thread
                .await
                .unwrap_or_else(|error| Err(FilesError::Failed(format!("Reading files failed: {error}."))))
        };
        timeout(TIMEOUT, done).await.unwrap_or_else(|_| {
            let seconds = TIMEOUT.as_secs();
            Err(FilesError::Busy(format!(
                "The file system did not respond within {seconds} s: try again later."
            )))
        })
    }
}
