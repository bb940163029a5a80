//! Pods: task groups that the default executor runs. Labels give their tasks properties that Mesos has no fields for.

use crate::invalid::Invalid;
use crate::validate::excerpt;
use crate::wire::v1;
use crate::{CommandInfo, ExecutorId, ExecutorInfo, Label, Resources};

/// Label with the [`MemberKind`] of a task: `main`, `init` or `sidecar`.
pub const KIND_LABEL: &str = "meseta.pod.kind";
/// Label with the effect of a task's failure or kill on its group: `kill_group` or `continue`.
pub const ON_FAILURE_LABEL: &str = "meseta.pod.on_failure";
/// Label with the [`Readiness`] of a task: `check` or `health_check`.
pub const READINESS_LABEL: &str = "meseta.pod.readiness";
/// Socket in an agent's work directory on which default executors make calls on their containers.
pub const EXECUTOR_SOCKET: &str = "executors.sock";

/// The part that a task has in its group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// The task's general check.
    Check,
    /// The task's health check.
    HealthCheck,
}

/// The properties of a task in a pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberPolicy {
    /// Determines when the task starts and stops.
    pub kind: MemberKind,
    /// Whether the group continues if the task fails or is killed.
    pub may_fail: bool,
    /// Absent if the task is ready as soon as it runs.
    pub readiness: Option<Readiness>,
}

impl MemberPolicy {
    /// Reads the labels of a task.
    ///
    /// # Errors
    /// A label that starts with `meseta.pod.` is unknown, or has an unknown value.
    pub fn from_labels(labels: &[Label]) -> Result<Self, Invalid> {
        let mut policy = Self::default();
        for label in labels.iter().filter(|label| label.key.starts_with("meseta.pod.")) {
            match (label.key.as_str(), label.value.as_deref().unwrap_or_default()) {
                (KIND_LABEL, "main") => policy.kind = MemberKind::Main,
                (KIND_LABEL, "init") => policy.kind = MemberKind::Init,
                (KIND_LABEL, "sidecar") => policy.kind = MemberKind::Sidecar,
                (ON_FAILURE_LABEL, "kill_group") => policy.may_fail = false,
                (ON_FAILURE_LABEL, "continue") => policy.may_fail = true,
                (READINESS_LABEL, "check") => policy.readiness = Some(Readiness::Check),
                (READINESS_LABEL, "health_check") => policy.readiness = Some(Readiness::HealthCheck),
                (key, value) => {
                    return Err(Invalid(format!(
                        "Unknown label '{}={}': use {KIND_LABEL}=main|init|sidecar, \
                         {ON_FAILURE_LABEL}=kill_group|continue or {READINESS_LABEL}=check|health_check",
                        excerpt(key),
                        excerpt(value)
                    )));
                }
            }
        }
        Ok(policy)
    }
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
