//! Messages between a master of Mesos and an agent.

use std::time::Duration;

use super::super::operation::operation;
use super::super::scheduler_event::wait_status;
use super::super::{
    agent_info_to_wire, duration, executor_info_to_wire, framework_info, framework_info_to_wire, ids,
    kill_policy, operation_state_to_wire, read_task_labels, resource_change, resources_to_wire, task_info,
    task_to_wire,
};
use super::{MESETA_AGENT_VERSION, Packet, pack, status_update_to_wire, unpack};
use crate::messages::{AgentCall, AgentEvent, AgentOperation, OperationResult};
use crate::resources::created;
use crate::validate::Invalid;
use crate::wire::v1::agent_info::capability::Type;
use crate::wire::v1::{self, internal};
use crate::{AgentId, AgentInfo, ExecutorInfo, FrameworkId, FrameworkInfo, Operation, Task, Uuid};

/// Without `ResourceProvider`, the master would not send single operations.
const CAPABILITIES: [Type; 8] = [
    Type::MultiRole,
    Type::HierarchicalRole,
    Type::ReservationRefinement,
    Type::ResourceProvider,
    Type::ResizeVolume,
    Type::AgentOperationFeedback,
    Type::AgentDraining,
    Type::TaskResourceLimits,
];

/// The ping timeout if the master names none. Source: Mesos.
const DEFAULT_PING_TIMEOUT: Duration = Duration::from_secs(75);

/// Reads an event. Also returns the address of the framework's scheduler, if the message has one.
///
/// # Errors
/// The message is not valid.
pub fn read_event(name: &str, body: &[u8]) -> Result<Option<(AgentEvent, Option<String>)>, Invalid> {
    Ok(match name {
        "RunTaskMessage" => {
            let internal::RunTaskMessage { framework, task, pid, launch_executor, .. } = unpack(body)?;
            let framework = framework_info(framework)?;
            let task = task_info(task);
            Some((
                AgentEvent::RunTask {
                    framework,
                    task: task.into(),
                    launch_executor: launch_executor.unwrap_or(true),
                },
                pid,
            ))
        }
        "UpdateFrameworkMessage" => {
            let wire: internal::UpdateFrameworkMessage = unpack(body)?;
            let framework = framework_info(wire.framework_info.ok_or("the framework is missing")?)?;
            Some((AgentEvent::UpdateFramework { framework }, wire.pid))
        }
        _ => task_event(name, body)?.map(|event| (event, None)),
    })
}

fn task_event(name: &str, body: &[u8]) -> Result<Option<AgentEvent>, Invalid> {
    Ok(Some(match name {
        "RunTaskGroupMessage" => group(unpack(body)?)?,
        "KillTaskMessage" => {
            let internal::KillTaskMessage { framework_id, task_id, kill_policy: policy } = unpack(body)?;
            AgentEvent::KillTask {
                framework_id: framework_id.into(),
                task_id: task_id.into(),
                kill_policy: policy.map(kill_policy),
            }
        }
        "StatusUpdateAcknowledgementMessage" => {
            let internal::StatusUpdateAcknowledgementMessage { framework_id, task_id, uuid, .. } =
                unpack(body)?;
            AgentEvent::Acknowledge {
                framework_id: framework_id.into(),
                task_id: task_id.into(),
                uuid: ids::uuid(&uuid)?,
            }
        }
        "FrameworkToExecutorMessage" => {
            let internal::FrameworkToExecutorMessage { framework_id, executor_id, data, .. } = unpack(body)?;
            AgentEvent::Message { framework_id: framework_id.into(), executor_id: executor_id.into(), data }
        }
        "ShutdownExecutorMessage" => {
            let internal::ShutdownExecutorMessage { framework_id, executor_id } = unpack(body)?;
            let (framework_id, executor_id) =
                framework_id.zip(executor_id).ok_or("the executor is missing")?;
            AgentEvent::ShutdownExecutor {
                framework_id: framework_id.into(),
                executor_id: executor_id.into(),
            }
        }
        "ShutdownFrameworkMessage" => {
            let internal::ShutdownFrameworkMessage { framework_id } = unpack(body)?;
            AgentEvent::ShutdownFramework { framework_id: framework_id.into() }
        }
        _ => return agent_event(name, body),
    }))
}

fn agent_event(name: &str, body: &[u8]) -> Result<Option<AgentEvent>, Invalid> {
    let timeout = |connection: Option<internal::MasterSlaveConnection>| {
        let seconds = connection.and_then(|connection| connection.total_ping_timeout_seconds);
        seconds
            .filter(|seconds| (0.001..1e9).contains(seconds))
            .map_or(DEFAULT_PING_TIMEOUT, Duration::from_secs_f64)
    };
    Ok(Some(match name {
        "SlaveRegisteredMessage" => {
            let internal::SlaveRegisteredMessage { slave_id, connection } = unpack(body)?;
            AgentEvent::Registered { agent_id: slave_id.into(), ping_timeout: timeout(connection) }
        }
        "SlaveReregisteredMessage" => {
            let internal::SlaveReregisteredMessage { slave_id, reconciliations, connection } = unpack(body)?;
            let tasks = reconciliations.into_iter().flat_map(|wire| {
                let framework_id = FrameworkId::from(wire.framework_id);
                wire.statuses.into_iter().map(move |status| (framework_id.clone(), status.task_id.into()))
            });
            AgentEvent::Reregistered {
                agent_id: slave_id.into(),
                ping_timeout: timeout(connection),
                reconcile: tasks.collect(),
            }
        }
        "PingSlaveMessage" => {
            AgentEvent::Ping { connected: unpack::<internal::PingSlaveMessage>(body)?.connected }
        }
        "ShutdownMessage" => AgentEvent::Shutdown {
            message: unpack::<internal::ShutdownMessage>(body)?.message.unwrap_or_default(),
        },
        "DrainSlaveMessage" => {
            let internal::DrainSlaveMessage { config } = unpack(body)?;
            AgentEvent::Drain { max_grace_period: config.max_grace_period.and_then(duration) }
        }
        "ApplyOperationMessage" => {
            let wire: internal::ApplyOperationMessage = unpack(body)?;
            let operation = AgentOperation {
                uuid: ids::uuid(&wire.operation_uuid.value)?,
                framework_id: wire.framework_id.map(Into::into),
                operation_id: wire.operation_info.id.clone().map(Into::into),
                change: resource_change(wire.operation_info)?.0,
            };
            AgentEvent::ApplyOperation { operation }
        }
        "AcknowledgeOperationStatusMessage" => {
            let wire: internal::AcknowledgeOperationStatusMessage = unpack(body)?;
            AgentEvent::AcknowledgeOperation { uuid: ids::uuid(&wire.operation_uuid.value)? }
        }
        _ => return Ok(None),
    }))
}

fn group(wire: internal::RunTaskGroupMessage) -> Result<AgentEvent, Invalid> {
    let internal::RunTaskGroupMessage { framework, executor, mut task_group, launch_executor } = wire;
    task_group.tasks.iter_mut().for_each(|task| task.executor = None);
    let launch = v1::offer::Operation {
        r#type: Some(v1::offer::operation::Type::LaunchGroup.into()),
        launch_group: Some(v1::offer::operation::LaunchGroup { executor, task_group }),
        ..Default::default()
    };
    let mut launch = operation(launch).ok_or("the task group is not valid")?;
    read_task_labels(&mut launch);
    let Operation::LaunchGroup { executor, mut tasks } = launch else {
        return Err(Invalid("the task group is not valid".to_owned()));
    };
    tasks.iter_mut().for_each(|task| task.executor = Some(executor.clone()));
    Ok(AgentEvent::RunTask {
        framework: framework_info(framework)?,
        task: crate::TaskSpec::group(tasks),
        launch_executor: launch_executor.unwrap_or(true),
    })
}

/// Encodes a call of the agent at the address `pid`. Returns `None` for those that Mesos does not have.
pub fn write_call(call: &AgentCall, agent_id: &AgentId, pid: &str) -> Option<Packet> {
    let slave_id = agent_id.into();
    Some(match call {
        AgentCall::Register { agent, .. } => pack(&registration(agent)),
        AgentCall::Reregister { agent, executors, tasks, frameworks, .. } => {
            pack(&reregistration(agent, executors, tasks, frameworks))
        }
        AgentCall::Pong => pack(&internal::PongSlaveMessage {}),
        AgentCall::Update(native) => {
            let mut update = status_update_to_wire(&native.framework_id, &native.status);
            update.slave_id = Some(slave_id);
            update.latest_state = Some(native.latest_state.number().into());
            // The master drops updates without a UUID. Without an address, they need no acknowledgement.
            update.uuid.get_or_insert_with(|| ids::uuid_to_wire(Uuid::from_random(0)));
            pack(&internal::StatusUpdateMessage { update, pid: native.status.uuid.map(|_| pid.to_owned()) })
        }
        AgentCall::Message { framework_id, executor_id, data } => {
            pack(&internal::ExecutorToFrameworkMessage {
                slave_id,
                framework_id: framework_id.into(),
                executor_id: executor_id.into(),
                data: data.clone(),
            })
        }
        AgentCall::ExecutorExited { framework_id, executor_id, status } => {
            pack(&internal::ExitedExecutorMessage {
                slave_id,
                framework_id: framework_id.into(),
                executor_id: executor_id.into(),
                status: wait_status(*status),
            })
        }
        AgentCall::Unregister => pack(&internal::UnregisterSlaveMessage { slave_id }),
        AgentCall::UpdateResources { total, .. } => pack(&internal::UpdateSlaveMessage {
            slave_id,
            update_oversubscribed_resources: Some(true),
            oversubscribed_resources: resources_to_wire(&total.filtered(|one| one.revocable), None, true),
            resource_version_uuid: Some(resource_version()),
        }),
        AgentCall::OperationStatus { result, .. } => pack(&operation_status(result, slave_id)),
        _ => return None,
    })
}

/// Returns the version of the agent's resources. It is constant, because the agent checks each operation itself.
fn resource_version() -> v1::Uuid {
    v1::Uuid { value: ids::uuid_to_wire(Uuid::from_random(1)) }
}

/// Returns the registration of a new agent.
pub fn registration(agent: &AgentInfo) -> internal::RegisterSlaveMessage {
    let configured = AgentInfo { resources: created::configured(&agent.resources), ..agent.clone() };
    internal::RegisterSlaveMessage {
        slave: v1::AgentInfo { checkpoint: Some(true), ..agent_info_to_wire(&configured, true) },
        checkpointed_resources: resources_to_wire(&created::changed(&agent.resources), None, true),
        version: Some(MESETA_AGENT_VERSION.to_owned()),
        agent_capabilities: CAPABILITIES
            .map(|kind| v1::agent_info::Capability { r#type: Some(kind.into()) })
            .to_vec(),
        resource_version_uuid: Some(resource_version()),
    }
}

/// Returns the registration of an agent that has an ID. All used resources name their role: the master aborts otherwise.
pub fn reregistration(
    agent: &AgentInfo,
    executors: &[(FrameworkId, ExecutorInfo)],
    tasks: &[Task],
    frameworks: &[FrameworkInfo],
) -> internal::ReregisterSlaveMessage {
    let role = |id: &FrameworkId, task: Option<&Task>| {
        let first = || frameworks.iter().find(|info| info.id.as_ref() == Some(id))?.roles.first().cloned();
        task.and_then(|task| task.allocated_to.clone()).or_else(first).unwrap_or_default()
    };
    let executor = |(id, info): &(FrameworkId, ExecutorInfo)| {
        let task = tasks.iter().find(|task| task.framework_id == *id && task.executor_id == info.executor_id);
        v1::ExecutorInfo {
            framework_id: Some(id.into()),
            ..executor_info_to_wire(info, Some(&role(id, task)), true)
        }
    };
    let task = |task: &Task| {
        let mut wire = task_to_wire(task, Some(&role(&task.framework_id, Some(task))), true);
        // The master aborts if only one of these is set, and rejects tasks of unlisted executors.
        (wire.status_update_state, wire.status_update_uuid) =
            wire.status_update_state.zip(wire.status_update_uuid).unzip();
        let is_listed = executors
            .iter()
            .any(|(id, info)| *id == task.framework_id && info.executor_id == task.executor_id);
        wire.executor_id.take_if(|_| !is_listed);
        wire
    };
    let new = registration(agent);
    internal::ReregisterSlaveMessage {
        slave: new.slave,
        checkpointed_resources: new.checkpointed_resources,
        executor_infos: executors.iter().map(executor).collect(),
        tasks: tasks.iter().map(task).collect(),
        frameworks: frameworks.iter().map(framework_info_to_wire).collect(),
        completed_frameworks: Vec::new(),
        version: new.version,
        agent_capabilities: new.agent_capabilities,
        resource_version_uuid: new.resource_version_uuid,
    }
}

fn operation_status(
    result: &OperationResult,
    agent_id: v1::AgentId,
) -> internal::UpdateOperationStatusMessage {
    let uuid = Some(v1::Uuid { value: ids::uuid_to_wire(result.uuid) });
    let status = v1::OperationStatus {
        operation_id: result.operation_id.as_ref().map(Into::into),
        state: operation_state_to_wire(result.outcome.into()).into(),
        message: (!result.message.is_empty()).then(|| result.message.clone()),
        uuid: uuid.clone(),
        agent_id: Some(agent_id.clone()),
        ..Default::default()
    };
    internal::UpdateOperationStatusMessage {
        framework_id: result.framework_id.as_ref().map(Into::into),
        slave_id: Some(agent_id),
        latest_status: Some(status.clone()),
        status,
        operation_uuid: uuid,
    }
}
