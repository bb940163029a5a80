//! Process trees in cgroup v2, through raw files and without controllers.
//!
//! A process cannot leave its container's cgroup unless it is root and does so on purpose, `cgroup.kill`
//! kills all processes at once, and a cgroup can only be removed when it has no processes.
#![expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Seek};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libactor::sync::lock;
use linux::procfs::{Stat, mountinfo};
use protocol::ContainerId;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::frozen;
use super::pause::{self, ContainerPause};
use crate::host::cgroup_mounts::unified_tops;
use crate::host::cgroup_names::CgroupNames;
use crate::host::files::directories;
use crate::host::owner::Owner;
use crate::host::scope::TASKS_SCOPE;
use crate::host::{os, usage};
use crate::plan::Usage;

/// Maximum number of attempts to lock this agent's cgroup. Another agent holds the lock for two system calls
/// only. Not in Mesos.
const LOCK_ATTEMPTS: usize = 1000;
/// Maximum number of times a cgroup is killed, until it has no process that `cgroup.kill` misses. Twice is
/// enough unless such processes fork. Not in Mesos.
const MAX_KILLS: usize = 100;

/// The cgroups of this agent's containers, all in one directory of a `cgroup2` mount.
#[derive(Clone, Debug, Default)]
pub struct ContainerCgroups {
    root: PathBuf,
    /// Locked while this agent runs, so that other agents do not remove the directory. The kernel releases
    /// the lock when the agent exits.
    _lock: Option<Arc<File>>,
    /// Cgroups of the containers that lie within their parents'.
    nested: Arc<Mutex<BTreeMap<ContainerId, PathBuf>>>,
    pub(super) names: CgroupNames,
}

impl ContainerCgroups {
    /// Creates the directory `name` in the first `cgroup2` mount that permits it. The kernel must have
    /// `cgroup.kill` (Linux 5.14).
    pub fn find(name: &str) -> io::Result<Self> {
        let mounts = mountinfo()?;
        let mut last = io::Error::new(io::ErrorKind::NotFound, "no cgroup2 file system is mounted");
        for top in unified_tops(&mounts) {
            let root = top.join(name);
            match fs::create_dir_all(&root) {
                Ok(()) if root.join("cgroup.kill").exists() => {
                    return Ok(Self { root, ..Self::default() });
                }
                Ok(()) => {
                    last = io::Error::new(
                        io::ErrorKind::Unsupported,
                        "the kernel is older than Linux 5.14 (no cgroup.kill)",
                    )
                }
                Err(error) => {
                    last = io::Error::new(error.kind(), format!("cannot create {}: {error}", root.display()));
                }
            }
        }
        Err(last)
    }

    /// Returns the cgroups of an agent. Agents that share a root do not affect each other.
    pub(crate) fn for_owner(&self, owner: Owner) -> io::Result<Self> {
        let root = self.root.join(owner.to_string());
        let mut own = Self { root, ..Self::default() };
        for _ in 0..LOCK_ATTEMPTS {
            fs::create_dir_all(&own.root)?;
            let lock = File::open(&own.root).ok().filter(|directory| directory.try_lock().is_ok());
            // Another agent may have removed the directory in between: see `remove_stale`.
            if let Some(lock) = lock.filter(|_| own.root.exists()) {
                own._lock = Some(Arc::new(lock));
                break;
            }
            std::thread::yield_now();
        }
        self.remove_stale();
        // The previous agent process may have ended during a pause.
        directories(&own.root).for_each(|container| pause::thaw(&container));
        Ok(own)
    }

    /// Removes the empty cgroups of terminated agents with other work directories, which may never be started
    /// again.
    fn remove_stale(&self) {
        for agent in directories(&self.root).filter(|path| Owner::names(path)) {
            // Closing the file would not release the lock if another thread has just forked.
            let terminated = File::open(&agent)
                .is_ok_and(|directory| directory.try_lock().is_ok() && directory.unlock().is_ok());
            if terminated {
                // The kernel rejects to remove a cgroup that has processes.
                directories(&agent).for_each(|container| drop(remove_if_empty(&container)));
                let _ = fs::remove_dir(agent);
            }
        }
    }

    /// Returns the containers that have a cgroup, including those of a previous agent process.
    pub fn containers(&self) -> Vec<ContainerId> {
        let name = |path: PathBuf| path.file_name().map(|name| name.to_string_lossy().into_owned().into());
        directories(&self.root).filter_map(name).collect()
    }

    /// Removes this agent's directory, unless a container still has a cgroup in it.
    pub fn close(&self) {
        let _ = fs::remove_dir(&self.root);
    }

    /// Creates the cgroup of a container.
    pub fn create(&self, container_id: &ContainerId) -> io::Result<PathBuf> {
        let path = self.path(container_id);
        // Created again, the cgroups would have neither their controllers nor the limits of the unit.
        if self.root.parent().is_some_and(|parent| parent.ends_with(TASKS_SCOPE) && !parent.exists()) {
            return Err(io::Error::other(format!(
                "the unit {TASKS_SCOPE} has been stopped; restart the agent"
            )));
        }
        fs::create_dir_all(&path)?;
        Ok(path)
    }

    /// Returns the directory that contains the containers' cgroups.
    pub fn directory(&self) -> &Path {
        &self.root
    }

    fn path(&self, container_id: &ContainerId) -> PathBuf {
        lock(&self.nested)
            .get(container_id)
            .cloned()
            .unwrap_or_else(|| self.root.join(self.names.of(container_id)))
    }

    /// Places the cgroup of a container within that of its parent, until it is removed.
    pub fn nest(&self, container_id: &ContainerId, parent: &ContainerId) {
        let path = self.path(parent).join(container_id.name());
        lock(&self.nested).insert(container_id.clone(), path);
    }

    /// Returns the cgroup that has the limits of a container: its own, or that of the ancestor within which it lies.
    pub(crate) fn limiting(&self, container_id: &ContainerId) -> PathBuf {
        let path = self.path(container_id);
        path.ancestors().find(|cgroup| cgroup.parent() == Some(&self.root)).unwrap_or(&path).to_owned()
    }

    /// Freezes the containers that do not lie within their parents, and so all their descendants.
    pub fn pause(&self, containers: &[ContainerId]) -> io::Result<ContainerPause> {
        ContainerPause::begin(containers.iter().map(|id| self.root.join(self.names.of(id))).collect())
    }

    /// Kills all processes in a container's cgroup and waits until none is left.
    pub async fn kill_remaining(&self, container_id: &ContainerId) -> io::Result<()> {
        let events = self.path(container_id).join("cgroup.events");
        match fs::read_to_string(&events) {
            // The usual case: the executor has exited and left no process behind.
            Ok(text) if is_empty(&text) => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            _ => {}
        }
        self.kill(container_id)?;
        wait_until_empty(&events).await
    }

    /// Removes a container's cgroup, which must not have any processes, unless it is retained.
    pub fn remove(&self, container_id: &ContainerId) -> io::Result<()> {
        if self.names.is_retained(container_id) {
            return Ok(());
        }
        let path = self.path(container_id);
        lock(&self.nested).remove(container_id);
        match fs::remove_dir(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(_) => remove_tree(&path),
            Ok(()) => Ok(()),
        }
    }

    pub fn processes(&self, container_id: &ContainerId) -> Vec<i32> {
        usage::processes_in(&self.path(container_id))
    }

    pub fn usage(&self, container_id: &ContainerId) -> Option<Usage> {
        usage::of_cgroup(&self.path(container_id))
    }

    pub fn cpu_time(&self, container_id: &ContainerId) -> Option<Duration> {
        let earlier = self.names.earlier_use(container_id).map(|used| used.cpu_time).unwrap_or_default();
        Some(usage::cpu_time_of_cgroup(&self.path(container_id))?.saturating_sub(earlier))
    }

    /// Sends SIGKILL to all processes in a container's cgroup, without waiting for their exit.
    pub fn kill(&self, container_id: &ContainerId) -> io::Result<()> {
        let path = self.path(container_id);
        for _ in 0..MAX_KILLS {
            fs::write(path.join("cgroup.kill"), "1")?;
            let processes = usage::processes_in(&path);
            processes.iter().copied().for_each(frozen::thaw);
            // The kernel signals the main thread of each process. If that thread has exited, the other
            // threads survive.
            let exited = |pid: &i32| Stat::read(*pid).is_some_and(|stat| stat.main_thread_exited());
            let survivors: Vec<i32> = processes.into_iter().filter(exited).collect();
            if survivors.is_empty() {
                break;
            }
            // These processes may have forked meanwhile, so look again.
            survivors.into_iter().for_each(os::kill);
        }
        Ok(())
    }
}

/// Parses `cgroup.events`: whether neither the cgroup nor its descendants have processes.
fn is_empty(events: &str) -> bool {
    events.lines().any(|line| line == "populated 0")
}

/// Waits until a cgroup has no processes. The kernel signals changes of `cgroup.events` as priority events.
async fn wait_until_empty(events: &Path) -> io::Result<()> {
    #[allow(
        deprecated,
        reason = "its successor is unsafe because of types that return a different descriptor each time"
    )]
    let file = AsyncFd::with_interest(fs::File::open(events)?, Interest::PRIORITY)?;
    loop {
        // Reading this very descriptor re-arms the event.
        let mut reader = file.get_ref();
        reader.rewind()?;
        let text = io::read_to_string(reader)?;
        if is_empty(&text) {
            return Ok(());
        }
        file.ready(Interest::PRIORITY).await?.clear_ready();
    }
}

fn remove_if_empty(path: &Path) -> io::Result<()> {
    if fs::remove_dir(path).is_err() && is_empty(&fs::read_to_string(path.join("cgroup.events"))?) {
        remove_tree(path)
    } else {
        Ok(())
    }
}

/// Removes a cgroup together with the child cgroups that its processes have created.
fn remove_tree(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_tree(&entry.path())?;
        }
    }
    fs::remove_dir(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ordinary directories can stand in for cgroups here.
    #[test]
    fn stale_cgroups_of_terminated_agents_are_removed() {
        let temp = tempfile::tempdir().unwrap();
        let [root, first, second] = ["cgroup", "first", "second"].map(|name| temp.path().join(name));
        for directory in [&root, &first, &second] {
            fs::create_dir(directory).unwrap();
        }
        let all = ContainerCgroups { root: root.clone(), ..ContainerCgroups::default() };
        let terminated = all.for_owner(Owner::of(&first).unwrap()).unwrap();
        terminated.create(&"empty".into()).unwrap();
        let stale = terminated.root.clone();
        let running = all.for_owner(Owner::of(&second).unwrap()).unwrap();
        running.create(&"empty".into()).unwrap();
        assert!(stale.exists(), "its agent is running");
        drop(terminated);
        // A child that another test has just forked holds a copy of the lock until it calls `exec`.
        let directory = File::open(&stale).unwrap();
        directory.lock().unwrap();
        directory.unlock().unwrap();
        let of_another_program = root.join("backup.service");
        fs::create_dir(&of_another_program).unwrap();
        all.remove_stale();
        assert!(of_another_program.exists());
        assert!(!stale.exists());
        assert!(running.root.join("empty").exists());
    }

    #[test]
    fn agent_thaws_the_containers_that_its_previous_process_has_paused() {
        let [root, work_dir] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let owner = Owner::of(work_dir.path()).unwrap();
        let container = root.path().join(owner.to_string()).join("paused");
        fs::create_dir_all(&container).unwrap();
        fs::write(container.join("cgroup.freeze"), "1").unwrap();
        let all = ContainerCgroups { root: root.path().into(), ..ContainerCgroups::default() };
        all.for_owner(owner).unwrap();
        assert_eq!(fs::read_to_string(container.join("cgroup.freeze")).unwrap(), "0");
    }
}
