//! The files in `<work_dir>/network`.
#![expect(
    clippy::disallowed_methods,
    reason = "only the agent and its network process write to this directory"
)]

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use linux::{durable, if_present};
use protocol::AgentId;
use protocol::directory::NetworkDirectory;
use serde::{Deserialize, Serialize};
use tokio::net::UnixListener;

const KEY: &str = "key";
const DIRECTORY: &str = "directory.json";

/// A directory with the agent that has received it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredDirectory {
    pub(crate) agent_id: AgentId,
    pub(crate) directory: Arc<NetworkDirectory>,
}

/// The folder of the network, which only root can enter. All methods may block.
#[derive(Debug)]
pub(crate) struct NetworkFiles {
    pub(crate) work_dir: PathBuf,
    pub(crate) path: PathBuf,
    handle: File,
}

/// Returns the folder of the network in the work directory of an agent.
pub fn network_folder(work_dir: &Path) -> PathBuf {
    work_dir.join("network")
}

impl NetworkFiles {
    /// Opens the folder, and creates it if necessary.
    pub(crate) fn open(work_dir: &Path) -> io::Result<Self> {
        let path = network_folder(work_dir);
        if !path.is_dir() {
            DirBuilder::new().mode(0o700).create(&path)?;
        }
        Ok(Self { work_dir: work_dir.to_owned(), handle: File::open(&path)?, path })
    }

    /// Returns a path of the process's socket. The ordinary one may be too long for the address of a socket.
    pub(crate) fn socket(&self) -> PathBuf {
        format!("/proc/self/fd/{}/socket", self.handle.as_raw_fd()).into()
    }

    /// Makes this the only network process of the work directory, and listens for the agent.
    pub(crate) fn listen(&self) -> io::Result<UnixListener> {
        self.handle.try_lock()?;
        if_present(fs::remove_file(self.socket()))?;
        UnixListener::bind(self.socket())
    }

    /// Returns whether the socket has been deleted, so that no agent can connect any more.
    pub(crate) fn is_deleted(&self) -> bool {
        self.socket().try_exists().is_ok_and(|exists| !exists)
    }

    /// Returns the host's private key. A missing or damaged one is replaced.
    pub(crate) fn private_key(&self) -> io::Result<[u8; 32]> {
        let path = self.path.join(KEY);
        if let Some(key) = if_present(fs::read(&path))?.and_then(|bytes| bytes.try_into().ok()) {
            return Ok(key);
        }
        let mut key = [0; 32];
        getrandom::fill(&mut key).map_err(|error| io::Error::other(error.to_string()))?;
        durable::replace(&path, &key)?;
        Ok(key)
    }

    pub(crate) fn read_directory(&self) -> io::Result<Option<StoredDirectory>> {
        let bytes = if_present(fs::read(self.path.join(DIRECTORY)))?;
        Ok(bytes.map(|bytes| serde_json::from_slice(&bytes)).transpose()?)
    }

    /// Replaces or removes the stored directory.
    pub(crate) fn write_directory(&self, directory: Option<&StoredDirectory>) -> io::Result<()> {
        let path = self.path.join(DIRECTORY);
        match directory {
            Some(directory) => durable::replace(&path, &serde_json::to_vec(directory)?),
            None => if_present(fs::remove_file(path)).map(drop),
        }
    }
}
