//! `posix/rlimits`: resource limits (`setrlimit`) of a container's processes.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::wire::v1::r_limit_info::r_limit::Type;
use serde_json::Value;

use super::error::{IsolationError, UnsupportedError};
use super::isolator::{Isolator, IsolatorContext, NewContainer};
use crate::plan::LaunchPlan;

/// Applies the `rlimit_info` of a container.
pub struct RlimitsIsolator;

impl RlimitsIsolator {
    /// Creates the isolator. Never fails.
    pub fn create(_context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        Ok(Arc::new(Self))
    }
}

/// Returns the value of the kernel's `RLIMIT_*` constant.
fn number(kind: Type) -> Option<u32> {
    Some(match kind {
        Type::Unknown => return None,
        Type::RlmtCpu => 0,
        Type::RlmtFsize => 1,
        Type::RlmtData => 2,
        Type::RlmtStack => 3,
        Type::RlmtCore => 4,
        Type::RlmtRss => 5,
        Type::RlmtNproc => 6,
        Type::RlmtNofile => 7,
        Type::RlmtMemlock => 8,
        Type::RlmtAs => 9,
        Type::RlmtLocks => 10,
        Type::RlmtSigpending => 11,
        Type::RlmtMsgqueue => 12,
        Type::RlmtNice => 13,
        Type::RlmtRtprio => 14,
        Type::RlmtRttime => 15,
    })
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
            let Some(number) = number(limit.r#type()) else { return invalid("unknown type") };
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
