//! The frameworks, executors and tasks on this agent, present and completed.

mod framework;
mod history;
mod resource_sum;
mod shorten;

use std::collections::BTreeMap;

use libactor::Pid;
use protocol::{ContainerId, ExecutorId, FrameworkId, FrameworkInfo, Task, TaskId};

use crate::core::Output;
use crate::core::checkpoint::{CheckpointBarrier, RecordKey};

pub use framework::{CompletedExecutor, Executor, ExecutorState, Framework};
pub use history::CompletedFramework;
pub use resource_sum::ResourceSum;

/// The frameworks, with the indexes of their executors.
#[derive(Clone, Debug, Default)]
pub(crate) struct Workloads {
    frameworks: BTreeMap<FrameworkId, Framework>,
    /// The executor of each container, from the launch until the container's exit.
    containers: BTreeMap<ContainerId, (FrameworkId, ExecutorId)>,
    /// Actors and streams of subscribed executors; all are linked.
    subscribers: BTreeMap<Pid, ContainerId>,
    history: history::History,
    /// Maximum number of completed runs of each framework.
    max_completed_executors: usize,
}

impl Workloads {
    pub(crate) fn new(max_completed_executors: usize) -> Self {
        Self { max_completed_executors, ..Self::default() }
    }

    pub(crate) fn frameworks(&self) -> &BTreeMap<FrameworkId, Framework> {
        &self.frameworks
    }

    pub(crate) fn containers(&self) -> &BTreeMap<ContainerId, (FrameworkId, ExecutorId)> {
        &self.containers
    }

    pub(crate) fn subscribers(&self) -> &BTreeMap<Pid, ContainerId> {
        &self.subscribers
    }

    pub(crate) fn framework_mut(&mut self, framework_id: &FrameworkId) -> Option<&mut Framework> {
        self.frameworks.get_mut(framework_id)
    }

    pub(crate) fn task(&self, framework_id: &FrameworkId, task_id: &TaskId) -> Option<&Task> {
        self.frameworks.get(framework_id)?.tasks.get(task_id)
    }

    pub(crate) fn executors(&self) -> impl Iterator<Item = &Executor> {
        self.frameworks.values().flat_map(|framework| framework.executors.values())
    }

    /// Returns the executor of a container that has not exited.
    pub(crate) fn executor_mut(&mut self, container_id: &ContainerId) -> Option<&mut Executor> {
        let (framework_id, executor_id) = self.containers.get(container_id)?;
        let framework = self.frameworks.get_mut(framework_id)?;
        framework.executors.get_mut(executor_id)
    }

    pub(crate) fn executor(&self, framework_id: &FrameworkId, executor_id: &ExecutorId) -> Option<&Executor> {
        self.frameworks.get(framework_id)?.executors.get(executor_id)
    }

    pub(crate) fn executor_in(&self, container_id: &ContainerId) -> Option<&Executor> {
        let (framework_id, executor_id) = self.containers.get(container_id)?;
        self.executor(framework_id, executor_id)
    }

    /// Returns the only task of a command executor, which has the ID of that executor.
    pub(crate) fn command_task(&self, container_id: &ContainerId) -> Option<&Task> {
        let (framework_id, executor_id) = self.containers.get(container_id)?;
        self.task(framework_id, &TaskId::new(executor_id.as_str()))
    }

    /// Adds a framework. If it has been here before, it gets its history back.
    pub(crate) fn add_framework(&mut self, framework_id: &FrameworkId, info: FrameworkInfo) {
        let framework = Framework {
            info,
            executors: BTreeMap::new(),
            tasks: BTreeMap::new(),
            completed_executors: self.take_history(framework_id),
            removed: false,
        };
        self.frameworks.insert(framework_id.clone(), framework);
    }

    /// Removes a framework that has neither executors nor tasks.
    pub(crate) fn remove_framework_if_idle(
        &mut self,
        framework_id: &FrameworkId,
        checkpoint: &mut CheckpointBarrier,
        out: &mut Vec<Output>,
    ) {
        let idle = |framework: &Framework| framework.executors.is_empty() && framework.tasks.is_empty();
        if self.frameworks.get(framework_id).is_some_and(idle)
            && let Some(framework) = self.frameworks.remove(framework_id)
        {
            if framework.info.checkpoint {
                checkpoint.remove(RecordKey::Framework(framework_id.clone()));
            }
            self.complete_framework(framework.info, framework.completed_executors, out);
        }
    }

    /// Adds a run to a framework that exists.
    pub(crate) fn add_executor(&mut self, framework_id: &FrameworkId, executor: Executor) {
        let Some(framework) = self.frameworks.get_mut(framework_id) else { return };
        let executor_id = executor.info.executor_id.clone();
        self.containers.insert(executor.container_id.clone(), (framework_id.clone(), executor_id.clone()));
        framework.executors.insert(executor_id, executor);
    }

    /// Removes the run in a container, and unlinks its subscriber. Its tasks remain.
    pub(crate) fn remove_executor(
        &mut self,
        container_id: &ContainerId,
        out: &mut Vec<Output>,
    ) -> Option<(FrameworkId, Executor)> {
        let (framework_id, executor_id) = self.containers.remove(container_id)?;
        let executor = self.frameworks.get_mut(&framework_id)?.executors.remove(&executor_id)?;
        if let Some(pid) = executor.state.pid()
            && self.subscribers.remove(pid).is_some()
        {
            out.push(Output::Unlink { pid: pid.clone() });
        }
        Some((framework_id, executor))
    }

    /// Links the subscriber of a container, and unlinks the one that it replaces.
    pub(crate) fn link(
        &mut self,
        from: &Pid,
        container_id: &ContainerId,
        replaced: Option<&Pid>,
        out: &mut Vec<Output>,
    ) {
        if let Some(replaced) = replaced {
            self.subscribers.remove(replaced);
            out.push(Output::Unlink { pid: replaced.clone() });
        }
        if self.subscribers.insert(from.clone(), container_id.clone()).is_none() {
            out.push(Output::Link { pid: from.clone() });
        }
    }

    /// Removes a subscriber whose link is lost, and returns its container.
    pub(crate) fn remove_subscriber(&mut self, pid: &Pid) -> Option<ContainerId> {
        self.subscribers.remove(pid)
    }
}
