//! Copies of the machine's state, taken after the machine has handled an input and read on other threads.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;

use libactor::{Pid, Time};
use protocol::{
    AgentId, ContainerId, ExecutorId, ExecutorInfo, FrameworkId, FrameworkInfo, Resources, Role, Task,
    TaskId, TaskInfo,
};

use crate::core::{
    Agent, AgentConfig, CompletedExecutor, CompletedFramework, Executor, Framework, RegistrationPhase,
};

/// State of the agent at a point in time.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub config: AgentConfig,
    /// The agent's id, once a master has assigned it.
    pub id: Option<AgentId>,
    pub phase: RegistrationPhase,
    /// The detected master.
    pub master: Option<Pid>,
    /// Start of the agent.
    pub started_at: Time,
    /// Time of the snapshot.
    pub taken_at: Time,
    /// Frameworks with executors or tasks on the agent.
    pub frameworks: BTreeMap<FrameworkId, Framework>,
    /// Completed frameworks, oldest first.
    pub completed_frameworks: VecDeque<Arc<CompletedFramework>>,
}

impl Snapshot {
    pub(crate) fn take(agent: &Agent, now: Time) -> Self {
        Self {
            config: agent.config().clone(),
            id: agent.id().cloned(),
            phase: agent.phase(),
            master: agent.master().cloned(),
            started_at: agent.started(),
            taken_at: now,
            frameworks: agent.frameworks().clone(),
            completed_frameworks: agent.completed_frameworks().clone(),
        }
    }

    /// Frameworks, with tasks assigned to the runs of their executors.
    pub fn framework_views(&self) -> Vec<FrameworkView<'_>> {
        self.frameworks.iter().map(|(id, framework)| FrameworkView::active(id, framework)).collect()
    }

    /// Completed frameworks, with tasks assigned to the runs of their executors.
    pub fn completed_framework_views(&self) -> Vec<FrameworkView<'_>> {
        self.completed_frameworks.iter().map(|framework| FrameworkView::completed(framework)).collect()
    }
}

/// A framework with the runs of its executors.
#[derive(Clone, Debug)]
pub struct FrameworkView<'a> {
    /// As last received from the master; `id` is set.
    pub info: &'a FrameworkInfo,
    /// Runs whose container has not exited.
    pub runs: Vec<ExecutorRun<'a>>,
    /// Completed runs, oldest first.
    pub completed_runs: Vec<ExecutorRun<'a>>,
}

impl<'a> FrameworkView<'a> {
    fn active(id: &'a FrameworkId, framework: &'a Framework) -> Self {
        // An executor id may have both an active run and completed ones with unacknowledged tasks.
        let unacknowledged: BTreeSet<&TaskId> =
            framework.completed_executors.iter().flat_map(|executor| &executor.unacknowledged).collect();
        let mut tasks: BTreeMap<&ExecutorId, Vec<&Task>> = BTreeMap::new();
        let is_of_completed_run =
            |task: &Task| task.state.is_terminal() && unacknowledged.contains(&task.task_id);
        for task in framework.tasks.values().filter(|task| !is_of_completed_run(task)) {
            tasks.entry(&task.executor_id).or_default().push(task);
        }
        let run = |(executor_id, executor): (&'a ExecutorId, &'a Executor)| {
            ExecutorRun::active(id, executor, tasks.remove(executor_id).unwrap_or_default())
        };
        let runs = framework.executors.iter().map(run).collect();
        let completed = framework.completed_executors.iter();
        let completed_runs = completed
            .map(|executor| {
                ExecutorRun::completed(id, executor, framework.unacknowledged_of(executor).collect())
            })
            .collect();
        Self { info: &framework.info, runs, completed_runs }
    }

    fn completed(framework: &'a CompletedFramework) -> Self {
        let id = framework.info.id.as_ref();
        let runs = id.into_iter().flat_map(|id| {
            framework
                .completed_executors
                .iter()
                .map(move |executor| ExecutorRun::completed(id, executor, Vec::new()))
        });
        Self { info: &framework.info, runs: Vec::new(), completed_runs: runs.collect() }
    }

    /// The framework's id.
    pub fn id(&self) -> &'a str {
        self.info.id.as_ref().map_or("", |id| id.as_str())
    }

    /// Returns the role of its resources if the framework has exactly one.
    pub fn only_role(&self) -> Option<&'a Role> {
        let mut roles = self.info.roles.iter();
        roles.next().filter(|_| roles.next().is_none())
    }
}

/// A run of an executor with its tasks.
#[derive(Clone, Debug)]
pub struct ExecutorRun<'a> {
    pub framework_id: &'a FrameworkId,
    pub info: &'a ExecutorInfo,
    /// Whether the agent generated the executor to run a single command task.
    pub command_executor: bool,
    pub container_id: &'a ContainerId,
    /// Relative to the agent's work directory.
    pub sandbox: &'a Path,
    /// Process id; absent before the launch and after the exit.
    pub os_pid: Option<u32>,
    /// Tasks that wait for the executor to subscribe.
    pub queued: Vec<&'a TaskInfo>,
    /// Live tasks that were delivered to the executor.
    pub launched: Vec<&'a Task>,
    /// Terminated tasks whose update is not acknowledged.
    pub terminated: Vec<&'a Task>,
    /// Terminated tasks whose update is acknowledged, oldest first.
    pub completed: Vec<&'a Task>,
}

impl<'a> ExecutorRun<'a> {
    fn active(framework_id: &'a FrameworkId, executor: &'a Executor, tasks: Vec<&'a Task>) -> Self {
        let queued: Vec<&TaskInfo> = executor.queued_tasks().collect();
        let queued_ids: BTreeSet<&TaskId> = queued.iter().map(|task| &task.task_id).collect();
        let delivered = tasks.into_iter().filter(|task| !queued_ids.contains(&task.task_id));
        let (terminated, launched) = delivered.partition(|task| task.state.is_terminal());
        Self {
            framework_id,
            info: &executor.info,
            command_executor: executor.command_executor,
            container_id: &executor.container_id,
            sandbox: &executor.sandbox,
            os_pid: executor.os_pid,
            queued,
            launched,
            terminated,
            completed: executor.completed_tasks.iter().map(AsRef::as_ref).collect(),
        }
    }

    fn completed(
        framework_id: &'a FrameworkId,
        executor: &'a CompletedExecutor,
        terminated: Vec<&'a Task>,
    ) -> Self {
        Self {
            framework_id,
            info: &executor.info,
            command_executor: executor.command_executor,
            container_id: &executor.container_id,
            sandbox: &executor.sandbox,
            os_pid: None,
            queued: Vec::new(),
            launched: Vec::new(),
            terminated,
            completed: executor.completed_tasks.iter().map(AsRef::as_ref).collect(),
        }
    }

    /// Returns the role of the executor's tasks, if one of them names it.
    pub fn role(&self) -> Option<&'a Role> {
        let tasks = self.launched.iter().chain(&self.terminated).chain(&self.completed);
        let queued = self.queued.iter().copied().find_map(|task| task.allocated_to.as_ref());
        queued.or_else(|| tasks.copied().find_map(|task| task.allocated_to.as_ref()))
    }

    /// Sum of the resources of the executor and its live tasks.
    pub fn resources(&self) -> Resources {
        let tasks = self.launched.iter().map(|task| &task.resources);
        let queued = self.queued.iter().map(|task| &task.resources);
        tasks.chain(queued).chain([&self.info.resources]).sum()
    }

    /// Deprecated field that some tools still group by. For a command task it is the task's id. Source: Mesos.
    pub fn source(&self) -> String {
        let configured = self.info.details.as_ref().and_then(|details| details.read().source);
        let generated = || self.command_executor.then(|| self.info.executor_id.to_string());
        configured.or_else(generated).unwrap_or_default()
    }
}
