//! `posix/cpu` and `posix/mem`, which impose no limits. The usage of a container is summed up over its
//! processes, as for every container without statistics from the kernel.

use std::sync::Arc;

use serde_json::Value;

use super::error::{IsolationError, UnsupportedError};
use super::isolator::{Isolator, IsolatorContext, NewContainer};
use crate::plan::LaunchPlan;

/// The isolator of both names.
pub struct PosixIsolator;

impl PosixIsolator {
    /// Creates the isolator. Never fails.
    pub fn create(_context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        Ok(Arc::new(Self))
    }
}

impl Isolator for PosixIsolator {
    fn prepare(
        &self,
        _container: &NewContainer<'_>,
        _plan: &mut LaunchPlan,
    ) -> Result<Value, IsolationError> {
        Ok(Value::Null)
    }
}
