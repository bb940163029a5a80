//! The description of a task that the master sends to an agent, and the agent to an executor.

use serde::{Deserialize, Serialize};

use crate::invalid::Invalid;
use crate::{ExecutorInfo, TaskId, TaskInfo};

/// Containers that one executor starts and stops together. A lone command is a task with one container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskSpec {
    containers: Vec<TaskInfo>,
    is_group: bool,
}

impl From<TaskInfo> for TaskSpec {
    fn from(container: TaskInfo) -> Self {
        Self { containers: vec![container], is_group: false }
    }
}

impl TaskSpec {
    /// Creates a task from the members of a Mesos task group, which all name the executor of the group.
    pub fn group(containers: Vec<TaskInfo>) -> Self {
        Self { containers, is_group: true }
    }

    /// Reports whether the framework has launched a task group. Mesos has separate messages and reasons for a group,
    /// even if it has only one member.
    pub fn is_group(&self) -> bool {
        self.is_group
    }

    /// Returns the containers, in the order of their framework.
    pub fn containers(&self) -> &[TaskInfo] {
        &self.containers
    }

    /// Returns the containers for changes.
    pub fn containers_mut(&mut self) -> &mut [TaskInfo] {
        &mut self.containers
    }

    /// Takes the task apart.
    pub fn into_containers(self) -> Vec<TaskInfo> {
        self.containers
    }

    /// Returns the executor that the framework has described. The agent itself describes that of a lone command.
    pub fn executor(&self) -> Option<&ExecutorInfo> {
        self.containers.first()?.executor.as_ref()
    }

    /// Reports whether a container has this ID.
    pub fn contains(&self, task_id: &TaskId) -> bool {
        self.containers.iter().any(|container| container.task_id == *task_id)
    }

    /// Adds a container to a group.
    pub fn push(&mut self, container: TaskInfo) {
        self.containers.push(container);
    }

    /// Retains the containers that `is_wanted` accepts. Returns `None` if no container is left.
    pub fn filter(mut self, is_wanted: impl FnMut(&TaskInfo) -> bool) -> Option<Self> {
        self.containers.retain(is_wanted);
        (!self.containers.is_empty()).then_some(self)
    }

    /// Checks that one executor can run all containers.
    ///
    /// # Errors
    /// The task is neither a single container, nor a group whose containers name the same executor.
    pub fn check_executor(&self) -> Result<(), Invalid> {
        let executor = self.executor();
        let is_valid = if self.is_group {
            executor.is_some() && self.containers.iter().all(|one| one.executor.as_ref() == executor)
        } else {
            self.containers.len() == 1
        };
        if is_valid { Ok(()) } else { Err("The tasks of a group must name the same executor".into()) }
    }
}
