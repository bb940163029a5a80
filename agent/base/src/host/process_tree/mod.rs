//! Finds and kills all processes of a container, either by cgroup or by descent.

mod cgroup;
pub mod frozen;
pub mod identity;
pub mod orphans;
pub mod pause;
pub mod session;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use protocol::ContainerId;

use super::cgroup_names::CgroupNames;
use super::owner::Owner;
use super::{os, usage};
use crate::plan::Usage;
use cgroup::ContainerCgroups;
use pause::ContainerPause;
use session::Sessions;

/// `--launcher`: how the processes of a container are tracked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LauncherKind {
    /// Cgroups if the agent is root and can create them, otherwise sessions.
    #[default]
    Auto,
    /// Cgroup v2 (`linux`).
    Cgroup,
    /// Descent from the main process (`posix`).
    Posix,
}

/// Reason why this host does not support a value of `--launcher`.
#[derive(Debug, thiserror::Error)]
pub enum LauncherError {
    #[error("this host does not support --launcher=linux: {0}. Fix the cause or use --launcher=posix")]
    Cgroup(io::Error),
    #[error("the kernel does not let this process adopt the orphans of containers: {0}")]
    Posix(io::Error),
}

/// Tracks the processes of all containers.
#[derive(Clone, Debug)]
pub enum ProcessTree {
    Cgroup(ContainerCgroups),
    Posix(Sessions),
}

impl ProcessTree {
    /// Chooses the method. Must be called on a tokio runtime, on which the `posix` method reaps orphans.
    pub fn choose(kind: LauncherKind, cgroups_root: &str, owner: Owner) -> Result<Self, LauncherError> {
        let cgroups = || ContainerCgroups::find(cgroups_root)?.for_owner(owner);
        match kind {
            LauncherKind::Cgroup => Ok(ProcessTree::Cgroup(cgroups().map_err(LauncherError::Cgroup)?)),
            LauncherKind::Posix => Self::posix(owner),
            LauncherKind::Auto if !os::is_root() => Self::posix(owner),
            LauncherKind::Auto => match cgroups() {
                Ok(cgroups) => Ok(ProcessTree::Cgroup(cgroups)),
                Err(error) => {
                    tracing::info!(%error, "cgroup v2 is not usable; falling back to --launcher=posix");
                    Self::posix(owner)
                }
            },
        }
    }

    fn posix(owner: Owner) -> Result<Self, LauncherError> {
        let sessions = Sessions::new(owner).map_err(LauncherError::Posix)?;
        libactor::task::spawn(session::reap_forever());
        Ok(ProcessTree::Posix(sessions))
    }

    fn cgroups(&self) -> Option<&ContainerCgroups> {
        if let ProcessTree::Cgroup(cgroups) = self { Some(cgroups) } else { None }
    }

    /// Removes the parent directory of the containers' cgroups, unless there are containers left.
    pub fn close(&self) {
        if let ProcessTree::Cgroup(cgroups) = self {
            cgroups.close();
        }
    }

    /// Returns the method's value of `--launcher`.
    pub fn name(&self) -> &'static str {
        match self {
            ProcessTree::Cgroup(_) => "linux",
            ProcessTree::Posix(_) => "posix",
        }
    }

    /// Returns the directory that contains the containers' cgroups, if they have any.
    pub fn directory(&self) -> Option<PathBuf> {
        Some(self.cgroups()?.directory().to_owned())
    }

    /// Returns the names of the containers' cgroups, which the isolators use too.
    pub fn names(&self) -> CgroupNames {
        self.cgroups().map(|cgroups| cgroups.names.clone()).unwrap_or_default()
    }

    /// Makes the processes of a container count as those of its parent too, if they are in cgroups.
    pub fn nest(&self, container_id: &ContainerId, parent: &ContainerId) {
        if let ProcessTree::Cgroup(cgroups) = self {
            cgroups.nest(container_id, parent);
        }
    }

    /// Returns the cgroup that has the limits of a container, if there are cgroups.
    pub fn limiting_cgroup(&self, container_id: &ContainerId) -> Option<PathBuf> {
        Some(self.cgroups()?.limiting(container_id))
    }

    /// Prepares the launch of a container. Returns the cgroup in which its main process must start, if any.
    pub fn prepare(&self, container_id: &ContainerId) -> io::Result<Option<PathBuf>> {
        self.cgroups().map(|cgroups| cgroups.create(container_id)).transpose()
    }

    /// Returns the resource usage of containers, which are given with the IDs of their main processes.
    pub fn usage(&self, containers: &[(ContainerId, u32)]) -> BTreeMap<ContainerId, Usage> {
        match self {
            ProcessTree::Cgroup(cgroups) => containers
                .iter()
                .filter_map(|(container_id, _)| Some((container_id.clone(), cgroups.usage(container_id)?)))
                .collect(),
            ProcessTree::Posix(_) => usage::of_sessions(containers),
        }
    }

    /// Returns the CPU time of all processes that a container's task has had, if it has a cgroup.
    pub fn cpu_time(&self, container_id: &ContainerId) -> Option<Duration> {
        self.cgroups()?.cpu_time(container_id)
    }

    /// Returns the running processes of a container, given its main process.
    pub fn processes(&self, container_id: &ContainerId, main: u32) -> Vec<i32> {
        match self {
            ProcessTree::Cgroup(cgroups) => cgroups.processes(container_id),
            ProcessTree::Posix(_) => usage::processes_of_session(container_id, main),
        }
    }

    /// Returns the processes in the cgroup of a container. Without cgroups, nested containers are not part of their parent.
    pub fn processes_in_cgroup(&self, container_id: &ContainerId) -> Vec<i32> {
        self.cgroups().map(|cgroups| cgroups.processes(container_id)).unwrap_or_default()
    }

    /// Returns all containers that have a cgroup, including those of a previous agent process.
    pub fn containers(&self) -> Vec<ContainerId> {
        self.cgroups().map(ContainerCgroups::containers).unwrap_or_default()
    }

    /// Pauses containers with those that lie within them, and blocks until their processes have stopped.
    pub fn pause(&self, containers: &[ContainerId]) -> io::Result<ContainerPause> {
        let unsupported = || io::Error::new(io::ErrorKind::Unsupported, "--launcher=posix has no freezer");
        self.cgroups().ok_or_else(unsupported)?.pause(containers)
    }

    /// Registers a container of a previous agent process.
    pub fn recover(&self, container_id: &ContainerId, main: i32) {
        session::add_awaited(main);
        if let ProcessTree::Posix(sessions) = self {
            sessions.recover(container_id, main);
        }
    }

    /// Records the exit status of a main process, which is 128 + the signal if it was killed.
    pub fn exited(&self, container_id: &ContainerId, status: i32) {
        if let (ProcessTree::Posix(sessions), ..128) = (self, status) {
            sessions.exited(container_id);
        }
    }

    /// Kills all processes of a container, while its main process may still be running.
    pub async fn kill(&self, container_id: &ContainerId, main: i32) -> io::Result<()> {
        match self {
            ProcessTree::Cgroup(cgroups) => cgroups.kill(container_id),
            ProcessTree::Posix(sessions) => sessions.kill(main).await,
        }
    }

    /// Kills the remaining processes of a container whose main process has been reaped, or never started
    /// (`None`). The container's cgroup, which has its statistics, stays until [`remove`](Self::remove).
    pub async fn kill_remaining(&self, container_id: &ContainerId, main: Option<i32>) -> io::Result<()> {
        match (self, main) {
            (ProcessTree::Cgroup(cgroups), main) => {
                main.inspect(|main| session::remove_awaited(*main));
                cgroups.kill_remaining(container_id).await
            }
            (ProcessTree::Posix(sessions), Some(main)) => {
                let killed = sessions.kill_remaining(container_id, main).await;
                sessions.remove(container_id, main);
                killed
            }
            (ProcessTree::Posix(_), None) => Ok(()),
        }
    }

    /// Removes what [`prepare`](Self::prepare) has created. The container must not have any processes left.
    pub fn remove(&self, container_id: &ContainerId) -> io::Result<()> {
        self.cgroups().map_or(Ok(()), |cgroups| cgroups.remove(container_id))
    }
}
