//! `cgroups/pids`: limits the processes and threads of containers. Beyond the limit `fork` fails; nothing is
//! killed.

use std::sync::Arc;

use protocol::ContainerId;
use serde_json::Value;

use super::controller::ControllerCgroups;
use super::hierarchy::Controller;
use crate::isolation::error::{IsolationError, UnsupportedError};
use crate::isolation::isolator::{
    Isolator, IsolatorContext, NewContainer, Prepared, RecoveredContainer, encode_state,
};
use crate::plan::{LaunchPlan, Usage};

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
    fn name(&self) -> &'static str {
        "cgroups/pids"
    }

    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        let path = self.cgroups.create(&container.spec.container_id, plan)?;
        self.cgroups.driver.set_pids(&path, self.limit)?;
        encode_state(&Prepared {})
    }

    fn recover(&self, container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        if container.state.is_null() {
            return Ok(());
        }
        let path = self.cgroups.recover(container.container_id)?;
        self.cgroups.driver.set_pids(&path, self.limit).map_err(Into::into)
    }

    fn usage(&self, container_id: &ContainerId, usage: &mut Usage) {
        self.cgroups.driver.add_pids_usage(&self.cgroups.path(container_id), usage);
    }

    fn cleanup(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        self.cgroups.remove(container_id)
    }
}
