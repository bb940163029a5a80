//! The delivery of tasks to their executor.

use protocol::messages::ExecutorEvent;
use protocol::{TaskId, TaskInfo, TaskSpec};

use crate::core::state::Executor;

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

impl Executor {
    /// Tasks that wait for the executor to subscribe, in order.
    pub fn queued_tasks(&self) -> impl Iterator<Item = &TaskInfo> {
        self.queued.iter().flat_map(TaskSpec::containers)
    }

    /// Whether a task waits for the executor to subscribe, so that the executor does not know it.
    pub(in crate::core) fn has_queued(&self, task_id: &TaskId) -> bool {
        self.queued.iter().any(|queued| queued.contains(task_id))
    }

    /// Removes a task from the queue, with its whole group.
    pub(in crate::core) fn dequeue(&mut self, task_id: &TaskId) -> Option<TaskSpec> {
        let at = self.queued.iter().position(|queued| queued.contains(task_id))?;
        self.queued.remove(at)
    }

    /// The executor has reported a task, so it need not be delivered again. Returns false if that was known already.
    pub(in crate::core) fn confirm_delivery(&mut self, task_id: &TaskId) -> bool {
        let Some(at) = self.delivered.iter().position(|delivered| delivered.contains(task_id)) else {
            return false;
        };
        if let Some(delivered) = self.delivered.remove(at)
            && let Some(rest) = delivered.filter(|task| task.task_id != *task_id)
        {
            self.delivered.insert(at, rest);
        }
        true
    }
}
