//! `posix/cpu` and `posix/mem`, which impose no limits. The usage of a container is summed up over its
//! processes, as for every container without statistics from the kernel.

use std::sync::Arc;

use protocol::ContainerId;
use serde_json::Value;

use super::error::{IsolationError, UnsupportedError};
use super::isolator::{Isolator, IsolatorContext, NewContainer, RecoveredContainer};
use crate::plan::LaunchPlan;

/// The isolator, with its name.
pub struct PosixIsolator(&'static str);

impl PosixIsolator {
    /// Creates `posix/cpu`. Never fails.
    pub fn cpu(_context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        Ok(Arc::new(Self("posix/cpu")))
    }

    /// Creates `posix/mem`. Never fails.
    pub fn memory(_context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        Ok(Arc::new(Self("posix/mem")))
    }
}

impl Isolator for PosixIsolator {
    fn name(&self) -> &'static str {
        self.0
    }

    fn prepare(
        &self,
        _container: &NewContainer<'_>,
        _plan: &mut LaunchPlan,
    ) -> Result<Value, IsolationError> {
        Ok(Value::Null)
    }

    fn recover(&self, _container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        Ok(())
    }

    fn cleanup(&self, _container_id: &ContainerId) -> Result<(), IsolationError> {
        Ok(())
    }
}
