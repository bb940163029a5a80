//! Launching tasks on accepted offers.

use protocol::messages::AgentEvent;
use protocol::{ExecutorInfo, FrameworkId, Reason, Resources, Task, TaskInfo, TaskSpec, TaskState};

use super::accept::Pool;
use super::validate::{self, GroupResources, LaunchContext, TaskResources, brief_reason};
use crate::core::tasks::TaskRecord;
use crate::core::turn::Turn;
use crate::core::{Change, Master};

impl Master {
    pub(super) fn launch_context<'a>(
        &'a self,
        framework_id: &FrameworkId,
        pool: &'a Pool,
    ) -> Option<LaunchContext<'a>> {
        Some(LaunchContext {
            framework: self.frameworks.get(framework_id)?,
            agent: self.agents.get(&pool.agent_id)?,
            role: &pool.role,
            available: &pool.resources,
            max_tasks: self.config.bounds.tasks_per_framework,
        })
    }

    /// Authorizes and validates a task.
    pub(super) fn check_task(
        &self,
        turn: &Turn<'_>,
        context: LaunchContext<'_>,
        task: &TaskInfo,
    ) -> Result<TaskResources, (Reason, String)> {
        let framework = &context.framework.info;
        self.permissions
            .authorize_launch(self.quotas(), &turn.subject, framework, context.role, None, task)
            .map_err(|invalid| (Reason::TaskUnauthorized, invalid.0))
            .and_then(|()| validate::task(context, task).map_err(|invalid| (Reason::TaskInvalid, invalid.0)))
    }

    /// Authorizes and validates a task group.
    pub(super) fn check_group(
        &self,
        turn: &Turn<'_>,
        context: LaunchContext<'_>,
        executor: &ExecutorInfo,
        tasks: &[TaskInfo],
    ) -> Result<GroupResources, (Reason, String)> {
        let framework = &context.framework.info;
        // The authorization of each task decodes the executor, so their product must be bounded first.
        protocol::validate::group_size(executor, tasks)
            .map_err(|invalid| (Reason::TaskGroupInvalid, invalid.0))?;
        for task in tasks {
            self.permissions
                .authorize_launch(self.quotas(), &turn.subject, framework, context.role, Some(executor), task)
                .map_err(|invalid| (Reason::TaskGroupUnauthorized, invalid.0))?;
        }
        validate::group(context, executor, tasks).map_err(|invalid| (Reason::TaskGroupInvalid, invalid.0))
    }

    /// Launches tasks that are independent of each other.
    pub(super) fn launch(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        pool: &mut Pool,
        tasks: Vec<TaskInfo>,
    ) {
        for task in tasks {
            let Some(context) = self.launch_context(framework_id, pool) else { return };
            match self.check_task(turn, context, &task) {
                Ok(resources) => self.launch_task(turn, framework_id, pool, task, resources),
                Err((reason, message)) => {
                    tracing::info!(%framework_id, task_id = %task.task_id, reason = brief_reason(&message), "task rejected");
                    self.reject_task(turn, framework_id, task, TaskState::Error, reason, &message);
                }
            }
        }
    }

    fn launch_task(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        pool: &mut Pool,
        mut task: TaskInfo,
        resources: TaskResources,
    ) {
        let launch_executor = task.executor.is_none() || resources.executor.is_some();
        if let Some(executor) = &mut task.executor {
            self.allocate_executor(turn, framework_id, pool, executor, resources.executor);
        }
        self.allocate_task(turn, framework_id, pool, &mut task, resources.task);
        let Some(framework) = self.frameworks.get(framework_id) else { return };
        let framework = framework.info_for_agents();
        self.send_to_agent(
            turn,
            &pool.agent_id,
            AgentEvent::RunTask { framework, task: task.into(), launch_executor },
        );
    }

    /// Launches a group of tasks, or none of them.
    pub(super) fn launch_group(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        pool: &mut Pool,
        mut executor: ExecutorInfo,
        mut tasks: Vec<TaskInfo>,
    ) {
        if tasks.is_empty() {
            tracing::warn!(%framework_id, "ignoring a task group without tasks");
            self.counters.count("dropped_messages");
            return;
        }
        let Some(context) = self.launch_context(framework_id, pool) else { return };
        let resources = match self.check_group(turn, context, &executor, &tasks) {
            Ok(resources) => resources,
            Err((reason, message)) => {
                let executor_id = &executor.executor_id;
                tracing::info!(%framework_id, %executor_id, reason = brief_reason(&message), "task group rejected");
                for task in tasks {
                    self.reject_task(turn, framework_id, task, TaskState::Error, reason, &message);
                }
                return;
            }
        };
        let launch_executor = resources.executor.is_some();
        self.allocate_executor(turn, framework_id, pool, &mut executor, resources.executor);
        for (task, resources) in tasks.iter_mut().zip(resources.tasks) {
            task.executor = Some(executor.clone());
            self.allocate_task(turn, framework_id, pool, task, resources);
        }
        let Some(framework) = self.frameworks.get(framework_id) else { return };
        let framework = framework.info_for_agents();
        let event = AgentEvent::RunTask { framework, task: TaskSpec::group(tasks), launch_executor };
        self.send_to_agent(turn, &pool.agent_id, event);
    }

    /// Moves resources from the pool to a new executor. Without `resources`, the executor runs already.
    fn allocate_executor(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        pool: &mut Pool,
        executor: &mut ExecutorInfo,
        resources: Option<Resources>,
    ) {
        executor.framework_id = Some(framework_id.clone());
        let key = (framework_id.clone(), executor.executor_id.clone());
        let Some(agent) = self.agents.get_mut(&pool.agent_id) else { return };
        match (resources, agent.executors.get(&key)) {
            (Some(resources), _) => {
                pool.consume(&mut *self.allocator, framework_id, &resources);
                executor.resources = resources;
                self.permissions.charge_executor(executor);
                agent.add_executor(framework_id, executor.clone(), pool.role.clone());
                turn.changed(Change::Executor(framework_id.clone(), pool.agent_id.clone()));
            }
            (None, Some(running)) => executor.resources = running.info.resources.clone(),
            (None, None) => {}
        }
    }

    /// Moves resources from the pool to a new task.
    fn allocate_task(
        &mut self,
        turn: &mut Turn<'_>,
        framework_id: &FrameworkId,
        pool: &mut Pool,
        task: &mut TaskInfo,
        resources: Resources,
    ) {
        let Some(framework) = self.frameworks.get(framework_id) else { return };
        let Some(agent) = self.agents.get(&pool.agent_id) else { return };
        pool.consume(&mut *self.allocator, framework_id, &resources);
        task.resources = self.interner.intern(resources);
        task.allocated_to = Some(pool.role.clone());
        let launched = Task::new(framework_id.clone(), task, TaskState::Staging);
        let record = TaskRecord::new(launched, &pool.role, framework, agent);
        self.permissions.charge_record(&framework.info, &record.task);
        turn.changed(Change::TaskAdded(record.task.clone()));
        self.add_task(record);
    }
}
