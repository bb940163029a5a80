//! Conversion of executor calls.

use super::error::expect;
use super::{CallError, task_info, task_status};
use crate::messages::ExecutorCallKind;
use crate::wire::v1;
use crate::{ExecutorId, FrameworkId, StatusUpdate, validate};
use v1::executor::call::{self, Type};

/// Converts a call. Also returns the IDs of its executor and framework.
///
/// # Errors
/// [`CallError::Invalid`] in Mesos's words, and [`CallError::NotYet`] for the type `UNKNOWN`.
pub fn executor_call(
    call: v1::executor::Call,
) -> Result<(FrameworkId, ExecutorId, ExecutorCallKind), CallError> {
    let kind = call.r#type.and_then(|number| Type::try_from(number).ok());
    let kind = expect(kind, "type")?;
    let framework_id = call.framework_id.into();
    let executor_id = call.executor_id.into();
    let call = match kind {
        Type::Unknown => return Err(CallError::NotYet(kind.as_str_name())),
        Type::Subscribe => subscribe(&framework_id, expect(call.subscribe, "subscribe")?)?,
        Type::Update => update(&framework_id, &executor_id, expect(call.update, "update")?)?,
        Type::Message => ExecutorCallKind::Message(expect(call.message, "message")?.data),
        Type::Heartbeat => ExecutorCallKind::Heartbeat,
    };
    Ok((framework_id, executor_id, call))
}

fn subscribe(framework_id: &FrameworkId, wire: call::Subscribe) -> Result<ExecutorCallKind, CallError> {
    let update = |update: call::Update| {
        let status = task_status(update.status).map_err(|invalid| CallError::Invalid(invalid.0))?;
        Ok(StatusUpdate { framework_id: framework_id.clone(), latest_state: status.state, status })
    };
    Ok(ExecutorCallKind::Subscribe {
        tasks: wire.unacknowledged_tasks.into_iter().map(task_info).collect(),
        updates: wire.unacknowledged_updates.into_iter().map(update).collect::<Result<_, _>>()?,
    })
}

fn update(
    framework_id: &FrameworkId,
    executor_id: &ExecutorId,
    wire: call::Update,
) -> Result<ExecutorCallKind, CallError> {
    expect(wire.status.uuid.as_ref(), "uuid")?;
    let status = task_status(wire.status).map_err(|invalid| CallError::Invalid(invalid.0))?;
    validate::executor_update(framework_id, executor_id, &status)
        .map_err(|invalid| CallError::Invalid(invalid.0))?;
    Ok(ExecutorCallKind::Update(status))
}
