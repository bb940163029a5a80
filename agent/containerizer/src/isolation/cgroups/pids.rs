//! `cgroups/pids`: limits the processes and threads of containers. Beyond the limit `fork` fails; nothing is
//! killed.

use std::sync::Arc;

use protocol::ContainerId;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::controller::ControllerCgroups;
use super::hierarchy::Controller;
use crate::isolation::error::{IsolationError, UnsupportedError};
use crate::isolation::isolator::{
    Isolator, IsolatorContext, NewContainer, RecoveredContainer, decode_state, encode_state,
};
use crate::plan::{LaunchPlan, Usage};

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
}

impl Isolator for PidsIsolator {
    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        let path = self.cgroups.create(&container.spec.container_id, plan)?;
        let own = OwnPidsLimit { limit: container.spec.options().pids_limit };
        self.cgroups.driver.set_pids(&path, own.within(self.limit))?;
        encode_state(&own)
    }

    fn recover(&self, container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        if container.state.is_null() {
            return Ok(());
        }
        let path = self.cgroups.recover(container.container_id)?;
        let own: OwnPidsLimit = decode_state(container.state)?;
        self.cgroups.driver.set_pids(&path, own.within(self.limit)).map_err(Into::into)
    }

    fn usage(&self, container_id: &ContainerId, usage: &mut Usage) {
        self.cgroups.driver.add_pids_usage(&self.cgroups.path(container_id), usage);
    }

    fn cleanup(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        self.cgroups.remove(container_id)
    }
}
