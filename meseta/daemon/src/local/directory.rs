//! The work directory of a local cluster.
//!
//! | entry | content |
//! |---|---|
//! | `local-master/`, `agent-N/` | the work directories of the daemons; the first has the log |
//! | `local.lock` | locked from the start of the cluster until its tasks have ended |
//! | `local.format` | the format of the state |
//! | `local-flags.json` | the flags that `meseta local start` reuses |
//! | `local.json`, `local.address` | the summary, and the address for other commands; valid while they are locked |

use std::cell::RefCell;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, anyhow};
use client::contexts::LOCAL_ADDRESS_FILE;
use containerizer::host::rootless;
use containerizer::network::cluster::RootlessHub;
use containerizer::{ProcessConfig, await_containers, kill_containers};
use linux::if_present;
use linux::task_dir::TaskDir;

use super::summary::LocalSummary;
use crate::migrations::StateKind;
use crate::process::log_store::{LogDirectory, STORE};
use crate::process::random_seed;
use crate::process::work_dir::WorkDir;

/// The file that [`WorkDir`] locks.
pub(super) const LOCK_FILE: &str = "local.lock";
/// The file with the flags of the earlier starts.
pub(super) const FLAGS_FILE: &str = "local-flags.json";
const SUMMARY_FILE: &str = "local.json";
const MASTER_DIRECTORY: &str = "local-master";
/// Time after which the tasks of a stopped cluster are killed, whatever their grace periods are.
const TASK_END_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the work directory of the master.
pub(super) fn master_directory(cluster: &Path) -> PathBuf {
    cluster.join(MASTER_DIRECTORY)
}

/// Returns the work directory of an agent.
pub(super) fn agent_directory(cluster: &Path, index: u64) -> PathBuf {
    cluster.join(format!("agent-{index}"))
}

pub(super) fn existing_agents(cluster: &Path) -> impl Iterator<Item = PathBuf> {
    (0..u64::MAX).map(|index| agent_directory(cluster, index)).take_while(|path| path.exists())
}

/// Opens a file if it exists and a process has locked it.
pub(super) fn open_if_locked(path: &Path) -> Result<Option<File>> {
    let failed = |error| anyhow!("cannot read {}: {error}", path.display());
    let Some(file) = if_present(File::open(path)).map_err(failed)? else { return Ok(None) };
    match file.try_lock_shared() {
        Ok(()) => Ok(None),
        Err(TryLockError::WouldBlock) => Ok(Some(file)),
        Err(TryLockError::Error(error)) => Err(failed(error)),
    }
}

/// Returns the cluster that runs in a directory, if any.
pub(super) fn running_cluster(cluster: &Path) -> Result<Option<LocalSummary>> {
    Ok(open_if_locked(&cluster.join(SUMMARY_FILE))?.map(serde_json::from_reader).transpose()?)
}

/// Waits until no task of a stopped cluster runs any more.
fn await_tasks(cluster: &Path) -> io::Result<()> {
    existing_agents(cluster)
        .try_for_each(|agent| await_containers(&ProcessConfig::new(agent)?.runtime_dir, TASK_END_TIMEOUT))
}

/// Deletes the state of a stopped cluster. Other files stay, because the user may have named any directory.
pub(super) fn delete(cluster: &Path) -> Result<()> {
    let locked = ClusterDirectory::of_stopped_cluster(cluster)?;
    // The records of another build may be unreadable, so its tasks may still run.
    for agent in existing_agents(locked.path()) {
        kill_containers(&agent)
            .map_err(|error| anyhow!("cannot end the tasks in {}: {error}", agent.display()))?;
    }
    // The files of images belong to further users, which only exist in the namespace.
    let obstacle = if nix::unistd::geteuid().is_root() { None } else { rootless::enter().err() };
    let obstacle = obstacle.map(|error| format!("; {error}")).unwrap_or_default();
    let mut entries = vec![cluster.join(LOCK_FILE), StateKind::Local.format_file(cluster)];
    entries.extend(
        [FLAGS_FILE, SUMMARY_FILE, LOCAL_ADDRESS_FILE, MASTER_DIRECTORY].map(|name| cluster.join(name)),
    );
    entries.extend(existing_agents(cluster));
    let directory = TaskDir::open_trusted(cluster)?;
    // In this order, another attempt finds whatever a failure has left.
    for path in entries.iter().rev() {
        let removed = directory.remove_tree(path.strip_prefix(cluster)?);
        removed.map_err(|error| anyhow!("cannot delete {}: {error}{obstacle}", path.display()))?;
    }
    Ok(())
}

/// The locked work directory: `--work_dir`, or a temporary one. Dropping it waits for the end of all tasks.
pub(super) struct ClusterDirectory {
    /// The locked files that announce the cluster.
    published: RefCell<Vec<File>>,
    work_dir: WorkDir,
    /// Dropped after the locks: on NFS, a directory with an open file cannot be removed.
    _temporary: Option<TemporaryDirectory>,
}

/// A directory that is removed on drop.
struct TemporaryDirectory(PathBuf);

impl ClusterDirectory {
    /// Locks the directory, waits for the tasks of a previous process that was killed, and removes their networks.
    pub(super) fn new(given: Option<PathBuf>) -> Result<Self> {
        let is_temporary = given.is_none();
        let path = match given {
            Some(path) => path,
            None => std::env::temp_dir().join(format!("meseta-local-{:016x}", random_seed()?)),
        };
        // No later process reads a temporary directory, and recording its format would wait for the disk.
        let work_dir = if is_temporary {
            WorkDir::lock_any_format(&path, StateKind::Local)?
        } else {
            WorkDir::lock(&path, StateKind::Local)?
        };
        Self::clean_up(work_dir, is_temporary.then(|| TemporaryDirectory(path)))
    }

    /// Like [`Self::new`], but accepts state in any format, so that a user can stop and delete a cluster of another build.
    pub(super) fn of_stopped_cluster(path: &Path) -> Result<Self> {
        Self::clean_up(WorkDir::lock_any_format(path, StateKind::Local)?, None)
    }

    fn clean_up(work_dir: WorkDir, temporary: Option<TemporaryDirectory>) -> Result<Self> {
        await_tasks(work_dir.path())?;
        for agent in existing_agents(work_dir.path()) {
            if let Err(error) = host_network::tear_down(&agent) {
                tracing::warn!(agent = %agent.display(), %error, "cannot remove the networks of the previous run");
            }
        }
        Ok(Self { published: RefCell::default(), work_dir, _temporary: temporary })
    }

    /// Returns the absolute path.
    pub(super) fn path(&self) -> &Path {
        self.work_dir.path()
    }

    /// Starts to copy the log to rotated files.
    pub(super) fn store_log(&self) {
        if let Err(error) = STORE.persist(LogDirectory::new(&master_directory(self.path()), "master")) {
            tracing::warn!(%error, "cannot store the log in the work directory");
        }
    }

    /// Lets other commands find the cluster for as long as this process lives.
    pub(super) fn publish(&self, summary: &LocalSummary) -> io::Result<()> {
        for (name, text) in
            [(LOCAL_ADDRESS_FILE, summary.address.to_string()), (SUMMARY_FILE, summary.to_json())]
        {
            let mut file = File::create(self.path().join(name))?;
            file.write_all(text.as_bytes())?;
            file.lock()?;
            self.published.borrow_mut().push(file);
        }
        Ok(())
    }
}

impl Drop for ClusterDirectory {
    fn drop(&mut self) {
        self.published.get_mut().clear();
        if let Err(error) = await_tasks(self.path()) {
            tracing::warn!(%error, "cannot wait for the end of the tasks");
        }
    }
}

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        let path = &self.0;
        if let Err(error) = RootlessHub::unmount().and(fs::remove_dir_all(path)) {
            tracing::warn!(path = %path.display(), %error, "cannot remove the temporary directory of the cluster");
        }
    }
}
