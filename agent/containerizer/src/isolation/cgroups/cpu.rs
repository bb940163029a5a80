//! `cgroups/cpu`: CPU shares, and with `--cgroups_enable_cfs` a hard limit of CPUs.

use std::sync::Arc;

use protocol::{ContainerId, Limit, Resources, Scalar};
use serde_json::Value;

use super::controller::{ControllerCgroups, LimitState, recovered_limit};
use super::driver::CpuSetting;
use super::hierarchy::Controller;
use crate::isolation::error::{IsolationError, UnsupportedError};
use crate::isolation::isolator::{Isolator, IsolatorContext, NewContainer, RecoveredContainer, encode_state};
use crate::plan::{LaunchPlan, Usage};

/// Period of the CFS quota, in microseconds. Source: Mesos.
const PERIOD_US: u64 = 100_000;
/// Minimum CFS quota, in microseconds. Source: Mesos; the kernel rejects lower values.
const MIN_QUOTA_US: u64 = 1000;
/// Share of a revocable CPU, relative to that of another one. Source: Mesos.
const REVOCABLE_SHARE: f64 = 10.0 / 1024.0;

/// Limits the CPU time of containers.
pub struct CpuIsolator {
    cgroups: ControllerCgroups,
    cfs: bool,
    revocable_low_priority: bool,
}

impl CpuIsolator {
    /// Creates the isolator.
    ///
    /// # Errors
    /// This host does not support it.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        let cgroups = ControllerCgroups::new(Controller::Cpu, context)?;
        let cfs = context.settings.cgroups.enable_cfs;
        if cfs && !supports_quota(&cgroups) {
            return Err(UnsupportedError::NoCpuQuota);
        }
        Ok(Arc::new(Self {
            cgroups,
            cfs,
            revocable_low_priority: context.settings.cgroups.revocable_low_priority,
        }))
    }

    /// A limit of the task applies also without `--cgroups_enable_cfs`. Source: Mesos.
    fn setting(&self, resources: &Resources, limit: Option<Limit>) -> CpuSetting {
        let maximum = match limit {
            Some(Limit::Infinite) => None,
            Some(Limit::Amount(cpus)) => Some(cpus),
            None => self.cfs.then(|| resources.cpus()),
        };
        let quota = |cpus: Scalar| ((cpus.as_f64() * PERIOD_US as f64).round() as u64).max(MIN_QUOTA_US);
        let is_low = self.revocable_low_priority && resources.named("cpus").iter().any(|one| one.revocable);
        let cpus = resources.cpus().as_f64() * if is_low { REVOCABLE_SHARE } else { 1.0 };
        CpuSetting { cpus, quota: maximum.map(|cpus| (quota(cpus), PERIOD_US)) }
    }
}

fn supports_quota(cgroups: &ControllerCgroups) -> bool {
    // In cgroup v2 only the root cgroup lacks this file.
    ["cpu.cfs_quota_us", "cpu.max"].iter().any(|name| cgroups.base.join(name).exists())
}

impl Isolator for CpuIsolator {
    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        let path = self.cgroups.create(&container.spec.container_id, plan)?;
        let limit = container.spec.limits.cpus;
        self.cgroups.driver.set_cpu(&path, self.setting(&container.spec.resources, limit))?;
        encode_state(&LimitState { limit })
    }

    fn recover(&self, container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        if container.state.is_null() {
            return Ok(());
        }
        // The flags may have changed with the restart.
        let path = self.cgroups.recover(container.container_id)?;
        let setting = self.setting(container.resources, recovered_limit(container.state)?);
        self.cgroups.driver.set_cpu(&path, setting).map_err(Into::into)
    }

    fn update(&self, container_id: &ContainerId, resources: &Resources) -> Result<(), IsolationError> {
        let Some(path) = self.cgroups.existing(container_id) else { return Ok(()) };
        self.cgroups.driver.set_cpu(&path, self.setting(resources, None)).map_err(Into::into)
    }

    fn usage(&self, container_id: &ContainerId, usage: &mut Usage) {
        self.cgroups.driver.add_cpu_usage(&self.cgroups.path(container_id), usage);
    }

    fn cleanup(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        self.cgroups.remove(container_id)
    }
}
