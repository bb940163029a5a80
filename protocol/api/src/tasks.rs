//! Finding and killing the tasks of all frameworks.

use std::collections::BTreeMap;

use protocol::wire::v1;
use protocol::{AgentId, ExecutorId, FrameworkId, TaskId, TaskState};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::mesos::Amounts;

/// `GET` with a [`TaskQuery`] returns a [`TaskList`].
pub const FIND: &str = "/meseta/v1/tasks";
/// `POST` of a [`KillTaskRequest`] responds with 202.
pub const KILL: &str = "/meseta/v1/tasks/kill";

/// Selects tasks. Absent parameters select all.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct TaskQuery {
    /// The exact ID of a task.
    pub id: Option<String>,
    /// A task ID, job name or task name. If none matches, it is treated as an ID prefix, with an optional
    /// trailing `*`.
    pub name: Option<String>,
    /// ID or name of a framework.
    pub framework: Option<String>,
    /// The agent's host name or ID. The short form or last part of the ID also works.
    pub agent: Option<String>,
    /// Whether tasks that have ended are included.
    #[serde(default)]
    #[param(required = false)]
    pub all: bool,
    /// Maximum number of tasks in the response.
    pub limit: Option<usize>,
}

/// The result of a search for tasks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TaskList {
    /// Number of selected tasks, including those beyond the limit.
    pub total: usize,
    /// The selected tasks, newest first.
    pub tasks: Vec<FoundTask>,
}

/// A task with its agent, its framework and its newest status.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct FoundTask {
    /// Unique among the active tasks of the framework.
    #[schema(value_type = String)]
    pub id: TaskId,
    /// The name that the framework has given to the task.
    pub name: String,
    /// Name of the job that launched the task, if any.
    pub job: Option<String>,
    /// The team that owns the task.
    #[serde(default)]
    #[schema(value_type = String)]
    pub team: protocol::TeamName,
    /// The task state, such as `TASK_RUNNING`.
    #[serde(with = "crate::text::task_state")]
    #[schema(value_type = String)]
    pub state: TaskState,
    /// The exit status of the command, once it has ended.
    pub exit_status: Option<i32>,
    /// Whether the task is passing its health check. Absent if there is no result.
    pub healthy: Option<bool>,
    /// The message from the latest status update.
    pub message: Option<String>,
    /// The reason code from the latest status update, such as `REASON_CONTAINER_LIMITATION_MEMORY`.
    pub reason: Option<String>,
    /// Time of the first status, in seconds since 1970.
    pub started_at: Option<f64>,
    /// The time the task ended, in seconds since 1970.
    pub ended_at: Option<f64>,
    /// The framework that launched the task.
    #[schema(value_type = String)]
    pub framework_id: FrameworkId,
    /// The name of this framework.
    pub framework: String,
    /// The role to which the resources are allocated.
    pub role: String,
    /// The account under which the task runs.
    pub user: String,
    /// The agent that runs the task.
    #[schema(value_type = String)]
    pub agent_id: AgentId,
    /// Host name of the agent, while it is registered.
    pub host: Option<String>,
    /// Address of the agent as `ip:port`, while it is registered.
    pub agent_address: Option<String>,
    /// The executor that runs the task.
    #[schema(value_type = String)]
    pub executor_id: ExecutorId,
    /// The container of the task. Absent until the task has started.
    pub container_id: Option<TaskContainer>,
    /// Virtual path of the sandbox on the agent.
    pub sandbox: String,
    /// The resources of the task, by name.
    pub resources: Amounts,
    /// Whether the task serves its host, so that it continues on a drained agent.
    #[serde(default)]
    pub resident: bool,
    /// The labels of the task. A label may lack a value.
    pub labels: BTreeMap<String, Option<String>>,
}

/// A container ID, including the IDs of any parent containers. It has the same format as `ContainerID` in
/// Mesos.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskContainer {
    /// Unique among the containers with the same parent.
    pub value: String,
    /// The container in which this one is nested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(no_recursion)]
    pub parent: Option<Box<TaskContainer>>,
}

impl From<&v1::ContainerId> for TaskContainer {
    fn from(id: &v1::ContainerId) -> Self {
        Self { value: id.value.clone(), parent: id.parent.as_deref().map(|parent| Box::new(parent.into())) }
    }
}

impl From<&TaskContainer> for v1::ContainerId {
    fn from(id: &TaskContainer) -> Self {
        Self { value: id.value.clone(), parent: id.parent.as_deref().map(|parent| Box::new(parent.into())) }
    }
}

/// A request to kill a task, which may belong to any framework.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct KillTaskRequest {
    /// The framework that launched the task.
    #[schema(value_type = String)]
    pub framework_id: FrameworkId,
    /// The task to kill.
    #[schema(value_type = String)]
    pub task_id: TaskId,
    /// Time between SIGTERM and SIGKILL. Default: the task's own grace period.
    pub grace_period_secs: Option<u32>,
}
