//! Messages between executor drivers and an agent.

use super::super::{
    agent_info_to_wire, executor_info_to_wire, framework_info_to_wire, ids, kill_policy_to_wire, task_info,
    task_info_to_wire,
};
use super::{Packet, pack, status_update, unpack};
use crate::messages::{ExecutorCallKind, ExecutorEvent};
use crate::validate::Invalid;
use crate::wire::v1::internal;
use crate::{AgentId, Capability, ExecutorId, FrameworkId, FrameworkInfo, Source, StatusUpdate};

/// The message with which a driver subscribes after a restart of its agent.
pub const REREGISTER: &str = "ReregisterExecutorMessage";

/// The messages that executors send.
pub const NAMES: [&str; 4] =
    ["StatusUpdateMessage", "ExecutorToFrameworkMessage", "RegisterExecutorMessage", REREGISTER];

/// Reads a call, with the executor that it claims to come from.
///
/// # Errors
/// The message is not valid.
pub fn read_call(
    name: &str,
    body: &[u8],
) -> Result<Option<(FrameworkId, ExecutorId, ExecutorCallKind)>, Invalid> {
    let (framework_id, executor_id, call) = match name {
        "StatusUpdateMessage" => {
            let StatusUpdate { framework_id, status, .. } =
                update(unpack::<internal::StatusUpdateMessage>(body)?.update)?;
            let executor_id = status.executor_id.clone().ok_or("the update names no executor")?;
            return Ok(Some((framework_id, executor_id, ExecutorCallKind::Update(status))));
        }
        "ExecutorToFrameworkMessage" => {
            let internal::ExecutorToFrameworkMessage { framework_id, executor_id, data, .. } = unpack(body)?;
            (framework_id, executor_id, ExecutorCallKind::Message(data))
        }
        "RegisterExecutorMessage" => {
            let internal::RegisterExecutorMessage { framework_id, executor_id } = unpack(body)?;
            (
                framework_id,
                executor_id,
                ExecutorCallKind::Subscribe { tasks: Vec::new(), updates: Vec::new() },
            )
        }
        REREGISTER => {
            let internal::ReregisterExecutorMessage { framework_id, executor_id, tasks, updates } =
                unpack(body)?;
            let updates = updates.into_iter().map(update).collect::<Result<_, _>>()?;
            (
                framework_id,
                executor_id,
                ExecutorCallKind::Subscribe { tasks: tasks.into_iter().map(task_info).collect(), updates },
            )
        }
        _ => return Ok(None),
    };
    Ok(Some((framework_id.into(), executor_id.into(), call)))
}

/// Converts an update. Drivers leave its source to the agent.
fn update(wire: internal::StatusUpdate) -> Result<StatusUpdate, Invalid> {
    let mut update = status_update(wire)?;
    update.status.source = Source::Executor;
    Ok(update)
}

/// The facts about a subscribed executor that its messages need.
#[derive(Clone, Debug)]
pub struct ExecutorDriverContext {
    /// The framework of the executor, with its ID.
    pub framework: FrameworkInfo,
    /// The ID of the executor.
    pub executor_id: ExecutorId,
    /// The ID of the agent.
    pub agent_id: AgentId,
}

/// Encodes an event for a driver, which `reconnects` if it was subscribed before. Returns `None` for events that drivers do not have.
pub fn write_event(
    event: &ExecutorEvent,
    driver: &ExecutorDriverContext,
    reconnects: bool,
) -> Option<Packet> {
    let framework_id = driver.framework.id.as_ref()?.into();
    let slave_id = (&driver.agent_id).into();
    let refined = driver.framework.can(Capability::ReservationRefinement);
    Some(match event {
        ExecutorEvent::Subscribed { agent, .. } if reconnects => {
            pack(&internal::ExecutorReregisteredMessage {
                slave_id,
                slave_info: agent_info_to_wire(agent, refined),
            })
        }
        ExecutorEvent::Subscribed { executor, framework, agent, .. } => {
            pack(&internal::ExecutorRegisteredMessage {
                executor_info: executor_info_to_wire(executor, None, refined),
                framework_id,
                framework_info: framework_info_to_wire(framework),
                slave_id,
                slave_info: agent_info_to_wire(agent, refined),
            })
        }
        // The schema of old drivers requires `framework_id` and `pid`.
        ExecutorEvent::Launch(task) if !task.is_group() => pack(&internal::RunTaskMessage {
            framework_id: Some(framework_id),
            framework: framework_info_to_wire(&driver.framework),
            task: task_info_to_wire(task.containers().first()?, refined),
            pid: Some(String::new()),
            launch_executor: None,
        }),
        ExecutorEvent::Kill { task_id, kill_policy } => pack(&internal::KillTaskMessage {
            framework_id,
            task_id: task_id.into(),
            kill_policy: kill_policy.map(kill_policy_to_wire),
        }),
        ExecutorEvent::Acknowledged { task_id, uuid } => {
            pack(&internal::StatusUpdateAcknowledgementMessage {
                slave_id,
                framework_id,
                task_id: task_id.into(),
                uuid: ids::uuid_to_wire(*uuid),
            })
        }
        ExecutorEvent::Message(data) => pack(&internal::FrameworkToExecutorMessage {
            slave_id,
            framework_id,
            executor_id: (&driver.executor_id).into(),
            data: data.clone(),
        }),
        _ => return None,
    })
}
