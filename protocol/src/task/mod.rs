//! Tasks: their descriptions, and the records that masters and agents keep.
//!
//! A [`TaskSpec`] is a list of containers. Mesos gives each container its own ID and status updates, and calls it a
//! task, so a [`TaskInfo`] describes one container. The instructions that Mesos lacks are grouped by their reader:
//!
//! | type | reader | in the [`Task`] record |
//! |---|---|---|
//! | [`Supervision`] | master and agent | yes |
//! | [`ContainerNeeds`] | containerizer | no |
//! | [`Execution`] | built-in executors | no |
//!
//! A new field of one of these types reaches its reader without further code, and counts toward the size of the task.

mod end;
mod instructions;
mod messages;
mod spec;

use std::time::Duration;

use crate::invalid::Invalid;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Label;
use crate::task_files::TaskFiles;
use crate::{
    AgentId, Carried, CarriedSecrets, CommandInfo, ExecutorId, ExecutorInfo, FrameworkId, MissingSecret,
    ResourceLimits, Resources, Role, TaskId, TaskStatus, Uuid, wire,
};

pub use crate::task_state::TaskState;
pub use end::{ContainerResult, Limitation, StatusCause, TaskUsage};
pub use instructions::{ContainerNeeds, DiskAttachment, Execution, KeptOutput, OnDrain, Supervision};
pub use messages::{CommandRequest, ExecutorReport, SandboxRelease, TaskOrder};
pub use spec::TaskSpec;

/// One container of a [`TaskSpec`]. Either `executor` or `command` is set. Source: Mesos `TaskInfo`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskInfo {
    /// A name for display.
    pub name: String,
    /// The ID, unique among the framework's active and unreachable tasks.
    pub task_id: TaskId,
    /// The agent of the accepted offer.
    pub agent_id: AgentId,
    /// The resources of the task. They must be part of the offer.
    pub resources: Resources,
    /// The amounts above its resources that the task may use.
    pub limits: ResourceLimits,
    /// The custom executor that runs the task.
    pub executor: Option<ExecutorInfo>,
    /// The command of the task, which a command executor runs.
    pub command: Option<CommandInfo>,
    /// Arbitrary data for the executor.
    pub data: Bytes,
    /// How to kill the task. By default, it has 3 seconds between SIGTERM and SIGKILL.
    pub kill_policy: Option<KillPolicy>,
    /// Time after which the task is killed and reported as TASK_FAILED. There is no limit by default.
    pub max_completion_time: Option<Duration>,
    /// Labels for other tools. Meseta interprets only the documented ones, which start with `meseta.`.
    pub labels: Vec<Label>,
    /// The role in the allocation info of the task's resources. If it is set, it must be the role of the offer.
    pub allocated_to: Option<Role>,
    /// The container, checks and discovery of the task. [`TaskInfo::set_details`] sets fields with secrets.
    pub details: Option<Carried<wire::v1::TaskInfo>>,
    /// The values of the secrets in `details`.
    pub details_secrets: CarriedSecrets,
    /// An error that was found when the task was converted from Mesos's message. Such a task is rejected with this
    /// message.
    pub problem: Option<String>,
    /// The configuration files that a built-in executor writes before the command starts. Not in Mesos.
    pub files: Option<Box<TaskFiles>>,
    /// The instructions for the master and the agent.
    pub supervision: Supervision,
    /// The instructions for the containerizer.
    pub needs: Box<ContainerNeeds>,
    /// The instructions for a built-in executor.
    pub execution: Execution,
    /// The reason for which a hook has refused the task. A framework that sets it only refuses its own task.
    pub refusal: Option<String>,
}

impl TaskInfo {
    /// Creates a task that runs a command.
    pub fn command(
        task_id: impl Into<TaskId>,
        agent_id: AgentId,
        resources: Resources,
        command: CommandInfo,
    ) -> Self {
        let task_id = task_id.into();
        Self {
            name: task_id.to_string(),
            task_id,
            agent_id,
            resources,
            limits: ResourceLimits::default(),
            executor: None,
            command: Some(command),
            data: Bytes::new(),
            kill_policy: None,
            max_completion_time: None,
            labels: Vec::new(),
            allocated_to: None,
            details: None,
            details_secrets: CarriedSecrets::default(),
            problem: None,
            files: None,
            supervision: Supervision::default(),
            needs: Box::default(),
            execution: Execution::default(),
            refusal: None,
        }
    }

    /// Creates a task that a custom executor runs.
    pub fn with_executor(
        task_id: impl Into<TaskId>,
        agent_id: AgentId,
        resources: Resources,
        executor: ExecutorInfo,
    ) -> Self {
        let command = CommandInfo::shell("");
        Self {
            executor: Some(executor),
            command: None,
            ..Self::command(task_id, agent_id, resources, command)
        }
    }

    /// Checks that the values of all secrets are available.
    ///
    /// # Errors
    /// The value of a secret is missing, for the task or for its executor.
    pub fn check_secret_values(&self) -> Result<(), MissingSecret> {
        self.command.iter().try_for_each(CommandInfo::check_secret_values)?;
        self.executor.iter().try_for_each(ExecutorInfo::check_secret_values)?;
        self.files.iter().try_for_each(|files| files.check_secret_values())?;
        self.details_secrets.check(self.details.as_ref())
    }

    /// Adds the values of the secrets of the cluster, which `reveal` returns for their names.
    ///
    /// # Errors
    /// Those of `reveal`, or a variable refers to a secret that is not a text.
    pub fn reveal_secrets(
        &mut self,
        reveal: &mut impl FnMut(&str) -> Result<Bytes, Invalid>,
    ) -> Result<(), Invalid> {
        self.command.iter_mut().try_for_each(|command| command.reveal_secrets(reveal))?;
        self.executor.iter_mut().try_for_each(|executor| executor.reveal_secrets(reveal))?;
        self.files.iter_mut().try_for_each(|files| files.reveal_secrets(reveal))?;
        self.details_secrets.reveal(self.details.as_ref(), reveal)
    }

    /// Removes the values of secrets, for records.
    pub fn remove_secret_values(&mut self) {
        self.command.iter_mut().for_each(CommandInfo::remove_secret_values);
        self.executor.iter_mut().for_each(ExecutorInfo::remove_secret_values);
        if let Some(files) = self.files.as_mut() {
            files.remove_secret_values();
        }
        self.details_secrets.remove();
    }

    /// Sets the container, checks and discovery of the task. Their secrets are stored apart.
    pub fn set_details(&mut self, fields: wire::v1::TaskInfo) {
        (self.details, self.details_secrets) = CarriedSecrets::split(fields);
    }

    /// Returns the container, checks and discovery of the task, with the values of secrets that are available.
    pub fn details(&self) -> wire::v1::TaskInfo {
        self.details_secrets.join(self.details.as_ref())
    }

    /// Returns the ID of the executor that runs the task. For a command task, it is the ID of the task.
    pub fn executor_id(&self) -> ExecutorId {
        match &self.executor {
            Some(executor) => executor.executor_id.clone(),
            None => ExecutorId::new(self.task_id.as_str()),
        }
    }
}

/// How to kill a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KillPolicy {
    /// Time between SIGTERM and SIGKILL. The default is [`KillPolicy::DEFAULT_GRACE`].
    pub grace_period: Option<Duration>,
    /// Asks the agent to report a kill with [`StatusCause::Interruption`]. Mesos has no such field.
    pub is_interruption: bool,
}

impl KillPolicy {
    /// The default grace period. Source: Mesos `DEFAULT_KILL_GRACE_PERIOD`.
    pub const DEFAULT_GRACE: Duration = Duration::from_secs(3);

    /// Returns the policy of an ordinary kill.
    pub fn new(grace_period: Option<Duration>) -> Self {
        Self { grace_period, is_interruption: false }
    }

    /// Returns the time between SIGTERM and SIGKILL.
    pub fn grace(self) -> Duration {
        self.grace_period.unwrap_or(Self::DEFAULT_GRACE)
    }
}

/// The record of a task that masters and agents keep and exchange. Source: Mesos `Task`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// A name for display.
    pub name: String,
    /// The ID, unique within the framework.
    pub task_id: TaskId,
    /// The framework that launched the task.
    pub framework_id: FrameworkId,
    /// The executor that runs the task.
    pub executor_id: ExecutorId,
    /// Whether the executor is a command executor, which the agent created for this task.
    pub command_executor: bool,
    /// The agent that runs the task.
    pub agent_id: AgentId,
    /// The latest state that the agent knows. A terminal state releases the resources.
    pub state: TaskState,
    /// The resources of the task.
    pub resources: Resources,
    /// The role to which the resources are allocated, if it is known.
    pub allocated_to: Option<Role>,
    /// The statuses that were sent to the framework, oldest first; the last one for each state.
    pub statuses: Vec<TaskStatus>,
    /// The state of the last update that was forwarded to the framework.
    pub status_update_state: Option<TaskState>,
    /// The UUID of that update.
    pub status_update_uuid: Option<Uuid>,
    /// The user that runs the task.
    pub user: Option<String>,
    /// Labels for other tools. Meseta interprets only the documented ones, which start with `meseta.`.
    pub labels: Vec<Label>,
    /// How to kill the task.
    pub kill_policy: Option<KillPolicy>,
    /// The container, health check, discovery and limits of the task.
    pub details: Option<Carried<wire::v1::Task>>,
    /// The instructions for the master and the agent.
    pub supervision: Supervision,
    /// Whether the task has a [`DiskAttachment`].
    pub has_disk: bool,
    /// The needs of a container that a default executor launches, unless they are the default.
    pub nested_needs: Option<Box<ContainerNeeds>>,
}

impl Task {
    /// Creates the record of a task that was just accepted.
    pub fn new(framework_id: FrameworkId, info: &TaskInfo, state: TaskState) -> Self {
        let wire::v1::TaskInfo { container, health_check, discovery, .. } =
            info.details.as_ref().map(Carried::read).unwrap_or_default();
        let is_in_pod = info.executor.as_ref().is_some_and(|executor| executor.is_default());
        let limits = info.limits.to_wire();
        let details = wire::v1::Task { container, health_check, discovery, limits, ..Default::default() };
        Self {
            name: info.name.clone(),
            task_id: info.task_id.clone(),
            framework_id,
            executor_id: info.executor_id(),
            command_executor: info.executor.is_none(),
            agent_id: info.agent_id.clone(),
            state,
            resources: info.resources.clone(),
            allocated_to: info.allocated_to.clone(),
            statuses: Vec::new(),
            status_update_state: None,
            status_update_uuid: None,
            user: info.command.as_ref().and_then(|command| command.user.clone()),
            labels: info.labels.clone(),
            kill_policy: info.kill_policy,
            supervision: info.supervision.clone(),
            has_disk: info.needs.disk.is_some(),
            nested_needs: is_in_pod.then(|| info.needs.of_member()).filter(|needs| !needs.grants_nothing()),
            details: Carried::new(&details),
        }
    }
}
