//! `cgroups/pids`: limits the processes and threads of containers. Beyond the limit `fork` fails; nothing is
//! killed.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};

use cgroups_rs::MaxValue;
use cgroups_rs::pid::PidController;
use libactor::sync::lock;
use protocol::{ContainerId, Resources};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::controller::ControllerCgroups;
use super::driver::{CgroupError, read, read_number, verify, write_error};
use super::hierarchy::{Controller, Version};
use crate::host::usage::field;
use crate::isolation::error::{IsolationError, UnsupportedError};
use crate::isolation::isolator::{
    Isolator, IsolatorContext, NewContainer, RecoveredContainer, decode_state, encode_state,
};
use crate::plan::{LaunchPlan, Pids, Usage};

/// Threads of the executor and its checks, which do not count for a task's own limit.
const EXECUTOR_THREADS: u64 = 8;
/// The CPUs up to which a container gets just `--cgroups_pids_limit`, in thousandths.
const BASE_CPU_MILLIS: u64 = 8000;
/// The kernel's limits for the processes and threads of the whole host.
const HOST_LIMITS: [&str; 2] = ["/proc/sys/kernel/pid_max", "/proc/sys/kernel/threads-max"];

/// Returns the agent's limit for a container. The limit grows with the CPUs, because all ranks of a job on a node share
/// one container, but not beyond a quarter of the host's processes.
pub(crate) fn scaled_pids_limit(base: u64, resources: &Resources) -> u64 {
    let scaled = base.saturating_mul(resources.scalar("cpus").millis()) / BASE_CPU_MILLIS;
    if scaled <= base {
        return base;
    }
    let of_host = HOST_LIMITS.iter().filter_map(|path| read_number(Path::new(path))).min();
    scaled.min(of_host.unwrap_or_default() / 4).max(base)
}

/// The record of a container.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct OwnPidsLimit {
    limit: Option<u32>,
}

impl OwnPidsLimit {
    fn within(self, base: Option<u64>, resources: &Resources) -> Option<u64> {
        let of_agent = base.map(|base| scaled_pids_limit(base, resources));
        self.limit.map(|own| u64::from(own) + EXECUTOR_THREADS).into_iter().chain(of_agent).min()
    }
}

/// Limits the processes and threads of containers.
pub struct PidsIsolator {
    cgroups: ControllerCgroups,
    limit: Option<u64>,
    containers: Mutex<BTreeMap<ContainerId, OwnPidsLimit>>,
}

impl PidsIsolator {
    /// Creates the isolator.
    ///
    /// # Errors
    /// This host does not support it.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        let cgroups = ControllerCgroups::new(Controller::Pids, context)?;
        Ok(Arc::new(Self {
            cgroups,
            limit: context.settings.cgroups.pids_limit,
            containers: Mutex::default(),
        }))
    }

    /// Sets the limit of processes. The files are the same in both versions.
    fn set_limit(&self, path: &Path, limit: Option<u64>) -> Result<(), CgroupError> {
        let pids = PidController::new(path.to_owned(), self.cgroups.driver.version() == Version::V2);
        let expected =
            limit.map_or(MaxValue::Max, |limit| MaxValue::Value(i64::try_from(limit).unwrap_or(i64::MAX)));
        let file = path.join("pids.max");
        pids.set_pid_max(expected).map_err(write_error(file.clone(), expected.to_string()))?;
        verify(
            file.clone(),
            expected.to_string(),
            pids.get_pid_max().map_err(write_error(file, ""))?.to_string(),
        )
    }
}

impl Isolator for PidsIsolator {
    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        let path = self.cgroups.create(&container.spec.container_id, plan)?;
        let own = OwnPidsLimit { limit: container.spec.options().pids_limit };
        self.set_limit(&path, own.within(self.limit, &container.spec.resources))?;
        lock(&self.containers).insert(container.spec.container_id.clone(), own);
        encode_state(&own)
    }

    fn recover(&self, container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        if container.state.is_null() {
            return Ok(());
        }
        let path = self.cgroups.recover(container.container_id)?;
        let own: OwnPidsLimit = decode_state(container.state)?;
        lock(&self.containers).insert(container.container_id.clone(), own);
        self.set_limit(&path, own.within(self.limit, container.resources)).map_err(Into::into)
    }

    fn update(&self, container_id: &ContainerId, resources: &Resources) -> Result<(), IsolationError> {
        let Some(own) = lock(&self.containers).get(container_id).copied() else { return Ok(()) };
        let Some(path) = self.cgroups.existing(container_id) else { return Ok(()) };
        self.set_limit(&path, own.within(self.limit, resources)).map_err(Into::into)
    }

    fn usage(&self, container_id: &ContainerId, usage: &mut Usage) {
        usage.pids = statistics(&self.cgroups.path(container_id));
    }

    fn cleanup(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        lock(&self.containers).remove(container_id);
        self.cgroups.remove(container_id)
    }
}

/// Reads the statistics of processes. The files are the same in both versions.
fn statistics(path: &Path) -> Option<Pids> {
    let events = read(&path.join("pids.events")).unwrap_or_default();
    Some(Pids {
        current: read_number(&path.join("pids.current"))?,
        limit: read_number(&path.join("pids.max")),
        refused: field(&events, "max").unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_of_threads_grows_with_the_cpus_and_spares_the_host() {
        let limit =
            |own, cpus: &str| OwnPidsLimit { limit: own }.within(Some(100), &cpus.parse().unwrap()).unwrap();
        assert_eq!(limit(None, "cpus:0.1"), 100);
        assert_eq!(limit(None, "cpus:64"), 800);
        assert_eq!(limit(Some(200), "cpus:64"), 200 + EXECUTOR_THREADS);
        assert!(limit(None, "cpus:1000000") < read_number(Path::new(HOST_LIMITS[0])).unwrap());
    }
}
