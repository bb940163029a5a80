//! The delivery of tasks to their executor.

use protocol::TaskSpec;
use protocol::messages::ExecutorEvent;

/// Returns the event that launches a task on an executor. The command executor would switch to the user of the
/// command by itself, so it does not learn that user unless the agent switches users.
pub(in crate::core) fn launch_event(mut task: TaskSpec, switches_user: bool) -> ExecutorEvent {
    if !switches_user && !task.is_group() {
        for command in task.containers_mut().iter_mut().flat_map(|container| &mut container.command) {
            command.user = None;
        }
    }
    ExecutorEvent::Launch(task)
}
