//! Messages between agents of Mesos and a master.

use std::time::Duration;

use super::super::task_labels::{read_supervision, task_info_for_agent};
use super::super::{
    agent_info, allocated_to, duration_to_wire, executor_info, executor_info_to_wire, framework_info,
    framework_info_to_wire, ids, kill_policy, kill_policy_to_wire, labels, resources, resources_to_wire,
    task_status,
};
use super::{Packet, pack, status_update, unpack};
use crate::messages::{AgentCall, AgentEvent};
use crate::resources::created;
use crate::task::Supervision;
use crate::user::user_of;
use crate::validate::Invalid;
use crate::version::NodeVersion;
use crate::wire::v1::{self, internal};
use crate::{AgentId, AgentInfo, Carried, FrameworkId, FrameworkInfo, Resources, Task, TaskId, TaskState};

/// The messages that agents send.
pub const NAMES: [&str; 9] = [
    "StatusUpdateMessage",
    "PongSlaveMessage",
    "RegisterSlaveMessage",
    "ReregisterSlaveMessage",
    "UnregisterSlaveMessage",
    "UpdateSlaveMessage",
    "ExitedExecutorMessage",
    "ExecutorToFrameworkMessage",
    "UpdateOperationStatusMessage",
];

/// A message of an agent.
#[derive(Debug)]
pub enum AgentReport {
    /// A call, and the [`AgentCall::History`] that comes with a reregistration.
    Call(AgentCall, Option<Box<AgentCall>>),
    /// The estimate of revocable resources, if it has changed.
    Revocable(Option<Resources>),
    /// The result of an operation of an earlier master. It needs only this acknowledgement.
    EarlierOperation(Packet),
}

/// Reads a message of an agent.
///
/// # Errors
/// The message is not valid.
pub fn read_report(name: &str, body: &[u8]) -> Result<Option<AgentReport>, Invalid> {
    let call = match name {
        "StatusUpdateMessage" => {
            AgentCall::Update(status_update(unpack::<internal::StatusUpdateMessage>(body)?.update)?)
        }
        "PongSlaveMessage" => AgentCall::Pong,
        "RegisterSlaveMessage" => {
            let wire: internal::RegisterSlaveMessage = unpack(body)?;
            AgentCall::Register {
                agent: agent(wire.slave, &wire.checkpointed_resources)?,
                version: NodeVersion::of_mesos(wire.version.unwrap_or_default()),
            }
        }
        "ReregisterSlaveMessage" => return reregistration(unpack(body)?).map(Some),
        "UnregisterSlaveMessage" => AgentCall::Unregister,
        "UpdateSlaveMessage" => {
            let wire: internal::UpdateSlaveMessage = unpack(body)?;
            let revocable = resources(&wire.oversubscribed_resources)?.filtered(|one| one.revocable);
            return Ok(Some(AgentReport::Revocable(
                wire.update_oversubscribed_resources.unwrap_or(true).then_some(revocable),
            )));
        }
        "ExitedExecutorMessage" => {
            let internal::ExitedExecutorMessage { framework_id, executor_id, status, .. } = unpack(body)?;
            let status = match (status, status & 0x7f) {
                (..0, _) => status,
                (_, 0) => status >> 8,
                (_, signal) => 128 + signal,
            };
            AgentCall::ExecutorExited {
                framework_id: framework_id.into(),
                executor_id: executor_id.into(),
                status,
            }
        }
        "ExecutorToFrameworkMessage" => {
            let internal::ExecutorToFrameworkMessage { framework_id, executor_id, data, .. } = unpack(body)?;
            AgentCall::Message { framework_id: framework_id.into(), executor_id: executor_id.into(), data }
        }
        "UpdateOperationStatusMessage" => {
            let wire: internal::UpdateOperationStatusMessage = unpack(body)?;
            let (status_uuid, operation_uuid) =
                wire.status.uuid.zip(wire.operation_uuid).ok_or("the status has no UUID")?;
            let reply = pack(&internal::AcknowledgeOperationStatusMessage { status_uuid, operation_uuid });
            return Ok(Some(AgentReport::EarlierOperation(reply)));
        }
        _ => return Ok(None),
    };
    Ok(Some(AgentReport::Call(call, None)))
}

fn agent(wire: v1::AgentInfo, checkpointed: &[v1::Resource]) -> Result<AgentInfo, Invalid> {
    let info = agent_info(wire)?;
    let (resources, missing) = created::combine(info.resources, resources(checkpointed)?);
    if !missing.is_empty() {
        return Err(Invalid("the reservations and volumes of the agent exceed its resources".to_owned()));
    }
    Ok(AgentInfo { resources, ..info })
}

fn reregistration(wire: internal::ReregisterSlaveMessage) -> Result<AgentReport, Invalid> {
    let executor = |wire| {
        // A problem would only prevent the launch, and this executor is running.
        let (info, _) = executor_info(wire);
        Ok((info.framework_id.clone().ok_or("an executor has no framework")?, info))
    };
    let call = AgentCall::Reregister {
        agent: agent(wire.slave, &wire.checkpointed_resources)?,
        version: NodeVersion::of_mesos(wire.version.unwrap_or_default()),
        executors: wire.executor_infos.into_iter().map(executor).collect::<Result<_, Invalid>>()?,
        tasks: wire.tasks.into_iter().map(task).collect::<Result<_, _>>()?,
        frameworks: wire.frameworks.into_iter().map(framework_info).collect::<Result<_, _>>()?,
        operations: Vec::new(),
        stamp: None,
    };
    // Unsupported features of ended tasks must not exclude the agent.
    let mut frameworks = Vec::new();
    let mut tasks = Vec::new();
    for completed in wire.completed_frameworks {
        frameworks.extend(framework_info(completed.framework_info));
        tasks.extend(completed.tasks.into_iter().flat_map(task));
    }
    Ok(AgentReport::Call(
        call,
        (!tasks.is_empty()).then(|| Box::new(AgentCall::History { frameworks, tasks })),
    ))
}

fn task(wire: v1::Task) -> Result<Task, Invalid> {
    let v1::Task { container, health_check, discovery, limits, .. } = wire;
    let labels = labels(wire.labels);
    let mut supervision = Supervision::default();
    read_supervision(&mut supervision, &labels);
    Ok(Task {
        name: wire.name,
        framework_id: wire.framework_id.into(),
        command_executor: wire.executor_id.is_none(),
        executor_id: wire.executor_id.map_or_else(|| wire.task_id.value.as_str().into(), Into::into),
        task_id: wire.task_id.into(),
        agent_id: wire.agent_id.into(),
        state: TaskState::from_number(wire.state).ok_or("a task has an unknown state")?,
        resources: resources(&wire.resources)?,
        allocated_to: allocated_to(&wire.resources)?,
        statuses: wire.statuses.into_iter().map(task_status).collect::<Result<_, _>>()?,
        status_update_state: wire.status_update_state.and_then(TaskState::from_number),
        status_update_uuid: wire.status_update_uuid.map(|uuid| ids::uuid(&uuid)).transpose()?,
        user: wire.user,
        labels,
        supervision,
        has_disk: false,
        nested_needs: None,
        kill_policy: wire.kill_policy.map(kill_policy),
        details: Carried::new(&v1::Task { container, health_check, discovery, limits, ..Default::default() }),
    })
}

/// Encodes the message that replaces the reservations and volumes of an agent by those in `total`.
pub fn write_resources(total: &Resources) -> Packet {
    pack(&internal::CheckpointResourcesMessage {
        resources: resources_to_wire(&created::changed(total), None, true),
    })
}

/// Encodes an event. Returns `None` for those that Mesos does not have. Frameworks have no address in these messages, so the agent
/// sends everything through the master.
pub fn write_event(event: &AgentEvent, agent_id: &AgentId) -> Option<Packet> {
    let slave_id = agent_id.into();
    let connection = |timeout: &Duration| {
        Some(internal::MasterSlaveConnection { total_ping_timeout_seconds: Some(timeout.as_secs_f64()) })
    };
    Some(match event {
        AgentEvent::Registered { ping_timeout, .. } => {
            pack(&internal::SlaveRegisteredMessage { slave_id, connection: connection(ping_timeout) })
        }
        AgentEvent::Reregistered { ping_timeout, reconcile, .. } => {
            pack(&internal::SlaveReregisteredMessage {
                slave_id,
                reconciliations: reconcile.iter().map(reconciliation).collect(),
                connection: connection(ping_timeout),
            })
        }
        AgentEvent::Ping { connected } => pack(&internal::PingSlaveMessage { connected: *connected }),
        AgentEvent::KillTask { framework_id, task_id, kill_policy } => pack(&internal::KillTaskMessage {
            framework_id: framework_id.into(),
            task_id: task_id.into(),
            kill_policy: kill_policy.map(kill_policy_to_wire),
        }),
        AgentEvent::Acknowledge { framework_id, task_id, uuid } => {
            pack(&internal::StatusUpdateAcknowledgementMessage {
                slave_id,
                framework_id: framework_id.into(),
                task_id: task_id.into(),
                uuid: ids::uuid_to_wire(*uuid),
            })
        }
        AgentEvent::Message { framework_id, executor_id, data } => {
            pack(&internal::FrameworkToExecutorMessage {
                slave_id,
                framework_id: framework_id.into(),
                executor_id: executor_id.into(),
                data: data.clone(),
            })
        }
        AgentEvent::UpdateFramework { framework } => pack(&internal::UpdateFrameworkMessage {
            framework_id: framework.id.as_ref()?.into(),
            pid: Some(String::new()),
            framework_info: Some(framework_for_agent(framework)),
        }),
        AgentEvent::ShutdownExecutor { framework_id, executor_id } => {
            pack(&internal::ShutdownExecutorMessage {
                executor_id: Some(executor_id.into()),
                framework_id: Some(framework_id.into()),
            })
        }
        AgentEvent::ShutdownFramework { framework_id } => {
            pack(&internal::ShutdownFrameworkMessage { framework_id: framework_id.into() })
        }
        AgentEvent::Shutdown { message } => {
            pack(&internal::ShutdownMessage { message: Some(message.clone()) })
        }
        AgentEvent::Drain { max_grace_period } => pack(&internal::DrainSlaveMessage {
            config: v1::DrainConfig {
                max_grace_period: max_grace_period.map(duration_to_wire),
                mark_gone: None,
            },
        }),
        other => return write_launch(other),
    })
}

/// Converts a framework. An empty user means the agent's own one in Meseta, but an agent of Mesos would look it up and drop the task.
fn framework_for_agent(framework: &FrameworkInfo) -> v1::FrameworkInfo {
    let user = user_of(None, &framework.user).to_owned();
    framework_info_to_wire(&FrameworkInfo { user, ..framework.clone() })
}

fn write_launch(event: &AgentEvent) -> Option<Packet> {
    let AgentEvent::RunTask { framework, task, launch_executor } = event else { return None };
    let framework = framework_for_agent(framework);
    let launch_executor = Some(*launch_executor);
    let first = task.containers().first()?;
    Some(if task.is_group() {
        pack(&internal::RunTaskGroupMessage {
            framework,
            executor: executor_info_to_wire(task.executor()?, first.allocated_to.as_ref(), true),
            task_group: v1::TaskGroupInfo {
                tasks: task.containers().iter().map(task_info_for_agent).collect(),
            },
            launch_executor,
        })
    } else {
        pack(&internal::RunTaskMessage {
            framework_id: None,
            framework,
            task: task_info_for_agent(first),
            pid: Some(String::new()),
            launch_executor,
        })
    })
}

fn reconciliation((framework_id, task_id): &(FrameworkId, TaskId)) -> internal::ReconcileTasksMessage {
    let statuses = vec![v1::TaskStatus { task_id: task_id.into(), ..Default::default() }];
    internal::ReconcileTasksMessage { framework_id: framework_id.into(), statuses, framework: None }
}
