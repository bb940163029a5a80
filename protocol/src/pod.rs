//! Pods: task groups that the default executor runs.

use serde::{Deserialize, Serialize};

use crate::wire::v1;
use crate::{CommandInfo, ExecutorId, ExecutorInfo, Resources};

/// Socket in an agent's work directory on which default executors make calls on their containers.
pub const EXECUTOR_SOCKET: &str = "executors.sock";

/// The part that a task has in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberKind {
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
    pub kind: MemberKind,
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
