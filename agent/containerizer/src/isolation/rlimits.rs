//! `posix/rlimits`: resource limits (`setrlimit`) of a container's processes.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value;

use super::error::{IsolationError, UnsupportedError};
use super::isolator::{Isolator, IsolatorContext, NewContainer};
use crate::plan::{LaunchPlan, RLIMITS};

/// Applies the `rlimit_info` of a container.
pub struct RlimitsIsolator;

impl RlimitsIsolator {
    /// Creates the isolator. Never fails.
    pub fn create(_context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        Ok(Arc::new(Self))
    }
}

impl Isolator for RlimitsIsolator {
    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        let info = container.info().rlimit_info.unwrap_or_default();
        let mut seen = BTreeSet::new();
        for limit in &info.rlimits {
            let name = limit.r#type().as_str_name();
            let invalid = |reason: &str| {
                Err(IsolationError(format!("invalid rlimit {name} of the container: {reason}")))
            };
            let Some((number, _)) = (0..).zip(RLIMITS).find(|(_, kind)| *kind == limit.r#type()) else {
                return invalid("unknown type");
            };
            if !seen.insert(number) {
                return invalid("it is set twice");
            }
            match (limit.soft, limit.hard) {
                (Some(soft), Some(hard)) if soft > hard => return invalid("'soft' exceeds 'hard'"),
                (Some(_), None) | (None, Some(_)) => {
                    return invalid("set both 'soft' and 'hard', or neither of them for no limit");
                }
                (soft, hard) => plan.rlimits.push((number, soft, hard)),
            }
        }
        Ok(Value::Null)
    }
}
