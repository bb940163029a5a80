//! Tasks and task groups, as they are delivered to executors.

use protocol::messages::ExecutorEvent;
use protocol::{TaskId, TaskInfo};

use crate::core::state::Executor;

/// A unit of delivery: what the master sends together, an executor gets together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskOrGroup {
    /// A single task.
    Task(Box<TaskInfo>),
    /// Tasks that are launched and killed together.
    Group(Vec<TaskInfo>),
}

impl TaskOrGroup {
    pub fn tasks(&self) -> &[TaskInfo] {
        match self {
            TaskOrGroup::Task(task) => std::slice::from_ref(task),
            TaskOrGroup::Group(tasks) => tasks,
        }
    }

    pub(in crate::core) fn contains(&self, task_id: &TaskId) -> bool {
        self.tasks().iter().any(|task| task.task_id == *task_id)
    }

    /// Keeps the tasks for which `keep` returns true. Returns `None` if none is left.
    pub(in crate::core) fn filter(self, keep: impl Fn(&TaskInfo) -> bool) -> Option<Self> {
        match self {
            TaskOrGroup::Task(task) => keep(&task).then_some(TaskOrGroup::Task(task)),
            TaskOrGroup::Group(mut tasks) => {
                tasks.retain(keep);
                (!tasks.is_empty()).then_some(TaskOrGroup::Group(tasks))
            }
        }
    }

    /// Converts it to the event that launches it on an executor. The command executor would switch to the user of the
    /// command by itself, so it does not learn that user unless the agent switches users.
    pub(in crate::core) fn into_launch_event(self, switches_user: bool) -> ExecutorEvent {
        match self {
            TaskOrGroup::Task(mut task) => {
                if let Some(command) = task.command.as_mut().filter(|_| !switches_user) {
                    command.user = None;
                }
                ExecutorEvent::Launch(*task)
            }
            TaskOrGroup::Group(tasks) => ExecutorEvent::LaunchGroup(tasks),
        }
    }
}

impl Executor {
    /// Tasks that wait for the executor to subscribe, in order.
    pub fn queued_tasks(&self) -> impl Iterator<Item = &TaskInfo> {
        self.queued.iter().flat_map(TaskOrGroup::tasks)
    }

    /// Whether a task waits for the executor to subscribe, so that the executor does not know it.
    pub(in crate::core) fn has_queued(&self, task_id: &TaskId) -> bool {
        self.queued.iter().any(|queued| queued.contains(task_id))
    }

    /// Removes a task from the queue, with its whole group.
    pub(in crate::core) fn dequeue(&mut self, task_id: &TaskId) -> Option<TaskOrGroup> {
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
