//! Validates fields that are passed on in Mesos's format, and rejects those that Meseta does not support yet. Accepts
//! those that are only displayed, such as discovery information.

use super::pod::outermost_container;
use super::{Invalid, invalid};
use crate::TaskInfo;
use crate::wire::v1;

/// Checks the fields of a task. The container of a task with a custom executor is for that
/// executor, and always accepted.
pub(super) fn task(
    task: &TaskInfo,
    container: Option<&v1::ContainerInfo>,
    command_executor: bool,
) -> Result<(), Invalid> {
    task.limits.check(&task.resources)?;
    if !command_executor {
        return if task.limits.is_empty() {
            Ok(())
        } else {
            invalid(
                "'limits' of a task with a custom executor are not supported yet: leave them out, or use a command".into(),
            )
        };
    }
    container.map_or(Ok(()), |info| outermost_container("task", info))
}

/// Checks the fields of an executor.
pub(super) fn executor(executor: &v1::ExecutorInfo) -> Result<(), Invalid> {
    executor.container.as_ref().map_or(Ok(()), |info| outermost_container("executor", info))
}
