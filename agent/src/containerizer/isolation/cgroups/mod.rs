//! Isolators that enforce limits with cgroups, v1 or v2.
//!
//! | module | contents |
//! |---|---|
//! | [`hierarchy`] | finds the mounted cgroup hierarchy of each controller |
//! | [`driver`], `v1`, `v2` | operations on a cgroup, and their implementation for both versions |
//! | [`cpu`], [`memory`], [`pids`], [`devices`], [`blkio`], [`cpuset`] | one isolator each |
//! | `oom` | detects and describes processes that were killed because they ran out of memory |
//! | `bpf` | eBPF programs that control access to devices in cgroup v2 |
//!
//! In each hierarchy the cgroup of a container is `<mount>/<IsolatorContext.cgroup>/<container ID>`. In
//! cgroup v2 the launcher uses the same directory to track the container's processes. Both create it and both
//! remove it; the second one finds that there is nothing left to do.

pub mod blkio;
mod bpf;
pub mod cpu;
pub mod cpuset;
pub mod devices;
pub(crate) mod driver;
pub(crate) mod hierarchy;
pub mod memory;
mod oom;
pub mod pids;
mod v1;
mod v2;

#[cfg(test)]
mod tests;

use std::fs;
use std::path::{Component, Path, PathBuf};

use protocol::{ContainerId, Limit};
use serde::Deserialize;
use serde_json::Value;

use super::super::owner::Owner;
use super::super::usage::{DeviceIo, Pids, Throttling, field};
use super::{DeviceRule, IsolationError, IsolatorContext, LaunchPlan, Usage};
use driver::{CgroupError, Driver};
use hierarchy::{Controller, Hierarchies, Version};

pub use driver::IoLimit;

/// Default of `--cgroups_pids_limit`: an eighth of the process IDs that the kernel has by default. Not in
/// Mesos.
pub const DEFAULT_PIDS_LIMIT: u64 = 4096;

/// Settings of the cgroup isolators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CgroupSettings {
    /// `--cgroups_enable_cfs`: whether `cpus` is a hard limit (CFS quota) as well as a share.
    pub enable_cfs: bool,
    /// `--revocable_cpu_low_priority`: whether containers with revocable CPUs get a very small share.
    pub revocable_low_priority: bool,
    /// `--cgroups_limit_swap`: whether swapped-out memory counts toward the memory limit.
    pub limit_swap: bool,
    /// `--cgroups_pids_limit`: maximum number of processes and threads of a container.
    pub pids_limit: Option<u64>,
    /// `--allowed_devices`: device files that every container can use, in addition to those that every
    /// process needs.
    pub allowed_devices: Vec<DeviceRule>,
    /// `--cgroups_blkio_limits`: I/O limits of every container.
    pub io_limits: Vec<IoLimit>,
    /// `--cgroups_cpuset_cpus`: the CPUs that containers can use, such as `2-7`. Absent for all CPUs.
    pub cpus: Option<String>,
    /// `--cgroups_cpuset_pin`: whether a container with a whole number of CPUs gets exclusive ones.
    pub pin: bool,
}

impl Default for CgroupSettings {
    fn default() -> Self {
        Self {
            enable_cfs: false,
            revocable_low_priority: true,
            limit_swap: false,
            pids_limit: Some(DEFAULT_PIDS_LIMIT),
            allowed_devices: Vec::new(),
            io_limits: Vec::new(),
            cpus: None,
            pin: false,
        }
    }
}

/// Name of the task's own limit in the state of an isolator.
const LIMIT: &str = "limit";

/// Returns the task's own limit from the state of an isolator. Older versions of the agent stored none.
fn recovered_limit(state: &Value) -> Result<Option<Limit>, IsolationError> {
    let limit = state.get(LIMIT).unwrap_or(&Value::Null);
    Option::deserialize(limit)
        .map_err(|error| IsolationError(format!("the record of its limits is damaged: {error}")))
}

/// The containers' cgroups in the hierarchy of one controller.
struct ControllerCgroups {
    driver: &'static dyn Driver,
    /// Mount point of the hierarchy.
    mount: PathBuf,
    /// Parent of the containers' cgroups.
    base: PathBuf,
    /// Whether `base` is the launcher's own directory. The launcher then places each main process in its
    /// cgroup.
    shared_with_launcher: bool,
}

impl ControllerCgroups {
    /// Finds the hierarchy of the controller and creates the parent of the containers' cgroups. Returns a
    /// message if this host does not support that.
    fn new(controller: Controller, context: &IsolatorContext) -> Result<Self, String> {
        let hierarchies = Hierarchies::find(context.process_cgroups.as_deref())
            .map_err(|error| format!("cannot read the mounted cgroup hierarchies: {error}"))?;
        let Some(hierarchy) = hierarchies.hierarchy(controller) else {
            let name = controller.name(Version::V1);
            return Err(format!(
                "no cgroup hierarchy has the controller '{name}' (mounted: {})",
                hierarchies.layout()
            ));
        };
        Self::at(controller, hierarchy.version, &hierarchy.mount, context).map_err(|error| error.to_string())
    }

    fn at(
        controller: Controller,
        version: Version,
        mount: &Path,
        context: &IsolatorContext,
    ) -> Result<Self, CgroupError> {
        let launchers =
            context.process_cgroups.clone().filter(|path| version == Version::V2 && path.starts_with(mount));
        let shared_with_launcher = launchers.is_some();
        let base = launchers.unwrap_or_else(|| mount.join(&context.cgroup));
        // This may also remove the directory of a running agent that has no containers, which creates it
        // again with the next one. That is not possible for `cpuset`, whose settings would be lost.
        if version == Version::V1 && controller != Controller::Cpuset {
            remove_stale(&base);
        }
        driver::create(&base)?;
        let driver: &'static dyn Driver = match version {
            Version::V1 => &v1::V1,
            Version::V2 => &v2::V2,
        };
        if version == Version::V2 && controller != Controller::Devices {
            v2::enable(mount, &base, controller)?;
        }
        Ok(Self { driver, mount: mount.to_owned(), base, shared_with_launcher })
    }

    /// Returns the path of a container's cgroup.
    fn path(&self, container_id: &ContainerId) -> PathBuf {
        self.base.join(container_id.as_str())
    }

    /// Returns the path of a container's cgroup, if it exists. It does not if the container was launched
    /// without this isolator.
    fn existing(&self, container_id: &ContainerId) -> Option<PathBuf> {
        let path = self.path(container_id);
        path.exists().then_some(path)
    }

    /// Creates a container's cgroup and plans that the main process joins it.
    fn create(&self, container_id: &ContainerId, plan: &mut LaunchPlan) -> Result<PathBuf, IsolationError> {
        // Container IDs come from the agent itself. Checked nevertheless, so that a bug can never change
        // another cgroup.
        let mut parts = Path::new(container_id.as_str()).components();
        if !matches!((parts.next(), parts.next()), (Some(Component::Normal(_)), None)) {
            return Err(IsolationError(format!("container ID '{container_id}' is not a valid cgroup name")));
        }
        let path = self.path(container_id);
        driver::create(&path)?;
        if !self.shared_with_launcher && !plan.cgroups.contains(&path) {
            plan.cgroups.push(path.clone());
        }
        Ok(path)
    }

    /// Returns the path of a recovered container's cgroup.
    fn recover(&self, container_id: &ContainerId) -> Result<PathBuf, IsolationError> {
        let path = self.path(container_id);
        match path.is_dir() {
            true => Ok(path),
            false => Err(IsolationError(format!("its cgroup {} no longer exists", path.display()))),
        }
    }

    /// Removes a container's cgroup.
    fn remove(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        Ok(driver::remove(&self.path(container_id))?)
    }
}

impl Drop for ControllerCgroups {
    fn drop(&mut self) {
        // Fails, as intended, while a container has a cgroup in it. The launcher removes its own directory.
        if !self.shared_with_launcher {
            let _ = fs::remove_dir(&self.base);
            self.base.parent().map(fs::remove_dir);
        }
    }
}

/// Removes empty directories of agents with other work directories, which may have terminated for good.
fn remove_stale(base: &Path) {
    let entries = base.parent().and_then(|root| fs::read_dir(root).ok());
    for entry in entries.into_iter().flatten().flatten() {
        if Owner::names(&entry.path()) && entry.path() != base {
            let _ = fs::remove_dir(entry.path());
        }
    }
}

impl From<CgroupError> for IsolationError {
    fn from(error: CgroupError) -> Self {
        Self(error.to_string())
    }
}
