//! Validates task groups, the default executor, and containers that clients launch through the API of an agent.

use super::container::container;
use super::{Invalid, excerpt, id, invalid, size, validate_task};
use crate::limits::{MAX_CONTAINER_LEVELS, MAX_CONTAINER_NAME_BYTES, MAX_TASKS_IN_GROUP};
use crate::pod::{Purpose, Readiness};
use crate::wire::convert::READINESS_LABEL;
use crate::wire::v1::volume::source::sandbox_path;
use crate::wire::v1::{self, container_info};
use crate::{ExecutorInfo, TaskInfo};

/// The error for limits of a task without cgroups of its own. Source: Mesos.
const LIMITS_NEED_CGROUPS: &str = "Resource limits may only be set for tasks within a task group when the 'share_cgroups' field is set to 'false'.";

/// Validates a task of a task group. The executor of the group, which must be valid, runs it.
///
/// # Errors
/// If the description is invalid.
pub fn group_member(task: &TaskInfo, executor: &ExecutorInfo) -> Result<(), Invalid> {
    if executor.is_default() {
        return validate_task(task, Some(executor), |_| Ok(()));
    }
    if !task.limits.is_empty() {
        return invalid(LIMITS_NEED_CGROUPS.into());
    }
    validate_task(task, task.command.is_none().then_some(executor), |_| Ok(()))
}

/// Validates the size of a task group: at most [`MAX_TASKS_IN_GROUP`] tasks, and at most
/// [`MAX_GROUP_BYTES`](crate::limits::MAX_GROUP_BYTES), where the executor counts for each task, because it is sent
/// with each.
///
/// # Errors
/// If the group is too large.
pub fn group_size(executor: &ExecutorInfo, tasks: &[TaskInfo]) -> Result<(), Invalid> {
    if tasks.len() > MAX_TASKS_IN_GROUP {
        return invalid(format!("The group has {} tasks: at most {MAX_TASKS_IN_GROUP}", tasks.len()));
    }
    size::group(executor, tasks)
}

/// Validates a task group as a whole.
///
/// # Errors
/// If the group exceeds [`group_size`], or is a pod without a main task.
pub fn group(executor: &ExecutorInfo, tasks: &[TaskInfo]) -> Result<(), Invalid> {
    group_size(executor, tasks)?;
    let is_main = |task: &TaskInfo| task.supervision.member.purpose == Purpose::Main;
    if executor.is_default() && !tasks.is_empty() && !tasks.iter().any(is_main) {
        return invalid("The group has only init tasks and sidecars: add a main task".into());
    }
    Ok(())
}

/// Validates the container of a default executor. Source of the messages: Mesos.
pub(super) fn default_executor(executor: &ExecutorInfo) -> Result<(), Invalid> {
    let Some(info) = executor.details().container else { return Ok(()) };
    if info.r#type() != container_info::Type::Mesos {
        return invalid("'ExecutorInfo.container.type' must be 'MESOS' for 'DEFAULT' executor".into());
    }
    if info.mesos.is_some_and(|mesos| mesos.image.is_some()) {
        return invalid("'ExecutorInfo.container.mesos.image' must not be set for 'DEFAULT' executor".into());
    }
    Ok(())
}

/// Validates the fields of a task that the default executor interprets.
pub(super) fn member(task: &TaskInfo) -> Result<(), Invalid> {
    if task.command.is_none() {
        return invalid("'TaskInfo.command' must be set for a task of the 'DEFAULT' executor".into());
    }
    let fields = task.details();
    let policy = task.supervision.member;
    let can_be_ready = match policy.readiness {
        None => true,
        Some(_) if policy.purpose == Purpose::Init => false,
        Some(Readiness::Check) => fields.check.is_some(),
        Some(Readiness::HealthCheck) => fields.health_check.is_some(),
    };
    if !can_be_ready {
        return invalid(format!(
            "'{READINESS_LABEL}' must name a check of the task, which must not be an init task"
        ));
    }
    task.limits.check(&task.resources)?;
    let linux = fields.container.as_ref().and_then(|info| info.linux_info.as_ref());
    let needs_cgroups = !task.limits.is_empty() || task.needs.options.needs_own_cgroups();
    if needs_cgroups && linux.is_none_or(v1::LinuxInfo::share_cgroups) {
        return invalid(LIMITS_NEED_CGROUPS.into());
    }
    fields.container.as_ref().map_or(Ok(()), |info| nested_container("task", info))
}

fn nested_container(owner: &str, info: &v1::ContainerInfo) -> Result<(), Invalid> {
    if info.r#type() == container_info::Type::Docker {
        // Source: Mesos.
        return invalid(format!("Docker ContainerInfo is not supported on the {owner}"));
    }
    if info.hostname.is_some()
        || info.network_infos.iter().any(|network| *network != v1::NetworkInfo::default())
    {
        return invalid(
            "A nested container has the network of its parent: set 'network_infos' and 'hostname' on the executor".into(),
        );
    }
    container(owner, info)
}

/// Validates a container that has no parent.
pub(super) fn outermost_container(owner: &str, info: &v1::ContainerInfo) -> Result<(), Invalid> {
    let mut paths = info.volumes.iter().filter_map(|volume| volume.source.as_ref()?.sandbox_path.as_ref());
    if paths.any(|path| path.r#type() == sandbox_path::Type::Parent) {
        return invalid(format!(
            "The container of the {owner} has no parent: use a sandbox path of type SELF"
        ));
    }
    container(owner, info)
}

/// Validates a nested or standalone container.
///
/// # Errors
/// If the description is invalid or not supported.
pub fn api_container(info: &v1::ContainerInfo, is_nested: bool) -> Result<(), Invalid> {
    if is_nested || info.r#type() == container_info::Type::Docker {
        return nested_container("call", info);
    }
    outermost_container("call", info)
}

/// Validates the ID of a container that a client names.
///
/// # Errors
/// If it is nested too deeply, or one of its levels is invalid.
pub fn api_container_id(container_id: &v1::ContainerId) -> Result<(), Invalid> {
    for (depth, level) in std::iter::successors(Some(container_id), |id| id.parent.as_deref()).enumerate() {
        if depth == MAX_CONTAINER_LEVELS {
            return invalid(format!("Containers can be nested in at most {MAX_CONTAINER_LEVELS} levels"));
        }
        id("container", &level.value)?;
        // Source of both messages: Mesos.
        let shown = || format!("'ContainerID.value' '{}'", excerpt(&level.value));
        if level.value.len() > MAX_CONTAINER_NAME_BYTES {
            return invalid(format!("{} exceeds the maximum length ({MAX_CONTAINER_NAME_BYTES})", shown()));
        }
        if level.value.contains(['.', ' ']) {
            return invalid(format!("{} contains invalid characters", shown()));
        }
    }
    Ok(())
}
