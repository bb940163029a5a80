//! The delays between the attempts of a task.

use api::job_file::RestartPolicy;
use jobs::core::Refusal;
use serde_json::Value;

use crate::json::read;

/// Returns the policy for restarts whose delay grows by a factor. The delays are in seconds.
pub(crate) fn backoff(delay: &Value, factor: &Value, max: &Value) -> Result<RestartPolicy, Refusal> {
    Ok(RestartPolicy {
        delay: read(delay)?,
        factor: read(factor)?,
        max_delay: read(max)?,
        ..RestartPolicy::default()
    })
}

/// Returns the policy for restarts whose delay stays the same.
pub(crate) fn fixed_delay(seconds: u64) -> Result<RestartPolicy, Refusal> {
    Ok(RestartPolicy {
        delay: seconds.to_string().parse()?,
        factor: "1".parse()?,
        ..RestartPolicy::default()
    })
}
