//! Validates fields that are passed on in Mesos's format, and rejects those that Meseta does not support yet. Accepts
//! those that are only displayed, such as discovery information.

use super::pod::outermost_container;
use super::{Invalid, invalid};
use crate::wire::v1;
use crate::{ResourceLimits, Resources};

/// Checks the fields of a task with these resources. The container of a task with a custom executor is for that
/// executor, and always accepted.
pub(super) fn task(
    task: &v1::TaskInfo,
    resources: &Resources,
    command_executor: bool,
) -> Result<(), Invalid> {
    ResourceLimits::from_wire(&task.limits, resources)?;
    if !command_executor {
        return if task.limits.is_empty() {
            Ok(())
        } else {
            invalid(
                "'limits' of a task with a custom executor are not supported yet: leave them out, or use a command".into(),
            )
        };
    }
    task.container.as_ref().map_or(Ok(()), |info| outermost_container("task", info))
}

/// Checks the fields of an executor.
pub(super) fn executor(executor: &v1::ExecutorInfo) -> Result<(), Invalid> {
    executor.container.as_ref().map_or(Ok(()), |info| outermost_container("executor", info))
}
