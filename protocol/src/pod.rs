//! Pods: task groups that the default executor runs.

use serde::{Deserialize, Serialize};

use crate::task::ContainerNeeds;
use crate::wire::v1;
use crate::{CommandInfo, ExecutorId, ExecutorInfo, Resources, TaskId, TaskInfo};

/// Socket in an agent's work directory on which default executors make calls on their containers.
///
/// A connection carries one byte, and then one call as a record in protobuf. For a launch, that byte has a socket for the
/// supervisor of the new container attached, and a second record has a [`MemberLaunch`] in JSON. The response is a record
/// with the HTTP status (two bytes, big endian) and the body. For a wait, the body is a
/// [`ContainerResult`](crate::task::ContainerResult) in JSON.
pub const EXECUTOR_SOCKET: &str = "executors.sock";

/// The part of a default executor's launch that Mesos's call has no fields for.
#[derive(Serialize, Deserialize)]
pub struct MemberLaunch {
    /// The task that the container runs.
    pub task_id: TaskId,
    /// The needs of that task. The agent compares them with its own record.
    pub needs: Box<ContainerNeeds>,
    /// The variables that the container inherits from the executor.
    pub environment: Vec<(String, String)>,
}

/// Returns the users that the command checks of a task name.
pub fn users_of_checks(task: &TaskInfo) -> impl Iterator<Item = String> + use<> {
    let fields = task.details();
    let of_health_check = fields.health_check.and_then(|check| check.command?.user);
    let of_check = fields.check.and_then(|check| check.command?.command.user);
    of_health_check.into_iter().chain(of_check)
}

/// The part that a task has in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// Does the work of the group.
    #[default]
    Main,
    /// Runs to its end before the next init task starts. All other tasks start after the last one.
    Init,
    /// Runs until all main tasks have ended.
    Sidecar,
}

/// The check of a task that must pass before its group is reported as running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Readiness {
    /// The task's general check.
    Check,
    /// The task's health check.
    HealthCheck,
}

/// The properties of a task in a pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberPolicy {
    /// Determines when the task starts and stops.
    pub purpose: Purpose,
    /// Whether the group continues if the task fails or is killed.
    pub may_fail: bool,
    /// Absent if the task is ready as soon as it runs.
    pub readiness: Option<Readiness>,
}

impl ExecutorInfo {
    /// Creates a default executor, which runs each task of its groups in a nested container. It needs at least
    /// `cpus:0.01;mem:32` and some disk.
    pub fn default_executor(executor_id: impl Into<ExecutorId>, resources: Resources) -> Self {
        let mut info = Self { resources, ..Self::new(executor_id, CommandInfo::argv("", [""; 0])) };
        let kind = Some(v1::executor_info::Type::Default.into());
        info.set_details(v1::ExecutorInfo { r#type: kind, ..Default::default() });
        info
    }

    /// Whether this is the default executor, which the agent provides.
    pub fn is_default(&self) -> bool {
        self.details
            .as_ref()
            .is_some_and(|details| details.read().r#type() == v1::executor_info::Type::Default)
    }
}
