//! `cgroups/pids`: limits the processes and threads of containers. Beyond the limit `fork` fails; nothing is
//! killed.

use std::path::Path;
use std::sync::Arc;

use cgroups_rs::MaxValue;
use cgroups_rs::pid::PidController;
use protocol::ContainerId;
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

/// The record of a container.
#[derive(Serialize, Deserialize)]
pub(crate) struct OwnPidsLimit {
    limit: Option<u32>,
}

impl OwnPidsLimit {
    fn within(&self, of_agent: Option<u64>) -> Option<u64> {
        self.limit.map(|own| u64::from(own) + EXECUTOR_THREADS).into_iter().chain(of_agent).min()
    }
}

/// Limits the processes and threads of containers.
pub struct PidsIsolator {
    cgroups: ControllerCgroups,
    limit: Option<u64>,
}

impl PidsIsolator {
    /// Creates the isolator.
    ///
    /// # Errors
    /// This host does not support it.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        let cgroups = ControllerCgroups::new(Controller::Pids, context)?;
        Ok(Arc::new(Self { cgroups, limit: context.settings.cgroups.pids_limit }))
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
        self.set_limit(&path, own.within(self.limit))?;
        encode_state(&own)
    }

    fn recover(&self, container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        if container.state.is_null() {
            return Ok(());
        }
        let path = self.cgroups.recover(container.container_id)?;
        let own: OwnPidsLimit = decode_state(container.state)?;
        self.set_limit(&path, own.within(self.limit)).map_err(Into::into)
    }

    fn usage(&self, container_id: &ContainerId, usage: &mut Usage) {
        usage.pids = statistics(&self.cgroups.path(container_id));
    }

    fn cleanup(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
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
