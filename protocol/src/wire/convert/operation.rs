//! Conversion of offer operations.

use super::executor_info::executor_role;
use super::resource::resource_to_wire;
use super::{allocated_to, executor_info, ids, resources, resources_to_wire, task_info};
use crate::validate::{Invalid, excerpt};
use crate::wire::v1;
use crate::{
    ExecutorInfo, Operation, OperationId, OperationKind, OperationState, OperationStatus, Resource,
    ResourceChange, Resources, Role, Scalar, TaskInfo,
};
use v1::offer::operation::{LaunchGroup, Type};

/// Length of the problem of a group's executor that its tasks report, in characters.
const MAX_GROUP_PROBLEM_CHARS: usize = 512;

/// Converts an operation. Returns `None` for unknown types, which Mesos ignores too.
pub(super) fn operation(wire: v1::offer::Operation) -> Option<Operation> {
    let kind = match wire.r#type() {
        Type::Unknown => return None,
        Type::Launch => {
            let tasks = wire.launch.unwrap_or_default().task_infos;
            return Some(Operation::Launch { tasks: tasks.into_iter().map(task_info).collect() });
        }
        Type::LaunchGroup => return wire.launch_group.map(group),
        Type::Reserve => OperationKind::Reserve,
        Type::Unreserve => OperationKind::Unreserve,
        Type::Create => OperationKind::Create,
        Type::Destroy => OperationKind::Destroy,
        Type::GrowVolume => OperationKind::GrowVolume,
        Type::ShrinkVolume => OperationKind::ShrinkVolume,
        Type::CreateDisk => OperationKind::CreateDisk,
        Type::DestroyDisk => OperationKind::DestroyDisk,
    };
    let operation_id = wire.id.clone().map(OperationId::from);
    let change = if matches!(kind, OperationKind::CreateDisk | OperationKind::DestroyDisk) {
        let name = wire.r#type().as_str_name();
        Err(Invalid(format!("{name} needs a resource provider, which is not supported yet")))
    } else {
        resource_change(wire)
    };
    Some(match change {
        Ok((change, allocated_to)) => Operation::Change { change, allocated_to, operation_id },
        Err(Invalid(reason)) => Operation::Rejected { kind, operation_id, reason },
    })
}

/// Converts an operation that changes resources. Also returns the role to which these are allocated, if they name one.
///
/// # Errors
/// The resources are invalid or missing, or the operation does not change resources of an agent.
pub fn resource_change(wire: v1::offer::Operation) -> Result<(ResourceChange, Option<Role>), Invalid> {
    let missing = || "The operation contains no resources".to_owned();
    let read = |list: &[v1::Resource]| -> Result<(Resources, Option<Role>), Invalid> {
        Ok((resources(list)?, allocated_to(list)?))
    };
    let read_one = |wire: v1::Resource| -> Result<(Resource, Option<Role>), Invalid> {
        let (resources, role) = read(&[wire])?;
        Ok((resources.into_iter().next().ok_or_else(missing)?, role))
    };
    match wire.r#type() {
        Type::Reserve => {
            let reserve = wire.reserve.ok_or_else(missing)?;
            if !reserve.source.is_empty() {
                return Err(Invalid(
                    "'source' of RESERVE is only for operators: unreserve the resources first".to_owned(),
                ));
            }
            let (resources, role) = read(&reserve.resources)?;
            Ok((ResourceChange::Reserve { resources }, role))
        }
        Type::Unreserve => {
            let (resources, role) = read(&wire.unreserve.ok_or_else(missing)?.resources)?;
            Ok((ResourceChange::Unreserve { resources }, role))
        }
        Type::Create => {
            let (volumes, role) = read(&wire.create.ok_or_else(missing)?.volumes)?;
            Ok((ResourceChange::Create { volumes }, role))
        }
        Type::Destroy => {
            let (volumes, role) = read(&wire.destroy.ok_or_else(missing)?.volumes)?;
            Ok((ResourceChange::Destroy { volumes }, role))
        }
        Type::GrowVolume => {
            let grow = wire.grow_volume.ok_or_else(missing)?;
            let (volume, role) = read_one(grow.volume)?;
            Ok((ResourceChange::Grow { volume, addition: read_one(grow.addition)?.0 }, role))
        }
        Type::ShrinkVolume => {
            let shrink = wire.shrink_volume.ok_or_else(missing)?;
            let (volume, role) = read_one(shrink.volume)?;
            let subtract = Scalar::from_f64(shrink.subtract.value)
                .map_err(|error| format!("Invalid 'ShrinkVolume.subtract': {error}"))?;
            Ok((ResourceChange::Shrink { volume, subtract }, role))
        }
        other => Err(Invalid(format!("{} does not change resources", other.as_str_name()))),
    }
}

/// Converts a change to the operation that requests it. The resources have the refined format.
pub fn resource_change_to_wire(change: &ResourceChange) -> v1::offer::Operation {
    use v1::offer::operation::{Create, Destroy, GrowVolume, Reserve, ShrinkVolume, Unreserve};
    let list = |resources: &Resources| resources_to_wire(resources, None, true);
    let one = |resource: &Resource| resource_to_wire(resource, None, true);
    let none = v1::offer::Operation::default();
    let (kind, operation) = match change {
        ResourceChange::Reserve { resources } => {
            let reserve = Some(Reserve { source: Vec::new(), resources: list(resources) });
            (Type::Reserve, v1::offer::Operation { reserve, ..none })
        }
        ResourceChange::Unreserve { resources } => {
            let unreserve = Some(Unreserve { resources: list(resources) });
            (Type::Unreserve, v1::offer::Operation { unreserve, ..none })
        }
        ResourceChange::Create { volumes } => {
            let create = Some(Create { volumes: list(volumes) });
            (Type::Create, v1::offer::Operation { create, ..none })
        }
        ResourceChange::Destroy { volumes } => {
            let destroy = Some(Destroy { volumes: list(volumes) });
            (Type::Destroy, v1::offer::Operation { destroy, ..none })
        }
        ResourceChange::Grow { volume, addition } => {
            let grow_volume = Some(Box::new(GrowVolume { volume: one(volume), addition: one(addition) }));
            (Type::GrowVolume, v1::offer::Operation { grow_volume, ..none })
        }
        ResourceChange::Shrink { volume, subtract } => {
            let subtract = v1::value::Scalar { value: subtract.as_f64() };
            let shrink_volume = Some(Box::new(ShrinkVolume { volume: one(volume), subtract }));
            (Type::ShrinkVolume, v1::offer::Operation { shrink_volume, ..none })
        }
    };
    v1::offer::Operation { r#type: Some(kind.into()), ..operation }
}

/// Converts the state of an operation.
pub fn operation_state_to_wire(state: OperationState) -> v1::OperationState {
    match state {
        OperationState::Pending => v1::OperationState::OperationPending,
        OperationState::Finished => v1::OperationState::OperationFinished,
        OperationState::Failed => v1::OperationState::OperationFailed,
        OperationState::Dropped => v1::OperationState::OperationDropped,
        OperationState::Error => v1::OperationState::OperationError,
        OperationState::Unreachable => v1::OperationState::OperationUnreachable,
        OperationState::GoneByOperator => v1::OperationState::OperationGoneByOperator,
        OperationState::Recovering => v1::OperationState::OperationRecovering,
        OperationState::Unknown => v1::OperationState::OperationUnknown,
    }
}

/// Converts the status of an operation to Mesos's message.
pub(super) fn operation_status_to_wire(status: &OperationStatus) -> v1::OperationStatus {
    v1::OperationStatus {
        operation_id: Some((&status.operation_id).into()),
        state: operation_state_to_wire(status.state).into(),
        message: (!status.message.is_empty()).then(|| status.message.clone()),
        uuid: status.uuid.map(|uuid| v1::Uuid { value: ids::uuid_to_wire(uuid) }),
        agent_id: status.agent_id.as_ref().map(Into::into),
        ..Default::default()
    }
}

/// Converts a task group. A problem of its executor counts for all of its tasks.
fn group(wire: LaunchGroup) -> Operation {
    let LaunchGroup { executor: wire, task_group } = wire;
    let (executor, problem) = executor_info(wire.clone());
    let problem =
        problem.or_else(|| wire.r#type.is_none().then(|| "'ExecutorInfo.type' must be set".to_owned()));
    // Each task gets a copy of these, so they must be short.
    let problem = problem.map(|why| why.chars().take(MAX_GROUP_PROBLEM_CHARS).collect());
    let group = GroupExecutor { role: allocated_to(&wire.resources), problem, wire, executor };
    let tasks = task_group.tasks.into_iter().map(|task| member(task, &group)).collect();
    Operation::LaunchGroup { executor: group.executor, tasks }
}

/// The executor of a task group, with the facts that all of its tasks share.
struct GroupExecutor {
    wire: v1::ExecutorInfo,
    executor: ExecutorInfo,
    role: Result<Option<Role>, Invalid>,
    problem: Option<String>,
}

/// Converts a task of a group. It names no executor, because the group does. For a custom executor, its
/// command is passed on unchanged, because only that executor interprets it.
fn member(mut wire: v1::TaskInfo, group: &GroupExecutor) -> TaskInfo {
    let executor = &group.executor;
    let other = wire.executor.take().filter(|own| *own != group.wire);
    let command = wire.command.clone();
    let mut task = task_info(wire);
    let mut note = |why: String| {
        task.problem.get_or_insert(why);
    };
    if let Some(why) = &group.problem {
        note(why.clone());
    }
    if other.is_some() {
        note(format!(
            "The `ExecutorInfo` of task '{}' is different from executor '{}'",
            excerpt(task.task_id.as_str()),
            excerpt(executor.executor_id.as_str())
        ));
    }
    let role = match executor_role(group.role.clone(), task.allocated_to.as_ref()) {
        Ok(role) => role,
        Err(why) => {
            note(why.0);
            None
        }
    };
    task.allocated_to = task.allocated_to.or(role);
    if command.is_some() && !executor.is_default() {
        task.set_details(v1::TaskInfo { command, ..task.details() });
        task.command = None;
    }
    task
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_of_a_group_copy_no_long_text_of_their_executor() {
        let long = "x".repeat(100_000);
        let allocation_info = Some(v1::resource::AllocationInfo { role: Some(long.clone()) });
        let resource = v1::Resource { allocation_info, ..Default::default() };
        let executor = v1::ExecutorInfo {
            executor_id: v1::ExecutorId { value: long },
            resources: vec![resource],
            ..Default::default()
        };
        let task = v1::TaskInfo { executor: Some(Default::default()), ..Default::default() };
        let converted = group(LaunchGroup { executor, task_group: v1::TaskGroupInfo { tasks: vec![task] } });
        let task = &converted.tasks()[0];
        assert!(task.problem.is_some());
        assert!(format!("{task:?}").len() < 5000);
    }
}
